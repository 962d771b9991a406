/**
 * Each listener of the factory serves large objects to a greedy caller, which asks on many connections and reads
 * nothing. The factory's table is the list, so a new listener fails here until it has a target.
 */
import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { connect, type AddressInfo, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { decode, encode } from 'dns-packet';
import { SERVICES } from '../../../src/api/resource.js';
import { PROJECT_LABEL } from '../../../src/api/skein/compose-labels.js';
import { DESCRIPTION, MEMBER, networkLabel } from '../../../src/api/skein/compose-networks.js';
import { ALL_PORTS, DNS_ALIASES } from '../../../src/api/skein/docker-annotations.js';
import { systemClock } from '../../../src/base/clock.js';
import { clientMemory } from '../../../src/base/fair-pool.js';
import { silentLogger } from '../../../src/base/log.js';
import { setMemoryBudget, shareOf } from '../../../src/base/memory-budget.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { seededRandom } from '../../../src/base/random.js';
import { containersFor } from '../../../src/features/compose/containers.js';
import { LIMITS, SocketServer } from '../../../src/features/compose/socket-server.js';
import { LoopbackRegistry } from '../../../src/features/registry/blobs/loopback.js';
import { DnsServer } from '../../../src/node/dns/dns-server.js';
import { framed } from '../../../src/node/dns/tcp-frame.js';
import { KubeletServer } from '../../../src/node/kubelet/server/kubelet-server.js';
import { HealthServers } from '../../../src/node/proxy/health-servers.js';
import { ImageEndpoint } from '../../../src/node/runtime/cri/image-endpoint.js';
import { FakeRuntime } from '../../../src/node/runtime/fake/fake-runtime.js';
import { ClusterCa } from '../../../src/security/ca/authority.js';
import { LISTENERS, MAX_PIPELINED, type ListenerName } from '../../../src/platform/net/listeners.js';
import type { Json } from '../../e2e/harness/api.js';
import { MemoryClient } from '../../simulator/memory-client.js';
import { eventually } from '../../support/eventually.js';
import { freePort } from '../../support/ports.js';
import { retainedBytes, times } from '../../unit/fuzz/growth.js';
import { FUZZ_TIMEOUT_MS } from './fuzzing.js';

const [HOST, GREEDY, BYSTANDER] = ['127.0.0.1', '127.0.0.2', '127.0.0.3'];
const deps = { clock: systemClock, log: silentLogger, metrics: noMetrics, random: seededRandom(7) };
/** The CPU time between two turns of the event loop. Without turns, these loads take many seconds. */
const MAX_STEP_MS = 1_000;
const WAIT_MS = 60_000;

const cleanups: (() => unknown)[] = [];

interface Target {
  /** Starts the greedy caller's load. */
  flood(): Promise<unknown>;
  /** Resolves when the bystander has been served. */
  visit(): Promise<unknown>;
}

const get = (path: string) => `GET ${path} HTTP/1.1\r\nHost: a\r\n\r\n`;

async function dial(port: number, localAddress: string, ca?: string): Promise<Socket> {
  const plain = connect({ port, host: HOST, localAddress }).on('error', () => undefined);
  const socket = ca ? connectTls({ socket: plain, ca, checkServerIdentity: () => undefined }) : plain;
  cleanups.push(() => socket.destroy());
  await once(
    socket.on('error', () => undefined),
    ca ? 'secureConnect' : 'connect',
  );
  return socket;
}

/** The greedy caller takes more connections than the listener has, if that is feasible. */
const connectionsFor = (name: ListenerName) => (LISTENERS[name] <= 256 ? LISTENERS[name] + 8 : 24);

async function hog(name: ListenerName, port: number, requests: string | Buffer, ca?: string): Promise<void> {
  const sockets: Socket[] = [];
  for (let i = 0; i < connectionsFor(name); i++) sockets.push(await dial(port, GREEDY, ca));
  for (const socket of sockets) socket.write(requests);
}

async function expectStatus(socket: Socket, path: string, status: number): Promise<void> {
  socket.write(get(path));
  assert.match(String((await once(socket, 'data'))[0]), new RegExp(`^HTTP/1.1 ${status} `));
}

const httpTarget = (name: ListenerName, port: number, path: string, status: number, ca?: string): Target => ({
  async flood() {
    await hog(name, port, get(path).repeat(2_000), ca);
    await hog(name, port, get(path).repeat(Math.max(1, Math.floor(MAX_PIPELINED / connectionsFor(name)))), ca);
  },
  visit: async () => expectStatus(await dial(port, BYSTANDER, ca), path, status),
});

/** These names are no valid labels, so each needs a hash. */
const NETWORKS = times(64, (i) => ({ name: `net ${i}`, isShared: true, aliases: ['shared'] }));
const composePod = (namespace: string): Json => ({
  metadata: { namespace, name: 'pod', labels: { [PROJECT_LABEL]: 'asker', [networkLabel('net 63')]: '' } },
});

async function dnsTarget(): Promise<Target> {
  const client = new MemoryClient(deps);
  const annotations = {
    [ALL_PORTS]: 'true',
    [DNS_ALIASES]: 'x.shared',
    [MEMBER]: JSON.stringify({ networks: NETWORKS }),
  };
  for (let i = 0; i < 1_000; i++) {
    const metadata = { namespace: 'greedy', name: `s${i}`, labels: { [PROJECT_LABEL]: 'p' }, annotations };
    client.seed(SERVICES, { metadata, spec: { clusterIPs: [`10.96.${i >> 8}.${i & 255}`] } });
  }
  client.seed(SERVICES, { metadata: { namespace: 'shop', name: 'web' }, spec: { clusterIPs: ['10.97.0.1'] } });
  const podAt = (address: string) => composePod(address === GREEDY ? 'greedy' : 'shop');
  const server = new DnsServer({ ...deps, client }, { addresses: [{ ip: HOST, port: 0 }], upstream: () => [], podAt });
  await server.start();
  cleanups.push(() => server.stop());
  await server.synced;
  const port = server.addresses[0]?.port ?? 0;
  const query = (name: string) => encode({ type: 'query', id: 1, questions: [{ name, type: 'A' }] });
  const greedy = createSocket('udp4').bind(0, GREEDY);
  cleanups.push(() => greedy.close());
  return {
    async flood() {
      await hog('dns', port, Buffer.concat(times(4, () => framed(query('x.shared.greedy.svc.cluster.local')))));
      for (let i = 0; i < 200; i++) greedy.send(query('x.shared'), port, HOST);
    },
    async visit() {
      const socket = await dial(port, BYSTANDER);
      socket.write(framed(query('web.shop.svc.cluster.local')));
      const [reply] = (await once(socket, 'data')) as [Buffer];
      assert.equal((decode(reply.subarray(2)) as Json).answers[0].data, '10.97.0.1');
    },
  };
}

/** Six pods with two sockets each follow a Service that is just within the limit of a namespace, and is edited. */
async function dockerTarget(): Promise<Target> {
  const labels = Object.fromEntries(times(4_000, (i) => [`l${i}`, '']));
  const serviceWith = (image: string): Json => {
    const description = JSON.stringify({ image, labels, env: [], ports: [] });
    const annotations = { [MEMBER]: JSON.stringify({ networks: NETWORKS }), [DESCRIPTION]: description };
    return { metadata: { namespace: 'greedy', name: 'large', annotations } };
  };
  let services = [serviceWith('a')];
  const replicas = times(20, (i) => ({ address: `10.0.0.${i}`, isReady: true }));
  const serve = async (namespace: string) => {
    const viewer = { pod: composePod(namespace), container: 'c', id: undefined, address: undefined };
    const view = () => containersFor(viewer, { services, namespaceOf: () => undefined, replicasOf: () => replicas });
    const served = new SocketServer(
      systemClock,
      () => view().containers,
      () => namespace,
    );
    cleanups.push(() => served.close());
    await once(served.server.listen(0, HOST), 'listening');
    return { served, port: (served.server.address() as AddressInfo).port, count: view().containers.length };
  };
  const [other, ...greedy] = await Promise.all(['shop', ...times(12, () => 'greedy')].map(serve));
  assert.equal(greedy[0]?.count, replicas.length);
  return {
    async flood() {
      const follow = async (port: number) => {
        const socket = await dial(port, GREEDY);
        await expectStatus(socket, '/events', 200);
        return socket.pause();
      };
      const streams = await Promise.all(greedy.flatMap(({ port }) => times(LIMITS.streams, () => follow(port))));
      services = [serviceWith('b')];
      for (const { served } of greedy) served.notify();
      await Promise.any(streams.map((socket) => once(socket, 'readable')));
    },
    visit: async () => expectStatus(await dial(other?.port ?? 0, BYSTANDER), '/containers/json', 200),
  };
}

async function kubeletTarget(name: 'kubelet' | 'kubelet-read-only'): Promise<Target> {
  const annotations = { text: 'x'.repeat(200_000) };
  const pods: Json[] = times(6, (i) => ({
    metadata: { namespace: 'greedy', name: `p${i}`, annotations },
    spec: { containers: [] },
  }));
  const ca = await ClusterCa.create(deps, 'test');
  const { certPem: cert, keyPem: key } = await ca.issueServing({ nodeName: 'n1', addresses: [] });
  const server = new KubeletServer(
    { ...deps, nodeName: 'n1', runtime: new FakeRuntime(deps), pods: { list: () => pods, find: () => undefined } },
    { host: HOST, port: 0, readOnlyPort: 0, readOnlyDetails: true, tls: { cert, key }, authorize: () => true },
  );
  await server.start();
  cleanups.push(() => server.stop());
  const [secure = 0, plain = 0] = server.ports;
  return name === 'kubelet'
    ? httpTarget(name, secure, '/pods', 200, ca.certPem)
    : httpTarget(name, plain, '/pods', 200);
}

const portOf = (address = '') => Number(address.split(':')[1]);

const TARGETS: Record<ListenerName, () => Promise<Target>> = {
  dns: dnsTarget,
  'docker-socket': dockerTarget,
  kubelet: () => kubeletTarget('kubelet'),
  'kubelet-read-only': () => kubeletTarget('kubelet-read-only'),
  async 'proxy-health'() {
    const port = await freePort();
    const servers = new HealthServers({ ...deps, isNodeEligible: () => true }, { port, host: HOST, timeoutMs: 1 });
    cleanups.push(() => servers.stop());
    await servers.serve([]);
    servers.syncSucceeded();
    return httpTarget('proxy-health', port, '/healthz', 200);
  },
  // Pods do not have the password of these two, so they reach no image.
  async 'registry-loopback'() {
    const registry = new LoopbackRegistry({ ...deps, reader: {} as Json }, 0);
    cleanups.push(() => registry.stop());
    return httpTarget('registry-loopback', portOf(await registry.address()), '/v2/', 401);
  },
  async 'runtime-images'() {
    const endpoint = new ImageEndpoint({} as Json);
    cleanups.push(() => endpoint.close());
    await endpoint.listen(0, systemClock);
    return httpTarget('runtime-images', portOf(endpoint.address), '/v2/skein-pause/manifests/1', 200);
  },
};

/** Returns a function that tells the most CPU time so far between two turns of the event loop. */
function watchSteps(): () => number {
  let [longestMs, last] = [0, process.cpuUsage()];
  const look = () => {
    const { user, system } = process.cpuUsage(last);
    [longestMs, last] = [Math.max(longestMs, (user + system) / 1000), process.cpuUsage()];
    return longestMs;
  };
  const timer = setInterval(look, 1);
  cleanups.push(() => clearInterval(timer));
  return look;
}

describe('the listeners beside a greedy caller', function () {
  this.timeout(FUZZ_TIMEOUT_MS);
  beforeEach(() => setMemoryBudget(0));
  afterEach(async () => {
    for (const cleanup of cleanups.splice(0).toReversed()) await cleanup();
    setMemoryBudget(Infinity);
    await eventually('all memory is released', WAIT_MS, () => clientMemory.used === 0);
  });

  for (const name of Object.keys(LISTENERS) as ListenerName[]) {
    it(`${name}: serves another caller, yields, and stays within its memory`, async () => {
      const target = await TARGETS[name]();
      const before = await retainedBytes();
      const longestStepMs = watchSteps();
      await target.flood();
      for (let i = 0; i < 20; i++) await target.visit();
      assert.ok(longestStepMs() < MAX_STEP_MS, `a step took ${longestStepMs()} ms`);
      const grownBytes = (await retainedBytes()) - before;
      assert.ok(grownBytes < 2 * shareOf('clients'), `${grownBytes} bytes are held`);
    });
  }
});
