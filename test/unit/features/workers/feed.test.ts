import assert from 'node:assert/strict';
import { workerScopesOf } from '../../../../src/features/workers/guards.js';
import { FeedHub } from '../../../../src/features/workers/peer/feed-hub.js';
import { FENCED } from '../../../../src/api/federation/fencing.js';
import type { KubeObject } from '../../../../src/api/object.js';
import {
  ENDPOINTSLICES,
  INGRESSES,
  LEASES,
  NAMESPACES,
  NETWORKPOLICIES,
  NODES,
  PODS,
  SECRETS,
  SERVICES,
} from '../../../../src/api/resource.js';
import type { EndpointSlice } from '../../../../src/api/types/discovery-v1.js';
import { INGRESS_LABEL } from '../../../../src/api/workers/nodes.js';
import type { FeedMessage } from '../../../../src/api/workers/protocol.js';
import { Mirror } from '../../../../src/features/workers/machine/mirror.js';
import { clusterWithWorkers, mounting, type WorkerCluster } from './setup.js';

describe("a worker's feed", () => {
  let cluster: WorkerCluster;
  let hub: FeedHub;
  let mirror: Mirror;
  let messages: FeedMessage[];
  let isClosed: boolean;

  beforeEach(async () => {
    cluster = await clusterWithWorkers();
    const info = () => ({ peer: 'peer', servers: [], ca: '', issuer: '', peers: [] });
    hub = new FeedHub({ ...cluster, scopes: workerScopesOf(cluster.pipeline), info });
    await hub.start();
    mirror = new Mirror('w1');
  });
  afterEach(() => hub.stop());

  function connect() {
    messages = [];
    isClosed = false;
    return hub.attach(cluster.w1, [...mirror.digests], '192.0.2.1', {
      write(pieces) {
        for (const line of Buffer.concat(pieces).toString().trimEnd().split('\n')) {
          messages.push(JSON.parse(line) as FeedMessage);
          mirror.apply(JSON.parse(line) as FeedMessage);
        }
        return 0;
      },
      unreadBytes: () => 0,
      close: () => void (isClosed = true),
    });
  }
  const flush = () => cluster.clock.advance(20);
  const names = (resource: string) =>
    [...mirror.list(resource).objects].map(({ metadata }) => metadata.name ?? '').toSorted();
  const sentKeys = () => messages.flatMap((message) => (message.type === 'put' ? [message.key] : []));
  const secret = (name: string) => cluster.create(SECRETS, name, { stringData: { key: name } });
  const service = (name: string) => cluster.create(SERVICES, name, { spec: { ports: [{ port: 80 }] } });

  it('has its pods, each after its Secrets, and takes a Secret back with its last pod', async () => {
    connect();
    await Promise.all(['mine', 'theirs', 'unused'].map(secret));
    await cluster.runPod('b', 'w2', mounting({ secret: { secretName: 'theirs' } }));
    await cluster.runPod('a', 'w1', mounting({ secret: { secretName: 'mine' } }, { secret: { secretName: 'later' } }));
    await flush();
    assert.deepEqual(sentKeys().slice(-2), ['secrets/default/mine', 'pods/default/a']);
    await secret('later');
    await flush();
    assert.deepEqual([names('pods'), names('secrets')], [['a'], ['later', 'mine']]);
    await cluster.client.delete(PODS, 'default', 'a', { gracePeriodSeconds: 0 });
    await flush();
    assert.deepEqual([names('pods'), names('secrets')], [[], []]);
  });

  it("has other nodes' pods only where a NetworkPolicy needs them, and nothing of what they run", async () => {
    await cluster.runPod('a', 'w1');
    await cluster.runPod('b', 'w2');
    await cluster.runPod('c', 'w2', {}, 'other');
    connect();
    assert.deepEqual(names('pods'), ['a']);
    await cluster.create(NETWORKPOLICIES, 'closed', { spec: { podSelector: {} } });
    await flush();
    assert.deepEqual(names('pods'), ['a', 'b']);
    const ingress = [{ from: [{ namespaceSelector: {} }] }];
    await cluster.client.patch(NETWORKPOLICIES, 'default', 'closed', 'merge', { spec: { ingress } });
    await flush();
    assert.deepEqual(names('pods'), ['a', 'b', 'c']);
    assert.deepEqual(JSON.stringify([...mirror.list('pods').objects]).match(/of-\w/g), ['of-a']);
    assert.deepEqual(JSON.stringify(messages).match(/of-\w/g), ['of-a']);
  });

  it("has a Compose service's labels only while a pod with docker.sock shares a network with it", async () => {
    const labels = { 'networks.skein.dev/edge': 'member' };
    const annotations = {
      'compose.skein.dev/member': '{"networks":[{"name":"edge","isShared":true,"aliases":[]}]}',
      'compose.skein.dev/description': 'a password hash',
    };
    await service('web');
    await cluster.runPod('proxy', 'w1', {}, 'other');
    connect();
    for (const [resource, namespace, name, metadata, isSent] of [
      [SERVICES, 'default', 'web', { annotations }, false],
      [PODS, 'other', 'proxy', { labels, annotations: { 'skein.dev/docker-socket': '/s' } }, false],
      [NAMESPACES, '', 'default', { labels }, false],
      [NAMESPACES, '', 'other', { labels }, true],
      [NAMESPACES, '', 'default', { labels: null }, false],
    ] as const) {
      await cluster.client.patch<KubeObject>(resource, namespace, name, 'merge', { metadata });
      await flush();
      assert.equal(JSON.stringify(mirror.get('services', 'default', 'web')).includes('password'), isSent);
    }
  });

  it('has TLS keys only while the worker is told to serve Ingresses', async () => {
    await Promise.all(['tls', 'unused'].map(secret));
    const defaultBackend = { service: { name: 'web', port: { number: 80 } } };
    await cluster.create(INGRESSES, 'web', { spec: { defaultBackend, tls: [{ secretName: 'tls' }] } });
    connect();
    for (const [value, wanted] of [
      [null, []],
      ['true', ['tls']],
      [null, []],
    ] as const) {
      await cluster.client.patch(NODES, '', 'w1', 'merge', { metadata: { labels: { [INGRESS_LABEL]: value } } });
      await flush();
      assert.deepEqual(names('secrets'), wanted);
    }
  });

  it('has the Leases that fence a namespace, and its own permits', async () => {
    connect();
    for (const name of ['fence-w1', 'fence-w2', 'protection-shop', 'protection-blog']) {
      const labels = name === 'protection-shop' ? { [FENCED]: 'shop' } : {};
      await cluster.create(LEASES, name, { metadata: { namespace: 'kube-system', name, labels } });
    }
    await flush();
    assert.deepEqual(names('leases.coordination.k8s.io'), ['fence-w1', 'protection-shop']);
  });

  it('sends after a break only what differs, and drops what was deleted meanwhile', async () => {
    for (let number = 0; number < 20; number++) await service(`s${number}`);
    connect()();
    await cluster.client.delete(SERVICES, 'default', 's3');
    await service('new');
    connect();
    const stored = cluster.store.list(SERVICES).map(({ metadata }: KubeObject) => metadata.name ?? '');
    assert.deepEqual(names('services'), stored.toSorted());
    assert.ok(sentKeys().length < 8, sentKeys().join());
    connect();
    assert.deepEqual(sentKeys(), ['nodes//w1']);
  });

  it('has heartbeats as often as the worker asks, within limits', async () => {
    connect();
    await cluster.clock.advance(500);
    const beatsIn = async (ms: number) => {
      messages.length = 0;
      await cluster.clock.advance(ms);
      return messages.filter(({ type }) => type === 'beat').length;
    };
    assert.equal(await beatsIn(6_000), 12);
    for (const [everyMs, beats] of [
      [2_000, 3],
      [1e9, 2],
      [-1, 12],
    ] as const) {
      hub.pace(cluster.w1, everyMs);
      assert.equal(await beatsIn(6_000), beats);
    }
  });

  it("is not sent another node's heartbeat", async () => {
    const beat = (lastHeartbeatTime: string) => {
      const status = { conditions: [{ type: 'Ready', status: 'True', lastHeartbeatTime }] };
      return cluster.client.patch(NODES, '', 'w2', 'merge', { status }, { subresource: 'status' });
    };
    await beat('2026-01-01T00:00:00Z');
    connect();
    messages = [];
    await beat('2026-01-01T00:05:00Z');
    await flush();
    assert.deepEqual(sentKeys(), []);
  });

  it('has only the endpoints that changed, once for several changes', async () => {
    const endpointsOf = (hosts: number[]) =>
      hosts.map((host) => ({ addresses: [`10.244.2.${host}`], conditions: { ready: true } }));
    const change = (...hosts: number[]) =>
      cluster.client.patch(ENDPOINTSLICES, 'default', 'web', 'merge', { endpoints: endpointsOf(hosts) });
    await cluster.create(ENDPOINTSLICES, 'web', { addressType: 'IPv4', endpoints: endpointsOf([1, 2, 3, 4, 5]) });
    connect();
    messages = [];
    await change(1, 2, 4, 5);
    await change(1, 2, 9, 4, 5);
    await flush();
    assert.deepEqual(
      messages.map((message) => message.type === 'endpoints' && message.changes),
      [[[0, 2], ...endpointsOf([9]), [3, 2]]],
    );
    const [slice] = mirror.list('endpointslices.discovery.k8s.io').objects;
    assert.deepEqual((slice as EndpointSlice).endpoints, endpointsOf([1, 2, 9, 4, 5]));
    assert.throws(() => mirror.apply(messages[0] as FeedMessage), /is not as the peer has sent it/);
    connect();
    assert.deepEqual(sentKeys(), ['nodes//w1']);
  });

  it('ends when the worker is removed', async () => {
    connect();
    await cluster.client.delete(NODES, '', 'w1');
    await flush();
    assert.ok(isClosed);
  });
});
