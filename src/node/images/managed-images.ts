/**
 * The images that this node pulled or imported, and where each came from. Only these are garbage collected: the
 * machine's owner uses the same engine, and what they built or pulled stays.
 */
import { readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { isRecord } from '../../base/is-record.js';
import type { Image } from '../runtime/runtime.js';
import { PullRecords } from './pull-records.js';

/** `archive`: imported, or received from a peer. `unknown`: the file of origins lacks it. */
export type ImageOrigin = 'registry' | 'archive' | 'unknown';

/** The list of ids, oldest first. */
const IDS = 'images.json';
const ORIGINS = 'image-origins.json';
/** Beyond it the oldest are forgotten, and their images stay. */
const MAX_IMAGES = 10_000;

/** Whether an image can be pulled again, so that deleting it loses nothing. */
export const isInRegistry = (origin: ImageOrigin, image: Pick<Image, 'digests' | 'hasLocalDigests'>): boolean =>
  origin === 'registry' || (image.digests.length > 0 && !image.hasLocalDigests && origin === 'unknown');

export class ManagedImages {
  readonly pulls: PullRecords;
  private known: Promise<Map<string, ImageOrigin>> | undefined;
  private writing: Promise<void> = Promise.resolve();

  /** `directory` is the node's data directory. */
  constructor(private readonly directory: string) {
    this.pulls = new PullRecords(join(directory, 'image-pulls.json'));
  }

  /** Undefined for an image that is not managed. */
  async originOf(id: string): Promise<ImageOrigin | undefined> {
    return (await this.images()).get(id);
  }

  async add(id: string, origin: ImageOrigin): Promise<void> {
    const images = await this.images();
    if (images.get(id) === origin) return;
    images.set(id, origin);
    const [oldest] = images.keys();
    if (images.size > MAX_IMAGES && oldest !== undefined) images.delete(oldest);
    await this.write(images);
  }

  async forget(id: string): Promise<void> {
    const images = await this.images();
    if (images.delete(id)) await this.write(images);
    await this.pulls.forget(id);
  }

  private images(): Promise<Map<string, ImageOrigin>> {
    return (this.known ??= this.read());
  }

  /** A missing or damaged file only means that images stay on the disk. */
  private async read(): Promise<Map<string, ImageOrigin>> {
    const load = (name: string): Promise<unknown> =>
      readFile(join(this.directory, name), 'utf8')
        .then((text): unknown => JSON.parse(text))
        .catch(() => undefined);
    const [ids, origins] = await Promise.all([load(IDS), load(ORIGINS)]);
    const originOf = (id: string): ImageOrigin => {
      const origin = isRecord(origins) ? origins[id] : undefined;
      return origin === 'registry' || origin === 'archive' ? origin : 'unknown';
    };
    const names = (Array.isArray(ids) ? ids : []).filter((id) => typeof id === 'string');
    return new Map(names.map((id) => [id, originOf(id)]));
  }

  private write(images: ReadonlyMap<string, ImageOrigin>): Promise<void> {
    const save = async (name: string, value: unknown) => {
      const path = join(this.directory, name);
      await writeFile(`${path}.new`, JSON.stringify(value), { mode: 0o600 });
      await rename(`${path}.new`, path);
    };
    this.writing = this.writing
      .catch(() => undefined)
      .then(async () => {
        await save(ORIGINS, Object.fromEntries(images));
        await save(IDS, [...images.keys()]);
      });
    return this.writing;
  }
}
