/**
 * The engine's images. An archive cannot carry a reference by digest, so an image loaded from one gets a tag of ours
 * that represents the reference.
 */
import type { Readable } from 'node:stream';
import type { Clock } from '../../../base/clock.js';
import { imageSettingsOf } from '../../../api/skein/image-settings.js';
import { RuntimeError, type Image } from '../runtime.js';
import { jsonLines, type DockerEngine } from './engine.js';
import { PAUSE_IMAGE, PAUSE_REPOSITORY, PAUSE_TAG, pauseArchive } from './pause-image.js';
import { nativeProgram } from '../../../platform/host/native.js';

interface InspectedImage {
  readonly Id: string;
  readonly RepoTags?: readonly string[] | null | undefined;
  readonly RepoDigests?: readonly string[] | null | undefined;
  readonly Size: number;
  readonly Config?: {
    readonly User?: string;
    readonly Entrypoint?: readonly string[] | null;
    readonly Cmd?: readonly string[] | null;
  } | null;
  readonly Os?: string;
  readonly Architecture?: string;
}

/** Repository of the tags that stand for digests. */
const PINNED = 'skein/pinned';
/** How long a list of images is taken for current when nothing was changed through here, in milliseconds. */
const LIST_MS = 5 * 60_000;
/** The same for a single image: the pods of a rollout ask at the same time. */
const STATUS_MS = 1_000;
/** Images whose programs are remembered. */
const MAX_PROGRAMS = 200;
/** An engine first writes all layers to disk, and answers then. */
const SAVE_MS = 30 * 60_000;

/** What an image runs by default. */
export interface ImageProgram {
  readonly entrypoint: readonly string[];
  readonly arguments: readonly string[];
}

export class DockerImages {
  private readonly programs = new Map<string, ImageProgram>();
  private readonly statuses = new Map<string, { readonly image: Promise<Image | undefined>; readonly atMs: number }>();
  private listed: { readonly images: Promise<readonly Image[]>; readonly atMs: number } | undefined;
  private platform: Promise<string> | undefined;

  constructor(
    private readonly engine: DockerEngine,
    private readonly clock: Clock,
  ) {}

  /**
   * The result may be up to a second old if other clients changed the image; a missing image is looked up again each
   * time.
   */
  async status(reference: string): Promise<Image | undefined> {
    const nowMs = this.clock.monotonicMs();
    for (const [key, { atMs }] of this.statuses) if (nowMs - atMs >= STATUS_MS) this.statuses.delete(key);
    const known = this.statuses.get(reference);
    if (known) return known.image;
    const next = { image: this.readStatus(reference), atMs: nowMs };
    this.statuses.set(reference, next);
    const forget = () => this.statuses.get(reference) === next && this.statuses.delete(reference);
    next.image.then((image) => image ?? forget(), forget);
    return next.image;
  }

  /** Something was changed here. */
  private changed(): void {
    this.listed = undefined;
    this.statuses.clear();
  }

  private async readStatus(reference: string): Promise<Image | undefined> {
    const [name = '', digest] = reference.split('@');
    const seen =
      (await this.inspect(reference)) ?? (digest === undefined ? undefined : await this.inspect(pinnedTag(digest)));
    // The containerd image store also shows an image whose configuration and layers are missing.
    if (!seen?.Os) return undefined;
    const image = imageOf(seen);
    const pinned = digest !== undefined && (seen.RepoTags ?? []).includes(pinnedTag(digest));
    return {
      ...image,
      settings: imageSettingsOf(seen.Config),
      ...(pinned ? { digests: [...image.digests, `${splitReference(name).repository}@${digest}`] } : {}),
      foreign: image.platform !== undefined && image.platform !== (await this.ownPlatform()),
    };
  }

  /**
   * Lists all images but the runtime's own. Changes by other clients may take five minutes to show, because some
   * engines need a second for the list. The engine's list has no users, so they are empty here.
   */
  async list(): Promise<readonly Image[]> {
    const known = this.listed;
    const nowMs = this.clock.monotonicMs();
    if (known && nowMs - known.atMs < LIST_MS) return known.images;
    const next = { images: this.readList(), atMs: nowMs };
    this.listed = next;
    next.images.catch(() => {
      if (this.listed === next) this.listed = known;
    });
    // What is only old is good enough while a new one is made.
    return known ? known.images : next.images;
  }

  private async readList(): Promise<readonly Image[]> {
    const seen = await this.engine.call((docker, cancellable) => docker.listImages(cancellable));
    return seen.map(imageOf).filter(({ tags }) => !tags.some((tag) => tag.startsWith(`${PAUSE_REPOSITORY}:`)));
  }

  private async inspect(reference: string): Promise<InspectedImage | undefined> {
    try {
      return (await this.engine.call((docker) =>
        docker.getImage(encodeReference(reference)).inspect(),
      )) as InspectedImage;
    } catch (error) {
      if (isAbsent(error)) return undefined;
      throw error;
    }
  }

  /** The program of an image that is here. */
  async program(id: string): Promise<ImageProgram> {
    const known = this.programs.get(id);
    if (known) return known;
    const seen = await this.inspect(id);
    if (!seen) throw new RuntimeError('ERR_IMAGE_MISSING', `No such image: ${id}`);
    const program = { entrypoint: seen.Config?.Entrypoint ?? [], arguments: seen.Config?.Cmd ?? [] };
    // Only an id always refers to the same image.
    if (seen.Id === id) this.programs.set(id, program);
    const [oldest] = this.programs.keys();
    if (this.programs.size > MAX_PROGRAMS && oldest !== undefined) this.programs.delete(oldest);
    return program;
  }

  private async ownPlatform(): Promise<string> {
    this.platform ??= this.engine.version().then(({ Os, Arch }) => `${Os}/${Arch}`);
    try {
      return await this.platform;
    } catch (error) {
      this.platform = undefined;
      throw error;
    }
  }

  async name(id: string, reference: string): Promise<void> {
    const digest = reference.split('@')[1];
    const { repository, tag } = splitReference(digest === undefined ? reference : pinnedTag(digest));
    await this.engine.call((docker, cancellable) =>
      docker.getImage(encodeReference(id)).tag({ repo: repository, tag, ...cancellable }),
    );
    this.changed();
  }

  async pull(reference: string, auth: { username: string; password: string } | undefined): Promise<Image> {
    const { repository, tag } = splitReference(reference);
    const login = auth ? { authconfig: { ...auth, serveraddress: registryOf(repository) } } : {};
    const stream = await this.engine.call(
      (docker, cancellable) => docker.createImage({ fromImage: repository, tag, ...login, ...cancellable }),
      // The response starts only after the engine has contacted the registry.
      { code: 'ERR_IMAGE_PULL', extraTimeMs: 60_000 },
    );
    await finish(stream, 'ERR_IMAGE_PULL');
    this.changed();
    const image = (await this.status(reference)) ?? (auth && (await this.complete(reference, auth)));
    if (!image) throw new RuntimeError('ERR_IMAGE_PULL', `image "${reference}" is absent after its pull`);
    return image;
  }

  /** Brings the layers that the engine's pull has skipped. */
  private async complete(reference: string, auth: { username: string; password: string }): Promise<Image | undefined> {
    const archive = await (await import('./whole-image.js')).wholeImage(reference, auth);
    if (archive) await this.load(archive);
    return this.status(reference);
  }

  async remove(id: string): Promise<void> {
    const image = await this.inspect(id);
    if (!image) return;
    // An id with several tags is refused: each tag is taken off, the last takes the image along.
    const names = image.RepoTags && image.RepoTags.length > 0 ? image.RepoTags : [image.Id];
    for (const name of names) {
      await this.engine
        .call((docker, cancellable) => docker.getImage(encodeReference(name)).remove({ ...cancellable, force: false }))
        .catch((error: unknown) => {
          if (!isAbsent(error)) throw error;
        });
      this.changed();
    }
  }

  async load(archive: Readable): Promise<readonly string[]> {
    const stream = await this.engine
      .call((docker, cancellable) => docker.loadImage(archive, { quiet: true, ...cancellable }), {
        // The sender bounds how long reading the archive takes; this limit is for an engine that hangs.
        extraTimeMs: 30 * 60_000,
      })
      .catch((error: unknown) => {
        if (!archive.errored || archive.errored !== (error as Error).cause) throw error;
        throw new RuntimeError('ERR_RUNTIME', 'the archive broke off', { cause: archive.errored });
      });
    const tags: string[] = [];
    const lines = await finish(stream, 'ERR_RUNTIME');
    this.changed();
    for (const line of lines) {
      // The containerd image store reports an incomplete archive as a plain message.
      if (line.startsWith('Error unpacking image')) throw new RuntimeError('ERR_RUNTIME', line.trim());
      const loaded = /^Loaded image(?: ID)?: (\S+)/.exec(line);
      if (loaded?.[1] !== undefined) tags.push(loaded[1]);
    }
    // If its configuration is missing too, that store even reports success.
    for (const tag of tags)
      if (!(await this.status(tag)))
        throw new RuntimeError('ERR_RUNTIME', `the archive lacks parts of the image ${tag}`);
    return tags;
  }

  /** Imports a root file system as an image; does nothing beyond what the engine does for an import. */
  async import(archive: Readable, repository: string, tag: string): Promise<void> {
    const stream = await this.engine.call((docker, cancellable) =>
      docker.importImage(archive, { repo: repository, tag, ...cancellable }),
    );
    await finish(stream, 'ERR_RUNTIME');
    this.changed();
  }

  async save(reference: string): Promise<Readable> {
    // The engine does not know a reference for which only a tag of ours stands.
    const name = (await this.inspect(reference)) ? reference : ((await this.status(reference))?.id ?? reference);
    return this.engine.call(async (docker) => (await docker.getImage(encodeReference(name)).get()) as Readable, {
      code: 'ERR_IMAGE_MISSING',
      extraTimeMs: SAVE_MS,
    });
  }

  /** Makes sure that the sandbox's image is there. */
  async ensurePause(architecture: string): Promise<void> {
    if (await this.status(PAUSE_IMAGE)) return;
    const program = nativeProgram('pause', architecture);
    if (!program) throw new RuntimeError('ERR_SANDBOX', `no sandbox image for the architecture ${architecture}`);
    await this.import(pauseArchive(program), PAUSE_REPOSITORY, PAUSE_TAG);
  }
}

function imageOf(seen: InspectedImage): Image {
  return {
    id: seen.Id,
    tags: (seen.RepoTags ?? []).filter((tag) => tag !== '<none>:<none>' && !tag.startsWith(`${PINNED}:`)),
    digests: (seen.RepoDigests ?? []).filter((digest) => digest !== '<none>@<none>'),
    sizeBytes: seen.Size,
    user: seen.Config?.User ?? '',
    ...(seen.Os && seen.Architecture ? { platform: `${seen.Os}/${seen.Architecture}` } : {}),
  };
}

/** Reads a progress stream to its end: the engine reports failures inside of it. Returns the plain messages. */
async function finish(stream: NodeJS.ReadableStream, code: 'ERR_IMAGE_PULL' | 'ERR_RUNTIME'): Promise<string[]> {
  const messages: string[] = [];
  for await (const line of jsonLines(stream)) {
    if (typeof line !== 'object' || line === null) continue;
    const failure = failureOf(line);
    if (failure !== undefined) throw new RuntimeError(code, failure);
    if ('stream' in line) messages.push(String(line.stream));
  }
  return messages;
}

/** `error` is the older field, which later engines omit. */
function failureOf(line: object): string | undefined {
  const detail: unknown = 'errorDetail' in line ? line.errorDetail : undefined;
  if (typeof detail === 'object' && detail !== null && 'message' in detail) return String(detail.message);
  return 'error' in line ? String(line.error) : undefined;
}

function isAbsent(error: unknown): boolean {
  return error instanceof RuntimeError && (error.code === 'ERR_NOT_FOUND' || error.code === 'ERR_IMAGE_MISSING');
}

/** Slashes stay: the engine's routes take the rest of the path as the name. */
function encodeReference(reference: string): string {
  const parts = reference.split('/');
  // The engine would redirect such a path to another of its routes.
  if (parts.some((part) => /^\.{0,2}$/.test(part))) throw new RuntimeError('ERR_RUNTIME', 'invalid reference format');
  return parts.map(encodeURIComponent).join('/');
}

const pinnedTag = (digest: string) => `${PINNED}:${digest.replace(/[^\w.-]/g, '-')}`;

/** Without a tag the engine would pull every tag there is. */
function splitReference(reference: string): { repository: string; tag: string } {
  const at = reference.indexOf('@');
  if (at >= 0) return { repository: reference.slice(0, at), tag: reference.slice(at + 1) };
  const colon = reference.lastIndexOf(':');
  if (colon > reference.lastIndexOf('/'))
    return { repository: reference.slice(0, colon), tag: reference.slice(colon + 1) };
  return { repository: reference, tag: 'latest' };
}

/**
 * The registry's name in a reference, as the engine looks up credentials (Docker Hub's is a URL for historical
 * reasons).
 */
function registryOf(repository: string): string {
  const first = repository.split('/')[0] ?? '';
  const isHost = repository.includes('/') && (/[.:]/.test(first) || first === 'localhost');
  return isHost && first !== 'docker.io' ? first : 'https://index.docker.io/v1/';
}
