/** How each folder of src/features is switched on and made to work. They act in this order. */
import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { receiverSecret } from '../../../src/api/alerts/receiver.js';
import { BACKUP_DEFINITIONS } from '../../../src/api/backups/definitions.js';
import { BACKUPSCHEDULES } from '../../../src/api/backups/resources.js';
import { conditionOf, PROTECTIONS, STANDBY_READY, type Protection } from '../../../src/api/federation/protection.js';
import type { KubeObject, Stored } from '../../../src/api/object.js';
import { isReady } from '../../../src/api/readiness.js';
import { OCI_MANIFEST } from '../../../src/api/registry/manifest.js';
import { toConfigMap, UNUSED_SINCE } from '../../../src/api/registry/records.js';
import * as kinds from '../../../src/api/resource.js';
import { PROJECT_LABEL, SERVICE_LABEL, PROJECT_ANNOTATION } from '../../../src/api/skein/compose-labels.js';
import { DESCRIPTION, MEMBER, networkLabel } from '../../../src/api/skein/compose-networks.js';
import { drainPatch, UNCORDON } from '../../../src/api/skein/drains.js';
import { isSleeping, SLEEP_AFTER } from '../../../src/api/skein/sleep.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { seededRandom } from '../../../src/base/random.js';
import type { Client } from '../../../src/client/client.js';
import { TenantWork } from '../../../src/client/tenant-work.js';
import { problemLister } from '../../../src/cluster/problems.js';
import type { NamespacePoints } from '../../../src/api/storage/points.js';
import { createAlerts } from '../../../src/features/alerts/feature.js';
import { Sender } from '../../../src/features/alerts/sender.js';
import type { OpenTarget } from '../../../src/features/backups/controllers/actions.js';
import { backupControllers } from '../../../src/features/backups/controllers/controllers.js';
import { buildRoutes } from '../../../src/features/builds/feature.js';
import { createNodeBuilds } from '../../../src/features/builds/node-feature.js';
import { containersFor } from '../../../src/features/compose/containers.js';
import { answer as answerAboutData } from '../../../src/volumes/points/route/actions.js';
import { createRebalancing } from '../../../src/features/rebalancing/feature.js';
import { SETTLE_MS } from '../../../src/features/rebalancing/nodes.js';
import { Rebalancer } from '../../../src/features/rebalancing/rebalancer.js';
import { Coordinator } from '../../../src/features/reboots/coordinator.js';
import { rebootController, type RebootsDeps } from '../../../src/features/reboots/feature.js';
import { cancelReboots, requestReboots } from '../../../src/features/reboots/requests.js';
import { registryImagesController } from '../../../src/features/registry/collector/controller.js';
import { readRotation } from '../../../src/features/rotation/record.js';
import { Shutdown } from '../../../src/features/shutdown/sequence.js';
import { Sleeper } from '../../../src/features/sleep/sleeper.js';
import { describedServices } from '../../../src/features/workers/peer/described-services.js';
import { migrateObjects } from '../../../src/migrations/objects.js';
import { MIGRATIONS } from '../../../src/migrations/table.js';
import { FakeSleepKernel } from '../../simulator/fake-sleep-kernel.js';
import { SimNodeCalls } from '../../simulator/sim-node-calls.js';
import { withSkippedTime } from '../../simulator/sim-node.js';
import { times } from '../../unit/fuzz/growth.js';
import { BYSTANDER, CONTAINERS, TENANT, WORKER, type FeatureWorld, type Scenario } from './world.js';
import { commandRunner, type Exec } from '../../../src/features/jobs/runner.js';
import { WORD_PREFIX } from '../../../src/api/skein/hidden-words.js';
import { IN_SERVICE } from '../../../src/api/skein/scheduled-jobs.js';
import { imageNewsController } from '../../../src/features/images/feature.js';
import { IMAGES_ANNOTATION } from '../../../src/compose/translate/names.js';
import { ALERTS_KEY, NEWS, newsIn } from '../../../src/api/skein/image-news.js';
import { Meter } from '../../../src/features/usage/meter.js';
import { History } from '../../../src/features/usage/history.js';
import { type Pod } from '../../../src/api/types/core-v1.js';

const json = (value: object) => Buffer.from(JSON.stringify(value));
const CLAIM = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } };
const mounting = (claimName: string) => ({ volumes: [{ name: 'v', persistentVolumeClaim: { claimName } }] });

const workers = (world: FeatureWorld): Scenario => ({
  async act() {
    await world.create(kinds.PERSISTENTVOLUMECLAIMS, 'data', { spec: CLAIM });
    const nodeSelector = { 'kubernetes.io/hostname': WORKER };
    await world.addPod('db', { nodeName: '', nodeSelector, ...mounting('data') });
    await world.until('the worker runs a pod on a new volume', () => isReady(world.find(kinds.PODS, 'db')));
  },
});

function alerts(world: FeatureWorld): Scenario {
  let sent = '';
  const transport = (_: unknown, message: unknown) => Promise.resolve(void (sent += JSON.stringify(message)));
  return {
    feature(parts) {
      const problems = problemLister(parts, parts.replica);
      const deps = {
        ...parts,
        problems,
        transport,
        fresh: () => Promise.resolve(),
        nodeName: parts.id,
        clusterId: 'c',
      };
      return createAlerts(deps, () => Promise.resolve({ Sender }));
    },
    prepare: () =>
      world.create(kinds.SECRETS, '', receiverSecret('hook', { type: 'webhook', url: 'http://127.0.0.1/' })),
    async act() {
      const involvedObject = { kind: 'PersistentVolumeClaim', namespace: BYSTANDER, name: 'data' };
      await world.create(kinds.EVENTS, 'notice', { type: 'Warning', reason: 'VolumeFailedOver', involvedObject });
      await world.until('the alert arrives', () => sent.includes('VolumeFailedOver'));
      assert.doesNotMatch(sent, /RuleFailed/);
    },
  };
}

function backups(world: FeatureWorld): Scenario {
  const done = () => Promise.resolve();
  const objects = () =>
    [kinds.NAMESPACES, kinds.PERSISTENTVOLUMES, kinds.PERSISTENTVOLUMECLAIMS, kinds.PODS].flatMap((kind) =>
      world.list<KubeObject>(kind).map((object) => ({ ...kind, object })),
    );
  const refuse = () => Promise.reject(new Error('nothing is staged'));
  const target: Partial<OpenTarget> = {
    list: () => Promise.resolve([]),
    removeStaleLocks: done,
    prune: done,
    capture: () => Promise.resolve({ objects: objects(), commit: done }),
    saveVolume: (_, { volume }) => Promise.resolve({ snapshot: volume, file: volume, bytes: 1, sha256: '' }),
  };
  const actions = {
    clusterId: 'c',
    hasMajority: () => true,
    runHook: done,
    movedBytes: () => 0,
    staging: () => ({ room: refuse, has: refuse, swap: refuse, discard: done, purge: done }),
    holdInstant: () => Promise.resolve([]),
    open: () => Promise.resolve(target as OpenTarget),
  };
  return {
    feature: () => ({ whileElected: (term) => backupControllers(term, actions) }),
    async prepare() {
      for (const definition of BACKUP_DEFINITIONS) await world.create(kinds.CUSTOMRESOURCEDEFINITIONS, '', definition);
    },
    async act() {
      const spec = { schedule: '@daily', trialSchedule: 'never', target: { url: 's3:host/bucket', secretName: 's' } };
      await world.create(BACKUPSCHEDULES, 'main', { spec });
      const run = () => world.find(BACKUPSCHEDULES, 'main')?.status?.lastRun;
      await world.until('the backup ends', () => run()?.endTime);
      assert.equal(run()?.result, 'Succeeded', run()?.message);
    },
  };
}

/** The socket itself needs a real machine, so this asks for the view that it would serve. */
const compose = (world: FeatureWorld): Scenario => ({
  async act() {
    const labels = { [PROJECT_LABEL]: 'site', [SERVICE_LABEL]: 'c', [networkLabel('proxy')]: '' };
    const member = JSON.stringify({ networks: [{ name: 'proxy', isShared: true, aliases: [] }] });
    for (const namespace of [TENANT, BYSTANDER]) {
      const env = times(namespace === TENANT ? 10_000 : 1, () => 'A=b');
      const annotations = {
        [MEMBER]: member,
        [DESCRIPTION]: JSON.stringify({ image: namespace, labels, env, ports: [] }),
      };
      await world.finish(world.agent.client.patch(kinds.NAMESPACES, '', namespace, 'merge', { metadata: { labels } }));
      const spec = { selector: labels, ports: [{ port: 80 }] };
      await world.create(kinds.SERVICES, '', { metadata: { namespace, name: 'site', labels, annotations }, spec });
    }
    const pod = { metadata: { namespace: BYSTANDER, name: 'proxy', labels } };
    const tenants = new TenantWork({ log: world.cluster.sim.logger(WORKER) }, 'compose');
    const replicas = times(100, (i) => ({ address: `10.0.0.${i}`, isReady: true }));
    const view = () =>
      containersFor(
        { pod, container: 'c', id: undefined, address: undefined },
        {
          services: describedServices(world.peer.replica, [pod], tenants).flatMap(([, service]) => service ?? []),
          namespaceOf: (name) => world.find(kinds.NAMESPACES, name),
          replicasOf: () => replicas,
        },
      );
    const { containers, oversized } = await world.finish(world.federation.clock.sleep(1).then(view));
    assert.deepEqual([containers.length, containers[0]?.image, oversized], [100, BYSTANDER, [TENANT]]);
  },
});

/** Simulated pods have no network, so none has a client. */
const sleep = (world: FeatureWorld): Scenario => ({
  async act() {
    const { clock, node } = world.cluster.workers[0]?.life ?? {};
    assert.ok(clock && node);
    const [kernel, pods] = [new FakeSleepKernel(), node.kubelet.sleep];
    const deps = { client: node.client, clock, random: seededRandom(1), metrics: noMetrics, kernel, pods };
    const memory = { free: () => Infinity, heldBy: () => 0, largest: () => undefined };
    pods.supervisor = new Sleeper({ ...deps, memory, log: world.cluster.sim.logger(WORKER) }, WORKER);
    const metadata = { namespace: BYSTANDER, name: 'idle', annotations: { [SLEEP_AFTER]: '1m' } };
    await world.create(kinds.PODS, '', { metadata, spec: { ...CONTAINERS, nodeName: WORKER } });
    const status = () => world.find(kinds.PODS, 'idle')?.status?.containerStatuses?.[0];
    await world.until('the pod sleeps', () => isSleeping(status()));
    kernel.send();
    await world.until('the pod wakes', () => kernel.delivered.length === 1 && status()?.state?.running);
    await world.finish(world.agent.client.delete(kinds.PODS, BYSTANDER, 'idle'));
  },
});

const registry = (world: FeatureWorld): Scenario => ({
  feature: () => ({ controller: (shared) => registryImagesController(shared, 1) }),
  async act() {
    const { uid = '' } = world.find(kinds.NAMESPACES, BYSTANDER)?.metadata ?? {};
    const repository = { namespace: BYSTANDER, path: `${BYSTANDER}/old` };
    const image = { digest: `sha256:${'1'.repeat(64)}`, size: 1, mediaType: OCI_MANIFEST, blobs: [], manifests: [] };
    await world.create(
      kinds.CONFIGMAPS,
      '',
      toConfigMap({ kind: 'manifest', repository, expires: true, ...image }, uid),
    );
    await world.addPod('own-image', { containers: [{ name: 'c', image: `skein.internal/${BYSTANDER}/new:1` }] });
    await world.until('the unused image is found', () =>
      world.list(kinds.CONFIGMAPS).some(({ metadata }) => metadata.annotations?.[UNUSED_SINCE]),
    );
  },
});

const rebalancing = (world: FeatureWorld): Scenario => ({
  feature(parts) {
    class Skipping extends Rebalancer {
      constructor(...[deps, view]: ConstructorParameters<typeof Rebalancer>) {
        super({ ...deps, clock: withSkippedTime(deps.clock, world.cluster.machineOf(parts.id)) }, view);
      }
    }
    const deps = { ...parts, metrics: noMetrics, newCluster: { configured: () => Promise.resolve() } };
    return createRebalancing(deps, () => Promise.resolve({ Rebalancer: Skipping }));
  },
  async prepare() {
    const labels = { app: 'web' };
    const template = { metadata: { labels }, spec: CONTAINERS };
    await world.create(kinds.DEPLOYMENTS, 'web', {
      spec: { replicas: 2, selector: { matchLabels: labels }, template },
    });
    await world.until('both run on the peer', () => world.list(kinds.PODS).filter(isReady).length === 2);
  },
  act() {
    world.cluster.skip(SETTLE_MS);
    const reasons = () => world.list(kinds.EVENTS, BYSTANDER).map(({ reason }) => reason);
    return world.until('a pod moves', () => reasons().includes('Rebalancing'));
  },
});

/** A build reads no objects: a peer only authorizes it, and forwards it to its node. */
const builds = (world: FeatureWorld): Scenario => ({
  async act() {
    const { clock } = world.cluster.workers[0]?.life ?? {};
    assert.ok(clock);
    const { handlers = {} } = createNodeBuilds({ runtime: 'fake' })({} as never, {} as never).attach({} as never);
    const connect = () => ({ handlers, isOpen: () => true });
    const routes = buildRoutes(new SimNodeCalls({ clock, caller: {}, delayMs: () => 1, connect }), world.peer.replica);
    const route = routes.find(({ methods }) => methods.includes('POST'));
    const url = new URL(`https://peer/?namespace=${BYSTANDER}&pod=db`);
    const build = async (mayExec: boolean) =>
      route?.serve({ url, rest: WORKER, response: new EventEmitter(), isAllowed: () => mayExec } as never);
    await assert.rejects(build(false), { code: 403 });
    await world.finish(assert.rejects(build(true), { code: 400, message: /needs the runtime docker/ }));
  },
});

/** A request reads the claims of its own namespace, whatever they say about their volumes and points. */
function points(world: FeatureWorld): Scenario {
  let list: (namespace: string) => Promise<unknown>;
  return {
    feature({ client, clock }) {
      const calls = new SimNodeCalls({ clock, caller: {}, delayMs: () => 1, connect: () => undefined });
      list = (namespace) =>
        answerAboutData({ client, clock, calls, namespace, mayCreateIn: () => false }, 'points', json({}));
      return {};
    },
    async act() {
      for (const namespace of [TENANT, BYSTANDER]) {
        const { claims } = (await world.finish(list(namespace))) as NamespacePoints;
        const own = world
          .list(kinds.PERSISTENTVOLUMECLAIMS, namespace)
          .filter(({ metadata }) => !metadata.deletionTimestamp);
        assert.deepEqual(new Set(claims.map(({ uid }) => uid)), new Set(own.map(({ metadata }) => metadata.uid)));
      }
    },
  };
}

function reboots(world: FeatureWorld): Scenario {
  let deps: RebootsDeps;
  return {
    feature(parts) {
      const handlers = { 'reboot.state': () => Promise.resolve({ boot: 'first', nowMs: parts.clock.nowMs() }) };
      const connect = () => ({ handlers, isOpen: () => true });
      deps = { ...parts, calls: new SimNodeCalls({ clock: parts.clock, caller: {}, delayMs: () => 1, connect }) };
      return { controller: (shared) => rebootController(shared, deps, () => Promise.resolve({ Coordinator })) };
    },
    async act() {
      await world.addPod('drained');
      await world.finish(requestReboots(deps, json({ nodes: [WORKER], allowDowntime: true })));
      await world.until('the pod is evicted', () => !world.find(kinds.PODS, 'drained'));
      await world.finish(cancelReboots(deps));
      await world.addPod('asked');
      await world.finish(world.agent.client.patch(kinds.NODES, '', WORKER, 'merge', drainPatch(false)));
      await world.until('the drain of the Node evicts it', () => !world.find(kinds.PODS, 'asked'));
      await world.finish(world.agent.client.patch(kinds.NODES, '', WORKER, 'merge', UNCORDON));
    },
  };
}

const levels = (world: FeatureWorld): Scenario => ({
  async act() {
    const { client } = world.agent;
    for (const { load } of MIGRATIONS) {
      const { objects } = await load();
      if (!objects) continue;
      await world.finish(migrateObjects(client, objects));
      assert.equal(await world.finish(migrateObjects(client, objects)), 0);
    }
  },
});

const rotation = (world: FeatureWorld): Scenario => ({
  async act() {
    const coordinator = await world.finish(world.agent.rotation?.coordinator() ?? assert.fail('no rotation'));
    await world.finish(coordinator.order(json({ peers: [world.peer.peerId], graceSeconds: 0 })));
    await world.until('the keys are replaced', () => readRotation(world.peer.replica)?.phase === 'done');
  },
});

const federation = (world: FeatureWorld): Scenario => ({
  async act() {
    // Only a rehearsal with all of the tenant's objects finds that this is missing.
    const spec = { ...CLAIM, storageClassName: 'absent' };
    await world.create(kinds.PERSISTENTVOLUMECLAIMS, '', { metadata: { namespace: TENANT, name: 'last' }, spec });
    for (const name of [TENANT, BYSTANDER])
      await world.create(PROTECTIONS, name, { spec: { peer: 'standby', volumesMayDiverge: true } });
    const standby = (name: string) => conditionOf(world.find(PROTECTIONS, name) as Protection, STANDBY_READY);
    await world.until('the standby is ready', () => standby(BYSTANDER)?.status === 'True');
    await world.until('the tenant is rehearsed', () =>
      /absent is missing|refused/.test(standby(TENANT)?.message ?? ''),
    );
  },
});

const shutdown = (world: FeatureWorld): Scenario => ({
  async act() {
    const { clock, node } = world.cluster.workers[0]?.life ?? {};
    assert.ok(clock && node);
    const nfs = { server: 'nfs.invalid', path: '/' };
    const volume = { accessModes: CLAIM.accessModes, capacity: { storage: '1Mi' }, nfs };
    await world.create(kinds.PERSISTENTVOLUMES, 'remote', { spec: volume });
    await world.create(kinds.PERSISTENTVOLUMECLAIMS, 'remote', { spec: { ...CLAIM, storageClassName: '' } });
    await world.addPod('moved', mounting('remote'));
    await world.until('the worker has the pod', () => node.kubelet.find(BYSTANDER, 'moved'));
    // Simulated requests take no time, whereas real ones would queue.
    let reads = 0;
    const get: Client['get'] = (...what) => (reads++, node.client.get(...what));
    const client = Object.assign(Object.create(node.client) as Client, { get });
    const leases = {
      holders: () => new Map(),
      isHeld: () => false,
      homesOf: () => [],
      undelivered: () => [],
      killFrozen: () => Promise.resolve(),
    };
    const parts = { ...node, roles: undefined, volumes: { leases, servesNfs: () => false } };
    const deps = { client, clock, log: world.cluster.sim.logger(WORKER) };
    await world.finish(new Shutdown(deps, parts, { nodeName: WORKER, shutdownSeconds: 20 }).run());
    assert.ok(reads < 20, `${reads} requests`);
    assert.ok(!isReady(world.find(kinds.NODES, WORKER)));
    await world.until('the pod has moved', () => !world.find(kinds.PODS, 'moved'));
    assert.ok(world.find(kinds.PODS, 'db'), 'the pod whose data is on the worker stays');
  },
});

const OF_SERVICE = { [PROJECT_LABEL]: 'office', [SERVICE_LABEL]: 'c' };

/** Simulated containers run no commands. */
function jobs(world: FeatureWorld): Scenario {
  const ran: string[] = [];
  const exec: Exec = ({ pod, command }) => Promise.resolve(void ran.push(`${pod} ${command.join(' ')}`));
  return {
    feature: () => ({ controller: (deps) => commandRunner(deps, exec) }),
    async act() {
      const metadata = (name: string) => ({ namespace: BYSTANDER, name, labels: OF_SERVICE });
      await world.create(kinds.SECRETS, 'words', {
        data: { 'job.tick': json({ words: ['date'] }).toString('base64') },
      });
      const containers = [{ name: 'c', image: 'i', envFrom: [{ prefix: WORD_PREFIX, secretRef: { name: 'words' } }] }];
      await world.create(kinds.PODS, '', { metadata: metadata('office'), spec: { containers, nodeName: WORKER } });
      // The Job's own command must not count.
      for (const name of ['tick', 'other']) {
        const spec = {
          restartPolicy: 'Never',
          containers: [{ name: 'c', image: 'none', command: ['rm'], args: [name] }],
        };
        await world.create(kinds.JOBS, '', {
          metadata: metadata(name),
          spec: { managedBy: IN_SERVICE, template: { spec } },
        });
      }
      await world.until('the command has run', () => world.find(kinds.JOBS, 'tick')?.status?.succeeded);
      assert.deepEqual(ran, ['office date']);
      for (const [kind, name] of [
        [kinds.JOBS, 'other'],
        [kinds.PODS, 'office'],
      ] as const)
        await world.finish(world.agent.client.delete(kind, BYSTANDER, name));
    },
  };
}

function images(world: FeatureWorld): Scenario {
  const registries = () => Promise.resolve({ digestOf: () => Promise.resolve('sha256:b2') });
  const connectAs = () => Promise.reject(new Error('no service has a schedule'));
  return {
    feature: () => ({ controller: (deps) => imageNewsController(deps, connectAs, registries) }),
    async act() {
      const records = JSON.stringify({ c: { reference: 'i', id: 'i@sha256:a1' } });
      const annotations = { [PROJECT_ANNOTATION]: 'office', [IMAGES_ANNOTATION]: records };
      const template = { metadata: { labels: OF_SERVICE }, spec: { containers: [{ name: 'c', image: 'i' }] } };
      await world.create(kinds.DEPLOYMENTS, '', {
        metadata: { namespace: BYSTANDER, name: 'office', labels: OF_SERVICE, annotations },
        spec: { replicas: 0, selector: { matchLabels: OF_SERVICE }, template },
      });
      await world.create(kinds.CONFIGMAPS, '', { metadata: NEWS, data: { [ALERTS_KEY]: 'on' } });
      const news = () =>
        newsIn(world.list(kinds.CONFIGMAPS, NEWS.namespace).find(({ metadata }) => metadata.name === NEWS.name));
      await world.until(
        'the tag is known to have moved',
        () => news().get(`${BYSTANDER}.office.c`)?.latest === 'sha256:b2',
      );
      await world.finish(world.agent.client.delete(kinds.DEPLOYMENTS, BYSTANDER, 'office'));
      await world.until('it is forgotten with its service', () => news().size === 0);
    },
  };
}

/** Simulated containers use nothing, so this measures all pods of the cluster as if one node had them. */
const usage = (world: FeatureWorld): Scenario => ({
  async act() {
    const running = { id: 'c', state: 'running', startedAtMs: 0 } as const;
    const own = { metadata: { namespace: BYSTANDER, name: 'own', labels: OF_SERVICE } };
    const meter = new Meter({
      clock: world.federation.clock,
      runtime: { stats: () => Promise.resolve({ cpuNanoseconds: 0, memoryBytes: 1 }) },
      pods: () =>
        [...world.list(kinds.PODS), own].map((pod) => ({
          pod: pod as Stored<Pod>,
          containers: [{ ...running, name: pod.metadata.name ?? '' }],
        })),
      usedBytes: () => 1,
      requests: () => Promise.resolve(undefined),
    });
    const history = new History();
    await world.finish(meter.read().then((found) => found.forEach((figures, key) => history.add(key, 1, figures))));
    assert.deepEqual(history.rows(BYSTANDER, 0).get(`${BYSTANDER}/service/own`), [[1, 0, 1, 0, 0, 0]]);
  },
});

export const SCENARIOS = {
  workers,
  alerts,
  backups,
  builds,
  points,
  compose,
  jobs,
  images,
  usage,
  sleep,
  registry,
  rebalancing,
  levels,
  rotation,
  federation,
  reboots,
  shutdown,
};
