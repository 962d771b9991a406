/** Archives as `docker save` writes and `docker load` reads them. */
import { createRequire } from 'node:module';
import { Readable, type Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { createGunzip } from 'node:zlib';
import type TarStream from 'tar-stream';
import { isRecord } from '../../../base/is-record.js';
import { RuntimeError } from '../runtime.js';
import type { Descriptor } from './api.js';
import type { Content } from './content.js';
import { MEDIA, type Manifest } from './manifests.js';
import { isValidReference, parseReference } from './references.js';

const tar = (): typeof TarStream => createRequire(import.meta.url)('tar-stream') as typeof TarStream;

type Sink = Pick<Content, 'write' | 'document'>;
type Source = { read(digest: string): AsyncIterable<Uint8Array> };

interface Listed {
  readonly Config: string;
  readonly RepoTags: readonly string[] | null;
  readonly Layers: readonly string[];
}

export interface ArchivedImage {
  readonly names: readonly string[];
  readonly manifest: Manifest;
}

/** Three for each layer in Docker's older format. */
const MAX_ENTRIES = 20_000;
const MAX_PATH_LENGTH = 512;
const MAX_NAMES = 1_000;

const refuse = (text: string): never => {
  throw new RuntimeError('ERR_RUNTIME', `not an archive of images: ${text}`);
};

/**
 * Stores the files of an archive and returns its images. No file is kept in memory or written under its own name, and
 * links are only followed within the archive. Files that no image refers to go with the lease.
 */
export async function readArchive(content: Sink, archive: Readable, lease: string): Promise<ArchivedImage[]> {
  const files = new Map<string, Descriptor>();
  const links = new Map<string, string>();
  const extract = tar().extract();
  // A failure surfaces in the loop below. The archive is left open, so that the sender can receive the error.
  pipeline(decompressed(archive), extract as unknown as Writable).catch(() => undefined);
  let entries = 0;
  try {
    for await (const entry of extract) {
      const { name, type } = entry.header;
      const linkname = entry.header.linkname ?? '';
      if (++entries > MAX_ENTRIES) refuse(`it has more than ${MAX_ENTRIES} entries`);
      if (Math.max(name.length, linkname.length) > MAX_PATH_LENGTH) refuse('a path in it is too long');
      const path = plain(name);
      if (type === 'symlink') links.set(path, plain(`${path.slice(0, path.lastIndexOf('/') + 1)}${linkname}`));
      else if (type === 'link') links.set(path, plain(linkname));
      if (type === 'file') files.set(path, await store(content, entry, lease));
      else entry.resume();
    }
  } catch (error) {
    if (error instanceof RuntimeError) throw error;
    refuse(error instanceof Error ? error.message : String(error));
  }
  const find = (name: string): Descriptor => {
    const path = plain(name);
    return files.get(path) ?? files.get(links.get(path) ?? '') ?? refuse(`it lacks ${name.slice(0, MAX_PATH_LENGTH)}`);
  };
  return parseListing(await content.document(find('manifest.json').digest)).map(({ Config, RepoTags, Layers }) => ({
    names: RepoTags ?? [],
    manifest: { config: { ...find(Config), mediaType: MEDIA.dockerConfig }, layers: Layers.map(find) },
  }));
}

const isGzip = (head: Uint8Array): boolean => head[0] === 0x1f && head[1] === 0x8b;

/** `docker load` also takes an archive that is compressed as a whole. */
async function* decompressed(archive: Readable): AsyncGenerator<Uint8Array> {
  const parts = archive.iterator({ destroyOnReturn: false }) as AsyncIterableIterator<Uint8Array>;
  let head = Buffer.alloc(0);
  while (head.length < 2) {
    const next = await parts.next();
    if (next.done) break;
    head = Buffer.concat([head, next.value]);
  }
  async function* whole() {
    yield head;
    yield* parts;
  }
  if (!isGzip(head)) return yield* whole();
  const gunzip = createGunzip();
  pipeline(whole(), gunzip).catch(() => undefined);
  yield* gunzip;
}

/**
 * Stores the data as a layer. containerd detects the compression of a layer of the plain type; before 2.0 it knows no
 * Docker type for zstd.
 */
async function store(content: Sink, source: AsyncIterable<unknown>, lease: string): Promise<Descriptor> {
  let head = Buffer.alloc(0);
  async function* seen() {
    for await (const part of source as AsyncIterable<Uint8Array>) {
      if (head.length < 2) head = Buffer.concat([head, part.subarray(0, 2)]);
      yield part;
    }
  }
  const blob = await content.write(seen(), { lease });
  return { ...blob, mediaType: MEDIA.dockerLayer + (isGzip(head) ? '.gzip' : '') };
}

function plain(path: string): string {
  const parts: string[] = [];
  for (const part of path.split('/')) {
    if (part === '..') parts.pop();
    else if (part !== '' && part !== '.') parts.push(part);
  }
  return parts.join('/');
}

const isTexts = (value: unknown): value is string[] =>
  Array.isArray(value) && value.every((item) => typeof item === 'string');

function parseListing(text: Uint8Array): Listed[] {
  let value: unknown;
  try {
    value = JSON.parse(Buffer.from(text).toString());
  } catch {
    refuse('manifest.json is not JSON');
  }
  let names = 0;
  return (Array.isArray(value) ? value : refuse('manifest.json is not a list')).map((image: unknown) => {
    const { Config, Layers, RepoTags } = isRecord(image) ? image : {};
    const [layers, tags] = [Layers ?? [], RepoTags ?? []];
    if (typeof Config !== 'string' || !isTexts(layers) || !isTexts(tags)) return refuse('manifest.json is malformed');
    if (!tags.every((tag) => isValidReference(parseReference(tag)))) refuse('an image has an invalid name');
    names += Math.max(1, tags.length);
    if (names > MAX_NAMES) refuse(`it has more than ${MAX_NAMES} images`);
    return { Config, Layers: layers, RepoTags: tags };
  });
}

export function writeArchive(content: Source, { names, manifest }: ArchivedImage): Readable {
  const pack = tar().pack();
  const pathOf = (digest: string) => `blobs/${digest.replace(':', '/')}`;
  const put = async ({ digest, size }: Descriptor): Promise<void> => {
    const entry = pack.entry({ name: pathOf(digest), size }) as unknown as Writable;
    await pipeline(content.read(digest), entry);
  };
  const write = async (): Promise<void> => {
    const written = new Set<string>();
    for (const blob of [manifest.config, ...manifest.layers]) {
      if (written.has(blob.digest)) continue;
      written.add(blob.digest);
      await put(blob);
    }
    const list: readonly Listed[] = [
      {
        Config: pathOf(manifest.config.digest),
        RepoTags: names,
        Layers: manifest.layers.map(({ digest }) => pathOf(digest)),
      },
    ];
    pack.entry({ name: 'manifest.json' }, JSON.stringify(list));
    pack.finalize();
  };
  write().catch((error: unknown) => pack.destroy(error as Error));
  return Readable.from(pack);
}
