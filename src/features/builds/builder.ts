/**
 * Runs one build at a time on this node (ADR 82). It gets the network, the limits and the pull secrets of a pod that
 * the caller has started here, so that NetworkPolicies and quotas apply, and the end of that pod ends the build.
 */
import { PassThrough, Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { PODS } from '../../api/resource.js';
import { FIRST_BUILD_MESSAGE } from '../../api/previous-release.js';
import {
  BUILD_LABEL,
  buildRightsIn,
  excessOf,
  isBuildRequest,
  MAX_BUILD_LINE_BYTES,
  MAX_BUILD_MS,
  type BuildMessage,
  type BuildRequest,
} from '../../api/skein/builds.js';
import { bytesText } from '../../base/bytes-text.js';
import { LeadingLines } from '../../base/leading-lines.js';
import { errorText } from '../../base/log.js';
import { NodeCallError, type NodeHandlers } from '../../client/node-calls/calls.js';
import { memoryCgroupOf, wasOomKilled, type MemoryCgroup } from '../../node/runtime/oom.js';
import { machineFault, startBuildah, type BuildahBuilder } from './buildah/buildah.js';
import { readDockerfile } from './context.js';
import { cgroupFilesOf, memoryLimitOf } from './holder.js';
import { WATCH_MS, type BuildDeps, type Job } from './job.js';

const HEARTBEAT_MS = 15_000;
export const MAX_OUTPUT_CHARACTERS = 16 * 2 ** 20;
const NO_MEMORY_CGROUP = "add cgroup_enable=memory to its kernel's command line, and reboot";
const PLATFORM = `linux/${process.arch === 'x64' ? 'amd64' : process.arch}`;

interface Settings {
  readonly nodeName: string;
  /** For Buildah's caches. */
  readonly directory: string;
}

interface Place extends Pick<Job, 'pod' | 'holder'> {
  readonly memoryBytes: number;
  readonly cgroup: MemoryCgroup | undefined;
}

class Build {
  readonly answer = new PassThrough().on('error', () => undefined);
  /** Resolves when the whole context has arrived, or never will. */
  readonly received = Promise.withResolvers<void>();
  private readonly stopped = new AbortController();
  private readonly job: Job;
  private builder: BuildahBuilder | undefined;
  private printed = 0;

  constructor(
    private readonly deps: BuildDeps,
    private readonly settings: Settings,
    private readonly place: Place,
    input: Pick<Job, 'request' | 'dockerfile' | 'context'>,
  ) {
    const { signal } = this.stopped;
    this.job = { ...place, ...input, platform: PLATFORM, signal, stop: this.stop, log: this.log };
  }

  readonly stop = (reason: string): void => this.stopped.abort(new Error(reason));

  /** A caller that was killed cannot delete its pod, which would reserve memory until the time limit. */
  abandon(): void {
    if (this.hasEnded) return;
    this.stop('its caller has gone');
    const { namespace, name, uid, labels } = this.place.pod.metadata;
    if (labels?.[BUILD_LABEL] === undefined) return;
    this.deps.client
      .delete(PODS, namespace, name, { preconditions: { uid } })
      .catch((error: unknown) => this.deps.log.debug("a build's pod was not deleted", { error: errorText(error) }));
  }

  private readonly log = (text: string): void => {
    if ((this.printed += text.length) > MAX_OUTPUT_CHARACTERS)
      this.stop(`it printed more than ${bytesText(MAX_OUTPUT_CHARACTERS)}`);
    else if (text) this.say({ log: text });
  };

  get hasEnded(): boolean {
    return this.stopped.signal.aborted || !this.answer.writable;
  }

  /** Never rejects: a failure is part of the answer. Resolves when the node can take the next build. */
  async run(): Promise<void> {
    const { clock, log } = this.deps;
    const { signal, request, context } = this.job;
    const timeoutMs = Math.min(request.timeoutMs, MAX_BUILD_MS);
    const cancel = clock.timer(timeoutMs, () => this.stop(`it took longer than ${timeoutMs / 1_000} s`));
    const silence = clock.interval(HEARTBEAT_MS, () => this.say({}));
    context.on('error', (error) => this.stop(errorText(error))).once('close', () => this.received.resolve());
    this.watchPod().catch((error: unknown) => this.stop(errorText(error)));
    this.say(FIRST_BUILD_MESSAGE);
    try {
      this.builder = await this.start();
      const archive = await this.builder.build();
      silence();
      this.say({ isBuilt: true });
      await pipeline(archive, this.answer, { signal });
    } catch (error) {
      this.say({ error: await this.explained(signal.aborted ? signal.reason : error) });
      this.answer.end();
    }
    cancel();
    silence();
    this.stop('it has ended');
    // The caller reads no answer before it has sent everything.
    context.unpipe().resume();
    await this.builder
      ?.close()
      .catch((error: unknown) => log.warn('failed to clean up after a build', { error: errorText(error) }));
  }

  private say(message: BuildMessage): void {
    if (this.answer.writable) this.answer.write(`${JSON.stringify(message)}\n`);
  }

  private async start(): Promise<BuildahBuilder> {
    const { nodeName, directory } = this.settings;
    const builder = await startBuildah(this.deps, this.job, directory);
    if (typeof builder === 'string') throw new Error(`${nodeName} cannot build: ${builder}`);
    return builder;
  }

  private async watchPod(): Promise<void> {
    while ((await cgroupFilesOf(this.place.holder)).length > 0) await this.deps.clock.sleep(WATCH_MS, this.job.signal);
    this.stop('its pod has ended');
  }

  /** The kernel may kill a step, the builder or the pod, so the failure itself does not name the cause. */
  private async explained(error: unknown): Promise<string> {
    const { holder, cgroup, memoryBytes } = this.place;
    const isOom = await wasOomKilled(holder.id, cgroup).catch(() => false);
    return errorText(error) + (isOom ? `; a step may use ${bytesText(memoryBytes)} of memory` : '');
  }
}

async function placeOf({ runtime, kubelet }: BuildDeps, namespace: string, name: string): Promise<Place> {
  const holder = (await runtime.list()).containers.find(
    ({ pod, state }) => pod.namespace === namespace && pod.name === name && state === 'running',
  );
  const pod = holder && kubelet.findByUid(holder.pod.uid)?.pod;
  if (!pod || (await cgroupFilesOf(holder)).length === 0)
    throw new NodeCallError(409, `the pod ${name} does not run on this node`);
  if (!pod.spec?.containers.find((one) => one.name === holder.name)?.resources?.limits?.['memory'])
    throw new NodeCallError(400, `the pod ${name} has no memory limit`);
  const memoryBytes = await memoryLimitOf(holder);
  if (memoryBytes === undefined)
    throw new NodeCallError(400, `this node cannot limit the memory of a build: ${NO_MEMORY_CGROUP}`);
  return { pod, holder, memoryBytes, cgroup: await memoryCgroupOf(holder.id, holder.pid) };
}

async function requestIn(body: LeadingLines): Promise<BuildRequest> {
  // The parser's message would quote the build arguments.
  const request: unknown = await body
    .line()
    .then(JSON.parse)
    .catch(() => undefined);
  if (isBuildRequest(request) && request.diskBytes >= 1 && request.timeoutMs > 0) return request;
  throw new NodeCallError(400, 'the options of the build are malformed');
}

export function buildHandlers(deps: BuildDeps, settings: Settings): NodeHandlers {
  let current: { readonly build: Build; readonly done: Promise<unknown> } | undefined;
  return {
    async 'builds.check'() {
      const problem = await machineFault(deps, settings.directory);
      return problem === undefined ? {} : { problem };
    },
    async 'builds.run'({ namespace, pod, rights: json }, { data, signal }) {
      const body = new LeadingLines(data, MAX_BUILD_LINE_BYTES);
      const request = await requestIn(body);
      const dockerfile = await readDockerfile(body);
      // A project's next service arrives while the cache of the last one is still being written.
      if (current?.build.hasEnded) await current.done;
      const place = await placeOf(deps, namespace, pod);
      signal.throwIfAborted();
      const excess = excessOf({ ...request, memoryBytes: place.memoryBytes }, buildRightsIn(json));
      if (excess) throw new NodeCallError(400, excess);
      if (current) throw new NodeCallError(429, 'another build is running');
      const build = new Build(deps, settings, place, {
        request,
        dockerfile,
        context: Readable.from(body.rest()),
      });
      signal.addEventListener('abort', () => build.abandon(), { once: true });
      current = { build, done: build.run().then(() => (current = undefined)) };
      await build.received.promise;
      return { content: build.answer };
    },
  };
}
