/**
 * Images from archives, and names for images. The CRI can neither load, save nor name one, so they are kept here: the
 * runtime pulls them by digest (image-endpoint.ts), and peers get them from these files.
 *
 * An image is on disk before the index names it. Blobs that the index does not name are removed while no archive is
 * being read.
 */
import type { ImageSettings } from '../../../api/skein/image-settings.js';
import { createHash, randomUUID } from 'node:crypto';
import { createReadStream, createWriteStream } from 'node:fs';
import { mkdir, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { readArchive, writeArchive } from '../containerd/archives.js';
import { InvalidImageError, MAX_DOCUMENT_BYTES, type Blob } from '../containerd/content.js';
import { MEDIA, parseConfig, parseManifest, type Manifest } from '../containerd/manifests.js';
import { fullName, parseReference } from '../containerd/references.js';

export interface StoredImage {
  readonly id: string;
  readonly manifest: Manifest;
  readonly manifestDigest: string;
  readonly user: string;
  readonly platform: string;
  readonly settings?: ImageSettings | undefined;
}

export interface ImageIndex {
  readonly images: Map<string, StoredImage>;
  /** Ids by full names, also of images that only the runtime has. */
  readonly names: Map<string, string>;
}

export class ImageStore {
  private loaded: Promise<ImageIndex> | undefined;
  private writing: Promise<unknown> = Promise.resolve();
  private loading = 0;

  constructor(private readonly directory: string) {}

  index(): Promise<ImageIndex> {
    return (this.loaded ??= this.readIndex().catch((error: unknown) => {
      this.loaded = undefined;
      throw error;
    }));
  }

  /** Resolves with each image and the names that the archive has for it. */
  async load(archive: Readable): Promise<{ readonly image: StoredImage; readonly names: readonly string[] }[]> {
    this.loading++;
    try {
      await this.writing;
      await mkdir(this.blobs, { recursive: true, mode: 0o700 });
      const found: { image: StoredImage; names: readonly string[] }[] = [];
      for (const { names, manifest } of await readArchive(this, archive, ''))
        found.push({ names, image: await this.describe(manifest) });
      const index = await this.index();
      for (const { image, names } of found) {
        index.images.set(image.id, image);
        for (const name of names) index.names.set(fullName(parseReference(name)), image.id);
      }
      return found;
    } finally {
      this.loading--;
      await this.commit();
    }
  }

  save({ manifest }: StoredImage, names: readonly string[]): Readable {
    return writeArchive(this, { names, manifest });
  }

  /** Without an id, the name is removed. */
  async name(name: string, id: string | undefined): Promise<void> {
    const { names } = await this.index();
    if (names.get(name) === id) return;
    if (id === undefined) names.delete(name);
    else names.set(name, id);
    await this.commit();
  }

  async remove(id: string): Promise<void> {
    const { images, names } = await this.index();
    images.delete(id);
    for (const [name, named] of names) if (named === id) names.delete(name);
    await this.commit();
  }

  async write(source: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): Promise<Blob> {
    const draft = join(this.blobs, randomUUID());
    const hash = createHash('sha256');
    let size = 0;
    async function* counted() {
      for await (const part of source) {
        hash.update(part);
        size += part.length;
        yield part;
      }
    }
    await pipeline(counted, createWriteStream(draft, { flush: true })).catch(async (error: unknown) => {
      // The draft is removed because on a full disk nothing else could be written, not even the index.
      await rm(draft, { force: true });
      throw error;
    });
    const digest = `sha256:${hash.digest('hex')}`;
    await rename(draft, this.pathOf(digest));
    return { digest, size };
  }

  read(digest: string): Readable {
    return createReadStream(this.pathOf(digest));
  }

  /** Undefined for a blob that is not here. */
  async sizeOf(digest: string): Promise<number | undefined> {
    return (await stat(this.pathOf(digest)).catch(() => undefined))?.size;
  }

  async document(digest: string): Promise<Uint8Array> {
    if (((await this.sizeOf(digest)) ?? 0) > MAX_DOCUMENT_BYTES)
      throw new InvalidImageError(`${digest} is larger than 8 MiB`);
    return readFile(this.pathOf(digest));
  }

  private get blobs(): string {
    return join(this.directory, 'blobs');
  }

  private pathOf(digest: string): string {
    return join(this.blobs, digest.slice('sha256:'.length));
  }

  private async describe(listed: Manifest): Promise<StoredImage> {
    const text = manifestText(listed);
    const manifest = parseManifest(text);
    const { os, architecture, config, settings } = parseConfig(await this.document(manifest.config.digest));
    const { digest: manifestDigest } = await this.write([text]);
    const platform = `${os}/${architecture}`;
    return { id: manifest.config.digest, manifest, manifestDigest, user: config?.User ?? '', platform, settings };
  }

  private async readIndex(): Promise<ImageIndex> {
    const text = await readFile(join(this.directory, 'index.json'), 'utf8').catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'ENOENT') throw error;
      return '{}';
    });
    const { images = [], names = [] } = JSON.parse(text) as { images?: StoredImage[]; names?: [string, string][] };
    return { images: new Map(images.map((image) => [image.id, image])), names: new Map(names) };
  }

  /** Writes the index as it is by then, and removes the blobs that it does not name. */
  private commit(): Promise<void> {
    const written = this.writing.then(async () => {
      const { images, names } = await this.index();
      // An archive that begins later waits for this write.
      const mayRemove = this.loading === 0;
      const all = [...images.values()];
      const text = JSON.stringify({ images: all, names: [...names] });
      const path = join(this.directory, 'index.json');
      await mkdir(this.blobs, { recursive: true, mode: 0o700 });
      await writeFile(`${path}.new`, text, { flush: true });
      await rename(`${path}.new`, path);
      if (mayRemove) await this.keepOnly(all);
    });
    this.writing = written.catch(() => undefined);
    return written;
  }

  private async keepOnly(images: readonly StoredImage[]): Promise<void> {
    const digests = images.flatMap(({ manifest, manifestDigest }) => [
      manifestDigest,
      ...[manifest.config, ...manifest.layers].map(({ digest }) => digest),
    ]);
    const used = new Set(digests.map((digest) => this.pathOf(digest)));
    for (const name of await readdir(this.blobs))
      if (!used.has(join(this.blobs, name))) await rm(join(this.blobs, name), { force: true });
  }
}

export const manifestText = (manifest: Manifest): Buffer =>
  Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType: MEDIA.dockerManifest, ...manifest }));
