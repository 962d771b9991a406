import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, request, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Readable } from 'node:stream';
import { setImmediate as turn } from 'node:timers/promises';
import { silentLogger } from '../../../../src/base/log.js';
import { noMetrics } from '../../../../src/base/metrics.js';
import { seededRandom } from '../../../../src/base/random.js';
import type { Stored } from '../../../../src/api/object.js';
import { PERSISTENTVOLUMES } from '../../../../src/api/resource.js';
import { annotationOf, BEHIND, COPIES, nodesOfVolume, SKEIN_DRIVER } from '../../../../src/api/storage/claims.js';
import type { Node } from '../../../../src/api/types/core-v1.js';
import { PoolError } from '../../../../src/volumes/pool/volume-pool.js';
import { Replicator } from '../../../../src/volumes/replicated/replicator.js';
import type { SnapshotNumber } from '../../../../src/volumes/replicated/snapshot-number.js';
import type { Snapshots } from '../../../../src/volumes/replicated/snapshots.js';
import { CopyTransport, transferHandlers } from '../../../../src/volumes/replicated/transfer.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { MemoryClient } from '../../../simulator/memory-client.js';
import { NodeClient } from '../../../../src/client/node-calls/client.js';
import { methodServer } from '../../../../src/client/node-calls/server.js';
import { PEER } from '../../../support/node-calls.js';
import { stored } from '../../../support/stored.js';

describe('copies of volumes', () => {
  let clock: ManualClock;
  let server: Server;
  let replicator: Replicator;
  let other: Stored<Node>;
  /** What the other machine has got, and what it does with the next. */
  let arrived: number[];
  let receive: (number: SnapshotNumber) => Promise<void>;
  let isCutOff: boolean;
  /** Requests that wait for the network and not for the clock. */
  let asked: Set<string>;
  let isUsed: boolean;
  let isWritten: boolean;
  let term: number;
  let taken: SnapshotNumber[];
  /** Further machines, which take so long over each copy. */
  let slow: Stored<Node>[];
  let slowMs: number;
  let isLost: boolean;
  let behindMs: number | undefined;
  let client: MemoryClient;
  let least: SnapshotNumber | undefined;
  let spared: readonly SnapshotNumber[] | undefined;
  /** Whether a pod here has the volume; otherwise it was given back with this snapshot. */
  let returned: SnapshotNumber | undefined;

  const node = (status: 'True' | 'Unknown') =>
    stored<Node>({
      metadata: { name: 'b' },
      status: { conditions: [{ type: 'Ready', status, lastTransitionTime: new Date(clock.nowMs()).toISOString() }] },
    });

  beforeEach(async () => {
    clock = new ManualClock();
    arrived = [];
    const [open, underWay] = [new Set<string>(), new Set<string>()];
    let requests = 0;
    asked = underWay;
    isCutOff = false;
    isUsed = true;
    isWritten = true;
    returned = undefined;
    receive = () => Promise.resolve();
    other = node('Unknown');
    const handlers = transferHandlers(
      {
        list: () => Promise.resolve(arrived.map((count) => ({ term: 1, count }))),
        receive: async (_, number, content) => {
          for await (const _chunk of content);
          await receive(number);
          arrived.push(number.count);
        },
        read: () => Promise.reject(new Error('nobody asks')),
        clone: () => Promise.reject(new Error('nobody asks')),
      },
      clock,
    );
    const transfers = methodServer({ clock, log: silentLogger, callerOf: () => PEER }, handlers);
    server = createServer((request, response) => {
      if (transfers(request, response)) return;
      if (request.method === 'GET') return void response.end('[]');
      const path = String(request.url);
      underWay.delete(path);
      clock.timer(slowMs, () => {
        if (open.has(path)) underWay.add(path);
        response.end();
      });
    }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const { port } = server.address() as AddressInfo;
    least = undefined;
    client = new MemoryClient({ clock, random: seededRandom(1) });
    await client.create(PERSISTENTVOLUMES, {
      metadata: { name: 'v' },
      spec: { csi: { driver: SKEIN_DRIVER, volumeHandle: 'v', volumeAttributes: { copies: '1', syncSeconds: '5' } } },
    });
    [term, taken, slow] = [1, [], []];
    [slowMs, isLost, behindMs] = [3_600_000, false, undefined];
    const snapshots: Partial<Snapshots> = {
      list: () => Promise.resolve([...taken]),
      take: (_, number) => Promise.resolve(void taken.push(number)),
      send: () => Promise.resolve(Readable.from(isWritten ? ['what was written'.repeat(20)] : ['nothing'])),
      hasChanged: () => Promise.resolve(isWritten),
      prune: (_, keep) => Promise.resolve(void (spared = keep)),
    };
    const lister = <T>(all: () => T[]) => ({ get: () => all()[0], list: all, byIndex: () => [] });
    replicator = new Replicator(
      {
        claims: { get: () => undefined },
        client,
        clock,
        log: silentLogger,
        metrics: noMetrics,
        nodes: lister(() => [other, ...slow]),
        volumes: lister(() => client.all(PERSISTENTVOLUMES)),
        leases: {
          grants: 0,
          leaseOf: () => undefined,
          commitLeast: () => assert.fail('no data is replaced here'),
          note: () => undefined,
          tryAcquire: () => assert.fail('the volume is here'),
          groupOf: (name) => ({ name, lease: undefined, volumes: [name], leases: new Map() }),
          lacks: () => false,
          merge: () => assert.fail('a single volume has no group'),
          split: () => assert.fail('a single volume has no group'),
          raiseTerm: (_, other) => (term = other + 1),
          setMinSnapshot: (_, number) => (least = number),
          least: () => undefined,
          isRenewed: () => true,
          record: () => Promise.resolve(true),
          holding: () => new Map(returned || isLost ? [] : [['v', term]]),
          returned: () => new Map(returned ? [['v', returned]] : []),
          release: (_, final) => Promise.resolve(void (returned = final)),
        },
        snapshots: () => Promise.resolve(snapshots as Snapshots),
        transport: new CopyTransport(
          new NodeClient(clock, (to, options) => {
            const path = `/slow/${++requests}`;
            for (const set of [open, underWay]) set.add(path);
            return request({ ...options, host: '127.0.0.1', port, ...(to === 'b' ? {} : { path }) }).once(
              'close',
              () => {
                for (const set of [open, underWay]) set.delete(path);
              },
            );
          }),
        ),
        isHere: () => Promise.resolve(true),
        used: () => Promise.resolve(isUsed ? [['v']] : []),
        onLag: (_, lag) => Promise.resolve(void (behindMs = lag.behindMs)),
      },
      'a',
    );
    await replicator.start();
  });

  afterEach(async () => {
    await replicator.stop();
    server.closeAllConnections();
    server.close();
  });

  /** Requests are real: the clock waits for their answers, unless there will be none. */
  async function pass(ms: number): Promise<void> {
    for (let passed = 0; passed < ms; passed += 500) {
      await clock.advance(500);
      for (let idle = 0; idle < 20; idle = asked.size > 0 && !isCutOff ? 0 : idle + 1) await turn();
    }
  }

  async function withSlowMachine(homes: string): Promise<void> {
    await client.patch(PERSISTENTVOLUMES, '', 'v', 'merge', {
      metadata: { annotations: { [COPIES]: homes } },
      spec: { csi: { volumeAttributes: { copies: '2' } } },
    });
    other = node('True');
    slow = [stored<Node>({ ...other, metadata: { name: 'c' } })];
  }
  const notes = () => client.all(PERSISTENTVOLUMES)[0]?.metadata.annotations;

  it('are sent when there is a machine for them, and then every few seconds', async () => {
    await pass(7_000);
    assert.deepEqual(arrived, []);
    other = node('True');
    await pass(1_000);
    assert.deepEqual(arrived, [1]);
    // Rounds begin at the multiples of their interval.
    await pass(2_500);
    assert.deepEqual(arrived, [1, 2]);
    await pass(4_000);
    assert.deepEqual(arrived, [1, 2]);
    await pass(1_000);
    assert.deepEqual(arrived, [1, 2, 3]);
  });

  it('end at a worker that the pod has left, even if no other machine takes them', async () => {
    await client.patch(PERSISTENTVOLUMES, '', 'v', 'merge', { metadata: { annotations: { [COPIES]: 'a,b' } } });
    other = stored<Node>({ ...node('True'), metadata: { name: 'b', labels: { 'skein.dev/kubelet': 'worker' } } });
    await pass(2_000);
    assert.deepEqual([arrived, notes()?.[COPIES]], [[], 'a']);
  });

  it('are as good as new while nothing is written, as long as the other machine has them', async () => {
    other = node('True');
    isWritten = false;
    await pass(50_000);
    assert.deepEqual(arrived, [1]);
    isWritten = true;
    await pass(10_000);
    assert.equal(arrived.length, 3);
    isWritten = false;
    await pass(5_500);
    const { length } = arrived;
    await pass(130_000);
    assert.equal(arrived.length, length);
    // Its disk is rolled back.
    arrived.pop();
    await pass(65_000);
    assert.equal(arrived.at(-1), length + 1);
  });

  it('are sent again soon when one did not arrive', async () => {
    other = node('True');
    receive = () => Promise.reject(new Error('the disk is full'));
    await pass(1_000);
    receive = () => Promise.resolve();
    await pass(1_500);
    assert.deepEqual(arrived, [2]);
  });

  it('count on, and go on by differences, after some did not arrive', async () => {
    other = node('True');
    await pass(1_000);
    receive = () => Promise.reject(new Error('the agent starts again'));
    await pass(15_000);
    assert.deepEqual(client.all(PERSISTENTVOLUMES).map(nodesOfVolume), [['a', 'b']]);
    assert.deepEqual(
      client.all(PERSISTENTVOLUMES).map((one) => annotationOf(one, BEHIND)),
      ['b'],
    );
    assert.deepEqual(spared, [{ term: 1, count: 1 }]);
  });

  it('are no good for going on elsewhere when a failover could lose more than a minute, until the next arrives', async () => {
    other = node('True');
    await pass(1_000);
    other = node('Unknown');
    // A writer that is cut off goes on for some seconds more.
    await pass(45_000);
    assert.deepEqual(least, { term: 1, count: 1 });
    await pass(6_000);
    assert.deepEqual(least, { term: 2, count: 0 });
    other = node('True');
    await pass(1_500);
    assert.deepEqual(least, { term: 1, count: 2 });
  });

  it('go on to one machine while another takes long over its first', async () => {
    await withSlowMachine('a');
    await pass(12_000);
    assert.deepEqual(arrived, [1, 2, 3]);
    assert.deepEqual(
      spared?.map(({ count }) => count),
      [3, 1],
    );
  });

  it('go on to a machine that is back while another takes long', async () => {
    await withSlowMachine('a,b');
    other = node('Unknown');
    await pass(3_000);
    other = node('True');
    await pass(5_000);
    assert.deepEqual(arrived, [2]);
  });

  it('count at a machine that is always the slower one, and at that alone when the other takes none', async () => {
    await withSlowMachine('a');
    slowMs = 3_000;
    await pass(10_000);
    assert.deepEqual(notes(), { [COPIES]: 'a,b,c', [BEHIND]: 'c' });
    receive = () => Promise.reject(new Error('the disk fails'));
    await pass(20_000);
    assert.deepEqual(notes(), { [COPIES]: 'a,b,c', [BEHIND]: 'b' });
    assert.ok(behindMs !== undefined && behindMs < 12_000, String(behindMs));
  });

  it('let a volume move once one machine has everything; a slower one gets it afterwards', async () => {
    await withSlowMachine('a,b,c');
    slowMs = 6_000;
    await pass(3_000);
    isUsed = false;
    await pass(1_500);
    assert.deepEqual([returned, arrived, notes()?.[BEHIND]], [{ term: 1, count: 2 }, [1, 2], 'c']);
    await pass(15_000);
    assert.deepEqual(notes(), { [COPIES]: 'a,b,c' });
  });

  it('are not marked by a machine that lost the volume while it sent one', async () => {
    other = node('True');
    await pass(1_000);
    receive = () => {
      isLost = true;
      return Promise.reject(new Error('node b has the volume itself'));
    };
    await pass(6_000);
    assert.deepEqual(notes(), { [COPIES]: 'a,b' });
  });

  it('are tried again soon for a volume that was given back, however rare they are otherwise', async () => {
    const spec = { csi: { volumeAttributes: { syncSeconds: '3600' } } };
    await client.patch(PERSISTENTVOLUMES, '', 'v', 'merge', { spec });
    returned = { term: 1, count: 1 };
    other = node('True');
    receive = () => Promise.reject(new Error('the agent starts again'));
    await pass(1_000);
    receive = () => Promise.resolve();
    await pass(6_000);
    assert.deepEqual(arrived, [1]);
  });

  it('are not mistaken for one of the same number from before a restore', async () => {
    arrived.push(1);
    other = node('True');
    await pass(3_000);
    assert.deepEqual([taken.at(-1), arrived], [{ term: 2, count: 1 }, [1, 1]]);
  });

  it('leave a machine without room alone for a while', async () => {
    other = node('True');
    await pass(1_000);
    let tries = 0;
    receive = () => Promise.reject(new PoolError('ERR_POOL_FULL', `no room for try ${++tries}`));
    await pass(30_000);
    assert.equal(tries, 1);
    await pass(10_000);
    assert.equal(tries, 2);
  });

  it('get higher numbers than those that this machine has from before a restore', async () => {
    taken.push({ term: 5, count: 9 });
    other = node('True');
    await pass(6_000);
    assert.deepEqual(taken.slice(1), [{ term: 6, count: 1 }]);
  });

  it('get higher numbers than those that the other machine has from before a restore', async () => {
    arrived.push(9);
    other = node('True');
    await pass(3_000);
    assert.deepEqual([taken.at(-1), arrived], [{ term: 2, count: 1 }, [9, 1]]);
  });

  it('have everything of a volume that was given back, also where nobody was then', async () => {
    other = node('True');
    await pass(1_000);
    other = node('Unknown');
    isUsed = false;
    await pass(1_000);
    assert.deepEqual(returned, { term: 1, count: 2 });
    await pass(10_000);
    assert.deepEqual(arrived, [1]);
    other = node('True');
    await pass(1_000);
    assert.deepEqual(arrived, [1, 2]);
    await pass(10_000);
    assert.deepEqual(arrived, [1, 2]);
  });

  it('do not wait for a machine that was cut off in the middle of one', async () => {
    other = node('True');
    receive = () => new Promise(() => (isCutOff = true));
    await pass(1_000);
    other = node('Unknown');
    await pass(20_000);
    receive = () => Promise.resolve();
    isCutOff = false;
    other = node('True');
    await pass(1_000);
    assert.deepEqual(arrived, [2]);
  });
});
