/** Builds with Buildah, in a sandbox and on the cache of the pod's namespace. */
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { NAMESPACES } from '../../../api/resource.js';
import { errorText } from '../../../base/log.js';
import { tarOf } from '../../../base/tar.js';
import { launchedCommand } from '../../../platform/host/launcher.js';
import { BaseImages } from '../base-images.js';
import { tookTooMuch, watchDisk } from '../disk-limit.js';
import { cgroupFilesOf, resolvConfOf } from '../holder.js';
import type { BuildDeps, Job } from '../job.js';
import { Cache } from './caches.js';
import { forBuildah } from './dockerfile.js';
import { inputFiles, systemFiles } from './inputs.js';
import { withoutLayers } from './known-layers.js';
import { findPrograms, type Programs } from './programs.js';
import { Sandbox } from './sandbox.js';

const MAX_MESSAGE_CHARACTERS = 240;
const TRIAL = { diskBytes: 64 * 2 ** 20, timeoutMs: 120_000 };

/** Buildah's last error, which starts with the whole step and ends with the cause. */
export function failureIn(log: string): string {
  const lines = log.trimEnd().split('\n');
  const start = lines.findLastIndex((line) => line.startsWith('Error: '));
  const text = lines
    .slice(start)
    .join(' ')
    .replace(/^Error: /, '');
  const half = MAX_MESSAGE_CHARACTERS / 2;
  return text.length > 2 * half ? `${text.slice(0, half)} … ${text.slice(-half)}` : text;
}

export class BuildahBuilder {
  private sandbox: Sandbox | undefined;
  private isReady = false;
  private isFull = false;

  constructor(
    private readonly deps: BuildDeps,
    private readonly job: Job,
    private readonly programs: Programs,
    private readonly cache: Cache,
  ) {}

  /** Takes nothing of the context, so it can be tried again with another cache. */
  async start(): Promise<void> {
    const { programs, cache } = this;
    const { holder, request, signal, log } = this.job;
    const resolvConf = await resolvConfOf(holder);
    const cgroupFiles = await cgroupFilesOf(holder);
    if (cgroupFiles.length === 0) this.job.stop('its pod has ended');
    signal.throwIfAborted();
    const settings = { programs, cgroupFiles, pid: holder.pid, root: cache.mountPoint, disk: cache.file };
    const sandbox = new Sandbox({ ...settings, diskBytes: Math.floor(request.diskBytes) }, (text) =>
      this.isReady ? log(text) : undefined,
    );
    this.sandbox = sandbox;
    signal.addEventListener('abort', () => sandbox.stop());
    await this.converse(sandbox, () => handshake(sandbox, resolvConf));
    this.isReady = true;
  }

  /** Resolves with the image, as `docker save` writes it. */
  async build(): Promise<Readable> {
    const { sandbox } = this;
    const { request, context, platform } = this.job;
    if (!sandbox) throw new Error('the builder has not started');
    const prepared = forBuildah(this.job.dockerfile, request, platform);
    await this.converse(sandbox, () => sandbox.send(context.iterator({ destroyOnReturn: false })));
    const bases = await BaseImages.of(this.deps, this.job);
    const imageIds: string[] = [];
    for (const [reference, name] of prepared.images) {
      const { id, cannotBeSaved } = await bases.get(reference);
      imageIds.push(id);
      // Buildah pulls it by itself.
      if (cannotBeSaved) continue;
      const answer = await this.converse(sandbox, async () => {
        await sandbox.write(`${id.replace('sha256:', '')} ${name}\n`);
        return sandbox.expect('present', 'absent');
      });
      if (answer === 'present') continue;
      const archive = await this.deps.runtime.saveImage(id);
      await this.converse(sandbox, () => sandbox.send(archive));
    }
    const inputs = inputFiles(prepared, request, { runtime: this.programs.runtime, imageIds });
    await this.converse(sandbox, async () => {
      await sandbox.write('\n');
      await sandbox.send(tarOf(inputs));
      await sandbox.expect('built');
    });
    return Readable.from(withoutLayers(sandbox.rest(), request.knownLayers ?? []));
  }

  /** Is called once the job's signal has aborted. Resolves when nothing of the build runs any more. */
  async close(): Promise<void> {
    await this.sandbox?.end(this.deps.clock);
    await this.cache.close(this.isReady && !this.isFull);
  }

  /** A broken pipe says nothing, so a failure is taken from the log. */
  private async converse<T>(sandbox: Sandbox, talk: () => Promise<T>): Promise<T> {
    try {
      return await talk();
    } catch (cause) {
      await sandbox.end(this.deps.clock);
      this.isFull = /no space left on device/i.test(sandbox.tail);
      const text = this.isFull ? tookTooMuch(this.job.request.diskBytes) : failureIn(sandbox.tail);
      throw text ? new Error(text) : cause;
    }
  }
}

async function handshake(sandbox: Sandbox, resolvConf: string): Promise<void> {
  await sandbox.expect('started');
  await sandbox.send(tarOf(systemFiles(resolvConf)));
  await sandbox.expect('ready');
}

async function trial({ clock }: BuildDeps, directory: string): Promise<string | undefined> {
  const programs = await findPrograms(launchedCommand);
  if (typeof programs === 'string') return programs;
  // A build may be running beside it.
  const cache = new Cache(join(directory, 'trial'), 'trial', TRIAL.diskBytes);
  let sandbox: Sandbox | undefined;
  const cancel = clock.timer(TRIAL.timeoutMs, () => sandbox?.stop());
  try {
    await cache.open(launchedCommand, clock.nowMs());
    const place = { pid: process.pid, cgroupFiles: [], root: cache.mountPoint, disk: cache.file };
    sandbox = new Sandbox({ programs, ...place, diskBytes: TRIAL.diskBytes }, () => undefined);
    await handshake(sandbox, '');
    return undefined;
  } catch (error) {
    await sandbox?.end(clock);
    return `its sandbox does not start: ${failureIn(sandbox?.tail ?? '') || errorText(error)}`;
  } finally {
    cancel();
    await sandbox?.end(clock);
    await cache.close(false);
  }
}

const trials = new Map<string, Promise<string | undefined>>();

/** Why this machine cannot build, such as for lack of loop devices. Callers share one trial, which starts a sandbox. */
export function machineFault(deps: BuildDeps, directory: string): Promise<string | undefined> {
  return trials.getOrInsertComputed(directory, () => trial(deps, directory).finally(() => trials.delete(directory)));
}

/** Resolves with the reason if this node cannot build. A failure that the caller may have caused is thrown instead. */
export async function startBuildah(deps: BuildDeps, job: Job, directory: string): Promise<BuildahBuilder | string> {
  const programs = await findPrograms(launchedCommand);
  if (typeof programs === 'string') return programs;
  // A worker may not get a namespace, but has them all in its mirror.
  const fieldSelector = `metadata.name=${job.pod.metadata.namespace}`;
  const { items } = await deps.client.list(NAMESPACES, { fieldSelector, resourceVersion: '0' });
  if (!items[0]) throw new Error('its namespace is gone');
  const cache = new Cache(directory, items[0].metadata.uid, job.request.diskBytes);
  for (let isKept = false; ; isKept = false) {
    const builder = new BuildahBuilder(deps, job, programs, cache);
    try {
      isKept = await cache.open(launchedCommand, deps.clock.nowMs());
      await builder.start();
      watchDisk(deps.clock, job, directory, () => cache.makeRoom(deps.clock.nowMs()));
      return builder;
    } catch (error) {
      await builder.close();
      job.signal.throwIfAborted();
      // The cache may have been the cause, and is gone now.
      if (isKept) continue;
      const fault = await machineFault(deps, directory);
      if (fault === undefined) throw error;
      return fault;
    }
  }
}
