/**
 * Builds with Docker's classic builder, on a node without Buildah. It refuses what that builder would get wrong. Unlike
 * Buildah, it reads every image of the engine, fetches from the node's network, and has one cache for all projects.
 */
import { Readable } from 'node:stream';
import type Docker from 'dockerode';
import { beyondClassic, platformArgumentsIn } from '../../api/dockerfile/classic.js';
import { lineOf, nameOfFlag, parseDockerfile, rewritten, type Dockerfile } from '../../api/dockerfile/parse.js';
import { stagesOf } from '../../api/dockerfile/stages.js';
import { DockerfileError, platformArguments } from '../../api/dockerfile/variables.js';
import { DOCKERFILE, MAX_BUILD_MS, optionBeyondClassic, type BuildRequest } from '../../api/skein/builds.js';
import { isRefusedPull, loginAdvice } from '../../api/skein/registry-logins.js';
import { bytesText } from '../../base/bytes-text.js';
import { errorText } from '../../base/log.js';
import { DockerEngine, jsonLines } from '../../node/runtime/docker/engine.js';
import { BaseImages } from './base-images.js';
import { withDockerfile } from './context.js';
import { watchDisk } from './disk-limit.js';
import { WATCH_MS, type BuildDeps, type Builder, type Job } from './job.js';

/** The least that the kernel accepts. */
const CPU_SHARES = 2;
const KILLED = 137;

type ClassicRequest = BuildRequest & { readonly dockerfile: string };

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

/** The request with the platform arguments given and declared, and without `--link`. Pure. */
export function forClassic(request: BuildRequest, file: Dockerfile, platform: string): ClassicRequest {
  const values = platformArguments(platform, request.platform || platform);
  const names = platformArgumentsIn(file);
  const dockerfile = rewritten(file, (one) => {
    const flags = one.flags.filter((flag) => nameOfFlag(flag) !== 'link');
    const declarations = one === file.instructions[0] ? names.map((name) => `ARG ${name}\n`) : [];
    if (flags.length === one.flags.length && declarations.length === 0) return undefined;
    return declarations.join('') + lineOf({ ...one, flags });
  });
  const args = [...names.map((name) => ({ name, value: values.get(name) ?? '' })), ...request.args];
  return { ...request, dockerfile, args };
}

export class ClassicBuilder implements Builder {
  private readonly engine: DockerEngine;
  /** The short IDs of the images that the steps have used or made. */
  private readonly named = new Set<string>();

  /** `lack` says why Buildah is not used. */
  constructor(
    private readonly deps: BuildDeps,
    private readonly job: Job,
    private readonly settings: { readonly host: string; readonly lack: string },
  ) {
    this.engine = new DockerEngine(deps.clock, { host: settings.host });
  }

  async build(): Promise<Readable> {
    const request = await this.prepared();
    // With the containerd image store, layers are not below the engine's own directory.
    const directory =
      (await this.deps.runtime.imageDirectory()) ??
      ((await this.engine.call((docker) => docker.info())) as { DockerRootDir: string }).DockerRootDir;
    const before = new Set((await this.engine.call((docker) => docker.listImages())).map(({ Id }) => Id));
    watchDisk(this.deps.clock, this.job, directory, request.diskBytes);
    let id: string | undefined;
    try {
      id = await this.steps(request);
    } finally {
      await this.tidy(before, id !== undefined).catch((error: unknown) =>
        this.deps.log.warn('failed to clean up after a build', { error: errorText(error) }),
      );
    }
    return this.deps.runtime.saveImage(id);
  }

  /** The engine cancels a build when its connection closes. */
  close = (): Promise<void> => Promise.resolve();

  private async prepared(): Promise<ClassicRequest> {
    const { request, platform, log } = this.job;
    const file = parseDockerfile(this.job.dockerfile);
    const refused = optionBeyondClassic(request) ?? beyondClassic(file);
    if (refused) throw new Error(`${refused} needs Buildah, and ${this.settings.lack}`);
    log(`Using Docker's classic builder, because ${this.settings.lack}\n`);
    const images = await BaseImages.of(this.deps, this.job);
    const names = this.baseImagesOf(file);
    const hasPrivate = names.some((name) => images.hasCredentials(name));
    for (const name of hasPrivate ? names : []) await images.get(name);
    // The engine has no credentials, so it must not pull those again.
    return { ...forClassic(request, file, platform), pull: request.pull && !hasPrivate };
  }

  private baseImagesOf(file: Dockerfile): string[] {
    const { request, platform } = this.job;
    const given = new Map(request.args.map(({ name, value }) => [name, value]));
    try {
      const { outside } = stagesOf(file, request.target ?? '', given, platformArguments(platform, platform));
      return outside.map(({ name }) => name).filter((name) => name !== '');
    } catch (error) {
      // The engine reports what is wrong.
      if (error instanceof DockerfileError) return [];
      throw error;
    }
  }

  private async steps(request: ClassicRequest): Promise<string> {
    const { signal, log } = this.job;
    const holder = await this.engine.call((docker) => docker.getContainer(this.job.holder.id).inspect());
    const rest = this.job.context.iterator({ destroyOnReturn: false });
    const context = Readable.from(withDockerfile(request.dockerfile, rest)).on('error', () => undefined);
    signal.addEventListener('abort', () => context.destroy());
    const output = await this.engine.call(
      (docker, cancellable) => docker.buildImage(context, { ...engineOptions(request, holder), ...cancellable }),
      { signal, extraTimeMs: MAX_BUILD_MS },
    );
    let id = '';
    /** The image of the current step, if that is a FROM. */
    let base: string | undefined;
    for await (const { stream = '', aux, errorDetail } of jsonLines(output) as AsyncIterable<Progress>) {
      const hint =
        errorDetail?.code === KILLED ? `; a step may use ${bytesText(holder.HostConfig.Memory ?? 0)} of memory` : '';
      if (base && isRefusedPull(errorDetail?.message ?? ''))
        throw new Error(`${errorDetail?.message}. ${loginAdvice(base, this.job.pod.metadata.namespace)}`);
      if (errorDetail) throw new Error(`${errorDetail.message}${hint}`);
      if (stream.startsWith('Step ')) base = /^Step \S+ : FROM (?:--\S+ )*([^\s$]+)(?:\s|$)/i.exec(stream)?.[1];
      this.named.add(/^ ---> ([\da-f]{12})\n$/.exec(stream)?.[1] ?? '');
      id = aux?.ID ?? id;
      log(stream);
      signal.throwIfAborted();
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
