/**
 * Pods of one container without a sandbox container: their container holds the pod's namespaces itself, which costs the
 * machine half as much CPU time and memory. Its address is the pod's, also after the container was started again; while
 * none runs, the last one's network stays and refuses connections. Whatever else runs in the pod meanwhile
 * (`kubectl debug`) joins it.
 *
 * Guarantees: the program begins with its network in place; a restarted agent goes on with what it finds, also with
 * containers that still wait for their network.
 */
import { join } from 'node:path';
import type { Clock } from '../../../base/clock.js';
import { errorText, type Logger } from '../../../base/log.js';
import { RuntimeError, type ContainerConfig, type Sandbox, type SandboxConfig, type Warn } from '../runtime.js';
import type { EngineContainers } from './containers.js';
import type { DockerImages } from './images.js';
import type { InspectionCache } from './inspection-cache.js';
import { containerName, LABEL } from './labels.js';
import type { InspectedContainer } from './observation.js';
import type { SandboxNetwork } from '../sandbox-network.js';
import { containerSpecification, type ContainerPlace, type ContainerSetting } from './specification.js';
import { SingleContainerSandboxes, type LoneSandbox } from '../single-container-sandboxes.js';
import { isWaiting, startCommand, startFailure, GatedStarts, type GatedStart } from './gated-starts.js';

export interface LonePodsDeps {
  readonly containers: EngineContainers;
  readonly inspections: InspectionCache;
  readonly images: DockerImages;
  readonly network: SandboxNetwork;
  /** Called when a container has its first process; for a container that waits, before its program runs. */
  readonly started: (id: string) => Promise<void>;
  readonly clock: Clock;
  readonly log: Logger;
}

export class SingleContainerPods {
  private readonly sandboxes: SingleContainerSandboxes;
  private readonly starts: GatedStarts;
  private usable = false;
  /** Where containers that were made here start, until they do. */
  private readonly made = new Map<string, string | undefined>();
  /** Containers that are being started. */
  private readonly starting = new Set<string>();
  /** Containers known to run their program with the pod's network, by their process. */
  private readonly settled = new Map<string, number>();

  constructor(
    private readonly deps: LonePodsDeps,
    directory: string,
  ) {
    this.sandboxes = new SingleContainerSandboxes(join(directory, 'lone'));
    this.starts = new GatedStarts(join(directory, 'starts'), deps.clock);
  }

  /** If `possible` is false, no more pods are started this way. */
  async start(architecture: string, possible: boolean): Promise<void> {
    await this.sandboxes.load();
    this.usable = (await this.starts.prepare(architecture)) && possible;
  }

  /** Removes the files of containers that are gone. */
  async sweep(seen: Iterable<InspectedContainer>): Promise<void> {
    if (!this.usable) return;
    await this.starts.sweep(new Set(Array.from(seen, ({ Config }) => Config.Labels[LABEL.start] ?? '')));
  }

  takes({ lone, hostNetwork }: SandboxConfig): boolean {
    return this.usable && lone === true && (hostNetwork || this.deps.network.managed);
  }

  has(sandboxId: string): boolean {
    return this.sandboxes.get(sandboxId) !== undefined;
  }

  recordOf(sandboxId: string): LoneSandbox | undefined {
    return this.sandboxes.get(sandboxId);
  }

  /** Files of sandboxes that are in use. */
  get resolvConfPaths(): string[] {
    return this.sandboxes.list().flatMap(({ resolvConfPath = '' }) => resolvConfPath);
  }

  async run(config: SandboxConfig, resolvConfPath: string | undefined): Promise<Sandbox> {
    const { namespace, name, uid, attempt, hostname, hostNetwork, hostPid, hostIpc, sysctls, annotations } = config;
    const id = `lone-${uid}-${attempt}`;
    if (!hostNetwork) await this.deps.network.reserve(id);
    const sandbox = {
      namespace,
      name,
      uid,
      id,
      attempt,
      hostname,
      hostNetwork,
      hostPid,
      hostIpc,
      sysctls,
      annotations,
      createdAtMs: this.deps.clock.nowMs(),
      stopped: false,
      resolvConfPath,
    };
    await this.sandboxes.save(sandbox);
    return this.viewOf(sandbox);
  }

  async stop(id: string): Promise<void> {
    const sandbox = this.sandboxes.get(id);
    await this.deps.network.detach(id);
    if (sandbox && !sandbox.stopped) await this.sandboxes.save({ ...sandbox, stopped: true });
  }

  /** Returns the sandbox's resolv.conf, which is not needed any more. */
  async remove(id: string): Promise<string | undefined> {
    const path = this.sandboxes.get(id)?.resolvConfPath;
    await this.deps.network.detach(id);
    await this.sandboxes.remove(id);
    return path;
  }

  /** Lists all sandboxes, or those of one pod, after reconciling the containers in them. */
  async list(seen: readonly InspectedContainer[], uid?: string): Promise<Sandbox[]> {
    if (uid === undefined) {
      const there = new Set(seen.map(({ Id }) => Id));
      for (const id of this.settled.keys()) if (!there.has(id)) this.settled.delete(id);
    }
    await Promise.all(seen.map((one) => this.settle(one)));
    return Promise.all(this.sandboxes.list(uid).map((one) => this.viewOf(one)));
  }

  async view(id: string): Promise<Sandbox | undefined> {
    const sandbox = this.sandboxes.get(id);
    return sandbox && this.viewOf(sandbox);
  }

  failureOf({ Config }: InspectedContainer): string | undefined {
    return this.starts.failureOf(Config.Labels[LABEL.start]);
  }

  async create(config: ContainerConfig, setting: ContainerSetting, warn?: Warn): Promise<string> {
    const sandbox = this.sandboxes.get(config.sandboxId);
    if (!sandbox) throw new RuntimeError('ERR_NOT_FOUND', `no such sandbox: ${config.sandboxId}`);
    const name = containerName(setting.scope, config.name, config.pod, config.attempt);
    const place = await this.placeOf(sandbox, config, name);
    const body = containerSpecification(config, place, setting);
    const id = await this.deps.containers.create(name, body, config.pod.uid, 'ERR_CREATE_CONTAINER', warn);
    this.made.set(id, 'start' in place ? place.start?.directory : undefined);
    return id;
  }

  /** Starts a container that {@link create} made. */
  async begin(id: string): Promise<void> {
    const { containers, inspections } = this.deps;
    const directory = this.made.has(id) ? this.made.get(id) : (await inspections.known(id)).Config.Labels[LABEL.start];
    this.made.delete(id);
    if (directory === undefined) {
      await containers.start(id, 'ERR_RUN_CONTAINER');
      return this.deps.started(id);
    }
    this.starting.add(id);
    const start = await this.starts.open(directory);
    try {
      await containers.start(id, 'ERR_RUN_CONTAINER');
      const seen = await inspections.present(id);
      await this.connect(seen).catch(async (error: unknown) => {
        // The container never started, so it is recreated.
        await containers.remove(id);
        throw error;
      });
      await this.release(seen, start);
    } finally {
      start.close();
      this.starting.delete(id);
    }
  }

  /** The container is gone. */
  async forget(id: string, labels: Readonly<Record<string, string>>): Promise<void> {
    const directory = labels[LABEL.start] ?? this.made.get(id);
    this.settled.delete(id);
    this.made.delete(id);
    if (directory !== undefined) await this.starts.remove(directory);
  }

  private async placeOf(sandbox: LoneSandbox, config: ContainerConfig, name: string): Promise<ContainerPlace> {
    const { hostname, hostNetwork, hostPid, hostIpc, sysctls, resolvConfPath } = sandbox;
    const other = this.runningIn(sandbox.id);
    if (other && !hostNetwork) {
      const ownIpc = other.HostConfig.IpcMode !== 'shareable';
      return { id: other.Id, hostPid, hostIpc, ownIpc, hostUsers: false, sharePid: false, resolvConfPath };
    }
    const own = { hostname, hostNetwork, hostPid, hostIpc, sysctls, resolvConfPath };
    if (hostNetwork) return own;
    const program = await this.programOf(config);
    return { ...own, start: { directory: await this.starts.make(name), command: startCommand(program) } };
  }

  /** Returns the command that the engine would run, which must be passed in full. */
  private async programOf({ image, imageId, command, args }: ContainerConfig): Promise<readonly string[]> {
    const own = await this.deps.images.program(imageId || image);
    const program = [...(command ?? own.entrypoint), ...(args ?? (command ? [] : own.arguments))];
    if (program.length > 0) return program;
    throw new RuntimeError('ERR_CREATE_CONTAINER', 'no command specified');
  }

  private runningIn(sandboxId: string): InspectedContainer | undefined {
    const here = [...this.deps.inspections.values()].filter(({ Config }) => Config.Labels[LABEL.sandbox] === sandboxId);
    return here.find(({ State }) => State.Status === 'running');
  }

  private async viewOf(sandbox: LoneSandbox): Promise<Sandbox> {
    const { namespace, name, uid, id, attempt, createdAtMs, stopped, hostNetwork, annotations } = sandbox;
    const pid = this.runningIn(id)?.State.Pid ?? 0;
    const ips = hostNetwork || stopped ? [] : await this.addressesOf(id);
    const state = stopped ? 'notready' : 'ready';
    return { namespace, name, uid, id, attempt, createdAtMs, state, pid, ips, hostNetwork, annotations };
  }

  private async addressesOf(id: string): Promise<readonly string[]> {
    const { network, log } = this.deps;
    try {
      return network.of(id) ?? (await network.reserve(id));
    } catch (error) {
      log.warn('sandbox has no network', { sandbox: id, error: errorText(error) });
      return [];
    }
  }

  /** Sees to a container that was started by an earlier life of the agent, or by hand. */
  private async settle(seen: InspectedContainer): Promise<void> {
    const directory = seen.Config.Labels[LABEL.start];
    const { Status, Pid } = seen.State;
    if (directory === undefined || Status !== 'running') return;
    if (this.starting.has(seen.Id) || this.settled.get(seen.Id) === Pid) return;
    this.starting.add(seen.Id);
    try {
      const waits = await isWaiting(Pid, this.deps.clock);
      const start = waits ? await this.starts.open(directory) : undefined;
      try {
        await this.connect(seen);
        if (start) await this.release(seen, start);
        else this.settled.set(seen.Id, Pid);
      } finally {
        start?.close();
      }
    } catch (error) {
      this.deps.log.warn('a container has no network', { container: seen.Id, error: errorText(error) });
    } finally {
      this.starting.delete(seen.Id);
    }
  }

  private async connect({ State, Config }: InspectedContainer): Promise<void> {
    try {
      await this.deps.network.connect(Config.Labels[LABEL.sandbox] ?? '', State.Pid);
    } catch (error) {
      const text = `failed to set up the pod network: ${errorText(error)}`;
      throw new RuntimeError('ERR_RUN_CONTAINER', text, { cause: error });
    }
  }

  /** Lets the program begin. */
  private async release({ Id, State, Config }: InspectedContainer, start: GatedStart): Promise<void> {
    await this.deps.started(Id);
    const problem = await start.go(State.Pid);
    if (problem === undefined) {
      this.settled.set(Id, State.Pid);
      return;
    }
    const text = startFailure(Config.Entrypoint?.[1] ?? '', problem);
    await this.starts.fail(Config.Labels[LABEL.start] ?? '', text);
    await this.deps.containers.ended(Id);
    throw new RuntimeError('ERR_RUN_CONTAINER', text);
  }
}
