/**
 * Removes images that no container uses before they fill the disk: when more than `highPercent` of it is taken, down to
 * `lowPercent`, those not used for longest first. Only images that this node's kubelet brought ({@link ManagedImages});
 * and of an image that no registry has, one node keeps a copy, so that the cluster never loses it.
 */
import type { FaultReporter } from '../../api/problems/node-faults.js';
import type { Cancel, Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Image, Runtime } from '../runtime/runtime.js';
import { isInRegistry, type ManagedImages } from './managed-images.js';

export interface ImageCollectorDeps {
  readonly runtime: Pick<Runtime, 'list' | 'listImages' | 'removeImage'>;
  readonly managed: Pick<ManagedImages, 'originOf' | 'forget'>;
  readonly clock: Clock;
  readonly log: Logger;
  readonly faults?: FaultReporter;
  /** The free and total bytes where images are stored; undefined when they cannot be determined. */
  readonly room: () => Promise<{ readonly available: number; readonly capacity: number } | undefined>;
  /** True when another node has this image and keeps it. */
  readonly keptElsewhere: (image: Image) => Promise<boolean>;
  /** The ids of the images that this node holds for the pods of others. */
  readonly held?: () => ReadonlySet<string>;
  /** A Warning on the node. */
  readonly nodeEvent: (reason: string, message: string) => void;
}

export interface ImageCollectorOptions {
  readonly highPercent: number;
  readonly lowPercent: number;
  /** The check interval in milliseconds; 300,000 by default. */
  readonly intervalMs?: number;
  /** Milliseconds that an image is left alone after it was first seen; 120 000 by default. */
  readonly minAgeMs?: number;
}

interface Seen {
  readonly firstMs: number;
  usedMs: number;
}

/** A container's annotation: the ids of the images that it mounts. */
export const IMAGE_VOLUMES_NOTE = 'skein.dev/image-volumes';

/** A collection that failed is repeated this soon, so that its report ends with its cause. */
const RETRY_MS = 30_000;

export class ImageCollector implements Service {
  readonly name = 'images/collector';
  private readonly seen = new Map<string, Seen>();
  private cancel: Cancel | undefined;
  private cancelRetry: Cancel | undefined;
  private running: Promise<number> | undefined;

  constructor(
    private readonly deps: ImageCollectorDeps,
    private readonly options: ImageCollectorOptions,
  ) {}

  start(): Promise<void> {
    this.cancel = this.deps.clock.interval(this.options.intervalMs ?? 300_000, () => void this.quietly());
    return Promise.resolve();
  }

  async stop(): Promise<void> {
    this.cancel?.();
    await this.running?.catch(() => undefined);
    this.cancelRetry?.();
  }

  /** Looks at the disk and removes what is too much. */
  async collect(): Promise<void> {
    const room = await this.deps.room();
    if (!room || room.capacity <= 0) return;
    const { highPercent, lowPercent } = this.options;
    const usedPercent = Math.round((1 - room.available / room.capacity) * 100);
    // This runs even when there is enough space, because later collections depend on what is in use now.
    const unused = await this.unused();
    if (usedPercent < highPercent) return;
    const wanted = Math.ceil((room.capacity * (100 - lowPercent)) / 100 - room.available);
    const freed = await this.remove(unused, wanted);
    if (freed >= wanted) return;
    this.deps.nodeEvent(
      'FreeDiskSpaceFailed',
      `Failed to garbage collect required amount of images. Attempted to free ${wanted} bytes, but only found ${freed} bytes eligible to free.`,
    );
  }

  /** Removes all that may go, however much room there is. Returns the bytes that the images had. */
  async collectAll({ alsoHeld = false } = {}): Promise<number> {
    return this.remove(await this.unused(alsoHeld), Infinity);
  }

  private async quietly(): Promise<void> {
    if (this.running) return;
    this.cancelRetry?.();
    this.running = this.collect().then(
      () => {
        this.deps.faults?.set('ImageCollectionFailing', undefined);
        return 0;
      },
      (error: unknown) => {
        this.deps.log.warn('image garbage collection failed', { error: errorText(error) });
        this.deps.faults?.set('ImageCollectionFailing', errorText(error));
        this.cancelRetry = this.deps.clock.timer(RETRY_MS, () => void this.quietly());
        return 0;
      },
    );
    await this.running;
    this.running = undefined;
  }

  /** Returns the unused images, least recently used first. */
  private async unused(alsoHeld = false): Promise<Image[]> {
    const { runtime, clock } = this.deps;
    const now = clock.monotonicMs();
    const [images, { containers }] = await Promise.all([runtime.listImages(), runtime.list()]);
    const used = new Set(
      containers.flatMap(({ image, imageId, annotations }) => [
        image,
        imageId,
        ...(annotations[IMAGE_VOLUMES_NOTE]?.split(' ') ?? []),
      ]),
    );
    const present = new Set(images.map(({ id }) => id));
    for (const id of this.seen.keys()) if (!present.has(id)) this.seen.delete(id);
    const idle: { readonly image: Image; readonly seen: Seen }[] = [];
    for (const image of images) {
      const seen = this.seen.get(image.id) ?? { firstMs: now, usedMs: 0 };
      this.seen.set(image.id, seen);
      if ([image.id, ...image.tags, ...image.digests].some((name) => used.has(name))) seen.usedMs = now;
      else idle.push({ image, seen });
    }
    const minAgeMs = this.options.minAgeMs ?? 120_000;
    const held = alsoHeld ? undefined : this.deps.held?.();
    return idle
      .filter(({ image }) => !held?.has(image.id))
      .filter(({ seen }) => now - seen.firstMs >= minAgeMs && now - seen.usedMs >= minAgeMs)
      .toSorted((a, b) => a.seen.usedMs - b.seen.usedMs || a.seen.firstMs - b.seen.firstMs)
      .map(({ image }) => image);
  }

  private async remove(images: readonly Image[], wantedBytes: number): Promise<number> {
    const { runtime, managed, keptElsewhere, log } = this.deps;
    let freed = 0;
    for (const image of images) {
      if (freed >= wantedBytes) break;
      const origin = await managed.originOf(image.id);
      if (origin === undefined) continue;
      if (!isInRegistry(origin, image) && !(await keptElsewhere(image))) continue;
      try {
        await runtime.removeImage(image.id);
        await managed.forget(image.id);
        freed += image.sizeBytes;
        log.info('unused image removed', { image: image.tags[0] ?? image.digests[0] ?? image.id });
      } catch (error) {
        // Somebody else's container has it.
        log.debug('image not removed', { image: image.id, error: errorText(error) });
      }
    }
    return freed;
  }
}
