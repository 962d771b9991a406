/** Creates and starts containers: their configuration, where their output goes, and which container they join. */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { chmod, mkdir, writeFile } from 'node:fs/promises';
import { setPriority } from 'node:os';
import { join } from 'node:path';
import { waitAtMost } from '../../../base/at-most.js';
import type { Clock } from '../../../base/clock.js';
import type { Logger } from '../../../base/log.js';
import type { Command } from '../../../platform/host/command.js';
import { putProgram } from '../../../platform/host/put-program.js';
import type { LoneSandbox } from '../single-container-sandboxes.js';
import { RuntimeError, type ContainerConfig, type ProcessUser, type SandboxConfig, type Warn } from '../runtime.js';
import { jsonAny, METHODS, type FileSystemMount } from './api.js';
import { loadDefaultProfile } from './apparmor.js';
import { alreadyExists, isNotFound, type ContainerdClient } from './client.js';
import {
  extensionsOf,
  SCOPE_LABEL,
  type Containers,
  type ContainerMetadata,
  type TrackedContainer,
} from './containers.js';
import { withDevices } from './device-edits.js';
import { devicesAt } from './devices.js';
import { makeFifos } from './fifos.js';
import { handlerRuntime, podAnnotations } from './handlers.js';
import { createVolumes, fillMounts, fillVolumes, volumePaths } from './image-volumes.js';
import type { ContainerdImages } from './images.js';
import { ownPlatform } from './manifests.js';
import { MountPlans } from './mount-plans.js';
import { OciProgram, SPEC_TYPE, withPipeOwner } from './oci-program.js';
import { checkPropagation } from './propagation.js';
import type { SharedMemory } from './shared-memory.js';
import {
  argumentsOf,
  containerSpecification,
  hostMounts,
  sandboxSpecification,
  type Host,
  type Place,
} from './specification.js';
import type { StagedMounts } from '../staged-mounts.js';
import { discardTask } from './tasks.js';
import { SNAPSHOTTER } from './unpacking.js';
import { chownStreams, freeRange } from './user-namespaces.js';
import { findUser } from './users.js';
import { nativeProgram } from '../../../platform/host/native.js';

export interface LogLimits {
  /** The size at which a log file is rotated. */
  readonly maxBytes: number;
  readonly maxFiles: number;
}

export interface LauncherSettings {
  /** The directory for the programs that containers start with. */
  readonly directory: string;
  readonly scope: string;
  readonly log: LogLimits;
  /** Runs containers instead of `runc`. */
  readonly program?: string | undefined;
  /** Programs or shims by the handler that names them. */
  readonly handlers?: Readonly<Record<string, string>> | undefined;
}

export const NO_MEMORY_CGROUP =
  'The memory limit is not enforced: the memory cgroup is disabled. Add cgroup_enable=memory to the kernel command line.';
const CLOSE_MS = 3_000;
/** Users of images that are remembered. */
const MAX_USERS = 200;
/** Containers of one pod share the process that watches over them. */
const GROUP = 'io.containerd.runc.v2.group';

/** The container that another container joins. */
export interface Joined {
  readonly id: string;
  readonly facts: ContainerMetadata;
  readonly pid: number;
}

export class Launcher {
  private host: Host | undefined;
  private ownAppArmor: string | undefined;
  private readonly users = new Map<string, ProcessUser>();
  /** The first IDs of user namespaces whose sandboxes are being created. */
  private readonly reserved = new Set<number | undefined>();
  private readonly plans: MountPlans;
  private readonly program: OciProgram;

  constructor(
    private readonly deps: {
      readonly client: ContainerdClient;
      readonly clock: Clock;
      readonly images: ContainerdImages;
      readonly containers: Containers;
      readonly log: Logger;
      readonly command: Command;
      readonly sharedMemory: SharedMemory;
      readonly staging: StagedMounts;
    },
    private readonly settings: LauncherSettings,
  ) {
    this.plans = new MountPlans(deps);
    this.program = new OciProgram(deps, settings.program, settings.scope);
  }

  async prepare(host: Host): Promise<void> {
    this.host = host;
    const { architecture } = ownPlatform();
    const [pause, logs] = [nativeProgram('pause', architecture), nativeProgram('log-writer', architecture)];
    if (!pause || !logs) throw new RuntimeError('ERR_RUNTIME', `no programs for the architecture ${architecture}`);
    // Root of a user namespace could not create the mount points.
    for (const name of ['proc', 'dev', 'sys']) await mkdir(join(this.sandboxRoot, name), { recursive: true });
    await chmod(this.sandboxRoot, 0o755);
    await putProgram(join(this.sandboxRoot, 'pause'), pause);
    await putProgram(this.logWriter, logs);
    // This runs in the background, so that the first pod does not wait for it.
    void this.runtime();
  }

  /** Leaves nothing of a trial behind, unless containerd hangs. */
  close(): Promise<void> {
    return waitAtMost(
      this.deps.clock,
      CLOSE_MS,
      this.program.settled().then(() => this.program.removeTrial()),
    );
  }

  private runtime(): Promise<object> {
    return this.program.runtime(this.hostFacts(), (trial) => this.trialOf(trial));
  }

  private get sandboxRoot(): string {
    return join(this.settings.directory, 'sandbox');
  }

  private get logWriter(): string {
    return join(this.settings.directory, 'log-writer');
  }

  async createSandbox(config: SandboxConfig, resolvConfPath: string | undefined): Promise<TrackedContainer> {
    const id = randomBytes(32).toString('hex');
    const { namespace, name, uid, attempt, annotations } = config;
    const { hostname, hostNetwork, hostPid, hostIpc, shareProcessNamespace } = config;
    const sandbox = { hostname, hostNetwork, hostPid, hostIpc, shareProcessNamespace, resolvConfPath };
    const taken = () => new Set([...this.reserved, ...this.deps.containers.firstIds()]);
    const firstId = config.userNamespace ? freeRange(taken()) : undefined;
    const about = { pod: { namespace, name, uid }, attempt, annotations, firstId, inPodCgroup: config.limits && true };
    const facts: ContainerMetadata = { kind: 'sandbox', ...about, sandbox };
    const root = firstId === undefined ? this.sandboxRoot : 'rootfs';
    const spec = sandboxSpecification(id, config, root, this.hostFacts(), firstId);
    this.reserved.add(firstId);
    try {
      await this.deps.containers.records.make(id);
      if (!hostIpc) await this.deps.sharedMemory.create(id, firstId);
      const notes = { [GROUP]: id, ...(config.handler === undefined ? {} : podAnnotations('sandbox', id)) };
      return await this.create(id, facts, { ...spec, annotations: notes }, '', config.handler);
    } catch (error) {
      // What stays because containerd is away is swept at the agent's next start.
      await this.remove(id, '').catch(() => undefined);
      throw error;
    } finally {
      this.reserved.delete(firstId);
    }
  }

  /** A container in namespaces of its own, or in those of others. */
  async createContainer(
    config: ContainerConfig,
    lone: LoneSandbox | undefined,
    joined: Joined | undefined,
    processesOf: number | undefined,
    warn?: Warn,
  ): Promise<TrackedContainer> {
    const { images, containers } = this.deps;
    const id = randomBytes(32).toString('hex');
    const image = await images.use(config.imageId || config.image);
    const args = argumentsOf(config, image.config);
    if (args.length === 0) throw new RuntimeError('ERR_CREATE_CONTAINER', 'no command specified');
    const folder = await containers.records.make(id);
    try {
      await checkPropagation(config.mounts);
      const rootfs = await this.fileSystem(id, image.snapshot, image.id);
      const user = await this.userOf(image.snapshot, rootfs, config.user ?? image.config.config?.User ?? '', config);
      const place = await this.placeOf(folder, lone, joined, processesOf);
      const wanted = config.mounts.filter(({ isDevice }) => isDevice);
      const found = await Promise.all(
        wanted.map(({ hostPath, containerPath, readOnly }) => devicesAt(hostPath, containerPath, readOnly)),
      );
      const devices = [...(config.privileged ? await devicesAt('/dev', '/dev') : []), ...found.flat()];
      const volumes = await createVolumes(folder, volumePaths(image.config, config.mounts), place.firstId);
      const filled = config.mounts.flatMap(({ fromImage, hostPath, containerPath }) =>
        fromImage ? [{ hostPath, containerPath }] : [],
      );
      const host = await this.hostFor(config);
      if (config.resources.memoryLimitBytes > 0 && !host.memoryCgroup) warn?.(NO_MEMORY_CGROUP);
      const staged = await this.plans.make(id, hostMounts(config, place), place.firstId !== undefined);
      const stagedAt = (index: number) =>
        place.firstId !== undefined || staged[index]?.image ? this.deps.staging.pathOf(id, index) : undefined;
      const program = { args, user, devices, volumes, stagedAt };
      const spec = containerSpecification(id, config, image.config, place, program, host);
      const { pod, attempt, annotations, sandboxId, name, stdin, stdinOnce, tty } = config;
      const stopSignal = config.stopSignal?.toString() ?? image.config.config?.StopSignal ?? 'SIGTERM';
      const container = { sandboxId, name, image: config.image, imageId: image.id, stdin, stdinOnce, tty, stopSignal };
      const facts: ContainerMetadata = {
        kind: 'container',
        pod,
        attempt,
        annotations,
        container: { ...container, user },
        hasVolumes: volumes.length > 0,
        ...(filled.length > 0 ? { filled } : {}),
        firstId: place.firstId,
        ...(staged.length > 0 ? { staged } : {}),
      };
      const group = joined?.facts.kind === 'sandbox' ? { [GROUP]: sandboxId } : {};
      const ofPod = config.handler === undefined ? {} : podAnnotations('container', sandboxId);
      const notes = { ...config.devices?.annotations, ...group, ...ofPod };
      const whole = { ...(await withDevices(spec, config.devices)), annotations: notes };
      const known = await this.create(id, facts, whole, image.name, config.handler);
      known.rootfs = rootfs;
      return known;
    } catch (error) {
      await this.plans.remove(id, config.mounts.filter((mount) => mount.image).length);
      await this.remove(id, id);
      throw error instanceof RuntimeError && error.code !== 'ERR_RUNTIME'
        ? error
        : new RuntimeError('ERR_CREATE_CONTAINER', (error as Error).message, { cause: error });
    }
  }

  /** Makes the process, which waits. Resolves with its number. */
  async launch(known: TrackedContainer): Promise<number> {
    const { client } = this.deps;
    const { id, facts, snapshot } = known;
    let { rootfs = [] } = known;
    if (rootfs.length === 0 && snapshot !== '') {
      const key = { snapshotter: SNAPSHOTTER, key: snapshot };
      ({ mounts: rootfs } = await client.call<{ mounts: readonly FileSystemMount[] }>(METHODS.snapshotMounts, key));
    }
    const streams = facts.kind === 'sandbox' ? {} : await this.streamsOf(id, facts.container);
    let pid: number;
    try {
      pid = await this.createTask({ containerId: id, rootfs: await this.stage(known, rootfs), ...streams });
    } finally {
      if (facts.staged) await this.deps.staging.release(id);
    }
    known.rootfs = undefined;
    if (facts.firstId !== undefined && facts.container) {
      await chownStreams(pid, facts.firstId + (facts.container.user?.uid ?? 0));
    }
    if (facts.hasVolumes) await fillVolumes(this.deps.command, this.deps.containers.records.folderOf(id), id, pid);
    if (facts.filled) await fillMounts(facts.filled, id, pid);
    return pid;
  }

  /** Resolves with the root file system as the task mounts it. */
  private async stage(
    { id, facts }: TrackedContainer,
    rootfs: readonly FileSystemMount[],
  ): Promise<readonly FileSystemMount[]> {
    const { firstId, staged, container } = facts;
    // Root of a user namespace cannot reach the data directory.
    if (!container && firstId !== undefined) return [{ type: 'bind', source: this.sandboxRoot, options: ['rbind'] }];
    if (!container || !staged) return rootfs;
    const pid = this.deps.containers.get(container.sandboxId)?.pid ?? 0;
    return this.plans.stage(id, staged, rootfs, firstId === undefined ? undefined : { pid, firstId });
  }

  private async createTask(request: { readonly containerId: string; readonly rootfs: unknown }): Promise<number> {
    const { client } = this.deps;
    const create = () => client.call<{ pid: number }>(METHODS.createTask, request, { code: 'ERR_RUN_CONTAINER' });
    const { pid } = await create().catch(async (error: unknown) => {
      if (!alreadyExists(error)) throw error;
      // An agent that ended just then had made it, and it waits in vain.
      await discardTask(client, request.containerId);
      return create();
    });
    return pid;
  }

  async remove(id: string, snapshot: string): Promise<void> {
    const { client, containers } = this.deps;
    const gone = (error: unknown): void => {
      if (!isNotFound(error)) throw error;
    };
    await this.plans.remove(id, containers.get(id)?.facts.staged?.filter(({ image }) => image).length ?? 0);
    await client.call(METHODS.deleteContainer, { id }).catch(gone);
    if (snapshot !== '')
      await client.call(METHODS.removeSnapshot, { snapshotter: SNAPSHOTTER, key: snapshot }).catch(gone);
    await containers.records.remove(id);
    await this.deps.sharedMemory.remove(id);
    containers.forget(id);
  }

  /** What only waits, to see whether a program can make it. */
  private trialOf(id: string): object {
    const about = { namespace: '', name: '', uid: '', attempt: 0, hostname: 'trial', annotations: {}, sysctls: {} };
    const shares = { hostNetwork: false, hostPid: false, hostIpc: false, shareProcessNamespace: false };
    const dns = { servers: [], searches: [], options: [] };
    return sandboxSpecification(id, { ...about, ...shares, dns }, this.sandboxRoot, this.hostFacts());
  }

  /** A container that asks for the default AppArmor profile gets one, or is not created. */
  private async hostFor({ requiresAppArmor, privileged }: ContainerConfig): Promise<Host> {
    const host = this.hostFacts();
    if (!requiresAppArmor || privileged || host.appArmor !== undefined) return host;
    this.ownAppArmor ??= await loadDefaultProfile(this.deps.command);
    return { ...host, appArmor: this.ownAppArmor };
  }

  hostFacts(): Host {
    if (!this.host) throw new RuntimeError('ERR_RUNTIME_UNREACHABLE', 'containerd has not answered yet');
    return this.host;
  }

  private async create(
    id: string,
    facts: ContainerMetadata,
    spec: object,
    image: string,
    handler: string | undefined,
  ): Promise<TrackedContainer> {
    const { client, clock, containers } = this.deps;
    const runtime =
      handler === undefined
        ? await this.runtime()
        : handlerRuntime(handler, this.settings.handlers, this.hostFacts().bySystemd);
    const snapshot = facts.kind === 'sandbox' ? '' : id;
    const container = {
      id,
      image,
      labels: { [SCOPE_LABEL]: this.settings.scope },
      runtime: withPipeOwner(runtime, facts.firstId),
      spec: jsonAny(SPEC_TYPE, spec),
      ...(snapshot === '' ? {} : { snapshotter: SNAPSHOTTER, snapshotKey: snapshot }),
      extensions: extensionsOf(facts),
    };
    const createdAtMs = clock.nowMs();
    const made = await client.call<{ container: { createdAt: { seconds: number; nanos: number } | null } }>(
      METHODS.createContainer,
      { container },
      { code: facts.kind === 'sandbox' ? 'ERR_SANDBOX' : 'ERR_CREATE_CONTAINER' },
    );
    const { createdAt } = made.container;
    const madeAtMs = createdAt ? createdAt.seconds * 1000 + Math.floor(createdAt.nanos / 1e6) : createdAtMs;
    const known: TrackedContainer = { id, facts, createdAtMs: madeAtMs, snapshot, course: {}, pid: 0, changes: 0 };
    containers.add(known);
    return known;
  }

  /** The image's files with a layer of the container's own. It is kept although the container is not made yet. */
  private async fileSystem(key: string, parent: string, image: string): Promise<readonly FileSystemMount[]> {
    const { client, clock, images } = this.deps;
    const labels = { 'containerd.io/gc.root': new Date(clock.nowMs()).toISOString() };
    const request = { snapshotter: SNAPSHOTTER, key, parent, labels };
    const prepare = () => client.call<{ mounts: readonly FileSystemMount[] }>(METHODS.prepareSnapshot, request);
    try {
      return (await prepare()).mounts;
    } catch (error) {
      if (!isNotFound(error)) throw error;
      await images.unpackAgain(image);
      return (await prepare()).mounts;
    }
  }

  /** Layers of an image say the same for ever. */
  private async userOf(
    layers: string,
    rootfs: readonly FileSystemMount[],
    wanted: string,
    { groups: ids, groupNames = [], strictGroups = false }: ContainerConfig,
  ): Promise<ProcessUser> {
    const groups = [...ids, ...groupNames];
    const key = [layers, wanted, strictGroups, ...groups].join(' ');
    const known = this.users.get(key);
    if (known) return known;
    const user = await findUser(rootfs, wanted, groups, strictGroups);
    if (this.users.size >= MAX_USERS) this.users.clear();
    this.users.set(key, user);
    return user;
  }

  private async placeOf(
    folder: string,
    lone: LoneSandbox | undefined,
    joined: Joined | undefined,
    processesOf: number | undefined,
  ): Promise<Place> {
    const sandbox = lone ?? joined?.facts.sandbox;
    if (!sandbox) throw new RuntimeError('ERR_NOT_FOUND', 'the sandbox is not running');
    const { hostname, hostNetwork, hostPid, hostIpc, resolvConfPath } = sandbox;
    const hostnamePath = join(folder, 'hostname');
    await writeFile(hostnamePath, `${hostname}\n`, { mode: 0o644 });
    const shares = joined?.facts.sandbox?.shareProcessNamespace === true ? joined.pid : undefined;
    return {
      hostname,
      hostNetwork,
      hostPid,
      hostIpc,
      sysctls: lone?.sysctls ?? {},
      joins: joined?.pid,
      firstId: joined?.facts.firstId,
      podCgroup: joined?.facts.inPodCgroup ? joined.facts.pod.uid : undefined,
      joinsPid: processesOf ?? shares,
      sharedMemory: joined?.facts.kind === 'sandbox' ? this.deps.sharedMemory.pathOf(joined.id) : undefined,
      files: [
        ['/etc/hostname', hostnamePath],
        ...(resolvConfPath === undefined ? [] : [['/etc/resolv.conf', resolvConfPath] as const]),
      ],
    };
  }

  /**
   * Output goes to a program that lives as long as the container. For input without a terminal, containerd requires all
   * three streams.
   */
  private async streamsOf(id: string, container: ContainerMetadata['container']): Promise<object> {
    const { stdin = false, tty = false } = container ?? {};
    const folder = this.deps.containers.records.folderOf(id);
    const { maxBytes, maxFiles } = this.settings.log;
    const logSettings = `${maxBytes}:${maxFiles}:${folder}`;
    const [input, output, errors] = ['stdin', 'stdout', 'stderr'].map((name) => join(folder, name)) as [
      string,
      string,
      string,
    ];
    const toProgram = (how: string) => `binary://${this.logWriter}?${how}=${encodeURIComponent(logSettings)}`;
    if (!stdin)
      return { stdout: toProgram(tty ? 'terminal' : 'config'), stderr: tty ? '' : toProgram('config'), terminal: tty };
    if (tty) {
      await makeFifos([input]);
      return { stdin: input, stdout: toProgram('terminal'), terminal: true };
    }
    await makeFifos([input, output, errors]);
    const writer = spawn(this.logWriter, ['fifos', logSettings], { detached: true, stdio: 'ignore' });
    await once(writer, 'spawn');
    // The agent's higher priority must not apply to the processes that it starts.
    if (writer.pid !== undefined) setPriority(writer.pid, 0);
    writer.unref();
    return { stdin: input, stdout: output, stderr: errors };
  }
}
