import assert from 'node:assert/strict';
import { describeStatus } from '../../../src/admin/status.js';
import type { MembershipView } from '../../../src/p2p/membership-view.js';
import type { Replica } from '../../../src/store/replication/replica.js';

describe('what a peer says of the cluster', () => {
  it('tells a silent agent on a machine that answers from a machine out of reach', () => {
    const member = (name: string, liveness: string, attributes = {}) => ({
      id: name,
      name,
      liveness,
      sinceMs: 0,
      attributes,
    });
    const members = [
      member('a', 'alive'),
      member('b', 'alive', { answering: ['c'] }),
      member('c', 'dead'),
      member('d', 'dead'),
    ];
    const membership = { self: members[0], members: () => members } as unknown as MembershipView;
    const replica = { view: { voters: [] }, position: { head: { revision: 1 } } } as unknown as Replica;
    const { warnings } = describeStatus('id', replica, { membership, transport: { refusals: () => [] } }, 0, []);
    const of = (name: string) => warnings.filter((text) => text.startsWith(`peer ${name} `));
    assert.deepEqual(of('c'), ['peer c is unresponsive, but its machine answers: its pods stay there for now']);
    assert.deepEqual(of('d'), [
      'peer d is unreachable: if it is running, it may be accepting writes (a network partition)',
    ]);
  });
});
