/**
 * Registers this machine as a Node and keeps its status: on every change, and every `heartbeatMs` for the heartbeat
 * times. Labels, taints and `podCIDR` that others set stay as they are.
 */
import { isDeepStrictEqual } from 'node:util';
import { rfc3339, type Cancel, type Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Stored } from '../../api/object.js';
import { isAlreadyExists, isConflict, isNotFound } from '../../api/errors.js';
import { SHUTTING_DOWN } from '../../api/skein/maintenance.js';
import { canonicalQuantity } from '../../api/quantity.js';
import { NODES } from '../../api/resource.js';
import type { Node, NodeCondition, NodeStatus, NodeSystemInfo } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import type { Runtime } from '../runtime/runtime.js';
import { reservedMemory, type NodeCapacityOptions } from './node-capacity.js';
import type { NodeFaults } from './node-faults.js';
import { featureStatus } from './node-features.js';
import { ensureNodeLease } from './node-lease.js';
import type { PodDevices } from './pod-devices.js';
import type { MachineFacts } from '../../platform/host/machine-facts.js';
import { identityPatch, newNode, statusAddresses, type NodeIdentityOptions } from './node-identity.js';

export interface NodeRegistrationOptions extends NodeIdentityOptions, NodeCapacityOptions {
  /** `v1.36.4+skein` */
  readonly kubeletVersion: string;
  readonly kubeletPort: number;
  /** The interval between status checks in milliseconds; 10,000 by default. */
  readonly checkMs?: number;
  /** The interval at which an unchanged status is written, in milliseconds; 300,000 by default. */
  readonly heartbeatMs?: number;
  /** Images named in the status; 50 by default. */
  readonly maxImages?: number;
}

interface Deps {
  readonly client: Client;
  readonly runtime: Pick<Runtime, 'name' | 'version' | 'listImages' | 'features'>;
  readonly machine: MachineFacts;
  readonly devices?: Pick<PodDevices, 'counts'>;
  readonly clock: Clock;
  readonly log: Logger;
  readonly faults?: NodeFaults;
  /** Undefined while the pod network works, else why it does not. */
  readonly networkProblem?: () => string | undefined;
  /** The Node as a watch last showed it. While that is the version last read or written, it is not read again. */
  readonly watchedNode?: () => Node | undefined;
}

/**
 * The retry delay after a failed write, in milliseconds: shorter than the time after which the controllers evict the
 * pods of a node that looks dead.
 */
const RETRY_MS = 1_000;

/** How often a status is recreated from a newer Node before it waits, as upstream's `nodeStatusUpdateRetry`. */
const CONFLICT_TRIES = 5;

export class NodeRegistration implements Service {
  readonly name = 'kubelet/node';
  private current: Stored<Node> | undefined;
  private writtenMs = 0;
  /** The Node whose Lease has been seen. */
  private leasedUid: string | undefined;
  private cancel: Cancel | undefined;
  private running: Promise<void> | undefined;
  private cancelRetry: Cancel | undefined;
  /** The error of the last write, if it failed. It is logged once: a worker may be without a peer for days. */
  private problem: string | undefined;
  private hasFailed = false;
  private again = false;
  private stopped = false;
  private isShuttingDown = false;

  constructor(
    private readonly deps: Deps,
    private readonly options: NodeRegistrationOptions,
  ) {}

  /** The node as last read or written; undefined before the first registration. */
  known(): Node | undefined {
    return this.current;
  }

  /** The node as the API has it now; undefined when it is not there. Throws what else the API answers. */
  async read(): Promise<Node | undefined> {
    try {
      return (this.current = await this.deps.client.get(NODES, '', this.options.nodeName));
    } catch (error) {
      if (isNotFound(error)) return undefined;
      throw error;
    }
  }

  /** Registers in the background: an API that is away must not keep the agent from starting. */
  async start(): Promise<void> {
    this.cancel = this.deps.clock.interval(this.options.checkMs ?? 10_000, () => this.refresh());
    this.refresh();
    return Promise.resolve();
  }

  async stop(): Promise<void> {
    this.stopped = true;
    this.cancel?.();
    this.cancelRetry?.();
    await this.running;
  }

  /**
   * Checks now instead of at the next interval; a change during a check causes another. Does nothing before the start:
   * a node whose pod network is back early must not report ready while its kubelet is not.
   */
  refresh(): void {
    if (!this.cancel || this.stopped) return;
    if (this.running) {
      this.again = true;
      return;
    }
    this.cancelRetry?.();
    this.running = this.sync()
      .then(() => void (this.problem = undefined))
      .catch((error: unknown) => {
        if (this.problem !== errorText(error))
          this.deps.log.warn('node status not written', { error: errorText(error) });
        this.problem = errorText(error);
        this.cancelRetry = this.deps.clock.timer(RETRY_MS, () => this.refresh());
      })
      .finally(() => {
        this.running = undefined;
        if (!this.again || this.stopped) return;
        this.again = false;
        this.refresh();
      });
  }

  /** The node reports that it is not ready from now on. */
  reportShutdown(): void {
    this.isShuttingDown = true;
    this.refresh();
  }

  private async sync(): Promise<void> {
    for (let tries = 1; ; tries++) {
      try {
        await this.write();
        this.hasFailed = false;
        return;
      } catch (error) {
        this.hasFailed = true;
        if (!isConflict(error) || tries === CONFLICT_TRIES) throw error;
      }
    }
  }

  private async write(): Promise<void> {
    const present = await this.registered();
    const status = await this.status(present);
    const changed = !isDeepStrictEqual(steady(status), steady(present.status ?? {}));
    const late = this.deps.clock.monotonicMs() - this.writtenMs >= (this.options.heartbeatMs ?? 300_000);
    this.current = present;
    await this.lease(present, late);
    if (!changed && !late && this.writtenMs > 0) return;
    this.current = await this.deps.client.patch(
      NODES,
      '',
      this.options.nodeName,
      'merge',
      {
        // The status repeats conditions and resources of others, who may have changed them meanwhile.
        metadata: { resourceVersion: present.metadata.resourceVersion },
        status: {
          ...status,
          allocatable: replacing(present.status?.allocatable, status.allocatable),
          nodeInfo: { ...(present.status?.nodeInfo?.swap ? { swap: null } : {}), ...status.nodeInfo },
        },
      },
      { subresource: 'status', fieldManager: 'kubelet' },
    );
    this.writtenMs = Math.max(1, this.deps.clock.monotonicMs());
  }

  /** Ensures the Lease once for each Node, and as often as an unchanged status is written. */
  private async lease(node: Stored<Node>, late: boolean): Promise<void> {
    const { uid } = node.metadata;
    if (uid === this.leasedUid && !late) return;
    const there = await ensureNodeLease(this.deps.client, this.deps.clock, node);
    this.leasedUid = there ? uid : undefined;
  }

  /** After a failed write the Node is always read, because the watch may be behind. */
  private unchanged(): Stored<Node> | undefined {
    const version = this.deps.watchedNode?.()?.metadata.resourceVersion;
    const isKnown = version !== undefined && version === this.current?.metadata.resourceVersion;
    return isKnown && !this.hasFailed ? this.current : undefined;
  }

  private async registered(): Promise<Stored<Node>> {
    const { nodeName } = this.options;
    const { architecture } = this.deps.machine;
    try {
      const present = this.unchanged() ?? (await this.deps.client.get(NODES, '', nodeName));
      const patch = identityPatch(present, this.options, architecture);
      return patch ? await this.deps.client.patch(NODES, '', nodeName, 'merge', patch) : present;
    } catch (error) {
      if (!isNotFound(error)) throw error;
    }
    try {
      return await this.deps.client.create(NODES, newNode(this.options, architecture));
    } catch (error) {
      if (!isAlreadyExists(error)) throw error;
      return this.deps.client.get(NODES, '', nodeName);
    }
  }

  private async status(present: Node): Promise<NodeStatus> {
    const { machine, runtime } = this.deps;
    const { kubeletPort, reserved = {}, maxPods = 110, maxImages = 50 } = this.options;
    let problem = this.deps.networkProblem?.();
    const version = await runtime.version().catch((error: unknown) => {
      problem = `container runtime is down: ${errorText(error)}`;
      return undefined;
    });
    // The image collector reports this failure, and needs the status for that.
    const images = version === undefined ? [] : await runtime.listImages().catch(() => []);
    // Quantities are in the API's canonical form: a status that reads differently there would be written at every
    // check.
    const capacity = (cpuMilli: number, memoryBytes: number, storageBytes: number) => ({
      cpu: canonicalQuantity(`${cpuMilli}m`),
      memory: canonicalQuantity(`${Math.floor(memoryBytes / 1024)}Ki`),
      'ephemeral-storage': canonicalQuantity(`${Math.floor(storageBytes / 1024)}Ki`),
      'hugepages-1Gi': '0',
      'hugepages-2Mi': '0',
      pods: canonicalQuantity(maxPods),
    });
    const { cpus, memoryBytes, ephemeralStorageBytes } = machine;
    const whole = capacity(cpus * 1000, memoryBytes, ephemeralStorageBytes);
    // Extended resources are others' to announce; all of them is for pods.
    const extended = Object.entries(present.status?.capacity ?? {}).filter(([name]) => !Object.hasOwn(whole, name));
    const devices = (part: 'capacity' | 'allocatable') =>
      Array.from(this.deps.devices?.counts() ?? [], ([name, count]) => [name, canonicalQuantity(count[part])] as const);
    return {
      ...featureStatus(runtime.features()),
      addresses: statusAddresses(present, this.options),
      capacity: { ...whole, ...Object.fromEntries([...extended, ...devices('capacity')]) },
      allocatable: {
        ...capacity(
          Math.max(0, cpus * 1000 - (reserved.cpuMilli ?? 0)),
          memoryBytes - reservedMemory(present, this.options, memoryBytes),
          ephemeralStorageBytes - (reserved.storageBytes ?? 0),
        ),
        ...Object.fromEntries([...extended, ...devices('allocatable')]),
      },
      conditions: await this.conditions(present, this.isShuttingDown ? SHUTTING_DOWN : problem),
      daemonEndpoints: { kubeletEndpoint: { Port: kubeletPort } },
      nodeInfo: this.info(version, present.status?.nodeInfo),
      images: [...images]
        .sort((a, b) => b.sizeBytes - a.sizeBytes)
        .slice(0, maxImages)
        .map(({ digests, tags, sizeBytes }) => ({ names: [...digests, ...tags].slice(0, 5), sizeBytes })),
    };
  }

  private info(version: string | undefined, before: NodeSystemInfo | undefined): NodeSystemInfo {
    const { machine, runtime } = this.deps;
    return {
      architecture: machine.architecture,
      bootID: machine.bootId,
      containerRuntimeVersion:
        version === undefined
          ? (before?.containerRuntimeVersion ?? `${runtime.name}://Unknown`)
          : `${runtime.name}://${version}`,
      kernelVersion: machine.kernelVersion,
      kubeProxyVersion: '',
      kubeletVersion: this.options.kubeletVersion,
      machineID: machine.machineId,
      operatingSystem: 'linux',
      osImage: machine.osImage,
      ...(machine.swapBytes ? { swap: { capacity: machine.swapBytes } } : {}),
      systemUUID: machine.systemUuid,
    };
  }

  private async conditions(present: Node, problem: string | undefined): Promise<NodeCondition[]> {
    const { memory, disk, pids } = await this.deps.machine.pressure();
    const at = rfc3339(this.deps.clock.nowMs());
    const before = present.status?.conditions ?? [];
    const condition = (type: string, truth: boolean, reason: string, message: string): NodeCondition => {
      const old = before.find((one) => one.type === type);
      const status = truth ? 'True' : 'False';
      const since = old?.status === status ? old.lastTransitionTime : undefined;
      return { type, status, reason, message, lastHeartbeatTime: at, lastTransitionTime: since ?? at };
    };
    const under = (type: string, reason: string, truth: boolean, what: string) =>
      truth
        ? condition(type, true, `KubeletHas${reason}Pressure`, `kubelet has ${what} pressure`)
        : condition(type, false, reason, '');
    const faults = this.deps.faults?.conditions(before) ?? [];
    const ours = [
      ...faults.map(({ type, isTrue, reason, message }) => condition(type, isTrue, reason, message)),
      memory
        ? condition('MemoryPressure', true, 'KubeletHasInsufficientMemory', 'kubelet has insufficient memory available')
        : condition('MemoryPressure', false, 'KubeletHasSufficientMemory', 'kubelet has sufficient memory available'),
      disk
        ? under('DiskPressure', 'Disk', true, 'disk')
        : condition('DiskPressure', false, 'KubeletHasNoDiskPressure', 'kubelet has no disk pressure'),
      pids
        ? condition('PIDPressure', true, 'KubeletHasInsufficientPID', 'kubelet has insufficient PID available')
        : condition('PIDPressure', false, 'KubeletHasSufficientPID', 'kubelet has sufficient PID available'),
      problem === undefined
        ? condition('Ready', true, 'KubeletReady', 'kubelet is posting ready status')
        : condition('Ready', false, 'KubeletNotReady', problem),
    ];
    const own = new Set(ours.map(({ type }) => type));
    return [...before.filter(({ type }) => !own.has(type)), ...ours];
  }
}

/** A merge patch that leaves of `before` only what is in `after`. */
function replacing(before: NodeStatus['allocatable'], after: NodeStatus['allocatable']): Record<string, unknown> {
  return { ...Object.fromEntries(Object.keys(before ?? {}).map((name) => [name, null])), ...after };
}

/** The parts of a status whose change is worth a write of its own. */
function steady(status: NodeStatus): unknown {
  const { addresses, capacity, allocatable, daemonEndpoints, nodeInfo, images = [] } = status;
  const conditions = (status.conditions ?? []).map((condition) => ({ ...condition, lastHeartbeatTime: '' }));
  // The API may leave out empty names and versions.
  const handlers = status.runtimeHandlers?.map((handler) => [handler.name ?? '', handler.features]);
  const info = { ...nodeInfo, kubeProxyVersion: nodeInfo?.kubeProxyVersion ?? '' };
  const abilities = [handlers, status.features, status.declaredFeatures];
  return { addresses, capacity, allocatable, daemonEndpoints, info, images, conditions, abilities };
}
