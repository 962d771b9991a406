/**
 * Runs one build at a time on this node's Docker Engine. Its steps get the network, the parent cgroup and the memory
 * limit of a pod that the caller has started here, so that NetworkPolicies and the pods' limit of processes apply, and
 * the end of that pod ends the build. It uses the engine's classic builder, because BuildKit ignores all of these.
 */
import { statfs } from 'node:fs/promises';
import { PassThrough, Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import type Docker from 'dockerode';
import {
  DOCKERFILE,
  isBuildRequest,
  MAX_BUILD_LINE_BYTES,
  MAX_BUILD_MS,
  type BuildMessage,
  type BuildRequest,
} from '../../api/skein/builds.js';
import { bytesText } from '../../base/bytes-text.js';
import type { Clock } from '../../base/clock.js';
import { deferred } from '../../base/deferred.js';
import { LeadingLines } from '../../base/leading-lines.js';
import { errorText, type Logger } from '../../base/log.js';
import { NodeCallError, type NodeHandlers } from '../../client/node-calls/calls.js';
import type { ImageManager } from '../../node/images/image-manager.js';
import { DockerEngine, jsonLines } from '../../node/runtime/docker/engine.js';
import type { Runtime } from '../../node/runtime/runtime.js';
import { diskRefusal } from './disk-limit.js';

const WATCH_MS = 250;
const HEARTBEAT_MS = 15_000;
/** The least that the kernel accepts. */
const CPU_SHARES = 2;
export const MAX_OUTPUT_CHARACTERS = 16 * 2 ** 20;
const KILLED = 137;

interface Deps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly runtime: Pick<Runtime, 'list' | 'saveImage'>;
  readonly images: Pick<ImageManager, 'adopt'>;
}

interface Progress {
  readonly stream?: string;
  readonly aux?: { readonly ID?: string };
  readonly errorDetail?: { readonly code?: number; readonly message?: string };
}

function engineOptions(request: BuildRequest, { Id, HostConfig }: Docker.ContainerInspectInfo): object {
  const { args, labels, target, platform, noCache, pull, isOffline } = request;
  const json = (pairs: typeof args) =>
    JSON.stringify(Object.fromEntries(pairs.map(({ name, value }) => [name, value])));
  return {
    version: '1',
    dockerfile: DOCKERFILE,
    buildargs: json(args),
    labels: json(labels),
    ...(target && { target }),
    ...(platform && { platform }),
    nocache: noCache,
    pull,
    forcerm: true,
    networkmode: isOffline ? 'none' : `container:${Id}`,
    cgroupparent: HostConfig.CgroupParent ?? '',
    memory: HostConfig.Memory,
    memswap: HostConfig.Memory,
    cpushares: CPU_SHARES,
  };
}

class Build {
  readonly answer = new PassThrough().on('error', () => undefined);
  /** Resolves when the engine has the whole context, or has refused it. */
  readonly received = deferred();
  private readonly stopped = new AbortController();
  /** The short IDs of the images that the steps have used or made. */
  private readonly named = new Set<string>();

  constructor(
    private readonly deps: Deps,
    private readonly engine: DockerEngine,
    private readonly request: BuildRequest,
    private readonly holder: Docker.ContainerInspectInfo,
  ) {}

  readonly stop = (reason: string): void => this.stopped.abort(new Error(reason));

  /** Never rejects: a failure is part of the answer. */
  async run(context: Readable): Promise<void> {
    const [{ clock, runtime }, { signal }] = [this.deps, this.stopped];
    const timeoutMs = Math.min(this.request.timeoutMs, MAX_BUILD_MS);
    const cancel = clock.timer(timeoutMs, () => this.stop(`it took longer than ${timeoutMs / 1_000} s`));
    const silence = clock.interval(HEARTBEAT_MS, () => this.say({}));
    try {
      const archive = await runtime.saveImage(await this.image(context));
      silence();
      this.say({ isBuilt: true });
      await pipeline(archive, this.answer, { signal });
    } catch (error) {
      this.say({ error: errorText(signal.aborted ? signal.reason : error) });
      this.answer.end();
    } finally {
      cancel();
      silence();
      this.received.resolve();
      this.stop('it has ended');
    }
  }

  private say(message: BuildMessage): void {
    if (this.answer.writable) this.answer.write(`${JSON.stringify(message)}\n`);
  }

  private async image(context: Readable): Promise<string> {
    const { DockerRootDir: root } = (await this.engine.call((docker) => docker.info())) as { DockerRootDir: string };
    const before = new Set((await this.engine.call((docker) => docker.listImages())).map(({ Id }) => Id));
    this.watch(root).catch((error: unknown) => this.stop(errorText(error)));
    let id: string | undefined;
    try {
      return (id = await this.steps(context));
    } finally {
      await this.tidy(before, id !== undefined).catch((error: unknown) =>
        this.deps.log.warn('failed to clean up after a build', { error: errorText(error) }),
      );
    }
  }

  private async watch(root: string): Promise<void> {
    const { signal } = this.stopped;
    const ended = () => this.stop('its pod has ended');
    this.engine
      .call((docker, cancellable) => docker.getContainer(this.holder.Id).wait(cancellable), {
        signal,
        extraTimeMs: MAX_BUILD_MS,
      })
      .then(ended, ended);
    for (const before = await statfs(root); ; await this.deps.clock.sleep(WATCH_MS, signal)) {
      const refusal = diskRefusal(before, await statfs(root), this.request.diskBytes);
      if (refusal) return this.stop(refusal);
    }
  }

  /** The engine cancels a build when its connection closes. */
  private async steps(context: Readable): Promise<string> {
    const options = engineOptions(this.request, this.holder);
    context.on('error', (error) => this.stop(errorText(error))).once('end', () => this.received.resolve());
    const output = await this.engine.call(
      (docker, cancellable) => docker.buildImage(context, { ...options, ...cancellable }),
      {
        signal: this.stopped.signal,
        extraTimeMs: MAX_BUILD_MS,
      },
    );
    let [id, printed] = ['', 0];
    for await (const { stream = '', aux, errorDetail } of jsonLines(output) as AsyncIterable<Progress>) {
      const hint =
        errorDetail?.code === KILLED
          ? `; a step may use ${bytesText(this.holder.HostConfig.Memory ?? 0)} of memory`
          : '';
      if (errorDetail) throw new Error(`${errorDetail.message}${hint}`);
      if ((printed += stream.length) > MAX_OUTPUT_CHARACTERS)
        throw new Error(`it printed more than ${bytesText(MAX_OUTPUT_CHARACTERS)}`);
      this.named.add(/^ ---> ([\da-f]{12})\n$/.exec(stream)?.[1] ?? '');
      id = aux?.ID ?? id;
      if (stream) this.say({ log: stream });
    }
    if (!id) throw new Error('it has made no image');
    return id;
  }

  /**
   * Leaves the new images to the image collector, as the cache of the next build. Those of a failed build go at once,
   * since they may be what fills the disk. A step can print any ID, so images that were here before are never touched.
   */
  private async tidy(before: ReadonlySet<string>, isBuilt: boolean): Promise<void> {
    for (const { Id, RepoTags, RepoDigests } of await this.engine.call((docker) => docker.listImages())) {
      if (before.has(Id) || !this.named.has(Id.slice(7, 19))) continue;
      await this.deps.images.adopt(Id);
      if (!isBuilt && [...(RepoTags ?? []), ...(RepoDigests ?? [])].every((name) => name.startsWith('<none>')))
        await this.remove(Id);
    }
  }

  /** The container of a cancelled step holds its image for a moment. */
  private async remove(id: string, tries = 20): Promise<void> {
    try {
      await this.engine.call((docker) => docker.getImage(id).remove());
    } catch (error) {
      if (tries === 1) throw error;
      await this.deps.clock.sleep(WATCH_MS);
      await this.remove(id, tries - 1);
    }
  }
}

export function buildHandlers(deps: Deps, host: string): NodeHandlers {
  const engine = new DockerEngine(deps.clock, { host });
  let isBusy = false;
  return {
    async 'builds.run'({ namespace, pod: name }, { data, signal }) {
      const body = new LeadingLines(data, MAX_BUILD_LINE_BYTES);
      // The parser's message would quote the build arguments.
      const request: unknown = await body
        .line()
        .then(JSON.parse)
        .catch(() => undefined);
      if (!isBuildRequest(request)) throw new NodeCallError(400, 'the options of the build are malformed');
      const { containers } = await deps.runtime.list();
      const running = containers.find(
        ({ pod, state }) => pod.namespace === namespace && pod.name === name && state === 'running',
      );
      if (!running) throw new NodeCallError(409, `the pod ${name} does not run on this node`);
      const holder = await engine.call((docker) => docker.getContainer(running.id).inspect());
      if (!holder.HostConfig.Memory) throw new NodeCallError(400, `the pod ${name} has no memory limit`);
      signal.throwIfAborted();
      if (isBusy) throw new NodeCallError(409, 'another build is running');
      isBusy = true;
      const build = new Build(deps, engine, request, holder);
      signal.addEventListener('abort', () => build.stop('its caller has gone'), { once: true });
      void build.run(Readable.from(body.rest())).then(() => (isBusy = false));
      await build.received.promise;
      return { content: build.answer };
    },
  };
}
