import assert from 'node:assert/strict';
import { NODES, PERSISTENTVOLUMES, PODS, SECRETS } from '../../../../src/api/resource.js';
import { KUBELET_LABEL } from '../../../../src/api/skein/node-kinds.js';
import { COPIES } from '../../../../src/api/storage/claims.js';
import type { Node, Pod } from '../../../../src/api/types/core-v1.js';
import { Informer } from '../../../../src/client/informer.js';
import { planHolds } from '../../../../src/node/images/hold-plan.js';
import { ImageCollector } from '../../../../src/node/images/image-collector.js';
import { ImageHolder } from '../../../../src/node/images/image-holder.js';
import { ImageManager } from '../../../../src/node/images/image-manager.js';
import { registryAuths } from '../../../../src/node/kubelet/registry-auth.js';
import { FakeRuntime } from '../../../../src/node/runtime/fake/fake-runtime.js';
import type { Json } from '../../compose/project.js';
import { harness, type Harness } from '../../control/controllers/harness.js';

const MINUTE_MS = 60_000;
const node = (name: string, { architecture = 'amd64', labels = {}, ready = 'True' } = {}): Node => ({
  metadata: { name, labels },
  status: {
    conditions: [{ type: 'Ready', status: ready }],
    nodeInfo: { architecture, kubeletVersion: 'v1.36.0+skein' } as Json,
  },
});
const pod = (nodeName: string, image = 'db:1', spec: object = {}, imageID = 'sha256:1'): Pod => ({
  metadata: { namespace: 'shop', name: `db-${nodeName}` },
  spec: { nodeName, containers: [{ name: 'db', image }], ...spec },
  status: { phase: 'Running', containerStatuses: [{ name: 'db', image, imageID, ready: true, restartCount: 0 }] },
});

describe('which peers hold an image', () => {
  const four = ['a', 'b', 'c', 'd'].map((name) => node(name));
  const worker = node('w', { labels: { [KUBELET_LABEL]: 'worker' } });
  const holders = (pods: Pod[], nodes = four, copies: string[] = []) =>
    nodes
      .map(({ metadata }) => metadata.name ?? '')
      .filter((name) => name !== 'w' && planHolds(name, { pods, nodes, copiesOf: () => copies }).holds.length > 0);

  it("are those with copies of its pod's volumes", () => {
    assert.deepEqual(holders([pod('a')], four, ['a', 'b', 'd']), ['b', 'd']);
  });

  it('is exactly one more if one machine has it, and none if two have', () => {
    const seconds = Array.from({ length: 20 }, (_, at) => holders([pod('a', `db:${at}`)]).join());
    assert.deepEqual([...new Set(seconds)].sort(), ['b', 'c', 'd']);
    assert.deepEqual(holders([pod('a'), pod('b')]), []);
  });

  it('is a peer also if a worker has the copy, or runs the pod', () => {
    assert.deepEqual(holders([pod('a')], [node('a'), node('b'), worker], ['a', 'w']), ['b']);
    assert.deepEqual(holders([pod('w')], [node('a'), worker]), ['a']);
  });

  it('is one that is up, has the same CPU, and if possible can run the pod', () => {
    const nodes = [node('a'), node('b', { ready: 'Unknown' }), node('c', { architecture: 'arm64' }), node('d')];
    const selective = pod('a', 'db:1', { nodeSelector: { disk: 'ssd' } });
    assert.deepEqual(holders([pod('a')], nodes), ['d']);
    assert.deepEqual(holders([selective], [...nodes, node('e', { labels: { disk: 'ssd' } })]), ['e']);
    assert.deepEqual(holders([selective], nodes.slice(0, 3)), []);
  });

  it("is none for an image that has never run, or that the cluster's registry keeps twice", () => {
    assert.deepEqual(holders([pod('a', 'typo:1', {}, '')], four, ['a', 'b']), []);
    assert.deepEqual(holders([pod('a', 'skein.internal/shop/db:1')]), []);
  });
});

describe('the holder of images', () => {
  let h: Harness;
  let runtime: FakeRuntime;
  let holder: ImageHolder;
  let nodes: Informer<Node>;
  let registry: string[];
  let pulls: unknown[];
  let fault: string | undefined;
  let hasRoom: boolean;
  const names = async () => (await runtime.listImages()).flatMap(({ tags }) => tags);

  async function run(wanted = pod('a')): Promise<void> {
    const made = await h.client.create(PODS, wanted);
    await h.client.updateStatus(PODS, { ...made, status: wanted.status ?? {} });
    await h.clock.advance(1_000);
  }

  beforeEach(async () => {
    [h, registry, pulls, fault, hasRoom] = [harness(), ['db:1'], [], undefined, true];
    runtime = new FakeRuntime(h, { registry });
    const pull = runtime.pullImage.bind(runtime);
    runtime.pullImage = (reference, ...auth: unknown[]) => (pulls.push(auth[0]), pull(reference));
    for (const one of [node('a'), node('b')])
      await h.client.updateStatus(NODES, { ...(await h.client.create(NODES, one)), status: one.status ?? {} });
    nodes = new Informer(h, NODES);
    const faults = { set: (_: string, cause: string | undefined) => void (fault = cause) };
    const parts = { nodes, runtime, faults, images: new ImageManager({ ...h, runtime }), authsOf: registryAuths };
    holder = new ImageHolder({ ...h, ...parts, hasRoom: () => Promise.resolve(hasRoom) }, 'b');
    await h.run(nodes, holder);
  });
  afterEach(() => h.stop());

  it("pulls once with the pod's secret, and again only when the image is gone", async () => {
    const login = { username: 'me', password: 'secret' };
    const text = Buffer.from(JSON.stringify({ auths: { 'docker.io': login } })).toString('base64');
    const metadata = { namespace: 'shop', name: 'login' };
    await h.client.create(SECRETS, { metadata, data: { '.dockerconfigjson': text } });
    await run(pod('a', 'db:1', { imagePullSecrets: [{ name: 'missing' }, { name: 'login' }] }));
    await h.clock.advance(60 * MINUTE_MS);
    assert.deepEqual([await names(), pulls], [['db:1'], [login]]);
    await runtime.removeImage('db:1');
    await h.clock.advance(6 * MINUTE_MS);
    assert.deepEqual([await names(), pulls.length], [['db:1'], 2]);
  });

  it('does not plan again for pods that have not run, unless it holds their image', async () => {
    await run();
    let plans = 0;
    const list = nodes.list.bind(nodes);
    nodes.list = () => (plans++, list());
    await run(pod('x', 'other:1', {}, ''));
    await h.client.delete(PODS, 'shop', 'db-x', { gracePeriodSeconds: 0 });
    await h.clock.advance(1_000);
    assert.equal(plans, 0);
    await run(pod('y', 'db:1', {}, ''));
    assert.equal(plans, 1);
  });

  it('follows a copy that comes to this node', async () => {
    const claimRef = { namespace: 'shop', name: 'data' };
    const metadata = { name: 'pv', annotations: { [COPIES]: 'a,c' } };
    await h.client.create(PERSISTENTVOLUMES, { metadata, spec: { claimRef } });
    const third = node('c');
    await h.client.updateStatus(NODES, { ...(await h.client.create(NODES, third)), status: third.status ?? {} });
    await run(pod('a', 'db:1', { volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }] }));
    assert.deepEqual(await names(), []);
    await h.client.patch(PERSISTENTVOLUMES, '', 'pv', 'merge', { metadata: { annotations: { [COPIES]: 'a,b' } } });
    await h.clock.advance(1_000);
    assert.deepEqual(await names(), ['db:1']);
  });

  it('keeps the collector away until some time after the last pod, unless a pod would be evicted', async () => {
    const managed = { originOf: () => Promise.resolve('registry' as const), forget: () => Promise.resolve() };
    const collector = new ImageCollector(
      {
        ...h,
        runtime,
        managed,
        held: () => holder.ids(),
        room: () => Promise.resolve(undefined),
        keptElsewhere: () => Promise.resolve(true),
        nodeEvent: () => undefined,
      },
      { highPercent: 85, lowPercent: 80, minAgeMs: 0 },
    );
    const afterCollection = async (alsoHeld = false) => (await collector.collectAll({ alsoHeld }), names());
    await run();
    assert.deepEqual([await afterCollection(), await afterCollection(true)], [['db:1'], []]);
    await h.clock.advance(6 * MINUTE_MS);
    await h.client.delete(PODS, 'shop', 'db-a', { gracePeriodSeconds: 0 });
    await h.clock.advance(9 * MINUTE_MS);
    assert.deepEqual(await afterCollection(), ['db:1']);
    await h.clock.advance(2 * MINUTE_MS);
    assert.deepEqual(await afterCollection(), []);
  });

  it('reports what it cannot get, for as long as that lasts', async () => {
    await run(pod('a', 'db:2'));
    await h.clock.advance(MINUTE_MS);
    assert.match(fault ?? '', /^db:2 of shop: .*manifest unknown/);
    hasRoom = false;
    registry.push('db:2');
    await h.clock.advance(6 * MINUTE_MS);
    assert.equal(fault, 'db:2 of shop: the disk is too full');
    hasRoom = true;
    await h.clock.advance(MINUTE_MS);
    assert.deepEqual([fault, await names()], [undefined, ['db:2']]);
  });

  it('asks no registry for a pod that may not', async () => {
    await run(pod('a', 'db:1', { containers: [{ name: 'db', image: 'db:1', imagePullPolicy: 'Never' }] }));
    await h.clock.advance(MINUTE_MS);
    assert.deepEqual(pulls, []);
    assert.match(fault ?? '', /no peer has the image/);
  });
});
