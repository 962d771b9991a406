/**
 * Keeps the logs of this node's pods where collectors look for them: `pods/NAMESPACE_NAME_UID/CONTAINER/N.log` and
 * links to them in `containers/`, as a kubelet with a CRI runtime has them. They outlive their pod for a while, within
 * a size limit.
 *
 * A folder carries a file with the pod's labels and the node that wrote it: several agents may share a machine, and
 * none removes what another keeps.
 */
import { mkdir, readdir, readFile, readlink, rm, rmdir, stat, symlink, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import type { Clock, Cancel } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import { Pace } from '../../base/pace.js';
import type { Pod } from '../../api/types/core-v1.js';
import { OUTPUT_BURST, OUTPUT_RATES, outputRate } from '../runtime/output-rate.js';
import type { Container, PodIdentity, Runtime } from '../runtime/runtime.js';
import type { RotationLimits } from './cri-file.js';
import { LogCopy } from './log-copy.js';
import type { LogFeed } from './log-feed.js';
import type { LoggedPod } from './logged-pod.js';

export interface PodLogsOptions {
  readonly nodeName: string;
  /** `/var/log` on an ordinary node. */
  readonly folder: string;
  readonly limits: RotationLimits;
  /** How long, and up to what total size, the logs of deleted pods are kept. */
  readonly keepMs: number;
  readonly keepBytes: number;
}

export interface PodLogsDeps {
  readonly runtime: Runtime;
  readonly clock: Clock;
  readonly log: Logger;
  /** The pod, for its labels and its CPU limit. */
  readonly pod: (namespace: string, name: string) => Pod | undefined;
  /** Receives container output as it is written. */
  readonly feed?: LogFeed;
}

const NOTE = '.pod.json';
const SWEEP_MS = 300_000;
/** Runs of one container whose logs are kept. */
const MAX_RUNS = 5;
/** Kernels take names of 255 bytes. */
const MAX_NAME = 255;

interface Account {
  bytes: number;
  readonly pace: Pace;
}

export class PodLogs implements Service {
  readonly name = 'pod-logs';
  private readonly copies = new Map<string, { readonly copy: LogCopy; readonly done: Promise<void> }>();
  private readonly finished = new Set<string>();
  private readonly looking = new Map<string, Promise<void>>();
  private cancel: readonly Cancel[] = [];
  private stopping = false;
  /** What has been read of all pods, and of each by its uid. A pod's pace outlives its containers' restarts. */
  private readonly all: Account;
  private readonly accounts = new Map<string, Account>();

  constructor(
    private readonly deps: PodLogsDeps,
    private readonly options: PodLogsOptions,
  ) {
    this.all = { bytes: 0, pace: new Pace(deps.clock, 4 * OUTPUT_BURST) };
  }

  async start(): Promise<void> {
    const { runtime, clock } = this.deps;
    if (!runtime.logFile) return;
    await mkdir(this.pods, { recursive: true });
    await mkdir(this.links, { recursive: true });
    this.cancel = [
      runtime.onEvent(({ podUid }) => this.look(podUid)),
      clock.interval(SWEEP_MS, () => void this.sweep().catch((error: unknown) => this.complain(error))),
    ];
    const { containers } = await runtime.list();
    // The kubelet runs already, and may remove a container meanwhile. That must not end the agent's start.
    for (const container of containers) await this.follow(container).catch((error: unknown) => this.complain(error));
  }

  async stop(): Promise<void> {
    this.stopping = true;
    for (const cancel of this.cancel) cancel();
    for (const { copy } of this.copies.values()) copy.stop();
    await Promise.all([...this.copies.values()].map(({ done }) => done));
  }

  private get pods(): string {
    return join(this.options.folder, 'pods');
  }

  private get links(): string {
    return join(this.options.folder, 'containers');
  }

  /** Looks at a pod's containers, once more when something happened meanwhile. */
  private look(uid: string): void {
    const before = this.looking.get(uid);
    const looked = (before ?? Promise.resolve())
      .then(async () => {
        if (this.stopping || this.looking.get(uid) !== looked) return;
        const { containers } = await this.deps.runtime.listPod(uid);
        for (const container of containers) await this.follow(container);
        const present = new Set(containers.map(({ id }) => id));
        for (const [id, { copy }] of this.copies) if (this.podOf.get(id) === uid && !present.has(id)) copy.end();
      })
      .catch((error: unknown) => this.complain(error))
      .finally(() => {
        if (this.looking.get(uid) === looked) this.looking.delete(uid);
      });
    this.looking.set(uid, looked);
  }

  private readonly podOf = new Map<string, string>();

  private async follow(container: Container): Promise<void> {
    const { id, state, pod } = container;
    if (state === 'created' || this.finished.has(id)) return;
    const known = this.copies.get(id);
    if (!known) {
      const from = await this.deps.runtime.logFile?.(id);
      if (from === undefined || this.copies.has(id) || this.stopping) return;
      const { path: to, note } = await this.place(container);
      const feed = this.deps.feed?.source(note, container.name);
      const { limits } = this.options;
      const copy = new LogCopy(this.deps.clock, {
        from,
        to,
        limits,
        charge: this.chargeTo(pod),
        ...(feed ? { onLines: feed.take } : {}),
      });
      const done = copy
        .run()
        .catch((error: unknown) => this.complain(error))
        .finally(() => {
          this.copies.delete(id);
          this.podOf.delete(id);
          if (this.stopping) return;
          this.finished.add(id);
          feed?.end();
        });
      this.copies.set(id, { copy, done });
      this.podOf.set(id, pod.uid);
    }
    if (state === 'exited') this.copies.get(id)?.copy.end();
  }

  /** The bytes that have been read of a pod's logs, or of all. */
  bytesRead(uid?: string): number {
    return (uid === undefined ? this.all : this.accounts.get(uid))?.bytes ?? 0;
  }

  private chargeTo({ namespace, name, uid }: PodIdentity): (bytes: number) => number {
    const own = this.accounts.get(uid) ?? { bytes: 0, pace: new Pace(this.deps.clock, OUTPUT_BURST) };
    this.accounts.set(uid, own);
    const rate = outputRate(this.deps.pod(namespace, name));
    return (bytes) => {
      own.bytes += bytes;
      this.all.bytes += bytes;
      return Math.max(own.pace.charge(bytes, rate), this.all.pace.charge(bytes, OUTPUT_RATES.node));
    };
  }

  /** Makes the folder and the link of a container's log. */
  private async place({ id, pod, name, attempt }: Container): Promise<{ path: string; note: LoggedPod }> {
    const folder = join(this.pods, `${pod.namespace}_${pod.name}_${pod.uid}`);
    await mkdir(join(folder, name), { recursive: true });
    const labels = this.deps.pod(pod.namespace, pod.name)?.metadata.labels ?? {};
    const note: LoggedPod = { node: this.options.nodeName, ...pod, labels };
    await writeFile(join(folder, NOTE), JSON.stringify(note));
    await this.dropOldRuns(join(folder, name), attempt);
    const path = join(folder, name, `${attempt}.log`);
    const link = `${`${pod.name}_${pod.namespace}_${name}-${id}`.slice(0, MAX_NAME - 4)}.log`;
    await symlink(path, join(this.links, link)).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'EEXIST') throw error;
    });
    return { path, note };
  }

  private async dropOldRuns(folder: string, attempt: number): Promise<void> {
    const old = (await readdir(folder)).filter((name) => Number.parseInt(name, 10) <= attempt - MAX_RUNS);
    for (const name of old) await rm(join(folder, name), { force: true });
    if (old.length > 0) await dropDeadLinks(this.options.folder);
  }

  /**
   * Removes logs of pods that are gone: those older than the time, then the oldest until the rest is within the limit.
   */
  async sweep(): Promise<void> {
    const gone = await this.logsOfGonePods();
    const since = this.deps.clock.nowMs() - this.options.keepMs;
    let bytes = 0;
    let removed = false;
    for (const one of gone.toReversed()) {
      bytes += one.bytes;
      if (one.changedMs >= since && bytes <= this.options.keepBytes) continue;
      await rm(one.folder, { recursive: true, force: true });
      removed = true;
    }
    if (removed) await dropDeadLinks(this.options.folder);
  }

  /** What a short disk can take, the least valuable first. Each container keeps its newest file. */
  spares(runtimeDirectory: string | undefined) {
    return [
      { directory: this.pods, remove: (isEnough: () => Promise<boolean>) => this.dropGonePods(isEnough) },
      { directory: this.pods, remove: () => this.dropRotatedCopies() },
      { directory: runtimeDirectory, remove: () => this.dropRotatedOriginals() },
    ];
  }

  private async dropGonePods(isEnough: () => Promise<boolean>): Promise<void> {
    const gone = await this.logsOfGonePods();
    for (const { folder } of gone) {
      await rm(folder, { recursive: true, force: true });
      if (await isEnough()) break;
    }
    if (gone.length > 0) await dropDeadLinks(this.options.folder);
  }

  /** Removes the rotated files and the earlier runs of the pods that are still here. */
  private async dropRotatedCopies(): Promise<void> {
    let removed = false;
    for (const { folder, pod } of await loggedPods(this.options.folder)) {
      if (pod.node !== this.options.nodeName) continue;
      for (const container of await namesIn(folder)) {
        const names = await namesIn(join(folder, container));
        const newest = `${Math.max(...names.map((name) => Number.parseInt(name, 10) || 0))}.log`;
        for (const name of names.filter((one) => one !== newest)) {
          await rm(join(folder, container, name), { force: true });
          removed = true;
        }
      }
    }
    if (removed) await dropDeadLinks(this.options.folder);
  }

  private async dropRotatedOriginals(): Promise<void> {
    const { runtime } = this.deps;
    for (const { id } of (await runtime.list()).containers) {
      const path = await runtime.logFile?.(id).catch(() => undefined);
      if (path === undefined) continue;
      const rotated = (await namesIn(dirname(path))).filter((name) => name.startsWith(`${basename(path)}.`));
      for (const name of rotated.filter((one) => /\.\d+$/.test(one)))
        await rm(join(dirname(path), name), { force: true });
    }
  }

  /** This node's folders of pods that have no container any more, the oldest first. */
  private async logsOfGonePods(): Promise<{ folder: string; bytes: number; changedMs: number }[]> {
    // The folders are listed first, so that a pod that starts meanwhile is not taken for one that is gone.
    const logged = await loggedPods(this.options.folder);
    const { containers } = await this.deps.runtime.list();
    const alive = new Set(containers.map(({ pod }) => pod.uid));
    const ids = new Set(containers.map(({ id }) => id));
    for (const id of this.finished) if (!ids.has(id)) this.finished.delete(id);
    for (const uid of this.accounts.keys()) if (!alive.has(uid)) this.accounts.delete(uid);
    const gone = [];
    for (const { folder, pod } of logged) {
      if (pod.node !== this.options.nodeName || alive.has(pod.uid)) continue;
      gone.push({ folder, ...(await sizeAndAge(folder)) });
    }
    return gone.toSorted((a, b) => a.changedMs - b.changedMs);
  }

  private complain(error: unknown): void {
    this.deps.log.warn('failed to write pod logs', { error: errorText(error) });
  }
}

const namesIn = (folder: string): Promise<string[]> => readdir(folder).catch(() => []);

/** Links to logs that are gone; other programs' links are left alone. */
async function dropDeadLinks(folder: string): Promise<void> {
  for (const name of await readdir(join(folder, 'containers')).catch(() => [] as string[])) {
    const link = join(folder, 'containers', name);
    const target = await readlink(link).catch(() => undefined);
    if (target?.startsWith(`${join(folder, 'pods')}/`) !== true) continue;
    await stat(link).catch(() => rm(link, { force: true }));
  }
}

/** Removes everything that a node has kept there. */
export async function removeKeptLogs(folder: string, nodeName: string): Promise<void> {
  for (const { folder: logs, pod } of await loggedPods(folder)) {
    if (pod.node === nodeName) await rm(logs, { recursive: true, force: true });
  }
  await dropDeadLinks(folder);
  // Directories that others still use are not removed.
  for (const name of ['pods', 'containers']) await rmdir(join(folder, name)).catch(() => undefined);
}

/** The pods whose logs are in the folder. */
export async function loggedPods(folder: string): Promise<{ readonly folder: string; readonly pod: LoggedPod }[]> {
  const pods = join(folder, 'pods');
  const names = await readdir(pods).catch(() => [] as string[]);
  const found = await Promise.all(
    names.map(async (name) => {
      try {
        const text = await readFile(join(pods, name, NOTE), 'utf8');
        return [{ folder: join(pods, name), pod: JSON.parse(text) as LoggedPod }];
      } catch {
        // Somebody else's.
        return [];
      }
    }),
  );
  return found.flat();
}

async function sizeAndAge(folder: string): Promise<{ readonly bytes: number; readonly changedMs: number }> {
  let [bytes, changedMs] = [0, 0];
  for (const entry of await readdir(folder, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue;
    const found = await stat(join(entry.parentPath, entry.name)).catch(() => undefined);
    bytes += found?.size ?? 0;
    changedMs = Math.max(changedMs, found?.mtimeMs ?? 0);
  }
  return { bytes, changedMs };
}
