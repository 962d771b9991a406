import assert from 'node:assert/strict';
import { olderPeersExecutor } from '../../../src/cluster/older-peers.js';
import type { Member } from '../../../src/p2p/membership-view.js';
import { Transaction } from '../../../src/store/transaction.js';

describe('64-bit integers beside a peer of an older build', () => {
  const MAX = 2n ** 63n - 1n;
  let members: Partial<Member>[];
  let changed: () => void;
  let write: (group: string) => unknown;

  beforeEach(() => {
    members = [{ attributes: { apiPort: 6443, exactIntegers: true } }, { attributes: { witness: true } }];
    const executor = olderPeersExecutor(
      (transaction, group) => {
        const key = { group: group as string, resource: 'things', namespace: '', name: 'a' };
        return { code: 201, body: transaction.put(key, { metadata: {}, spec: MAX }).spec, warnings: [] };
      },
      {
        members: () => members as Member[],
        onChange: (listener) => {
          changed = listener;
          return () => undefined;
        },
      },
      { isBuiltInGroup: (group) => group === 'batch' },
    );
    write = (group) => executor(new Transaction({ get: () => undefined, list: () => [] }, 1, 0), group).body;
  });

  it('are refused in custom resources and rounded in built-in kinds, until it is upgraded', () => {
    assert.equal(write('example.com'), MAX);
    members.push({ attributes: { apiPort: 6443 } });
    changed();
    assert.throws(() => write('example.com'), /until all peers are upgraded/);
    assert.equal(write('batch'), 9_223_372_036_854_775_000);
    members.pop();
    changed();
    assert.equal(write('batch'), MAX);
  });
});
