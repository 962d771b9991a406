/**
 * {@link Runtime} on the Docker Engine (API 1.41, Docker 20.10 and later).
 *
 * A sandbox is a container that only waits; it holds the pod's network, IPC and (when shared) process namespaces, and
 * the pod's other containers join them. It makes a network namespace, and {@link PodNetwork} connects it; without a
 * PodNetwork it is on Docker's default bridge (single-node tests). Pods of one container do without it:
 * {@link SingleContainerPods}. Docker never restarts anything: the kubelet does.
 *
 * Guarantees: all state is in the engine (labels), so a restarted agent adopts what runs; a failed `runSandbox` leaves
 * nothing behind; every call but streams ends within its time limit. Safe for concurrent use, also per pod.
 */
import { join } from 'node:path';
import type { Duplex, Readable } from 'node:stream';
import type { Clock } from '../../../base/clock.js';
import { errorText, type Logger } from '../../../base/log.js';
import { systemCommand, type Command } from '../../../platform/host/command.js';
import { RuntimeError } from '../runtime.js';
import type {
  CgroupLimits,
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
import { EngineContainers } from './containers.js';
import { DockerEngine } from './engine.js';
import { EngineEvents, type ContainerChange } from './events.js';
import { PLAIN_ENGINE, readFeatures, type EngineFeatures } from './features.js';
import { HostProcesses } from './host-processes.js';
import { findImageDirectory } from './image-store.js';
import { ImageVolumes } from './image-volumes.js';
import { DockerImages } from './images.js';
import { InspectionCache } from './inspection-cache.js';
import { Inventory } from './inventory.js';
import { containerName, DEFAULT_SCOPE, LABEL, podOf } from './labels.js';
import { Listing, type Observed } from './listing.js';
import { joinOf, namingOf, sandboxOf } from './observation.js';
import { SingleContainerPods } from './single-container-pods.js';
import { lowestOomScore, mayRaiseLimits } from '../oom-score.js';
import { openFilesLimit } from '../open-files.js';
import { PAUSE_IMAGE } from './pause-image.js';
import { hasKernel } from '../kernel-version.js';
import { PodCgroups } from '../pod-cgroups.js';
import type { ProcessLimits } from '../process-limits.js';
import { connectToPod } from '../port-forward.js';
import { ResolvConfFiles } from '../resolv-conf.js';
import { StagedMounts } from '../staged-mounts.js';
import { SandboxNetwork } from '../sandbox-network.js';
import {
  containerSpecification,
  limitsOf,
  sandboxSpecification,
  type ContainerSetting,
  type LogLimits,
} from './specification.js';
import { readDiskUse } from './disk-use.js';
import { readCgroup } from '../cgroup-use.js';
import { readStats } from './stats.js';
import { dialAttach, mainProcess, readLogs, relay, runAttach, runExec } from './streams.js';
import { StrictUsers } from './users.js';

export interface DockerRuntimeOptions {
  /** `unix:///var/run/docker.sock` or `tcp://host:port`. */
  readonly dockerHost: string;
  /** Directory for the resolv.conf files of sandboxes; must be visible to the engine under the same path. */
  readonly stateDirectory: string;
  /** Longest wait for an answer of the engine in milliseconds, streams excepted; 30 000 by default. */
  readonly callTimeoutMs?: number;
  /** Sets the containers of several agents on one engine apart; part of their names and labels. */
  readonly scope?: string;
  /** Limits of a container's log files; 10m and 5 by default, the kubelet's own. */
  readonly log?: LogLimits;
}

export interface DockerRuntimeDependencies {
  readonly clock: Clock;
  readonly log: Logger;
  /** Absent: Docker's default bridge gives addresses. */
  readonly network?: PodNetwork;
  /** Runs `ctr`; absent: as a child of this process. */
  readonly command?: Command;
  /** Absent: the processes of pods are not limited. */
  readonly processLimits?: ProcessLimits | undefined;
}

export class DockerRuntime implements Runtime {
  readonly name = 'docker';
  readonly execsAsUser = true;
  private readonly engine: DockerEngine;
  private readonly images: DockerImages;
  private readonly inspections: InspectionCache;
  private readonly inventory = new Inventory();
  private readonly network: SandboxNetwork;
  private readonly scope: string;
  private readonly listeners = new Set<(event: RuntimeEvent) => void>();
  private events: EngineEvents | undefined;
  private readonly containers: EngineContainers;
  private readonly resolvConfs: ResolvConfFiles;
  private readonly lone: SingleContainerPods;
  private readonly listing: Listing;
  private readonly podCgroups: PodCgroups;
  private readonly staging: StagedMounts;
  private readonly imageVolumes: ImageVolumes;
  private readonly strictUsers: StrictUsers;
  private readonly processes: HostProcesses;
  private architecture = '';
  private lowestOomScore = -1000;
  private openFiles: number | undefined;
  private directory: Promise<string | undefined> | undefined;
  private engineFeatures = PLAIN_ENGINE;

  constructor(
    private readonly deps: DockerRuntimeDependencies,
    private readonly options: DockerRuntimeOptions,
  ) {
    this.engine = new DockerEngine(deps.clock, {
      host: options.dockerHost,
      ...(options.callTimeoutMs === undefined ? {} : { callTimeoutMs: options.callTimeoutMs }),
    });
    this.images = new DockerImages(this.engine, deps.clock);
    this.inspections = new InspectionCache(this.engine);
    this.network = new SandboxNetwork(deps.network);
    this.scope = options.scope ?? DEFAULT_SCOPE;
    this.containers = new EngineContainers(this.engine, this.inspections, this.inventory, this.scope);
    this.resolvConfs = new ResolvConfFiles(options.stateDirectory);
    const { containers, inspections, images, network } = this;
    this.podCgroups = new PodCgroups(deps.command ?? systemCommand, join(options.stateDirectory, 'pod-cgroups'));
    this.staging = new StagedMounts(deps.command ?? systemCommand, join(options.stateDirectory, 'mounts'));
    this.imageVolumes = new ImageVolumes(this.engine, this.staging);
    this.strictUsers = new StrictUsers(this.engine, this.scope);
    const { scope, engine, inventory, isHere } = this;
    const features = () => this.engineFeatures;
    this.processes = new HostProcesses({ ...deps, engine, inspections, scope, isHere, features });
    const started = (id: string) => this.processes.containerStarted(id);
    this.lone = new SingleContainerPods(
      { ...deps, containers, inspections, images, network, started },
      options.stateDirectory,
    );
    const { lone } = this;
    const { users } = this.processes;
    this.listing = new Listing({ log: deps.log, scope, engine, inspections, inventory, lone, network, users });
  }

  async version(): Promise<string> {
    return (await this.engine.version()).Version;
  }

  features(): RuntimeFeatures {
    const { recursiveReadOnly, imageMounts = false } = this.engineFeatures;
    return {
      userNamespaces: false,
      recursiveReadOnly: recursiveReadOnly && (!this.isHere || hasKernel(5, 12)),
      imageVolumes: imageMounts || this.mountsLayers,
      strictGroups: true,
      handlers: this.engineFeatures.runtimes ?? [],
      resize: true,
      podLimits: this.isHere,
      startedAtMs: this.isHere ? this.engineFeatures.startedAtMs : undefined,
    };
  }

  async start(): Promise<void> {
    this.architecture = (await this.engine.version()).Arch;
    this.lowestOomScore = await lowestOomScore();
    if (this.isHere) this.openFiles = await openFilesLimit(mayRaiseLimits(this.lowestOomScore));
    this.engineFeatures = await readFeatures(this.engine);
    await this.resolvConfs.prepare();
    await this.staging.sweep();
    await this.images.ensurePause(this.architecture);
    const { remapsUsers, seLinux } = this.engineFeatures;
    await this.lone.start(this.architecture, !remapsUsers && !seLinux);
    const seen = await this.listing.inspect(undefined);
    const files = seen.map(({ Config }) => Config.Labels[LABEL.resolvConf] ?? '');
    await this.resolvConfs.sweep(new Set([...files, ...this.lone.resolvConfPaths]));
    await this.lone.sweep(seen);
    this.processes.start(seen);
    this.events ??= new EngineEvents(this.engine, this.deps.clock, this.deps.log, this.scope, {
      changed: (change) => this.changed(change),
      connected: () => {
        // A remote engine's event stream may stall unnoticed.
        if (this.isHere) this.inventory.connected();
        void this.reconnected();
      },
      disconnected: () => this.inventory.disconnected(),
    });
    this.events.start();
  }

  async stop(): Promise<void> {
    await this.processes.stop();
    await this.events?.stop();
    this.events = undefined;
    await this.network.close();
  }

  onEvent(listener: (event: RuntimeEvent) => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  list(): Promise<Observed> {
    return this.listing.observe(undefined);
  }

  listPod(uid: string): Promise<Observed> {
    return this.listing.observe(uid);
  }

  async runSandbox(config: SandboxConfig): Promise<Sandbox> {
    if (config.userNamespace) throw new RuntimeError('ERR_SANDBOX', 'Docker has no user namespaces for single pods');
    await this.processes.cgroupFound();
    const resolvConfPath = await this.resolvConfs.write(config);
    if (this.lone.takes(config)) return this.lone.run(config, resolvConfPath);
    const mode = config.hostNetwork ? 'host' : this.network.managed ? 'bare' : 'bridge';
    const body = sandboxSpecification(config, { image: PAUSE_IMAGE, mode, resolvConfPath, ...this.setting() });
    const name = containerName(this.scope, 'POD', config, config.attempt);
    const id = await this.createSandbox(name, body, config.uid);
    try {
      await this.network.handOver(config.replaces, id);
      await this.containers.start(id, 'ERR_SANDBOX');
      const seen = await this.inspections.refresh(id);
      await this.processes.confine(id);
      if (config.limits) await this.updateSandbox(id, config.limits);
      if (!config.hostNetwork) await this.attachNetwork(id, seen.State.Pid);
      return sandboxOf(seen, this.network.of(id));
    } catch (error) {
      await this.removeSandbox(id).catch((cause: unknown) =>
        this.deps.log.warn('failed to remove a sandbox that did not start', { sandbox: id, error: errorText(cause) }),
      );
      throw error;
    }
  }

  async updateSandbox(id: string, limits: CgroupLimits): Promise<void> {
    await this.podCgroups.limit(sandboxOf(await this.inspections.present(id), undefined), limits);
  }

  async stopSandbox(id: string): Promise<void> {
    if (this.lone.has(id)) return this.lone.stop(id);
    await this.network.detach(id);
    await this.containers.kill(id);
  }

  async removeSandbox(id: string): Promise<void> {
    if (this.lone.has(id)) return this.resolvConfs.remove(await this.lone.remove(id));
    await this.network.detach(id);
    const labels = this.inspections.get(id)?.Config.Labels ?? {};
    await this.containers.remove(id);
    await this.podCgroups.remove(id);
    await this.resolvConfs.remove(labels[LABEL.resolvConf]);
  }

  async createContainer(wanted: ContainerConfig, warn?: Warn): Promise<string> {
    const config = wanted.strictGroups ? await this.withStrictUser(wanted) : wanted;
    if (config.mounts.some(({ fromImage }) => fromImage)) {
      await (await import('./filled-volumes.js')).fillVolumes(this.engine, config);
    }
    if (!this.mountsLayers || !config.mounts.some(({ image }) => image)) return this.create(config, warn);
    return this.imageVolumes.create(config, this.engineFeatures.directory ?? '', (staged) => this.create(staged, warn));
  }

  private async withHostnameFile(config: ContainerConfig): Promise<ContainerConfig> {
    const containerPath = '/etc/hostname';
    if (config.mounts.some((mount) => mount.containerPath === containerPath)) return config;
    const { hostname, hostNetwork, resolvConfPath } =
      this.lone.recordOf(config.sandboxId) ?? namingOf(await this.inspections.known(config.sandboxId));
    if (hostNetwork || resolvConfPath === undefined) return config;
    const hostPath = await this.resolvConfs.writeHostname(resolvConfPath, hostname);
    const mount = { hostPath, containerPath, readOnly: config.readOnlyRootfs, relabel: true };
    return { ...config, mounts: [...config.mounts, { ...mount, propagation: 'private' }] };
  }

  private async create(wanted: ContainerConfig, warn?: Warn): Promise<string> {
    await this.processes.cgroupFound();
    const config = this.engineFeatures.omitsHostname ? await this.withHostnameFile(wanted) : wanted;
    if (this.lone.has(config.sandboxId)) return this.lone.create(config, this.setting(), warn);
    const place = joinOf(await this.inspections.known(config.sandboxId));
    const body = containerSpecification(config, place, this.setting());
    const name = containerName(this.scope, config.name, config.pod, config.attempt);
    return this.containers.create(name, body, config.pod.uid, 'ERR_CREATE_CONTAINER', warn);
  }

  async startContainer(id: string): Promise<void> {
    try {
      await this.lone.begin(id);
    } finally {
      await this.imageVolumes.release(id);
    }
  }

  updateContainer(id: string, limits: CgroupLimits): Promise<void> {
    return this.containers.update(id, limitsOf(limits));
  }

  stopContainer(id: string, graceSeconds: number): Promise<void> {
    return this.containers.stop(id, graceSeconds);
  }

  askToStop(id: string, seconds: number): Promise<boolean> {
    return this.containers.askToStop(id, seconds);
  }

  signalContainer(id: string, signal: number): Promise<void> {
    return this.containers.signal(id, signal);
  }

  async ownVolumes(id: string): Promise<OwnVolume[]> {
    const { Mounts = [] } = await this.inspections.known(id);
    return Mounts.filter(({ Type }) => Type === 'volume').map(({ Source, Destination }) => ({
      hostPath: Source,
      containerPath: Destination,
    }));
  }

  async removeContainer(id: string): Promise<void> {
    const labels = this.inspections.get(id)?.Config.Labels ?? {};
    await this.containers.remove(id);
    this.processes.users.delete(id);
    await this.imageVolumes.release(id);
    await this.lone.forget(id, labels);
  }

  async *logs(id: string, options: LogOptions): AsyncGenerator<LogChunk> {
    const seen = await this.inspections.known(id);
    yield* readLogs(this.engine, id, seen.Config.Tty, options);
  }

  async logFile(id: string): Promise<string | undefined> {
    const { LogPath } = await this.inspections.known(id);
    // An engine elsewhere has its files there.
    return LogPath && this.isHere ? LogPath : undefined;
  }

  exec(id: string, options: ExecOptions): Promise<number> {
    return runExec(this.engine, this.deps.clock, id, options);
  }

  async attach(id: string, options: Omit<ExecOptions, 'command'>): Promise<void> {
    const seen = await this.inspections.known(id);
    await runAttach(this.engine, this.deps.clock, id, seen.Config.Tty, options);
  }

  async attachBeforeStart(id: string, options: Omit<ExecOptions, 'command'>, onAttached: () => void): Promise<void> {
    const connection = await dialAttach(this.engine, id, options);
    onAttached();
    await relay(this.engine, this.deps.clock, connection, mainProcess(this.engine, id), options);
  }

  async portForward(sandboxId: string, port: number): Promise<Duplex> {
    const sandbox = this.lone.has(sandboxId)
      ? await this.lone.view(sandboxId)
      : sandboxOf(await this.inspections.refresh(sandboxId), this.network.of(sandboxId));
    if (sandbox?.state !== 'ready') throw new RuntimeError('ERR_NOT_FOUND', `sandbox ${sandboxId} is not running`);
    return connectToPod(this.deps.clock, sandbox, port);
  }

  /**
   * Reads from the kernel if the engine is local: engines report nothing for containers that share another one's
   * network.
   */
  async stats(id: string): Promise<{ readonly cpuNanoseconds: number; readonly memoryBytes: number } | undefined> {
    const { Pid, Status } = this.inspections.get(id)?.State ?? {};
    const runsHere = this.isHere && Status === 'running';
    const use = runsHere && Pid ? await readCgroup(Pid) : undefined;
    if (!use) return readStats(this.engine, id);
    return { cpuNanoseconds: Math.round(use.cpuSeconds * 1e9), memoryBytes: use.workingSetBytes };
  }

  diskUse(id: string, countInodes = false): ReturnType<Runtime['diskUse']> {
    return readDiskUse(this.engine, id, countInodes && this.isHere ? (this.deps.command ?? systemCommand) : undefined);
  }

  imageStatus(reference: string): Promise<Image | undefined> {
    return this.images.status(reference);
  }

  async listImages(): Promise<readonly Image[]> {
    const images = await this.images.list();
    const { imageStore } = await this.knownFeatures();
    return imageStore ? images.map((image) => ({ ...image, hasLocalDigests: true })) : images;
  }

  pullImage(reference: string, auth?: { readonly username: string; readonly password: string }): Promise<Image> {
    return this.images.pull(reference, auth);
  }

  removeImage(id: string): Promise<void> {
    return this.images.remove(id);
  }

  async imageDirectory(): Promise<string | undefined> {
    if (!this.isHere) return undefined;
    const features = await this.knownFeatures();
    return (this.directory ??= findImageDirectory(this.deps.command ?? systemCommand, features));
  }

  /** Read once per connection: for each `info` the engine starts three programs to learn their versions. */
  private async knownFeatures(): Promise<EngineFeatures> {
    return this.engineFeatures === PLAIN_ENGINE ? readFeatures(this.engine) : this.engineFeatures;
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

  private async attachNetwork(id: string, pid: number): Promise<void> {
    try {
      await this.network.attach(id, pid);
    } catch (error) {
      throw new RuntimeError('ERR_SANDBOX', `failed to set up the pod network: ${errorText(error)}`, { cause: error });
    }
  }

  /** Creates the sandbox's container; an image clean-up by hand may have taken its image away. */
  private async createSandbox(name: string, body: object, podUid: string): Promise<string> {
    try {
      return await this.containers.create(name, body, podUid, 'ERR_SANDBOX');
    } catch (error) {
      if (!(error instanceof RuntimeError) || error.code !== 'ERR_IMAGE_MISSING') throw error;
      await this.images.ensurePause(this.architecture);
      return this.containers.create(name, body, podUid, 'ERR_SANDBOX');
    }
  }

  private setting(): ContainerSetting {
    const log = this.options.log ?? { maxSize: '10m', maxFiles: 5 };
    const { scope, openFiles, engineFeatures: features } = this;
    const { engineCgroup } = this.processes;
    return { log, scope, lowestOomScore: this.lowestOomScore, openFiles, features, engineCgroup };
  }

  private async withStrictUser(config: ContainerConfig): Promise<ContainerConfig> {
    const image = await this.images.status(config.imageId || config.image);
    if (!image) throw new RuntimeError('ERR_IMAGE_MISSING', `No such image: ${config.image}`);
    return { ...config, user: await this.strictUsers.of({ ...config, imageId: image.id }, image.user) };
  }

  /** Image volumes are mounted by the agent, not by the engine. */
  private get mountsLayers(): boolean {
    return this.isHere && this.engineFeatures.overlay2 === true;
  }

  /** The engine runs on this machine. */
  private get isHere(): boolean {
    return this.options.dockerHost.startsWith('unix:');
  }

  private changed({ action, id, podUid }: ContainerChange): void {
    // Only containers that are running or have run matter to listeners.
    if (action === 'create') return this.inventory.made(id, podUid);
    if (action === 'destroy') {
      this.inventory.gone(id);
      this.processes.users.delete(id);
      this.inspections.forget(id);
    } else if (this.containers.isGoing(id)) return undefined;
    else this.inspections.tell(id, action === 'start' ? 'running' : 'exited');
    return this.emit(podUid);
  }

  /** The engine may have been started with other settings. */
  private async reconnected(): Promise<void> {
    try {
      this.engineFeatures = await readFeatures(this.engine);
      this.directory = undefined;
      await this.listing.inspect(undefined);
    } catch (error) {
      this.deps.log.debug("failed to read the engine's settings", { error: errorText(error) });
    }
    this.emitAll();
  }

  private emit(podUid: string): void {
    for (const listener of this.listeners) listener({ podUid });
  }

  private emitAll(): void {
    const uids = new Set<string>();
    for (const seen of this.inspections.values()) uids.add(podOf(seen.Config.Labels).uid);
    for (const uid of uids) this.emit(uid);
  }
}
