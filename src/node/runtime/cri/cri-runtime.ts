/**
 * {@link Runtime} on the Container Runtime Interface: CRI-O, or containerd's CRI plugin, with whatever handlers they
 * are configured for.
 *
 * Guarantees: what is needed to go on is in the runtime's annotations, so a restarted agent adopts what runs; a failed
 * `runSandbox` leaves nothing behind; a sandbox that did not get the pod network is refused. What ends by itself is
 * noticed within {@link RELIST_MS}. Logs are written without an agent, but not rotated. Safe for concurrent use.
 */
import { randomUUID } from 'node:crypto';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Duplex, Readable } from 'node:stream';
import { pollUntil } from '../../../base/poll.js';
import type { Clock } from '../../../base/clock.js';
import { errorText, type Logger } from '../../../base/log.js';
import { systemCommand, type Command } from '../../../platform/host/command.js';
import { readHost } from '../containerd/host.js';
import { NO_MEMORY_CGROUP, type LogLimits } from '../containerd/launcher.js';
import { readLog } from '../containerd/logs.js';
import { PodCgroups } from '../pod-cgroups.js';
import type { ProcessLimits } from '../process-limits.js';
import { connectToPod } from '../port-forward.js';
import { RuntimeError } from '../runtime.js';
import type * as R from '../runtime.js';
import { SandboxNetwork } from '../sandbox-network.js';
import { CONTAINER_STATES, CRI } from './api.js';
import { CALL_TIMEOUT_MS, CriClient, isUnanswered, unlessGone } from './client.js';
import { CniPlugin } from './cni.js';
import { attachTo, execIn } from './commands.js';
import { fillVolumes } from './filled-volumes.js';
import { CriImages } from './images.js';
import { Inventory, type Listing, type Observed } from './inventory.js';
import { logUse, rotateLog } from './log-files.js';
import { NO_FEATURES, plainVersion, readinessProblem, readProfile, type Profile } from './profile.js';
import { containerRequest, LOG_FILE, resourcesOf, SECCOMP_FILE, type Machine } from './requests.js';
import { Sandboxes } from './sandboxes.js';

export interface CriRuntimeOptions {
  readonly endpoint: string;
  /**
   * The directory for state that must outlive the agent. It is absolute, and the runtime sees it under the same path.
   */
  readonly stateDirectory: string;
  /** Sets this agent's sandboxes and containers apart from others'. */
  readonly scope: string;
  /** The port of the loopback registry for imported images; 0 for any. */
  readonly imagePort: number;
  /** If absent or empty, the directories that containerd reports, or else the usual ones. */
  readonly cniBinDir?: string;
  readonly cniConfDir?: string;
  readonly log?: LogLimits;
}

export interface CriRuntimeDependencies {
  readonly clock: Clock;
  readonly log: Logger;
  /** Absent: what runs can be listed and removed, but nothing is started, served or installed. */
  readonly network?: R.PodNetwork | undefined;
  readonly command?: Command;
  /** Absent: the processes of pods are not limited. */
  readonly processLimits?: ProcessLimits | undefined;
}

const NEVER_SECONDS = 2 ** 31 - 1;
const DEADLINE_SLACK_MS = 100;
const RELIST_MS = 1_000;
/** Logs are rotated and the CNI files put back at every so many relists. */
const UPKEEP_RELISTS = 5;
const STATUS_TIMEOUT_MS = 30_000;
/** The runtime notices a new CNI configuration by itself, a moment later. */
const NETWORK_READY_MS = 5_000;
/** How long the state of a followed log's container is cached. */
const FOLLOW_STATE_MS = 200;
const LOG: LogLimits = { maxBytes: 10 << 20, maxFiles: 5 };

export class CriRuntime implements R.Runtime {
  private readonly client: CriClient;
  private readonly inventory: Inventory;
  private readonly images: CriImages;
  private readonly sandboxes: Sandboxes;
  private readonly directory: string;
  private readonly listeners = new Set<(event: R.RuntimeEvent) => void>();
  private started: { readonly machine: Machine & { profile: Profile }; readonly cni: CniPlugin } | undefined;
  private watching: { readonly abort: AbortController; readonly done: Promise<void> } | undefined;

  constructor(
    private readonly deps: CriRuntimeDependencies,
    private readonly options: CriRuntimeOptions,
  ) {
    this.directory = join(options.stateDirectory, 'cri');
    this.client = new CriClient(deps.clock, options.endpoint);
    this.inventory = new Inventory(this.client, options.scope);
    this.images = new CriImages(this.client, join(this.directory, 'images'));
    const { client, inventory } = this;
    const network = new SandboxNetwork(deps.network);
    const podCgroups = new PodCgroups(deps.command ?? systemCommand, join(this.directory, 'pod-cgroups'));
    this.sandboxes = new Sandboxes({ log: deps.log, client, inventory, network, podCgroups }, this.logPath());
  }

  /**
   * Once started, this is the runtime's own name, as in Kubernetes: collectors find a container by the prefix of its
   * id.
   */
  get name(): string {
    return this.started?.machine.profile.name ?? 'cri';
  }

  /** Throws while the runtime or its network is not ready, which makes the node not ready. */
  async version(): Promise<string> {
    const problem = await readinessProblem(this.client, STATUS_TIMEOUT_MS);
    if (problem !== undefined) throw new RuntimeError('ERR_RUNTIME', problem);
    return plainVersion((await this.client.call(CRI.version, {}, { timeoutMs: STATUS_TIMEOUT_MS })).version);
  }

  features(): R.RuntimeFeatures {
    return this.started?.machine.profile.features ?? NO_FEATURES;
  }

  async start(): Promise<void> {
    const { scope, cniBinDir, cniConfDir, imagePort } = this.options;
    if (this.watching) return;
    const profile = await readProfile(this.client, STATUS_TIMEOUT_MS);
    const directories = { bin: cniBinDir || profile.cni.bin, conf: cniConfDir || profile.cni.conf };
    const cni = new CniPlugin(directories, join(this.directory, 'cni.sock'));
    this.started = { cni, machine: { scope, logs: this.logPath(), profile, host: await readHost() } };
    if (!this.deps.network) return;
    try {
      await this.sandboxes.adopt();
      await this.images.endpoint.listen(imagePort, this.deps.clock);
      await cni.ensure();
      await this.waitForNetwork();
    } catch (error) {
      await this.stop();
      throw error;
    }
    const abort = new AbortController();
    this.watching = { abort, done: this.watch(cni, abort.signal) };
  }

  async stop(): Promise<void> {
    this.watching?.abort.abort();
    await this.watching?.done;
    this.watching = undefined;
    await this.started?.cni.close();
    this.images.endpoint.close();
    this.client.close();
  }

  async vacate(): Promise<void> {
    // This includes unlisted sandboxes, and runs while the plugin is still installed: the runtime calls it for each.
    for (const { id } of (await this.inventory.listing()).sandboxes) await this.sandboxes.destroy(id);
    await this.need().cni.uninstall();
  }

  onEvent(listener: (event: R.RuntimeEvent) => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  async list(): Promise<Observed> {
    const observed = await this.inventory.observe();
    await Promise.all(observed.sandboxes.map((sandbox) => this.sandboxes.settle(sandbox)));
    return observed;
  }

  listPod(uid: string): Promise<Observed> {
    return this.inventory.observe(uid);
  }

  async runSandbox(config: R.SandboxConfig): Promise<R.Sandbox> {
    const { machine, cni } = this.need();
    const sandbox = await this.changing(config.uid, this.sandboxes.run(config, machine, cni));
    await this.deps.processLimits?.confine(sandbox.id, sandbox.pid);
    return sandbox;
  }

  updateSandbox(id: string, limits: R.CgroupLimits): Promise<void> {
    return this.sandboxes.update(id, limits);
  }

  async stopSandbox(id: string): Promise<void> {
    const uid = (await this.inventory.sandboxFacts(id))?.config.uid;
    await this.changing(uid, this.sandboxes.stop(id));
  }

  async removeSandbox(id: string): Promise<void> {
    const uid = (await this.inventory.sandboxFacts(id))?.config.uid;
    await this.changing(uid, this.sandboxes.remove(id, uid));
  }

  async createContainer(config: R.ContainerConfig, warn?: R.Warn): Promise<string> {
    const { machine } = this.need();
    if (config.pidsLimit !== undefined)
      throw new RuntimeError('ERR_RUNTIME', 'a CRI runtime cannot limit the processes of a container');
    if (config.stopSignal ?? config.ulimits) warn?.('A CRI runtime cannot set a stop signal or ulimits');
    if (config.groupNames) warn?.('A CRI runtime cannot add groups by name; give their numbers');
    const sandbox = await this.inventory.needSandbox(config.sandboxId);
    const imageId = await this.images.provide(config.imageId || config.image);
    const key = randomUUID();
    const request = containerRequest({ ...config, imageId }, sandbox, key, machine);
    if (config.resources.memoryLimitBytes > 0 && !machine.host.memoryCgroup) warn?.(NO_MEMORY_CGROUP);
    if (!(await fillVolumes(this.client, { ...config, imageId }, sandbox, machine)))
      warn?.("New volumes do not get the image's files and owner, because the agent cannot read the container's root");
    const folder = this.logPath(sandbox.folder, key);
    await mkdir(folder, { recursive: true });
    try {
      if (config.seccomp !== undefined && config.seccomp !== 'unconfined')
        await writeFile(join(folder, SECCOMP_FILE), config.seccomp);
      return (await this.client.call(CRI.createContainer, request, { code: 'ERR_CREATE_CONTAINER' })).id;
    } catch (error) {
      if (!isUnanswered(error)) await rm(folder, { recursive: true, force: true });
      throw error;
    }
  }

  async startContainer(id: string): Promise<void> {
    const { pod } = await this.inventory.needContainer(id);
    await this.changing(pod.uid, this.client.call(CRI.startContainer, { id }, { code: 'ERR_RUN_CONTAINER' }));
    if (!this.deps.processLimits) return;
    // The container runs, whether or not the runtime answers now.
    const seen = await this.inventory.observe(pod.uid).catch(() => undefined);
    await this.deps.processLimits.confine(id, seen?.containers.find((one) => one.id === id)?.pid ?? 0);
  }

  async updateContainer(id: string, limits: R.CgroupLimits): Promise<void> {
    await this.client.call(CRI.updateContainer, { id, resources: resourcesOf(limits, this.need().machine) });
  }

  async stopContainer(id: string, graceSeconds: number): Promise<void> {
    const facts = await this.inventory.containerFacts(id);
    if (!facts) return;
    const options = { timeoutMs: graceSeconds * 1000 + CALL_TIMEOUT_MS };
    const stopped = this.client.call(CRI.stopContainer, { id, timeoutSeconds: Math.ceil(graceSeconds) }, options);
    await this.changing(facts.pod.uid, stopped.catch(unlessGone));
  }

  /** The interface has no call for that, but a runtime kills only when the time that it was given is over. */
  async askToStop(id: string, seconds: number): Promise<boolean> {
    const facts = await this.inventory.containerFacts(id);
    if (!facts) return true;
    const request = { id, timeoutSeconds: NEVER_SECONDS };
    const lateMs = this.deps.clock.monotonicMs() + seconds * 1000;
    try {
      await this.changing(facts.pod.uid, this.client.call(CRI.stopContainer, request, { timeoutMs: seconds * 1000 }));
      return true;
    } catch (error) {
      // The runtime may notice the deadline first, and report it as any failure.
      const isRunning = (await this.inventory.container(id))?.value.state === 'running';
      if (isRunning && this.deps.clock.monotonicMs() < lateMs - DEADLINE_SLACK_MS) throw error;
      return !isRunning;
    }
  }

  async removeContainer(id: string): Promise<void> {
    const facts = await this.inventory.containerFacts(id);
    if (!facts) return;
    await this.changing(facts.pod.uid, this.client.call(CRI.removeContainer, { id }).catch(unlessGone));
    await rm(this.logPath(facts.folder), { recursive: true, force: true });
    await this.sandboxes.removeReplaced(facts.pod.uid);
  }

  async *logs(id: string, options: R.LogOptions): AsyncGenerator<R.LogChunk> {
    const { clock } = this.deps;
    const { folder } = await this.inventory.needContainer(id);
    let askedMs = -Infinity;
    const mayWrite = async () => {
      if (clock.monotonicMs() - askedMs < FOLLOW_STATE_MS) return true;
      const answer = await this.client.call(CRI.containerStatus, { id }).catch(unlessGone);
      if (!answer || CONTAINER_STATES[answer.status.state] === 'exited') return false;
      askedMs = clock.monotonicMs();
      return true;
    };
    yield* readLog(clock, this.logPath(folder), mayWrite, options);
  }

  async logFile(id: string): Promise<string | undefined> {
    const facts = await this.inventory.containerFacts(id);
    return facts && this.logPath(facts.folder, LOG_FILE);
  }

  exec(id: string, options: R.ExecOptions): Promise<number> {
    return execIn(this.client, id, options);
  }

  async attach(id: string, options: Omit<R.ExecOptions, 'command'>): Promise<void> {
    await attachTo(this.client, id, await this.inventory.needContainer(id), options);
  }

  /** Connects from the host, as on the other runtimes. A runtime's own forwarding does no more than that. */
  async portForward(sandboxId: string, port: number): Promise<Duplex> {
    const { config } = await this.inventory.needSandbox(sandboxId);
    const sandbox = (await this.listPod(config.uid)).sandboxes.find(({ id }) => id === sandboxId);
    if (sandbox?.state !== 'ready') throw new RuntimeError('ERR_NOT_FOUND', `sandbox ${sandboxId} is not running`);
    return connectToPod(this.deps.clock, sandbox, port);
  }

  /** The stats come from the runtime, not the cgroup: only the runtime can see into a virtual machine. */
  async stats(id: string): ReturnType<R.Runtime['stats']> {
    const { cpu, memory } = (await this.statsOf(id)) ?? {};
    if (!cpu?.nanoseconds) return undefined;
    return { cpuNanoseconds: cpu.nanoseconds.value, memoryBytes: memory?.workingSetBytes?.value ?? 0 };
  }

  async diskUse(id: string): ReturnType<R.Runtime['diskUse']> {
    const facts = await this.inventory.containerFacts(id);
    if (!facts) return undefined;
    const layer = (await this.statsOf(id))?.writableLayer;
    const logs = await logUse(this.logPath(facts.folder));
    return { ...logs, writtenBytes: layer?.usedBytes?.value ?? 0, writtenInodes: layer?.usedInodes?.value };
  }

  imageStatus(reference: string): Promise<R.Image | undefined> {
    return this.images.status(reference);
  }

  listImages(): Promise<readonly R.Image[]> {
    return this.images.list();
  }

  pullImage(reference: string, auth?: { readonly username: string; readonly password: string }): Promise<R.Image> {
    return this.images.pull(reference, auth);
  }

  removeImage(id: string): Promise<void> {
    return this.images.remove(id);
  }

  imageDirectory(): Promise<string | undefined> {
    return this.images.directory();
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

  private need(): NonNullable<CriRuntime['started']> {
    if (!this.started) throw new RuntimeError('ERR_RUNTIME_UNREACHABLE', 'the CRI runtime has not been started');
    return this.started;
  }

  private logPath(...parts: string[]): string {
    return join(this.directory, 'logs', ...parts);
  }

  private async statsOf(id: string) {
    return (await this.client.call(CRI.listStats, { filter: { id } }).catch(unlessGone))?.items[0];
  }

  /** Tells of the pod afterwards, without waiting for the next relist. */
  private async changing<T>(podUid: string | undefined, work: Promise<T>): Promise<T> {
    const result = await work;
    if (podUid !== undefined) this.emit(podUid);
    return result;
  }

  private emit(podUid: string): void {
    for (const listener of this.listeners) listener({ podUid });
  }

  /** Past the limit the node reports the runtime's reason. */
  private async waitForNetwork(): Promise<void> {
    const isReady = async () => (await readinessProblem(this.client, STATUS_TIMEOUT_MS)) === undefined;
    await pollUntil(this.deps.clock, 50, NETWORK_READY_MS, isReady);
  }

  private async watch(cni: CniPlugin, signal: AbortSignal): Promise<void> {
    const { clock, log } = this.deps;
    let loggedError = '';
    for (let round = 1; !signal.aborted; round++) {
      try {
        const listing = await this.inventory.listing(undefined, signal);
        for (const uid of this.inventory.changedPods(listing)) this.emit(uid);
        if (round % UPKEEP_RELISTS === 0) {
          await this.rotateLogs(listing, signal);
          await cni.ensure();
          loggedError = '';
        }
      } catch (error) {
        if (signal.aborted) return;
        if (errorText(error) !== loggedError) log.warn('failed to watch the CRI runtime', { error: errorText(error) });
        loggedError = errorText(error);
      }
      await clock.sleep(RELIST_MS, signal).catch(() => undefined);
    }
  }

  private async rotateLogs({ containers }: Listing, signal: AbortSignal): Promise<void> {
    for (const { id } of containers.filter(({ state }) => CONTAINER_STATES[state] === 'running')) {
      const facts = await this.inventory.containerFacts(id);
      const reopen = () => this.client.call(CRI.reopenLog, { id }, { timeoutMs: STATUS_TIMEOUT_MS, signal });
      if (!facts || signal.aborted) continue;
      // The container may have exited since it was listed. Otherwise the next round retries.
      await rotateLog(this.logPath(facts.folder), this.options.log ?? LOG, reopen).catch((error: unknown) =>
        this.deps.log.debug('a log was not rotated', { container: id, error: errorText(error) }),
      );
    }
  }
}
