/** The images in containerd. Their details are cached until containerd reports a change. */
import { randomUUID } from 'node:crypto';
import type { Readable } from 'node:stream';
import type { Clock } from '../../../base/clock.js';
import { RuntimeError, type Image } from '../runtime.js';
import { METHODS, type Descriptor } from './api.js';
import { readArchive, writeArchive } from './archives.js';
import { alreadyExists, isNotFound, unlessGone, type ContainerdClient } from './client.js';
import { Content, digestOf, InvalidImageError } from './content.js';
import {
  chainIds,
  MEDIA,
  ownPlatform,
  parseConfig,
  parseManifest,
  readImage,
  type ImageConfig,
  type Manifest,
  type WholeImage,
} from './manifests.js';
import { fullName, parseReference, savedTags, shortName } from './references.js';
import type { Credentials } from './registry/client.js';
import type { Downloader, RegistrySettings } from './registry/download.js';
import { SNAPSHOTTER, unpack } from './unpacking.js';
import { CERTS_DIRECTORIES } from './registry/endpoints.js';

interface ImageRecord {
  readonly name: string;
  readonly target: Descriptor;
}

/** What a container needs of its image. */
export interface UsedImage {
  readonly id: string;
  readonly name: string;
  readonly config: ImageConfig;
  /** The image's file system; empty for an image without layers. */
  readonly snapshot: string;
}

/** Leased resources are cleaned up after a day if their creator died. */
const LEASE_MS = 24 * 3_600_000;
/** Images whose descriptions are remembered. */
const MAX_KNOWN = 500;

export class ContainerdImages {
  readonly content: Content;
  private readonly platform = ownPlatform();
  private readonly whole = new Map<string, Promise<WholeImage | undefined>>();
  private downloader: Downloader | undefined;
  private records: Promise<readonly ImageRecord[]> | undefined;

  constructor(
    private readonly client: ContainerdClient,
    private readonly clock: Clock,
    private readonly registries: RegistrySettings = { directories: CERTS_DIRECTORIES, environment: process.env },
  ) {
    this.content = new Content(client);
  }

  /** Something was changed, perhaps by others. */
  forget(): void {
    this.records = undefined;
    if (this.whole.size > MAX_KNOWN) this.whole.clear();
  }

  async status(reference: string): Promise<Image | undefined> {
    const found = await this.find(reference);
    return found && this.imageOf(found.id, found.image);
  }

  async list(): Promise<readonly Image[]> {
    const images = new Map<string, WholeImage>();
    for (const record of await this.read()) {
      const image = await this.wholeOf(record.target);
      if (image) images.set(image.manifest.config.digest, image);
    }
    return Promise.all([...images].map(([id, image]) => this.imageOf(id, image)));
  }

  async use(reference: string): Promise<UsedImage> {
    const found = await this.find(reference);
    if (!found) throw new RuntimeError('ERR_IMAGE_MISSING', `No such image: ${reference}`);
    const { id, record, image } = found;
    const snapshot = chainIds(image.config.rootfs?.diff_ids ?? []).at(-1) ?? '';
    return { id, name: record.name, config: image.config, snapshot };
  }

  /** Makes the file system of an image again that was cleaned away. */
  async unpackAgain(reference: string): Promise<void> {
    const found = await this.find(reference);
    if (!found) return;
    const { manifest, config } = found.image;
    await this.leased((lease) => unpack(this.client, this.content, manifest, config, lease));
  }

  async pull(text: string, credentials: Credentials | undefined): Promise<Image> {
    const reference = parseReference(text);
    const { Downloader } = await import('./registry/download.js');
    const { clock, content } = this;
    const downloader = (this.downloader ??= new Downloader({ clock, content }, this.registries, this.platform));
    await this.leased(async (lease) => {
      const { target, manifest, text: document } = await downloader.download(reference, credentials, lease);
      await this.adopt(document, manifest, lease);
      const names = new Set([fullName(reference), fullName({ ...reference, version: target.digest })]);
      for (const name of names) await this.record(name, target);
    });
    const image = await this.status(text);
    if (!image) throw new RuntimeError('ERR_IMAGE_PULL', `image "${text}" is absent after its pull`);
    return image;
  }

  /** Where layers lie on this machine. */
  async directory(): Promise<string | undefined> {
    const filters = [`type==io.containerd.snapshotter.v1,id==${SNAPSHOTTER}`];
    const { plugins } = await this.client.call<{ plugins: readonly { exports: Record<string, string> }[] }>(
      METHODS.plugins,
      { filters },
    );
    return plugins[0]?.exports['root'];
  }

  async remove(reference: string): Promise<void> {
    const found = await this.find(reference);
    if (!found) return;
    for (const { name, target } of await this.read()) {
      const image = await this.wholeOf(target);
      if (image?.manifest.config.digest !== found.id) continue;
      await this.client.call(METHODS.deleteImage, { name, sync: true }).catch(unlessGone);
    }
    this.forget();
  }

  async name(id: string, reference: string): Promise<void> {
    const found = await this.find(id);
    if (!found) throw new RuntimeError('ERR_IMAGE_MISSING', `No such image: ${id}`);
    await this.record(fullName(parseReference(reference)), found.record.target);
  }

  async load(archive: Readable): Promise<readonly string[]> {
    const loaded: string[] = [];
    await this.leased(async (lease) => {
      for (const { names, manifest } of await readArchive(this.content, archive, lease)) {
        const document = { schemaVersion: 2, mediaType: MEDIA.dockerManifest, ...manifest };
        const text = Buffer.from(JSON.stringify(document));
        await this.adopt(text, parseManifest(text), lease);
        const target = { mediaType: MEDIA.dockerManifest, digest: digestOf(text), size: text.length };
        // What has no name is known by its id.
        const own = names.length > 0 ? names.map((name) => fullName(parseReference(name))) : [manifest.config.digest];
        for (const name of own) await this.record(name, target);
        loaded.push(...(names.length > 0 ? names : own));
      }
    });
    return loaded;
  }

  async save(reference: string): Promise<Readable> {
    const found = await this.find(reference);
    if (!found) throw new RuntimeError('ERR_IMAGE_MISSING', `No such image: ${reference}`);
    return writeArchive(this.content, {
      names: savedTags(reference),
      manifest: found.image.manifest,
    });
  }

  /** Keeps a manifest with all that belongs to it, and unpacks the image. */
  private async adopt(text: Uint8Array, manifest: Manifest, lease: string): Promise<void> {
    const layers = manifest.layers.map(({ digest }, at) => [`containerd.io/gc.ref.content.l.${at}`, digest] as const);
    const labels = { 'containerd.io/gc.ref.content.config': manifest.config.digest, ...Object.fromEntries(layers) };
    await this.content.writeDocument(text, { lease, labels });
    const config = parseConfig(await this.content.document(manifest.config.digest));
    await unpack(this.client, this.content, manifest, config, lease);
  }

  private async record(name: string, target: Descriptor): Promise<void> {
    const image = { name, target };
    try {
      await this.client.call(METHODS.createImage, { image });
    } catch (error) {
      if (!alreadyExists(error)) throw error;
      await this.keepNameless(name, target);
      await this.client.call(METHODS.updateImage, { image });
    }
    this.forget();
  }

  /** As in Docker, an image whose last name moves on stays known by its id. A sleeping pod wakes with it. */
  private async keepNameless(name: string, next: Descriptor): Promise<void> {
    const records = await this.read();
    const old = records.find((one) => one.name === name)?.target;
    if (!old || old.digest === next.digest) return;
    if (records.some((one) => one.name !== name && one.target.digest === old.digest)) return;
    const id = (await this.wholeOf(old))?.manifest.config.digest;
    if (id !== undefined && id !== name) await this.record(id, old);
  }

  private async leased<T>(work: (lease: string) => Promise<T>): Promise<T> {
    const id = `skein-${randomUUID()}`;
    const until = new Date(this.clock.nowMs() + LEASE_MS).toISOString();
    await this.client.call(METHODS.createLease, { id, labels: { 'containerd.io/gc.expire': until } });
    try {
      return await work(id);
    } finally {
      await this.client.call(METHODS.deleteLease, { id }).catch(() => undefined);
    }
  }

  private read(): Promise<readonly ImageRecord[]> {
    const known = this.records;
    if (known) return known;
    const reading = this.client
      .call<{ images: readonly ImageRecord[] }>(METHODS.listImages, {})
      .then(({ images }) => images);
    this.records = reading;
    reading.catch(() => {
      if (this.records === reading) this.records = undefined;
    });
    return reading;
  }

  private async find(reference: string): Promise<{ id: string; record: ImageRecord; image: WholeImage } | undefined> {
    const records = await this.read();
    const isId = /^sha256:[0-9a-f]{64}$/.test(reference);
    const name = isId ? reference : fullName(parseReference(reference));
    for (const record of records) {
      if (!isId && record.name !== name) continue;
      const image = await this.wholeOf(record.target);
      if (image && (!isId || image.manifest.config.digest === reference)) {
        return { id: image.manifest.config.digest, record, image };
      }
    }
    return undefined;
  }

  /** Digests say the same for ever; what is not here may come. */
  private wholeOf(target: Descriptor): Promise<WholeImage | undefined> {
    const known = this.whole.get(target.digest);
    if (known) return known;
    const reading = readImage(this.content, target, this.platform).catch((error: unknown) => {
      // One broken image must not hide all the others.
      if (isNotFound(error) || error instanceof InvalidImageError) return undefined;
      throw error;
    });
    this.whole.set(target.digest, reading);
    const forget = () => this.whole.delete(target.digest);
    reading.then((image) => image ?? forget(), forget);
    return reading;
  }

  private async imageOf(id: string, { manifest, config }: WholeImage): Promise<Image> {
    const tags: string[] = [];
    const digests: string[] = [];
    for (const { name, target } of await this.read()) {
      const image = await this.wholeOf(target);
      if (image?.manifest.config.digest !== id || name === id) continue;
      (name.includes('@') ? digests : tags).push(shortName(name));
    }
    return {
      id,
      tags,
      digests,
      sizeBytes: manifest.layers.reduce((sum, { size }) => sum + size, 0),
      user: config.config?.User ?? '',
      settings: config.settings,
      platform: `${config.os}/${config.architecture}`,
      foreign: config.os !== this.platform.os || config.architecture !== this.platform.architecture,
    };
  }
}
