/**
 * {@link Runtime} on containerd alone, without an engine before it: the one that Docker brings, or any other.
 *
 * containerd makes a container in two steps, and in between its process waits: that is when the pod's network is
 * connected. So a pod of one container needs no other that holds its namespaces. The containers of other pods join a
 * sandbox that only waits.
 *
 * Guarantees: whatever is needed to go on is in containerd and on disk, so a restarted agent adopts what runs; logs go
 * on without an agent; a failed `runSandbox` leaves nothing behind; every call but streams ends within its time limit.
 * Safe for concurrent use, also per pod.
 */
import { join } from 'node:path';
import type { Duplex, Readable } from 'node:stream';
import type { Clock } from '../../../base/clock.js';
import { errorText, type Logger } from '../../../base/log.js';
import { systemCommand, type Command } from '../../../platform/host/command.js';
import { readCgroup } from '../cgroup-use.js';
import { PodCgroups } from '../pod-cgroups.js';
import type { ProcessLimits } from '../process-limits.js';
import { connectToPod } from '../port-forward.js';
import { ResolvConfFiles } from '../resolv-conf.js';
import { RuntimeError } from '../runtime.js';
import type {
  CgroupLimits,
  Container,
  ContainerConfig,
  ExecOptions,
  Image,
  LogChunk,
  LogOptions,
  OwnVolume,
  PodNetwork,
  Runtime,
  RuntimeEvent,
  RuntimeFeatures,
  Sandbox,
  SandboxConfig,
  Warn,
} from '../runtime.js';
import { jsonAny, METHODS } from './api.js';
import { ContainerdClient } from './client.js';
import { Commands } from './commands.js';
import { Containers, hasEnded, isRunning, mayWriteLog, type TrackedContainer } from './containers.js';
import { readDiskUse } from './disk-use.js';
import { followEvents, type EventListener } from './events.js';
import { readHost } from './host.js';
import { volumesIn } from './image-volumes.js';
import { ContainerdImages } from './images.js';
import { Launcher, type LogLimits } from './launcher.js';
import { readLog } from './logs.js';
import { containerOf } from './observation.js';
import { Records } from './records.js';
import type { RegistrySettings } from './registry/download.js';
import { Sandboxes } from './sandboxes.js';
import { SharedMemory } from './shared-memory.js';
import { limitsOf, type Host } from './specification.js';
import { StagedMounts } from '../staged-mounts.js';
import { Stopper } from './stopper.js';
import { discardTask } from './tasks.js';
import { isStateSearchable } from './user-namespaces.js';

export interface ContainerdRuntimeOptions {
  /** Path of containerd's socket. */
  readonly address: string;
  /**
   * The directory for state that must outlive the agent. It is absolute, and containerd sees it under the same path.
   */
  readonly stateDirectory: string;
  /** Sets the containers of several agents at one containerd apart. */
  readonly scope: string;
  /** What containerd keeps others' containers and images apart by. */
  readonly namespace?: string;
  readonly log?: LogLimits;
  /** Runs containers instead of `runc`, such as `/usr/bin/crun`. */
  readonly program?: string | undefined;
  /** Programs or shims by the RuntimeClass handler that names them, besides the well-known ones. */
  readonly handlers?: Readonly<Record<string, string>>;
  /** How registries are reached; absent: by this machine's configuration and this process' environment. */
  readonly registries?: RegistrySettings;
}

export interface ContainerdRuntimeDependencies {
  readonly clock: Clock;
  readonly log: Logger;
  /** Absent: pods have no network but loopback. */
  readonly network?: PodNetwork;
  /** Runs `mount`, `cp` and `apparmor_parser`; absent: as children of this process. */
  readonly command?: Command;
  /** Absent: the processes of pods are not limited. */
  readonly processLimits?: ProcessLimits | undefined;
}

type Observed = { readonly sandboxes: readonly Sandbox[]; readonly containers: readonly Container[] };

const NAMESPACE = 'skein';
const LOG: LogLimits = { maxBytes: 10 << 20, maxFiles: 5 };
const RESOURCES_TYPE = 'types.containerd.io/opencontainers/runtime-spec/1/LinuxResources';

export class ContainerdRuntime implements Runtime {
  readonly name = 'containerd';
  readonly execsAsUser = true;
  private readonly client: ContainerdClient;
  private readonly images: ContainerdImages;
  private readonly containers: Containers;
  private readonly launcher: Launcher;
  private readonly sharedMemory: SharedMemory;
  private readonly staging: StagedMounts;
  private readonly podCgroups: PodCgroups;
  private readonly commands: Commands;
  private readonly stopper: Stopper;
  private readonly sandboxes: Sandboxes;
  private readonly resolvConfs: ResolvConfFiles;
  private readonly listeners = new Set<(event: RuntimeEvent) => void>();
  private readonly namespace: string;
  private readonly address: string;
  private readonly handlers: readonly string[];
  private host: Host | undefined;
  private abort: AbortController | undefined;
  private following: Promise<void> | undefined;

  constructor(
    private readonly deps: ContainerdRuntimeDependencies,
    options: ContainerdRuntimeOptions,
  ) {
    const { address, stateDirectory, scope, program, handlers } = options;
    this.handlers = Object.keys({ runc: '', ...handlers });
    this.address = address;
    this.namespace = options.namespace ?? NAMESPACE;
    const client = new ContainerdClient(deps.clock, address, this.namespace);
    this.client = client;
    this.images = new ContainerdImages(client, deps.clock, options.registries);
    const records = new Records(join(stateDirectory, 'containers'));
    this.containers = new Containers({ ...deps, client }, records, scope, ({ facts }) => this.emit(facts.pod.uid));
    const { images, containers } = this;
    const settings = { directory: join(stateDirectory, 'programs'), scope, log: options.log ?? LOG, program, handlers };
    const { command = systemCommand } = deps;
    const sharedMemory = new SharedMemory(command, join(stateDirectory, 'shm'));
    this.sharedMemory = sharedMemory;
    const staging = new StagedMounts(command, join(stateDirectory, 'mounts'));
    this.staging = staging;
    this.podCgroups = new PodCgroups(command, join(stateDirectory, 'pod-cgroups'));
    this.launcher = new Launcher({ ...deps, client, images, containers, command, sharedMemory, staging }, settings);
    this.commands = new Commands(client, deps.clock, (id) => records.folderOf(id));
    this.stopper = new Stopper(client, deps.clock, containers);
    this.sandboxes = new Sandboxes(deps, containers, stateDirectory);
    this.resolvConfs = new ResolvConfFiles(stateDirectory);
  }

  async version(): Promise<string> {
    const { version } = await this.client.call<{ version: string }>(METHODS.version, {});
    return version.replace(/^v/, '').split(/[~+]/)[0] ?? version;
  }

  features(): RuntimeFeatures {
    const { userNamespaces = false, recursiveReadOnly = false } = this.host ?? {};
    const { handlers } = this;
    return {
      handlers,
      userNamespaces,
      recursiveReadOnly,
      imageVolumes: true,
      strictGroups: true,
      resize: true,
      podLimits: true,
    };
  }

  async start(): Promise<void> {
    await this.version();
    const host = await readHost();
    this.host = { ...host, userNamespaces: host.userNamespaces === true && (await isStateSearchable(this.address)) };
    await this.launcher.prepare(this.host);
    await this.staging.sweep();
    await this.resolvConfs.prepare();
    await this.sandboxes.lone.load();
    const all = await this.containers.all();
    const ids = new Set(all.map(({ id }) => id));
    await this.containers.records.sweep(ids);
    await this.sharedMemory.sweep(ids);
    const paths = [...all.map(({ facts }) => facts.sandbox), ...this.sandboxes.lone.list()].map(
      (one) => one?.resolvConfPath ?? '',
    );
    await this.resolvConfs.sweep(new Set(paths));
    this.abort ??= new AbortController();
    this.following ??= followEvents(
      { ...this.deps, client: this.client },
      this.namespace,
      this.listener(),
      this.abort.signal,
    );
  }

  async stop(): Promise<void> {
    this.abort?.abort();
    await this.following;
    this.abort = undefined;
    this.following = undefined;
    await this.sandboxes.network.close();
    await this.launcher.close();
    this.client.close();
  }

  onEvent(listener: (event: RuntimeEvent) => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  async list(): Promise<Observed> {
    return this.observe(await this.containers.all());
  }

  async listPod(uid: string): Promise<Observed> {
    return this.observe(await this.containers.ofPod(uid), uid);
  }

  async runSandbox(config: SandboxConfig): Promise<Sandbox> {
    const resolvConfPath = await this.resolvConfs.write(config);
    if (config.lone) return this.sandboxes.runLone(config, resolvConfPath);
    const known = await this.launcher.createSandbox(config, resolvConfPath);
    try {
      await this.sandboxes.network.handOver(config.replaces, known.id);
      const pid = await this.launcher.launch(known);
      if (config.limits) await this.podCgroups.limit({ id: known.id, uid: config.uid, pid }, config.limits);
      if (!config.hostNetwork) await this.sandboxes.attachNetwork(known.id, pid);
      await this.begin(known, pid);
      return this.sandboxes.sandboxOf(known);
    } catch (error) {
      await this.removeSandbox(known.id).catch((cause: unknown) =>
        this.deps.log.warn('failed to remove a sandbox that did not start', {
          sandbox: known.id,
          error: errorText(cause),
        }),
      );
      throw new RuntimeError('ERR_SANDBOX', errorText(error), { cause: error });
    }
  }

  async updateSandbox(id: string, limits: CgroupLimits): Promise<void> {
    await this.podCgroups.limit(this.sandboxes.sandboxOf(this.needRunning(id)), limits);
  }

  async stopSandbox(id: string): Promise<void> {
    await this.sandboxes.network.detach(id);
    const lone = this.sandboxes.lone.get(id);
    if (lone && !lone.stopped) await this.sandboxes.lone.save({ ...lone, stopped: true });
    if (!lone) await this.stopContainer(id, 0);
  }

  async removeSandbox(id: string): Promise<void> {
    const path = this.sandboxes.lone.get(id)?.resolvConfPath ?? this.containers.get(id)?.facts.sandbox?.resolvConfPath;
    await this.sandboxes.network.detach(id);
    if (this.sandboxes.lone.get(id)) await this.sandboxes.lone.remove(id);
    else await this.removeContainer(id);
    await this.podCgroups.remove(id);
    await this.resolvConfs.remove(path);
  }

  async createContainer(config: ContainerConfig, warn?: Warn): Promise<string> {
    const lone = this.sandboxes.lone.get(config.sandboxId);
    // What joins a pod of one container (`kubectl debug`) joins that one.
    const running = lone && !lone.hostNetwork ? this.sandboxes.runningIn(lone.id) : undefined;
    const sandbox = running ?? (lone ? undefined : this.need(config.sandboxId));
    if (sandbox && !isRunning(sandbox))
      throw new RuntimeError('ERR_NOT_FOUND', `sandbox ${config.sandboxId} is not running`);
    const seen = config.processesOf === undefined ? undefined : this.need(config.processesOf).pid;
    const facts =
      running && lone ? { ...running.facts, sandbox: { ...lone, shareProcessNamespace: false } } : sandbox?.facts;
    const joined = sandbox && facts ? { id: sandbox.id, facts, pid: sandbox.pid } : undefined;
    return (await this.launcher.createContainer(config, running ? undefined : lone, joined, seen, warn)).id;
  }

  async startContainer(id: string): Promise<void> {
    const known = this.need(id);
    const sandboxId = known.facts.container?.sandboxId ?? '';
    const lone = this.sandboxes.lone.get(sandboxId);
    try {
      const pid = await this.launcher.launch(known);
      const joins = lone !== undefined && this.sandboxes.runningIn(sandboxId) !== undefined;
      if (lone && !lone.hostNetwork && !joins) await this.sandboxes.connectNetwork(sandboxId, pid);
      await this.begin(known, pid);
    } catch (error) {
      await this.containers.failed(known, errorText(error));
      throw error instanceof RuntimeError && error.code === 'ERR_RUNTIME_UNREACHABLE'
        ? error
        : new RuntimeError('ERR_RUN_CONTAINER', errorText(error), { cause: error });
    }
  }

  async updateContainer(id: string, limits: CgroupLimits): Promise<void> {
    const resources = jsonAny(RESOURCES_TYPE, limitsOf(limits, this.launcher.hostFacts()));
    await this.client.call(METHODS.updateTask, { containerId: this.needRunning(id).id, resources });
  }

  async stopContainer(id: string, graceSeconds: number): Promise<void> {
    await this.stopper.end(id, graceSeconds, true);
  }

  askToStop(id: string, seconds: number): Promise<boolean> {
    return this.stopper.end(id, seconds, false);
  }

  signalContainer(id: string, signal: number): Promise<void> {
    return this.stopper.signal(id, signal);
  }

  ownVolumes(id: string): Promise<OwnVolume[]> {
    return volumesIn(this.containers.records.folderOf(id));
  }

  async removeContainer(id: string): Promise<void> {
    const known = this.containers.get(id);
    if (!known) return;
    await this.stopContainer(id, 0);
    await known.ending?.catch(() => undefined);
    // A process that never began has not ended either.
    if (!hasEnded(known)) await discardTask(this.client, id);
    await this.launcher.remove(id, known.snapshot);
    this.sandboxes.forget(id);
  }

  async *logs(id: string, options: LogOptions): AsyncGenerator<LogChunk> {
    const known = this.need(id);
    yield* readLog(this.deps.clock, this.containers.records.folderOf(id), () => mayWriteLog(known), options);
  }

  logFile(id: string): Promise<string | undefined> {
    return Promise.resolve(join(this.containers.records.folderOf(this.need(id).id), 'log'));
  }

  exec(id: string, options: ExecOptions): Promise<number> {
    return this.commands.exec(this.needRunning(id), options);
  }

  attach(id: string, options: Omit<ExecOptions, 'command'>): Promise<void> {
    return this.commands.attach(this.needRunning(id), options);
  }

  async portForward(sandboxId: string, port: number): Promise<Duplex> {
    const lone = this.sandboxes.lone.get(sandboxId);
    const sandbox = lone ? await this.sandboxes.loneOf(lone) : this.sandboxes.sandboxOf(this.need(sandboxId));
    if (sandbox.state !== 'ready') throw new RuntimeError('ERR_NOT_FOUND', `sandbox ${sandboxId} is not running`);
    return connectToPod(this.deps.clock, sandbox, port);
  }

  async stats(id: string): Promise<{ readonly cpuNanoseconds: number; readonly memoryBytes: number } | undefined> {
    const known = this.containers.get(id);
    const use = known && isRunning(known) ? await readCgroup(known.pid) : undefined;
    return use && { cpuNanoseconds: Math.round(use.cpuSeconds * 1e9), memoryBytes: use.workingSetBytes };
  }

  async diskUse(id: string): ReturnType<Runtime['diskUse']> {
    const known = this.containers.get(id);
    return known && readDiskUse(this.client, known.snapshot, this.containers.records.folderOf(id));
  }

  imageStatus(reference: string): Promise<Image | undefined> {
    return this.images.status(reference);
  }

  listImages(): Promise<readonly Image[]> {
    return this.images.list();
  }

  pullImage(reference: string, auth?: { readonly username: string; readonly password: string }): Promise<Image> {
    return this.images.pull(reference, auth);
  }

  removeImage(id: string): Promise<void> {
    return this.images.remove(id);
  }

  nameImage(id: string, reference: string): Promise<void> {
    return this.images.name(id, reference);
  }

  loadImage(archive: Readable): Promise<readonly string[]> {
    return this.images.load(archive);
  }

  saveImage(reference: string): Promise<Readable> {
    return this.images.save(reference);
  }

  imageDirectory(): Promise<string | undefined> {
    return this.images.directory();
  }

  /** Starts the program. The start time is recorded first, so that it is known even if the exit is missed. */
  private async begin(known: TrackedContainer, pid: number): Promise<void> {
    await this.deps.processLimits?.confine(known.id, pid);
    this.sandboxes.isSettled(known.id);
    await this.containers.began(known, pid, this.deps.clock.nowMs());
    try {
      await this.client.call(METHODS.start, { containerId: known.id }, { code: 'ERR_RUN_CONTAINER' });
    } catch (error) {
      // The program exited so soon that containerd, which checks again before it responds, found the task released.
      if (!known.ending && !hasEnded(known)) throw error;
      await known.ending;
    }
    this.emit(known.facts.pod.uid);
  }

  private need(id: string): TrackedContainer {
    const known = this.containers.get(id);
    if (!known) throw new RuntimeError('ERR_NOT_FOUND', `No such container: ${id}`);
    return known;
  }

  private needRunning(id: string): TrackedContainer {
    const known = this.need(id);
    if (!isRunning(known)) throw new RuntimeError('ERR_NOT_FOUND', `Container ${id} is not running`);
    return known;
  }

  private async observe(all: readonly TrackedContainer[], uid?: string): Promise<Observed> {
    await Promise.all(all.map((one) => this.sandboxes.settle(one)));
    const lone = this.sandboxes.lone.list(uid);
    const sandboxes = all.filter(({ facts }) => facts.kind === 'sandbox').map((one) => this.sandboxes.sandboxOf(one));
    return {
      sandboxes: [...sandboxes, ...(await Promise.all(lone.map((one) => this.sandboxes.loneOf(one))))],
      containers: all.flatMap((one) => containerOf(one) ?? []),
    };
  }

  private listener(): EventListener {
    return {
      connected: () => {
        this.containers.expire();
        this.images.forget();
        for (const uid of this.containers.pods()) this.emit(uid);
      },
      exited: (id, pid, exitCode, atMs) => {
        const known = this.containers.get(id);
        // Another process than the one that runs now may have been made for it, and never have begun.
        if (!known || known.pid !== pid) return this.containers.expire();
        this.containers.ended(known, exitCode, atMs).catch((error: unknown) => {
          this.containers.expire();
          this.deps.log.warn('failed to record a container exit', { container: id, error: errorText(error) });
        });
      },
      outOfMemory: (id) => void this.containers.ranOutOfMemory(id).catch(() => undefined),
      container: (id) => {
        // What others made or removed.
        if (this.containers.get(id)) return;
        this.containers.expire();
      },
      images: () => this.images.forget(),
    };
  }

  private emit(podUid: string): void {
    for (const listener of this.listeners) listener({ podUid });
  }
}
