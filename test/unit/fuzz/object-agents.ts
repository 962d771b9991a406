/**
 * One run of object-agents.test.ts: `object-agents.ts accepted|stored SEED`. Prints what went wrong and exits with 1.
 *
 * `accepted` sends the objects through the API. `stored` writes them to the disk first, as a build with laxer validation or a merge
 * could have, and then starts the agent on that disk.
 */
import { stringifyJson } from '../../../src/base/json.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { seededRandom } from '../../../src/base/random.js';
import { applyDefaults } from '../../../src/api/defaults/defaults.js';
import { ApiError } from '../../../src/api/errors.js';
import type { KubeObject } from '../../../src/api/object.js';
import { DEPLOYMENTS, EVENTS, NAMESPACES } from '../../../src/api/resource.js';
import { decodeObject } from '../../../src/api/schema/decode.js';
import { KindRegistry, type ResourceInfo } from '../../../src/api/schema/registry.js';
import { prepareForCreate } from '../../../src/api/strategy/strategy.js';
import type { Deployment } from '../../../src/api/types/apps-v1.js';
import { createPeerNetwork } from '../../../src/cluster/peer-network.js';
import { keyOf } from '../../../src/control/apiserver/writes/context.js';
import { Membership } from '../../../src/p2p/membership.js';
import type { ObjectKey, WriteExecutor } from '../../../src/store/object-store.js';
import { Replica } from '../../../src/store/replication/replica.js';
import { WholeCluster } from '../../simulator/sim-agent.js';
import { SIM_SETTINGS, type ProcessParts, type SimPeer, type SimProcess } from '../../simulator/sim-cluster.js';
import { ExtremeObjects } from './extreme-objects.js';

const [mode, seedText] = process.argv.slice(2);
const seed = Number(seedText);
const BATCHES = 2;
const NAMESPACE = 'fuzz';
/** What JavaScript says of a bug, where our own errors would say what is wrong with the object. */
const BUG =
  /Cannot (read|convert|mix|destructure|assign|add)|is not (iterable|a function)|Invalid (time value|array length|string length)|call stack|BigInt|unexpectedly/;
/** These would open real connections, or may rightly stop every write. */
const LEFT_OUT_KINDS = /Webhook|APIService|AdmissionPolicy/;
const LEFT_OUT_FIELDS = ['httpGet', 'tcpSocket', 'grpc', 'conversion'];
/** Kinds whose numbers and templates make work. */
const FREQUENT_KINDS =
  /^(Pod|Deployment|StatefulSet|DaemonSet|Job|CronJob|HorizontalPodAutoscaler|PodDisruptionBudget)$/;

const labels = { app: 'web' };
const podSpec = { containers: [{ name: 'c', image: 'app:1' }] };
const workload = { selector: { matchLabels: labels }, template: { metadata: { labels }, spec: podSpec } };
const jobTemplate = { spec: { ...podSpec, restartPolicy: 'Never' } };
const huge = 2_000_000_000;
const bodies = {
  'apps/v1/deployments': [{ spec: { ...workload, replicas: huge } }],
  'apps/v1/statefulsets': [
    { spec: { ...workload, serviceName: 's', replicas: huge, podManagementPolicy: 'Parallel' } },
  ],
  'batch/v1/jobs': [
    { spec: { template: jobTemplate, completionMode: 'Indexed', completions: huge, parallelism: 100_000 } },
  ],
  'batch/v1/cronjobs': [{ spec: { schedule: '@every 5s', jobTemplate: { spec: { template: jobTemplate } } } }],
};

const registry = KindRegistry.load();
const objects = new ExtremeObjects(registry, seededRandom(seed), { without: LEFT_OUT_FIELDS, bodies });
const kinds = objects.kinds.filter(({ kind, view }) => !LEFT_OUT_KINDS.test(kind) && view === undefined);
const infoOf = (resource: string) => kinds.find((info) => info.resource === resource)!;
const problems = new Set<string>();

interface Sample {
  readonly info: ResourceInfo;
  readonly object: KubeObject;
}

/** Objects share a namespace with a few others, with a quota of ten pods as an administrator would set it. */
function batch(): { namespaces: string[]; samples: Sample[] } {
  const namespaces = Array.from({ length: 6 }, (_, i) => `${NAMESPACE}-${i}`);
  const frequent = kinds.filter(({ kind }) => FREQUENT_KINDS.test(kind));
  const pods = Array.from({ length: 12 }, () => infoOf('pods'));
  const samples = [...pods, ...frequent, ...frequent, ...kinds].map((info, i) => {
    const valid = objects.valid(info, i % 3 === 0 ? 'web' : `o${i}`, objects.pick(namespaces));
    return { info, object: objects.mutated(info, objects.mutated(info, valid), 'status') };
  });
  return { namespaces, samples };
}

const quotaOf = (namespace: string) => ({
  metadata: { name: 'ten-pods', namespace },
  spec: { hard: { pods: '10', 'count/pods': '10', persistentvolumeclaims: '10' } },
});

/** A peer that stores whatever it is given. */
function laxProcess(parts: ProcessParts, cluster: WholeCluster): SimProcess {
  const executor: WriteExecutor = (transaction, request) => {
    const { key, object } = request as { key: ObjectKey; object: KubeObject };
    return { code: 201, body: transaction.put(key, object), warnings: [] };
  };
  const membership = new Membership(parts, parts.transport);
  const network = createPeerNetwork(parts.transport, membership, parts.formats);
  const deps = { ...parts, metrics: noMetrics, network, policies: cluster.sim.policies, executor };
  return { membership, replica: new Replica(deps, { ...SIM_SETTINGS, mayFound: parts.mayFound }), services: [] };
}

async function storeUnchecked(peer: SimPeer, { info, object: sent }: Sample, id: string, nowMs: number): Promise<void> {
  let object: KubeObject;
  try {
    ({ object } = decodeObject(info, sent, 'Ignore'));
    const { status } = object;
    applyDefaults(info, object);
    prepareForCreate(info, object, { nowMs, uid: id, nameSuffix: '' });
    if (status !== undefined && info.kind !== 'Namespace') object.status = { ...(object.status as object), ...status };
  } catch {
    // No build could have stored it.
    return;
  }
  await peer.replica.write(id, {
    key: keyOf(info, object.metadata.namespace ?? '', object.metadata.name ?? ''),
    object,
  });
}

async function runBatch(index: number): Promise<void> {
  let isLax = mode === 'stored';
  const cluster: WholeCluster = new WholeCluster({
    seed: seed * BATCHES + index,
    peers: 1,
    instead: (parts) => (isLax ? laxProcess(parts, cluster) : undefined),
    onLog: (_ms, _peer, _level, message, fields) => {
      const line = `${message} ${stringifyJson(fields ?? {})}`;
      // An invalid object may fail its own reconciliation.
      if (mode === 'accepted' && BUG.test(line)) problems.add(line.slice(0, 400));
    },
  });
  const { sim } = cluster;
  const peer = sim.peers[0] as SimPeer;
  const client = () => cluster.clientOf(peer);
  /** Runs a request; undefined if it is refused as the client's mistake. */
  const ask = <T>(what: string, request: Promise<T>) =>
    sim.until(request).catch((error: unknown) => {
      if (!(error instanceof ApiError) || error.code >= 500) problems.add(`${what}: ${String(error)}`);
      return undefined;
    });
  await sim.found();

  const { namespaces, samples } = batch();
  const setting: Sample[] = namespaces.flatMap((name) => [
    { info: infoOf('namespaces'), object: { metadata: { name } } },
    { info: infoOf('resourcequotas'), object: quotaOf(name) },
  ]);
  if (isLax) {
    for (const [i, sample] of [...setting, ...samples].entries())
      await sim.until(storeUnchecked(peer, sample, `uid-${i}`, sim.clock.nowMs()));
    await sim.until(peer.stop());
    isLax = false;
    await sim.until(peer.start());
  } else {
    for (const { info, object } of setting) await sim.until(client().create(info, object));
    await sim.clock.run(2_000);
    for (const { info, object } of samples) {
      const made = await ask(`create ${info.kind}`, client().create(info, object));
      if (!made || !info.subresources.has('status') || info.kind === 'Namespace') continue;
      const { namespace = '', name } = made.metadata;
      const patch = { status: object.status };
      await ask(
        `status of ${info.kind}`,
        client().patch(info, namespace, name, 'merge', patch, { subresource: 'status' }),
      );
    }
  }
  await sim.clock.run(15_000, { limitEvents: 300_000 });

  await sim.until(client().create(NAMESPACES, { metadata: { name: 'other' } }));
  const spec = {
    ...workload,
    replicas: 2,
    template: { ...workload.template, spec: { ...podSpec, priorityClassName: 'system-node-critical' } },
  };
  await sim.until(client().create(DEPLOYMENTS, { metadata: { namespace: 'other', name: 'web' }, spec }));
  const other = keyOf(infoOf('deployments'), 'other', 'web');
  const isAvailable = () => (peer.replica.get(other) as Deployment | undefined)?.status?.availableReplicas === 2;
  await sim.clock.run(isAvailable, { limitMs: 30_000, what: `batch ${index}: the other Deployment` }).catch((error) => {
    problems.add(String(error));
  });

  for (const { info, object } of samples) {
    const { namespace = '', name = '' } = object.metadata;
    await ask(`delete ${info.kind}`, client().delete(info, namespace, name));
  }
  await sim.clock.run(3_000, { limitEvents: 300_000 });
  for (const event of peer.replica.list(EVENTS)) {
    const { reason, message = '' } = event as { reason?: string; message?: string };
    if (mode === 'accepted' && BUG.test(message)) problems.add(`Event ${reason}: ${message.slice(0, 400)}`);
  }
  peer.crash();
}

for (let index = 0; index < BATCHES; index++) await runBatch(index);
process.stdout.write([...problems].map((line) => `${line}\n`).join(''));
process.exit(problems.size === 0 ? 0 : 1);
