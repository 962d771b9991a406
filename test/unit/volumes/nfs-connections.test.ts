import assert from 'node:assert/strict';
import { NFS_LABEL, WORKER_ID } from '../../../src/api/workers/nodes.js';
import { MAX_CONNECTIONS, MAX_CONNECTIONS_PER_NODE, NfsConnections } from '../../../src/volumes/nfs/connections.js';
import { mayMount } from '../../../src/volumes/nfs/plan.js';

describe("the connections to a volume's NFS server", () => {
  let connections: NfsConnections;
  let closed: string[];
  beforeEach(() => {
    [connections, closed] = [new NfsConnections(), []];
  });
  const connect = (user: string, number = 0) =>
    connections.add({ client: { user, worker: undefined }, close: () => void closed.push(`${user} ${number}`) });

  it("of one node replace its oldest, and never another node's", () => {
    connect('quiet');
    for (let number = 0; number < MAX_CONNECTIONS_PER_NODE + 2; number++) connect('busy', number);
    assert.deepEqual(closed, ['busy 0', 'busy 1']);
    assert.equal(connections.size, MAX_CONNECTIONS_PER_NODE + 1);
  });

  it('are refused at the limit until one ends', () => {
    for (let number = 0; number < MAX_CONNECTIONS; number++) connect(`node-${number}`);
    assert.throws(() => connect('late'), /has 256 connections already/);
    connections.closeWhere(({ client }) => client.user === 'node-7');
    connect('late');
    assert.deepEqual(closed, ['node-7 0']);
  });

  it('stay open for a worker only while it is registered and labeled', () => {
    const node = (id: string, labels = {}) => ({ metadata: { labels, annotations: { [WORKER_ID]: id } } });
    const trusted = { [NFS_LABEL]: 'true' };
    const nodes = [node('1', trusted), node('1'), node('2', trusted), undefined];
    assert.deepEqual(
      nodes.map((one) => mayMount({ name: 'w', id: '1' }, one)),
      [true, false, false, false],
    );
  });
});
