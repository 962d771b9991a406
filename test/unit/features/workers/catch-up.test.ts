import assert from 'node:assert/strict';
import { ENDPOINTSLICES, LEASES, NAMESPACES, NODES, SERVICES } from '../../../../src/api/resource.js';
import type { Node } from '../../../../src/api/types/core-v1.js';
import type { WorkerName } from '../../../../src/api/workers/nodes.js';
import type { FeedMessage } from '../../../../src/api/workers/protocol.js';
import { workerScopesOf } from '../../../../src/features/workers/guards.js';
import { LEASE_GRACE_MS } from '../../../../src/control/controllers/nodelifecycle/lease-liveness.js';
import { Heartbeat } from '../../../../src/features/workers/machine/heartbeat.js';
import { Mirror } from '../../../../src/features/workers/machine/mirror.js';
import {
  CATCH_UP_BYTES,
  CATCH_UP_MS,
  CatchUpQueue,
  PAUSE_MS,
  TURN_MS,
} from '../../../../src/features/workers/peer/catch-up-queue.js';
import { FeedHub } from '../../../../src/features/workers/peer/feed-hub.js';
import { clusterWithWorkers, type WorkerCluster } from './setup.js';
import { withCrowd } from '../../../support/client-memory.js';
import { stored } from '../../../support/stored.js';

const SERVICE_BYTES = 200_000;
const SERVICE_COUNT = 15;
const SHARED_BYTES = SERVICE_COUNT * SERVICE_BYTES;

/** A worker's end of a feed, which reads only when it is told to. */
class Reader {
  readonly mirror: Mirror;
  readonly types: string[] = [];
  isClosed = false;
  readonly unread: Buffer[] = [];

  constructor(readonly worker: WorkerName) {
    this.mirror = new Mirror(worker.name);
  }

  write(pieces: readonly Buffer[]): number {
    this.unread.push(...pieces);
    return this.unreadBytes();
  }

  unreadBytes(): number {
    return this.unread.reduce((sum, { length }) => sum + length, 0);
  }

  close(): void {
    this.isClosed = true;
  }

  read(): void {
    for (const line of Buffer.concat(this.unread.splice(0)).toString().split('\n').slice(0, -1)) {
      const message = JSON.parse(line) as FeedMessage;
      this.types.push(message.type);
      this.mirror.apply(message);
    }
  }
}

describe('workers that connect together', () => {
  let cluster: WorkerCluster;
  let hub: FeedHub;
  let readers: Reader[];

  const connect = (reader: Reader) => hub.attach(reader.worker, [...reader.mirror.digests], '192.0.2.1', reader);
  const served = () => readers.filter((reader) => reader.unreadBytes() > SHARED_BYTES);
  const setEndpoints = (...hosts: number[]) => {
    const endpoints = hosts.map((host) => ({ addresses: [`10.244.2.${host}`] }));
    return cluster.client.patch(ENDPOINTSLICES, 'default', 'web', 'merge', { endpoints });
  };

  beforeEach(async () => {
    cluster = await clusterWithWorkers();
    readers = [];
    for (let number = 0; number < 20; number++) readers.push(new Reader(await cluster.join(`many-${number}`)));
    for (let number = 0; number < SERVICE_COUNT; number++) {
      const metadata = { namespace: 'default', name: `s${number}`, annotations: { a: 'x'.repeat(SERVICE_BYTES) } };
      await cluster.create(SERVICES, metadata.name, { metadata, spec: { ports: [{ port: 80 }] } });
    }
    await cluster.create(ENDPOINTSLICES, 'web', { addressType: 'IPv4', endpoints: [] });
    const info = () => ({ peer: 'peer', servers: [], ca: '', issuer: '', peers: [] });
    hub = new FeedHub({ ...cluster, scopes: workerScopesOf(cluster.pipeline), info });
    await hub.start();
    await cluster.clock.advance(20);
  });
  afterEach(() => hub.stop());

  it('take a bounded amount of memory, and all end with the present objects', async () => {
    readers.forEach(connect);
    for (let turn = 1; turn <= 10; turn++) {
      const unread = readers.reduce((sum, reader) => sum + reader.unreadBytes(), 0);
      assert.ok(unread < CATCH_UP_BYTES + 2 * SHARED_BYTES, `${unread} bytes are unread`);
      for (const reader of readers) reader.read();
      await setEndpoints(turn, turn + 1);
      await cluster.clock.advance(100);
    }
    for (const reader of readers) {
      reader.read();
      assert.equal(reader.mirror.size('services'), SERVICE_COUNT);
      assert.ok(reader.mirror.get('nodes', '', reader.worker.name));
      assert.match(JSON.stringify(reader.mirror.get('endpointslices.discovery.k8s.io', 'default', 'web')), /2\.11"/);
      assert.deepEqual(reader.mirror.digests, readers[0]?.mirror.digests);
    }
  });

  it('share the bytes of what has not changed, and get what has', async () => {
    const [first, second] = readers as [Reader, Reader];
    connect(first);
    await cluster.clock.advance(100);
    await setEndpoints(7);
    await cluster.clock.advance(100);
    connect(second);
    await cluster.clock.advance(100);
    const own = second.unread.filter((piece) => !first.unread.includes(piece));
    assert.ok(second.unreadBytes() > SHARED_BYTES);
    assert.ok(Buffer.concat(own).length < 2 * SERVICE_BYTES);
    second.read();
    assert.match(JSON.stringify(second.mirror.get('endpointslices.discovery.k8s.io', 'default', 'web')), /2\.7"/);
  });

  it('hear from the peer while they wait, and get no object before their turn', async () => {
    readers.forEach(connect);
    const last = readers.at(-1) as Reader;
    await setEndpoints(1);
    await cluster.runPod('a', last.worker.name);
    await cluster.clock.advance(2_000);
    last.read();
    assert.deepEqual([...new Set(last.types)], ['info', 'beat']);
  });

  it('are delayed only for a while by those that do not read, and not by those that have left', async () => {
    const leave = readers.map(connect);
    const first = served().length;
    assert.ok(first > 0 && first < readers.length / 3);
    await cluster.clock.advance(CATCH_UP_MS + 100);
    assert.equal(served().length, 2 * first);
    for (const cancel of leave.slice(0, -1)) cancel();
    await cluster.clock.advance(100);
    assert.deepEqual(served().slice(2 * first), readers.slice(-1));
  });

  it('count what they share once against the memory of all clients, and are cut off past that', async () => {
    const [first, second, third] = readers as [Reader, Reader, Reader];
    await withCrowd(1.5 * SHARED_BYTES, async () => {
      [first, second].forEach(connect);
      await cluster.clock.advance(100);
      assert.deepEqual([served(), first.isClosed, second.isClosed], [[first, second], false, false]);
    });
    await withCrowd(SHARED_BYTES / 2, async () => {
      connect(third);
      await cluster.clock.advance(100);
      assert.deepEqual([first.isClosed, third.isClosed], [true, false]);
    });
  });

  it('get nothing if they are removed while they wait', async () => {
    readers.forEach(connect);
    const last = readers.at(-1) as Reader;
    await cluster.client.delete(NODES, '', last.worker.name);
    await cluster.clock.advance(5 * CATCH_UP_MS);
    last.read();
    assert.ok(last.isClosed);
    assert.ok(!last.types.includes('put'));
  });
});

describe('a turn of catch-ups', () => {
  it('ends after a short time, however few bytes it has sent', () => {
    let nowMs = 0;
    const queue = new CatchUpQueue<number>({ monotonicMs: () => nowMs }, () => 0);
    for (const worker of [1, 2, 3]) queue.add(worker);
    const turn = () => {
      const started: number[] = [];
      queue.serve((worker) => {
        started.push(worker);
        nowMs += TURN_MS / 2;
        return 1;
      });
      return started;
    };
    assert.deepEqual([turn(), turn()], [[1, 2], []]);
    nowMs += PAUSE_MS;
    assert.deepEqual(turn(), [3]);
  });
});

describe("a worker's heartbeat", () => {
  it('is back within the grace period after renewals were refused for 30 s', async () => {
    const cluster = await clusterWithWorkers();
    const { client, clock } = cluster;
    await cluster.create(NAMESPACES, 'kube-node-lease');
    const node = await client.get(NODES, '', 'w1');
    const heartbeat = new Heartbeat(
      { ...cluster, isConnected: () => true, node: () => node, annotations: () => ({}) },
      'w1',
    );
    const renewedMs = async () => Date.parse((await client.get(LEASES, 'kube-node-lease', 'w1')).spec?.renewTime ?? '');
    await heartbeat.start();
    try {
      heartbeat.connected();
      await clock.advance(9_000);
      const beforeMs = await renewedMs();
      const patch = client.patch.bind(client);
      client.patch = () => Promise.reject(new Error('overloaded'));
      await clock.advance(30_000);
      client.patch = patch;
      await clock.advance(beforeMs + LEASE_GRACE_MS - 1 - clock.nowMs());
      assert.ok((await renewedMs()) > beforeMs);
    } finally {
      await heartbeat.stop();
    }
  });

  it('writes once an hour while the peers relay renewals, and every 10 s while they do not', async () => {
    const cluster = await clusterWithWorkers();
    const { client, clock } = cluster;
    await cluster.create(NAMESPACES, 'kube-node-lease');
    const node = await client.get(NODES, '', 'w1');
    let [isRelayed, relayed, written] = [true, 0, 0];
    const patch = client.patch.bind(client);
    client.patch = (...args) => (written++, patch(...args));
    const relay = () => isRelayed && ++relayed > 0;
    const deps = { ...cluster, isConnected: () => true, relay, node: () => node, annotations: () => ({}) };
    const heartbeat = new Heartbeat(deps, 'w1');
    await heartbeat.start();
    try {
      heartbeat.connected();
      await clock.advance(3_615_000);
      assert.deepEqual([written, relayed], [2, 360]);
      isRelayed = false;
      await clock.advance(60_000);
      assert.deepEqual([written, relayed], [8, 360]);
    } finally {
      await heartbeat.stop();
    }
  });

  it('goes on once there is a peer again, before the feed has caught up', async () => {
    const cluster = await clusterWithWorkers();
    const { client, clock } = cluster;
    await cluster.create(NAMESPACES, 'kube-node-lease');
    const node = (await client.get(NODES, '', 'w1')) as Node;
    let isConnected = true;
    const deps = { ...cluster, isConnected: () => isConnected, node: () => stored(node), annotations: () => ({}) };
    const heartbeat = new Heartbeat(deps, 'w1');
    const ageMs = async () =>
      clock.nowMs() - Date.parse((await client.get(LEASES, 'kube-node-lease', 'w1')).spec?.renewTime ?? '');
    await heartbeat.start();
    try {
      heartbeat.connected();
      await clock.advance(100);
      isConnected = false;
      await clock.advance(25_000);
      assert.ok((await ageMs()) >= 25_000);
      isConnected = true;
      await clock.advance(1_100);
      assert.ok((await ageMs()) <= 1_100);
    } finally {
      await heartbeat.stop();
    }
  });
});
