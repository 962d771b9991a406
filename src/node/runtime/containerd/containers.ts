/**
 * The containers of ours that containerd has, and what became of them. containerd tells of every change, so that a look
 * at one pod costs no call; after a pause in its telling everything is read again.
 *
 * containerd keeps a container's end only as long as the process that watched over it, 13 MB each: it is written down
 * here, and that process let go.
 */
import type { Clock } from '../../../base/clock.js';
import { errorText, type Logger } from '../../../base/log.js';
import { memoryCgroupOf, SIGKILL_EXIT, wasOomKilled, type MemoryCgroup } from '../oom.js';
import type { ContainerConfig, PodIdentity, ProcessUser, SandboxConfig } from '../runtime.js';
import { METHODS, STATUS, timestampMs, type Any, type FileSystemMount, type Timestamp } from './api.js';
import type { ContainerdClient } from './client.js';
import type { RunRecord, Records } from './records.js';
import type { StagedMount } from '../staged-mounts.js';
import { discardTask, releaseTask } from './tasks.js';

/** What is remembered of a container with it. */
export interface ContainerMetadata {
  readonly kind: 'sandbox' | 'container';
  readonly pod: PodIdentity;
  readonly attempt: number;
  readonly annotations: Readonly<Record<string, string>>;
  /** Its image declares volumes, which are filled before it starts. */
  readonly hasVolumes?: boolean;
  /** Volumes of the pod that get the image's files if they are empty. */
  readonly filled?: readonly { readonly hostPath: string; readonly containerPath: string }[];
  /** The host's ID for root of the pod's user namespace; absent without one. */
  readonly firstId?: number | undefined;
  /** It is in a cgroup of its pod. */
  readonly inPodCgroup?: boolean | undefined;
  /** What is mounted for it before it starts. */
  readonly staged?: readonly StagedMount[];
  /** The configuration of a sandbox. */
  readonly sandbox?: Pick<
    SandboxConfig,
    'hostname' | 'hostNetwork' | 'hostPid' | 'hostIpc' | 'shareProcessNamespace'
  > & { readonly resolvConfPath?: string | undefined };
  /** The configuration of a container. */
  readonly container?: Pick<ContainerConfig, 'sandboxId' | 'name' | 'image' | 'stdin' | 'stdinOnce' | 'tty'> & {
    readonly imageId: string;
    readonly stopSignal: string;
    readonly user?: ProcessUser;
  };
}

export interface TrackedContainer {
  readonly id: string;
  readonly facts: ContainerMetadata;
  readonly createdAtMs: number;
  readonly snapshot: string;
  course: RunRecord;
  /** 0 unless it runs. */
  pid: number;
  /** The container's root file system, from its creation until it starts. */
  rootfs?: readonly FileSystemMount[] | undefined;
  /** Known for containers that this process started. */
  cgroup?: MemoryCgroup | undefined;
  /** This process sent it SIGKILL. */
  killed?: boolean;
  /** Counts what was learned of it. */
  changes: number;
  /** Pending while the container's exit is being recorded. */
  ending?: Promise<void> | undefined;
}

const EXTENSION = 'skein.dev/container';
export const SCOPE_LABEL = 'skein.dev/scope';
/** The exit code of what ended without anybody seeing it, such as with its machine. */
const UNSEEN_EXIT = 255;

interface ListedContainer {
  readonly id: string;
  readonly createdAt: Timestamp | null;
  readonly snapshotKey: string;
  readonly extensions: Readonly<Record<string, Any>>;
}

interface Task {
  readonly id: string;
  readonly containerId: string;
  readonly pid: number;
  readonly status: number;
  readonly exitStatus: number;
  readonly exitedAt: Timestamp | null;
}

export const extensionsOf = (facts: ContainerMetadata): Readonly<Record<string, Any>> => ({
  [EXTENSION]: { typeUrl: EXTENSION, value: Buffer.from(JSON.stringify(facts)) },
});

export const isRunning = ({ pid, course }: TrackedContainer): boolean =>
  pid > 0 && course.startedAtMs !== undefined && course.finishedAtMs === undefined;
/**
 * Whether more may be written to its log. After the exit, the log writer has written everything only once the task is
 * released.
 */
export async function mayWriteLog(known: TrackedContainer): Promise<boolean> {
  if (!hasEnded(known)) return true;
  // Whoever began the release reports its failure.
  await known.ending?.catch(() => undefined);
  return false;
}
export const hasEnded = ({ course }: TrackedContainer): boolean =>
  course.finishedAtMs !== undefined || course.failure !== undefined;

export class Containers {
  private readonly known = new Map<string, TrackedContainer>();
  private reading: Promise<void> | undefined;
  private isCurrent = false;

  constructor(
    private readonly deps: { readonly client: ContainerdClient; readonly clock: Clock; readonly log: Logger },
    readonly records: Records,
    private readonly scope: string,
    private readonly changed: (known: TrackedContainer) => void,
  ) {}

  get(id: string): TrackedContainer | undefined {
    return this.known.get(id);
  }

  find(wanted: (known: TrackedContainer) => boolean): TrackedContainer | undefined {
    return [...this.known.values()].find(wanted);
  }

  /** See {@link ContainerMetadata.firstId}. */
  firstIds(): (number | undefined)[] {
    return Array.from(this.known.values(), ({ facts }) => facts.firstId);
  }

  /** Returns the pods' uids. */
  pods(): ReadonlySet<string> {
    return new Set(Array.from(this.known.values(), ({ facts }) => facts.pod.uid));
  }

  /** Returns all containers, refreshed from containerd. */
  async all(): Promise<readonly TrackedContainer[]> {
    await this.refresh();
    return [...this.known.values()];
  }

  async ofPod(uid: string): Promise<readonly TrackedContainer[]> {
    if (!this.isCurrent) await this.refresh();
    return [...this.known.values()].filter(({ facts }) => facts.pod.uid === uid);
  }

  add(known: TrackedContainer): void {
    this.known.set(known.id, known);
    this.changed(known);
  }

  forget(id: string): void {
    const known = this.known.get(id);
    if (!known || !this.known.delete(id)) return;
    this.changed(known);
  }

  /** Marks the cache as stale, because an event may have been missed. */
  expire(): void {
    this.isCurrent = false;
  }

  async began(known: TrackedContainer, pid: number, startedAtMs: number): Promise<void> {
    if (known.facts.container) known.cgroup = await memoryCgroupOf(known.id, pid);
    known.pid = pid;
    await this.write(known, { ...known.course, startedAtMs });
  }

  async failed(known: TrackedContainer, failure: string): Promise<void> {
    await this.write(known, { failure, finishedAtMs: this.deps.clock.nowMs() });
    await discardTask(this.deps.client, known.id);
  }

  /** Writes down how it ended, once, and lets go of what watched over it. */
  async ended(known: TrackedContainer, exitCode: number, finishedAtMs: number): Promise<void> {
    if (hasEnded(known)) return;
    known.ending ??= (async () => {
      try {
        // containerd's OOM event can come after the exit, or never.
        const isSuspect = exitCode === SIGKILL_EXIT && !known.killed && !known.course.outOfMemory;
        const cause = isSuspect && (await wasOomKilled(known.id, known.cgroup)) ? { outOfMemory: true } : {};
        await this.write(known, { ...known.course, ...cause, exitCode, finishedAtMs });
        known.pid = 0;
        await releaseTask(this.deps.client, known.id);
      } finally {
        known.ending = undefined;
        this.changed(known);
      }
    })();
    await known.ending;
  }

  async ranOutOfMemory(id: string): Promise<void> {
    const known = this.known.get(id);
    if (!known || known.course.outOfMemory) return;
    await this.write(known, { ...known.course, outOfMemory: true });
    this.changed(known);
  }

  private async write(known: TrackedContainer, course: RunRecord): Promise<void> {
    known.course = course;
    known.changes++;
    await this.records.write(known.id, course);
  }

  private async refresh(): Promise<void> {
    // What is read already may be older than the question.
    await this.reading?.catch(() => undefined);
    this.reading ??= this.read().finally(() => (this.reading = undefined));
    await this.reading;
  }

  private async read(): Promise<void> {
    const { client } = this.deps;
    const before = new Map(Array.from(this.known, ([id, { changes }]) => [id, changes]));
    this.isCurrent = true;
    try {
      const filters = [`labels."${SCOPE_LABEL}"=="${this.scope}"`];
      const [{ containers }, { tasks }] = await Promise.all([
        client.call<{ containers: readonly ListedContainer[] }>(METHODS.listContainers, { filters }),
        client.call<{ tasks: readonly Task[] }>(METHODS.listTasks, {}),
      ]);
      const byId = new Map(tasks.map((task) => [task.id || task.containerId, task]));
      for (const listed of containers) await this.learn(listed, byId.get(listed.id), before.get(listed.id));
      const there = new Set(containers.map(({ id }) => id));
      for (const id of before.keys()) if (!there.has(id)) this.known.delete(id);
    } catch (error) {
      this.isCurrent = false;
      throw error;
    }
  }

  private async learn(listed: ListedContainer, task: Task | undefined, changes: number | undefined): Promise<void> {
    const { id, createdAt, snapshotKey, extensions } = listed;
    let known = this.known.get(id);
    if (!known) {
      const facts = factsIn(extensions);
      if (!facts) return;
      const course = await this.records.read(id);
      known = { id, facts, createdAtMs: timestampMs(createdAt), snapshot: snapshotKey, course, pid: 0, changes: 0 };
      this.known.set(id, known);
    } else if (known.changes !== changes) return;
    if (hasEnded(known) || known.ending) return;
    if (task?.status === STATUS.stopped) {
      await this.ended(known, task.exitStatus, timestampMs(task.exitedAt)).catch((error: unknown) =>
        this.complain(error),
      );
    } else if (task) {
      known.pid = task.status === STATUS.created ? 0 : task.pid;
    } else if (known.course.startedAtMs !== undefined) {
      // Another agent may have written it down.
      const course = await this.records.read(id);
      if (course.finishedAtMs === undefined) await this.ended(known, UNSEEN_EXIT, this.deps.clock.nowMs());
      else known.course = course;
      known.pid = 0;
    }
  }

  private complain(error: unknown): void {
    this.deps.log.warn('failed to record a container exit', { error: errorText(error) });
  }
}

function factsIn(extensions: Readonly<Record<string, Any>>): ContainerMetadata | undefined {
  const found = extensions[EXTENSION];
  return found && (JSON.parse(Buffer.from(found.value).toString()) as ContainerMetadata);
}
