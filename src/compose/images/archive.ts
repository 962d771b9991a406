/** Turns an archive of `docker save` into an OCI manifest and its blobs, as files in a directory. */
import { createHash } from 'node:crypto';
import { createReadStream, createWriteStream } from 'node:fs';
import { readFile, rm, stat } from 'node:fs/promises';
import { dirname, join, posix } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { createGunzip, createGzip } from 'node:zlib';
import { extract } from 'tar-stream';
import { OCI_MANIFEST, type Descriptor } from '../../api/registry/manifest.js';
import { bytesText } from '../../base/bytes-text.js';
import { isRecord } from '../../base/is-record.js';
import { errorText } from '../../base/log.js';
import { DeployError } from '../deploy/environment.js';

const MAX_ENTRIES = 10_000;
const MAX_INDEX_BYTES = 1024 * 1024;
const LAYER = 'application/vnd.oci.image.layer.v1.tar';

export interface BlobFile extends Descriptor {
  readonly path: string;
}

const MAX_CONFIG_BYTES = 16 * 2 ** 20;

export interface PreparedImage {
  readonly manifest: Buffer;
  readonly blobs: readonly BlobFile[];
  /** The CPU that it is for, such as arm64, if it says so. */
  readonly architecture: string | undefined;
}

type Layer = Descriptor & { readonly mediaType: string };
/** Layers that the registry has, by diff ID. An archive need not hold them. */
export type KnownLayers = ReadonlyMap<string, Layer>;

export interface ArchiveOptions {
  readonly known?: KnownLayers;
  /** Of all its files, for an archive that is another user's. */
  readonly maxBytes?: number;
}

export class NoRoomError extends DeployError {}

const invalid = (why: string) =>
  new DeployError(`this is not an archive of one image, as docker save writes it: ${why}`);
const isFull = (error: unknown) => ['ENOSPC', 'EDQUOT'].includes((error as NodeJS.ErrnoException).code ?? '');
const isGzip = (head: Buffer) => head[0] === 0x1f && head[1] === 0x8b;
const isZstd = (head: Buffer) => head.length >= 4 && head.readUInt32LE() === 0xfd2fb528;

/** The first chunk of a stream, and all of the stream. */
async function peek(source: Readable): Promise<[Buffer, Readable]> {
  const chunks = source[Symbol.asyncIterator]() as AsyncIterableIterator<Buffer>;
  const first = await chunks.next();
  const head = first.done ? Buffer.alloc(0) : first.value;
  async function* all() {
    yield head;
    yield* chunks;
  }
  return [head, Readable.from(all())];
}

/** Returns where an entry's content is. Files get numbers for names, so no entry's name becomes a path. */
async function unpack(archive: Readable, directory: string, maxBytes = Infinity): Promise<(name: unknown) => string> {
  const files = new Map<string, string>();
  const links = new Map<string, string>();
  const entries = extract();
  const [head, whole] = await peek(archive);
  const feeding = isGzip(head) ? pipeline(whole, createGunzip(), entries) : pipeline(whole, entries);
  const reading = (async () => {
    let bytes = 0;
    for await (const entry of entries) {
      const name = posix.normalize(entry.header.name);
      const { type, linkname, size } = entry.header;
      if ((bytes += size) > maxBytes) throw new Error(`it has more than ${bytesText(maxBytes)}`);
      if (files.size + links.size >= MAX_ENTRIES) throw new Error(`it has more than ${MAX_ENTRIES} entries`);
      if (type === 'symlink') links.set(name, posix.join(posix.dirname(name), linkname ?? ''));
      if (type !== 'file' || files.has(name)) entry.resume();
      else
        await pipeline(entry, createWriteStream(files.set(name, join(directory, String(files.size))).get(name) ?? ''));
    }
  })();
  const failure = (await Promise.allSettled([reading, feeding])).find((one) => one.status === 'rejected');
  if (failure) throw isFull(failure.reason) ? failure.reason : invalid(errorText(failure.reason));
  return (name) => {
    const key = posix.normalize(String(name));
    const path = files.get(links.get(key) ?? key);
    if (path === undefined) throw invalid(`${JSON.stringify(key.slice(0, 100))} is missing`);
    return path;
  };
}

async function describe(path: string): Promise<BlobFile> {
  const hash = createHash('sha256');
  await pipeline(createReadStream(path), hash);
  return { path, digest: `sha256:${hash.digest('hex')}`, size: (await stat(path)).size };
}

/** The same layer always compresses to the same bytes, so the registry recognizes it at the next push. */
async function compressed(path: string): Promise<BlobFile & { readonly mediaType: string }> {
  const [head = Buffer.alloc(0)] = (await createReadStream(path, { end: 3 }).toArray()) as Buffer[];
  if (isGzip(head) || isZstd(head))
    return { ...(await describe(path)), mediaType: `${LAYER}+${isGzip(head) ? 'gzip' : 'zstd'}` };
  await pipeline(createReadStream(path), createGzip({ level: 1 }), createWriteStream(`${path}.gz`));
  await rm(path);
  return { ...(await describe(`${path}.gz`)), mediaType: `${LAYER}+gzip` };
}

async function readIndex(path: string): Promise<{ readonly config: unknown; readonly layers: readonly unknown[] }> {
  if ((await stat(path)).size > MAX_INDEX_BYTES) throw invalid('manifest.json is too large');
  const index: unknown = await readFile(path, 'utf8')
    .then(JSON.parse)
    .catch(() => undefined);
  const [image, ...others] = Array.isArray(index) ? (index as unknown[]) : [];
  if (!isRecord(image) || !Array.isArray(image['Layers'])) throw invalid('manifest.json lists no image');
  if (others.length > 0) throw invalid(`it holds ${others.length + 1} images`);
  return { config: image['Config'], layers: image['Layers'] };
}

export async function prepareImage(
  archive: Readable,
  directory: string,
  options: ArchiveOptions = {},
): Promise<PreparedImage> {
  try {
    return await convert(archive, directory, options);
  } catch (cause) {
    if (!isFull(cause)) throw cause;
    throw new NoRoomError(`${dirname(directory)} has no room for the image: free some, or set TMPDIR`, { cause });
  }
}

async function convert(
  archive: Readable,
  directory: string,
  { known, maxBytes }: ArchiveOptions,
): Promise<PreparedImage> {
  const fileOf = await unpack(archive, directory, maxBytes);
  const index = await readIndex(fileOf('manifest.json'));
  const config = { ...(await describe(fileOf(index.config))), mediaType: 'application/vnd.oci.image.config.v1+json' };
  const sources = index.layers.map(
    (name) => known?.get(`sha256:${posix.basename(String(name), '.tar')}`) ?? fileOf(name),
  );
  const paths = sources.filter((one) => typeof one === 'string');
  const layers = new Map<string, Awaited<ReturnType<typeof compressed>>>();
  for (const path of new Set(paths)) layers.set(path, await compressed(path));
  const reference = ({ mediaType, digest, size }: Layer) => ({ mediaType, digest, size });
  const manifest = {
    schemaVersion: 2,
    mediaType: OCI_MANIFEST,
    config: reference(config),
    layers: sources.flatMap((one) => (typeof one === 'string' ? (layers.get(one) ?? []) : one)).map(reference),
  };
  const architecture =
    config.size <= MAX_CONFIG_BYTES ? architectureIn(await readFile(config.path, 'utf8')) : undefined;
  return { manifest: Buffer.from(JSON.stringify(manifest)), blobs: [config, ...layers.values()], architecture };
}

function architectureIn(config: string): string | undefined {
  try {
    const { architecture } = JSON.parse(config) as { architecture?: unknown };
    return typeof architecture === 'string' && /^\w{1,20}$/.test(architecture) ? architecture : undefined;
  } catch {
    // The node that pulls the image reports what is wrong with it.
    return undefined;
  }
}
