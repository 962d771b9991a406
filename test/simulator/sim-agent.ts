/**
 * A cluster of whole simulated agents: the composition of real ones with a simulated mesh, disk, clock and container
 * engine. What is not there: HTTPS (clients are in the process), the proxy, DNS and the machine's network, and
 * signatures (service account tokens, certificates), whose duration no simulated clock knows.
 */
import { fencedClients } from '../../src/agent/api.js';
import { loadConfig } from '../../src/agent/config-loader.js';
import type { MeshView } from '../../src/cluster/mesh.js';
import { foundingRanges } from '../../src/cluster/joining/pod-range.js';
import { createControlPlane, type ControlPlaneSettings } from '../../src/agent/control-plane.js';
import { createStore, type StoreSettings } from '../../src/agent/store.js';
import { KindRegistry } from '../../src/api/schema/registry.js';
import { noMetrics } from '../../src/base/metrics.js';
import type { Client } from '../../src/client/client.js';
import { PeerAllowlistEnforcer } from '../../src/cluster/peer-allowlist.js';
import { createApiPipeline } from '../../src/control/apiserver/pipeline.js';
import { registerMetricsKinds } from '../../src/control/apiserver/resourcemetrics/kinds.js';
import { MetricsApis } from '../../src/control/apiserver/resourcemetrics/metrics-apis.js';
import { ResourceMetrics } from '../../src/control/apiserver/resourcemetrics/resource-metrics.js';
import { UsageSampler, type KubeletReader } from '../../src/control/apiserver/resourcemetrics/sampler.js';
import type { StatsSummary } from '../../src/control/apiserver/resourcemetrics/usage.js';
import { combineFeatures, type Feature } from '../../src/features/feature.js';
import type { Runtime } from '../../src/node/runtime/runtime.js';
import type { TrashKeeper } from '../../src/volumes/trash/keeper.js';
import { DAY_MS } from '../../src/volumes/trash/trash.js';
import { diskProbe } from '../../src/platform/host/disk-probe.js';
import { Membership } from '../../src/p2p/membership.js';
import type { PeerId } from '../../src/p2p/transport.js';
import {
  SEAL,
  SimCluster,
  type ProcessParts,
  type SimClusterOptions,
  type SimPeer,
  type SimProcess,
} from './sim-cluster.js';
import { createSimRotation, FIRST_CA, KeyFiles, SimKeys } from './sim-keys.js';
import { SimMachine } from './sim-machine.js';
import { createSimNode, KUBELET_PORT, type Extension, type SimNode } from './sim-node.js';
import { createRoleApi, type RoleApi } from './sim-role-api.js';
import { SimWorker } from './sim-worker.js';
import { createWorkerApi, type WorkerApi } from './sim-worker-api.js';
import type { Route } from './sim-worker-connection.js';

export type { Extension };

const SETTINGS = loadConfig({ name: 'simulated' }, {}, undefined);
const IDENTITY = { ...foundingRanges(SETTINGS, []), caCertPem: FIRST_CA };
const CLUSTER_SECRET = new Uint8Array(32).fill(7);
const TRASH_MS = SETTINGS.volumeTrashDays * DAY_MS;

export interface SimAgent extends SimProcess {
  /** The API of this peer, as components of its process have it. */
  readonly client: Client;
  readonly keeper: TrashKeeper;
  readonly node: SimNode['parts'];
  readonly workerApi: WorkerApi;
  readonly rotation: ReturnType<typeof createSimRotation> | undefined;
  readonly roleApi: RoleApi | undefined;
}

export type FeatureParts = ProcessParts & Pick<SimAgent, 'client' | 'replica'>;

export interface ExtensionParts extends FeatureParts {
  readonly machine: SimMachine;
  readonly runtime: Runtime;
  readonly clientFor: ReturnType<typeof fencedClients>;
  readonly hasPods: (namespace: string) => boolean;
}

export interface WholeClusterOptions extends Omit<SimClusterOptions, 'process' | 'settings' | 'documentLimits'> {
  /** Differences from an agent's default configuration. */
  readonly settings?: Partial<StoreSettings & ControlPlaneSettings>;
  /** What the pods of a machine use of its CPUs, each, in thousandths; nothing by default. */
  readonly cpuOfPods?: (machine: string) => number;
  /** How many worker machines there are. They take part once they have joined. */
  readonly workers?: number;
  /** The peers take part in key rotations. */
  readonly rotation?: boolean;
  /** Tombstones have no share of memory, so they are collected even while a peer is away. */
  readonly lacksMemory?: boolean;
  /** Machines can be promoted and demoted. */
  readonly roleChanges?: boolean;
  /** Adds parts to each agent. */
  readonly extend?: (parts: ExtensionParts) => Extension;
  /** Adds a feature's controllers, and its services of the stage `beforeNode`, to each agent. */
  readonly feature?: (parts: FeatureParts) => Feature | Feature[];
  /** Asked at each start: another process to run on the peer's disk in place of the agent. */
  readonly instead?: (parts: ProcessParts) => SimProcess | undefined;
}

type Surroundings = Pick<MeshView, 'tcpProbe' | 'hasLink' | 'podAnswers'> & { readonly kubelets: KubeletReader };

function createAgent(
  parts: ProcessParts,
  machine: SimMachine,
  { kubelets, isDiskFull, ...surroundings }: Surroundings & { readonly isDiskFull: () => boolean },
  keys: SimKeys,
  { settings, extend, feature, rotation: rotates, roleChanges, witnesses, lacksMemory }: WholeClusterOptions,
): SimAgent {
  const { id, clock, random, log, transport, disk, mayFound } = parts;
  const base = { clock, random, log, metrics: noMetrics };
  const registry = KindRegistry.load();
  const membership = new Membership(base, transport);
  const { address } = machine;
  membership.setAttributes({
    address,
    apiPort: 6443,
    kubeletPort: KUBELET_PORT,
    version: 'simulated',
  });
  const mesh = { transport, membership, ...surroundings };
  const enrolment = { identity: IDENTITY, founded: mayFound };
  const store = createStore(
    base,
    { ...SETTINGS, ...settings },
    enrolment,
    mesh,
    registry,
    disk,
    witnesses ? SEAL : undefined,
  );
  if (lacksMemory) Object.defineProperty(store.quota, 'tombstoneBytes', { value: 0 });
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
  const features = combineFeatures(feature ? [feature({ ...parts, client: pipeline.client, replica })].flat() : []);
  const api = { ...pipeline, features, frontProxy, metricsApis, clientFor: fencedClients(replica, pipeline, random) };
  const control = createControlPlane(
    base,
    { ...SETTINGS, ...settings },
    { identity: IDENTITY, keyring: keys },
    mesh,
    store,
    api,
    registry,
    (error) => log.error('the agent would end', { error: String(error) }),
  );
  const { client, clientFor } = api;
  const node = createSimNode({ ...base, client }, machine, {
    nodeName: id,
    trashMs: TRASH_MS,
    isCurrent: () => replica.view !== undefined,
    extend: (runtime, hasPods) => extend?.({ ...parts, client, clientFor, replica, machine, runtime, hasPods }),
  });
  const facts = { clusterId: 'simulated', clusterCidr: IDENTITY.clusterCidr, serviceCidr: IDENTITY.serviceCidr };
  const workerApi = createWorkerApi(base, { id, replica, pipeline, keys, facts });
  const rotation = rotates ? createSimRotation(base, { ...parts, membership, replica, client, keys }) : undefined;
  const roleApi = roleChanges ? createRoleApi(base, { membership, replica, pipeline, facts }) : undefined;
  const services = [
    new PeerAllowlistEnforcer(base, parts.gate, mesh, replica, parts.onRemoved),
    pipeline.followers,
    ...(roleApi?.services ?? []),
    ...control,
    ...features.services('beforeNode'),
    ...node.services,
    ...(rotation?.services ?? []),
    workerApi.service,
    diskProbe(
      clock,
      '/data',
      (diskFault = '') => {
        const present = membership.members().find((one) => one.id === transport.self.id)?.attributes;
        membership.setAttributes({ ...present, diskFault });
      },
      () => (isDiskFull() ? Promise.reject(new Error('ENOSPC: no space left on device')) : Promise.resolve()),
      () => 0,
    ),
  ];
  return { membership, replica, services, client, keeper: node.keeper, node: node.parts, workerApi, rotation, roleApi };
}

export class WholeCluster {
  readonly sim: SimCluster;
  readonly machines = new Map<string, SimMachine>();
  readonly workers: SimWorker[] = [];
  private workersMade = 0;
  private readonly keyFiles = new Map<string, KeyFiles>();
  private readonly agents = new Map<string, SimAgent>();
  /** Nanoseconds that each pod of a machine has used, which only grow. */
  private readonly processorTime = new Map<string, { readonly atMs: number; readonly used: number }>();

  constructor(given: WholeClusterOptions) {
    const { settings: _, cpuOfPods = () => 0, instead, workers = 0, ...options } = given;
    const process = (parts: ProcessParts) => {
      const machine = this.machineOf(parts.id);
      machine.powered = true;
      // A witness runs only the replica.
      if (parts.transport.self.witness) return undefined;
      const isDiskFull = () => this.sim.peers.some(({ id, disk }) => id === parts.id && disk.isFull);
      const keys = new SimKeys({ clock: parts.clock, isDiskFull }, this.keysOf(parts.id));
      const agent = createAgent(parts, machine, { ...this.surroundingsOf(parts, cpuOfPods), isDiskFull }, keys, given);
      this.agents.set(parts.id, agent);
      return agent;
    };
    const distrusts = (self: string, other: string) => !this.keysOf(self).trusted.includes(this.keysOf(other).active);
    this.sim = new SimCluster({ ...options, distrusts, process: (parts) => instead?.(parts) ?? process(parts) });
    for (const [i, { id }] of this.sim.peers.entries()) {
      this.machines.set(id, new SimMachine(this.sim.clock, i, options.seed * 977 + i));
    }
    for (let i = 0; i < workers; i++) {
      const [id, number] = [`w${i}` as PeerId, this.machines.size];
      const machine = new SimMachine(this.sim.clock, number, options.seed * 977 + number);
      this.machines.set(id, machine);
      this.workers.push(this.newWorker(id));
    }
  }

  /** A worker on that machine, which has not joined and is not among {@link workers}. */
  newWorker(id: PeerId): SimWorker {
    const { sim } = this;
    const routeTo = (peer: string) => this.route(id, peer);
    const world = { sim, machine: this.machineOf(id), trashMs: TRASH_MS, routeTo };
    return new SimWorker(id, world, sim.options.seed * 389 + this.workersMade++);
  }

  /** The worker's machine becomes a peer, which is not started. Its containers and volumes stay. */
  makePeer(worker: SimWorker): SimPeer {
    this.workers.splice(this.workers.indexOf(worker), 1);
    return Object.assign(this.sim.enlistAs(worker.id), { offsetMs: worker.offsetMs });
  }

  /** The peer's machine loses its store and becomes that worker, which is not started. */
  makeWorker(peer: SimPeer, worker: SimWorker): void {
    this.sim.dismiss(peer);
    this.workers.push(Object.assign(worker, { offsetMs: peer.offsetMs }));
  }

  /** The running peers that serve the API, which witnesses do not. */
  get serving(): readonly SimPeer[] {
    return this.sim.up.filter(({ isWitness }) => !isWitness);
  }

  /** The keys on a peer's disk. */
  keysOf(id: string): KeyFiles {
    const files = this.keyFiles.get(id) ?? new KeyFiles();
    this.keyFiles.set(id, files);
    return files;
  }

  /** The trash of a peer or worker, while its node runs. */
  trashOf(id: string): TrashKeeper | undefined {
    const peer = this.serving.find((one) => one.id === id);
    return peer ? this.agentOf(peer).keeper : this.workers.find((one) => one.id === id)?.life?.keeper;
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
   * Lets days pass at no cost: all wall clocks jump, and the trash of the running agents ages. Timers and all other
   * monotonic clocks stay as they are, so no lease or deadline expires.
   */
  skip(ms: number): void {
    for (const node of [...this.sim.peers, ...this.workers]) {
      node.jump(ms);
      this.machineOf(node.id).skippedMs += ms;
    }
  }

  /** The plug: the agent, what it did not sync, and all containers are gone. */
  async losePower(peer: SimPeer): Promise<void> {
    const machine = this.machineOf(peer.id);
    machine.powered = false;
    peer.crash({ powerLoss: true });
    await machine.reboot();
  }

  private route(worker: PeerId, to: string): Omit<Route, 'worker'> {
    const { network, peers } = this.sim;
    const life = peers.find(({ id }) => id === to)?.life;
    const api = this.agents.get(to)?.workerApi;
    return {
      peer: life && api?.isServing() ? { clock: life.clock, gone: life.gone, api } : undefined,
      isOpen: () =>
        [worker, to].every((id) => this.machineOf(id).powered) &&
        network.reaches(worker, to as PeerId) &&
        network.reaches(to as PeerId, worker),
    };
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
      hasLink: () => this.machineOf(id).hasLink,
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
