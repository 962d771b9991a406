/**
 * A cluster of whole simulated agents: the composition of real ones with a simulated mesh, disk, clock and container engine.
 * What is not there: HTTPS (clients are in the process), the proxy, DNS and the machine's network, and signatures (service
 * account tokens, certificates), whose duration no simulated clock knows.
 */
import { fencedClients } from '../agent/api.js';
import { loadConfig } from '../agent/config.js';
import { foundingRanges } from '../agent/pod-range.js';
import { createControlPlane, type ControlPlaneSettings } from '../agent/control-plane.js';
import { createKubelet } from '../agent/kubelet.js';
import { createStore, type StoreSettings } from '../agent/store.js';
import { NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../api/resource.js';
import { KindRegistry } from '../api/schema/registry.js';
import type { Node, PersistentVolume, PersistentVolumeClaim } from '../api/types/core-v1.js';
import type { Clock } from '../base/clock.js';
import type { Service } from '../base/lifecycle.js';
import { noMetrics } from '../base/metrics.js';
import type { Client } from '../client/client.js';
import { PeerAllowlistEnforcer } from '../cluster/peer-allowlist.js';
import { createEventRecorder } from '../client/event-recorder.js';
import { Informer } from '../client/informer.js';
import { createApiPipeline } from '../control/apiserver/pipeline.js';
import { registerMetricsKinds } from '../control/apiserver/resourcemetrics/kinds.js';
import { MetricsApis } from '../control/apiserver/resourcemetrics/metrics-apis.js';
import { ResourceMetrics } from '../control/apiserver/resourcemetrics/resource-metrics.js';
import { UsageSampler, type KubeletReader } from '../control/apiserver/resourcemetrics/sampler.js';
import type { StatsSummary } from '../control/apiserver/resourcemetrics/usage.js';
import type { MeshView } from '../agent/mesh.js';
import type { Runtime } from '../node/runtime/runtime.js';
import { ClaimVolumes } from '../node/volumes/claims/claim-volumes.js';
import { localProvisioner } from '../node/volumes/local/provisioner.js';
import { TrashKeeper } from '../node/volumes/trash/keeper.js';
import { DAY_MS, type Trash } from '../node/volumes/trash/trash.js';
import { Membership } from '../p2p/membership.js';
import type { PeerId } from '../p2p/transport.js';
import { SimCluster, type ProcessParts, type SimClusterOptions, type SimPeer, type SimProcess } from './sim-cluster.js';
import { SimMachine } from './sim-machine.js';
import { onClock, runtimeOn, SimFiles } from './sim-runtime.js';

const SETTINGS = loadConfig({ name: 'simulated' }, {}, undefined);
const IDENTITY = { ...foundingRanges(SETTINGS, []), caCertPem: 'a certificate' };
const CLUSTER_SECRET = new Uint8Array(32).fill(7);
const KUBELET_PORT = 10_250;

export interface SimAgent extends SimProcess {
  /** The API of this peer, as components of its process have it. */
  readonly client: Client;
  readonly trash: Trash;
}

export interface ExtensionParts extends ProcessParts, Pick<SimAgent, 'client' | 'replica'> {
  readonly machine: SimMachine;
  readonly runtime: Runtime;
  readonly clientFor: ReturnType<typeof fencedClients>;
  readonly hasPods: (namespace: string) => boolean;
}

export interface Extension {
  /** Started before the kubelet. */
  readonly services: readonly Service[];
  /** What the kubelet uses. */
  readonly runtime: Runtime;
}

export interface WholeClusterOptions extends Omit<SimClusterOptions, 'process' | 'settings' | 'documentLimits'> {
  /** Differences from an agent's default configuration. */
  readonly settings?: Partial<StoreSettings & ControlPlaneSettings>;
  /** What the pods of a machine use of its processors, each, in thousandths; nothing unless told. */
  readonly cpuOfPods?: (machine: string) => number;
  /** Adds parts to each agent. */
  readonly extend?: (parts: ExtensionParts) => Extension;
  /** Asked at each start: another process to run on the peer's disk in place of the agent. */
  readonly instead?: (parts: ProcessParts) => SimProcess | undefined;
}

type Surroundings = Pick<MeshView, 'tcpProbe' | 'podAnswers'> & { readonly kubelets: KubeletReader };

/** A clock whose monotonic time includes what {@link WholeCluster.skip} skipped. */
const withSkippedTime = (clock: Clock, machine: SimMachine): Clock =>
  Object.assign(Object.create(clock) as Clock, { monotonicMs: () => clock.monotonicMs() + machine.skippedMs });

function createAgent(
  parts: ProcessParts,
  machine: SimMachine,
  { kubelets, ...surroundings }: Surroundings,
  settings: WholeClusterOptions['settings'],
  extend: WholeClusterOptions['extend'],
): SimAgent {
  const { id, clock, random, log, transport, disk, mayFound } = parts;
  const base = { clock, random, log, metrics: noMetrics };
  const registry = KindRegistry.load();
  const membership = new Membership(base, transport);
  const { address, facts } = machine;
  membership.setAttributes({
    address,
    apiPort: 6443,
    kubeletPort: KUBELET_PORT,
    version: 'simulated',
    exactIntegers: true,
  });
  const mesh = { transport, membership, ...surroundings };
  const enrolment = { identity: IDENTITY, founded: mayFound };
  const store = createStore(base, { ...SETTINGS, ...settings }, enrolment, mesh, registry, disk);
  const { replica, writes } = store;
  const pipeline = createApiPipeline({ ...base, registry, store: replica, writes, clusterSecret: CLUSTER_SECRET });
  const frontProxy = {
    isCurrent: (pem: string) => pem === IDENTITY.caCertPem,
    authorityPem: () => Promise.resolve(IDENTITY.caCertPem),
  };
  registerMetricsKinds(registry);
  const sampler = new UsageSampler({ clock, kubelets });
  const resourceMetrics = new ResourceMetrics({ reads: pipeline.reads, clock, sampler });
  const metricsApis = new MetricsApis({ ...pipeline, registry, resourceMetrics });
  const api = { ...pipeline, frontProxy, metricsApis, clientFor: fencedClients(replica, pipeline, random) };
  const signRequest = () => Promise.reject(new Error('nothing is signed in a simulation'));
  const { caCertPem } = IDENTITY;
  const keyring = {
    ca: { certPem: caCertPem, signRequest },
    trustedPem: caCertPem,
    onKeysChange: () => () => undefined,
  };
  const control = createControlPlane(
    base,
    { ...SETTINGS, ...settings },
    { identity: IDENTITY, keyring },
    mesh,
    store,
    api,
    registry,
    (error) => log.error('the agent would end', { error: String(error) }),
  );
  const node = { ...base, client: api.client };
  const nodes = new Informer<Node>(node, NODES);
  const pool = onClock(machine.volumes, clock);
  const claims = new Informer<PersistentVolumeClaim>(node, PERSISTENTVOLUMECLAIMS);
  const volumes = new Informer<PersistentVolume>(node, PERSISTENTVOLUMES);
  const keeper = new TrashKeeper(
    {
      ...node,
      clock: withSkippedTime(clock, machine),
      events: createEventRecorder(node, { component: 'kubelet', host: id }),
      disk: onClock(machine.trash, clock),
      volumes,
    },
    id,
    SETTINGS.volumeTrashDays * DAY_MS,
  );
  const { trash } = keeper;
  const provisioner = localProvisioner(
    {
      ...node,
      pool,
      claims,
      volumes,
      forget: async (volume, disposal) => void (await trash.put(volume, disposal)),
      needCopies: () => Promise.reject(new Error('nothing is copied in a simulation')),
      fill: () => Promise.reject(new Error('nothing is copied in a simulation')),
    },
    id,
  );
  const runtime = runtimeOn(machine.runtime, clock);
  const hasPods = (namespace: string): boolean =>
    kubelet.running().some(({ pod }) => pod.metadata.namespace === namespace);
  const extension = extend?.({
    ...parts,
    client: api.client,
    clientFor: api.clientFor,
    replica,
    machine,
    runtime,
    hasPods,
  });
  const { kubelet, registration } = createKubelet(
    {
      ...node,
      nodes,
      runtime: extension?.runtime ?? runtime,
      machine: facts,
      files: (sources) => new SimFiles(machine.files, sources),
      claims: new ClaimVolumes({
        ...node,
        pool,
        command: { run: () => Promise.reject(new Error('there are no programs in a simulation')) },
        hostPath: ({ path }) => Promise.resolve(path),
        acquire: () => Promise.reject(new Error('nothing is copied in a simulation')),
        endedAtMs: () => Promise.resolve(0),
      }),
    },
    {
      nodeName: id,
      address,
      kubeletPort: KUBELET_PORT,
      root: '/',
      tmpfs: false,
      clusterDns: { servers: [], domain: 'cluster.local' },
      hostDns: { servers: [], searches: [], options: [] },
      isCurrent: () => replica.view !== undefined,
    },
  );
  const added = extension?.services ?? [];
  const services = [
    new PeerAllowlistEnforcer(base, parts.gate, mesh, replica, parts.onRemoved),
    pipeline.followers,
    ...control,
    ...added,
    nodes,
    provisioner,
    keeper,
    claims,
    volumes,
    kubelet,
    registration,
  ];
  return { membership, replica, services, client: api.client, trash };
}

export class WholeCluster {
  readonly sim: SimCluster;
  readonly machines = new Map<string, SimMachine>();
  private readonly agents = new Map<string, SimAgent>();
  /** Nanoseconds that each pod of a machine has used, which only grow. */
  private readonly processorTime = new Map<string, { readonly atMs: number; readonly used: number }>();

  constructor({ settings = {}, cpuOfPods = () => 0, instead, extend, ...options }: WholeClusterOptions) {
    const process = (parts: ProcessParts) => {
      const machine = this.machineOf(parts.id);
      machine.powered = true;
      const agent = createAgent(parts, machine, this.surroundingsOf(parts, cpuOfPods), settings, extend);
      this.agents.set(parts.id, agent);
      return agent;
    };
    this.sim = new SimCluster({ ...options, process: (parts) => instead?.(parts) ?? process(parts) });
    for (const [i, { id }] of this.sim.peers.entries()) {
      this.machines.set(id, new SimMachine(this.sim.clock, i, options.seed * 977 + i));
    }
  }

  /** The client of a peer that runs. */
  clientOf(peer: SimPeer): Client {
    return this.agentOf(peer).client;
  }

  agentOf({ id, isUp }: SimPeer): SimAgent {
    const agent = this.agents.get(id);
    if (!agent || !isUp) throw new Error(`${id} is down`);
    return agent;
  }

  machineOf(id: string): SimMachine {
    const machine = this.machines.get(id);
    if (!machine) throw new Error(`there is no machine ${id}`);
    return machine;
  }

  /**
   * Lets days pass at no cost: all wall clocks jump, and the trash of the running agents ages. Timers and all other monotonic
   * clocks stay as they are, so no lease or deadline expires.
   */
  skip(ms: number): void {
    for (const peer of this.sim.peers) {
      peer.jump(ms);
      this.machineOf(peer.id).skippedMs += ms;
    }
  }

  /** The plug: the agent, what it did not sync, and all containers are gone. */
  async losePower(peer: SimPeer): Promise<void> {
    const machine = this.machineOf(peer.id);
    machine.powered = false;
    peer.crash({ powerLoss: true });
    await machine.reboot();
  }

  /** What a peer can see of other machines beside their agents. */
  private surroundingsOf({ id, clock }: ProcessParts, cpuOfPods: (machine: string) => number): Surroundings {
    const { machines } = this;
    const reached = (isIt: (machine: SimMachine) => boolean): SimMachine | undefined => {
      const { network } = this.sim;
      const [other, machine] = [...machines].find((entry) => isIt(entry[1])) ?? [];
      const there = other === id || (network.reaches(id, other as PeerId) && network.reaches(other as PeerId, id));
      return machine?.powered && there ? machine : undefined;
    };
    return {
      async tcpProbe(address, timeoutMs) {
        const answers = () => reached((machine) => address.startsWith(`${machine.address}:`)) !== undefined;
        await clock.sleep(1);
        if (!answers()) await clock.sleep(timeoutMs);
        return answers();
      },
      async podAnswers({ metadata, spec }) {
        await clock.sleep(1);
        const machine = reached((one) => one === machines.get(spec?.nodeName ?? ''));
        return (await machine?.running())?.some(({ uid }) => uid === metadata.uid) ?? false;
      },
      kubelets: {
        json: async (node): Promise<StatsSummary> => {
          await clock.sleep(1);
          const machine = reached((one) => one === machines.get(node));
          // A kubelet is as silent as its agent.
          if (!machine || this.sim.peers.find((peer) => peer.id === node)?.isUp !== true) throw new Error('no answer');
          const { atMs, used } = this.processorTime.get(node) ?? { atMs: 0, used: 0 };
          const nowMs = this.sim.clock.monotonicMs();
          const usageCoreNanoSeconds = used + (nowMs - atMs) * 1_000 * cpuOfPods(node);
          this.processorTime.set(node, { atMs: nowMs, used: usageCoreNanoSeconds });
          const use = { cpu: { usageCoreNanoSeconds }, memory: { workingSetBytes: 1_048_576 } };
          const pods = await machine.running();
          return { pods: pods.map((podRef) => ({ podRef, containers: [{ name: 'c', ...use }] })) };
        },
      },
    };
  }
}
