/**
 * Keeps the images of dormant namespaces on nodes of the standby: on those with copies of its volumes, and on at least
 * three. Other nodes get them from these. Images are checked again every minute, since a node may garbage-collect them
 * and a tag may move.
 */
import { waitAtMost } from '../../../base/at-most.js';
import type { Clock } from '../../../base/clock.js';
import { errorText } from '../../../base/log.js';
import { ApiError } from '../../../api/errors.js';
import { PROTECTIONS } from '../../../api/federation/protection.js';
import { parseClusterImage } from '../../../api/registry/names.js';
import { NODES } from '../../../api/resource.js';
import type { Client } from '../../../client/client.js';
import type { OwnRegistry } from '../../registry/blobs/reader.js';
import type { Links } from '../links/link.js';
import { VolumeRecords } from '../volumes/records.js';
import { isStandbyNode } from '../volumes/standby-plan.js';
import type { ImagePull, PullOn } from './node-pulls.js';
import { copyImage } from './registry-copies.js';

export interface PrefetcherDeps {
  readonly clock: Clock;
  readonly client: Client;
  readonly links: Pick<Links, 'get'>;
  readonly pullOn: PullOn;
  readonly registry: () => Promise<OwnRegistry>;
}

const MIN_NODES = 3;
const MAX_IMAGES = 256;
/** The most concurrent fetches of one namespace. */
const MAX_FETCHES = 4;
const [AGAIN_MS, RETRY_MS] = [60_000, 10_000];
/**
 * How long a new holder of the role waits for the first check, so that it does not report images as missing that the
 * nodes already have.
 */
const FIRST_LOOK_MS = 2_000;

interface Fetched {
  /** Undefined: a node has it. */
  missing: string | undefined;
  nextMs: number;
  running: AbortController | undefined;
}

export class Prefetcher {
  private readonly namespaces = new Map<string, Map<string, Fetched>>();

  constructor(private readonly deps: PrefetcherDeps) {}

  /** Begins what is due. Returns what no node has, each with the reason. */
  async prefetch(namespace: string, images: readonly string[], pullSecrets: readonly string[]): Promise<string[]> {
    const { clock } = this.deps;
    const before = this.namespaces.get(namespace);
    const fresh = (): Fetched => ({ missing: 'it is being fetched', nextMs: -Infinity, running: undefined });
    const wanted = new Map(images.slice(0, MAX_IMAGES).map((image) => [image, before?.get(image) ?? fresh()]));
    for (const [image, { running }] of before ?? []) if (!wanted.has(image)) running?.abort();
    this.namespaces.set(namespace, wanted);

    const work = async (): Promise<void> => {
      for (;;) {
        const all = [...(this.namespaces.get(namespace) ?? [])];
        const due = all.find(([, { running, nextMs }]) => !running && nextMs <= clock.monotonicMs());
        if (!due || all.filter(([, { running }]) => running).length >= MAX_FETCHES) return;
        await this.fetch({ namespace, reference: due[0], pullSecrets }, due[1]);
      }
    };
    const working = Promise.all(Array.from({ length: MAX_FETCHES }, work));
    if (!before) await waitAtMost(clock, FIRST_LOOK_MS, working);
    return [
      ...[...wanted].flatMap(([image, { missing }]) => (missing === undefined ? [] : `image ${image}: ${missing}`)),
      ...(images.length > MAX_IMAGES ? [`only the first ${MAX_IMAGES} images are fetched ahead`] : []),
    ];
  }

  forget(namespace: string): void {
    for (const { running } of this.namespaces.get(namespace)?.values() ?? []) running?.abort();
    this.namespaces.delete(namespace);
  }

  stop(): void {
    for (const namespace of this.namespaces.keys()) this.forget(namespace);
  }

  /** Never rejects. */
  private async fetch(pull: ImagePull, state: Fetched): Promise<void> {
    const { signal } = (state.running = new AbortController());
    try {
      await this.copyFromHome(pull, signal);
      const pulls = (await this.nodesFor(pull.namespace)).map(async (node) => {
        await this.deps.pullOn(node, pull, signal);
        state.missing = undefined;
      });
      const results = await Promise.allSettled(pulls);
      const failed = results.filter((result) => result.status === 'rejected');
      if (failed.length === results.length) throw failed[0]?.reason ?? new Error('no node is ready');
    } catch (error) {
      state.missing = (error instanceof Error ? error.message : errorText(error)).slice(0, 300);
    }
    state.nextMs = this.deps.clock.monotonicMs() + (state.missing === undefined ? AGAIN_MS : RETRY_MS);
    state.running = undefined;
  }

  private async copyFromHome({ namespace, reference }: ImagePull, signal: AbortSignal): Promise<void> {
    const { client, links, registry } = this.deps;
    const image = parseClusterImage(reference);
    // A link may not write to the registry's shared namespace.
    if (image?.repository.namespace !== namespace) return;
    const link = links.get((await client.get(PROTECTIONS, '', namespace)).spec.peer);
    if (!link?.isConnected()) return;
    try {
      await copyImage({ link, registry: await registry(), signal }, image.repository, image.reference);
    } catch (error) {
      // When the home is unreachable, the image that is already here will run.
      if (!(error instanceof ApiError && (error.code === 503 || error.code === 504))) throw error;
    }
  }

  private async nodesFor(namespace: string): Promise<string[]> {
    const { client } = this.deps;
    const { items } = await client.list(NODES, { resourceVersion: '0' });
    const usable = items.filter(isStandbyNode).map(({ metadata }) => metadata.name);
    const { copies = {} } = await new VolumeRecords(client).read(namespace);
    const withCopies = usable.filter((name) => Object.values(copies).some(({ node }) => node === name));
    return [...new Set([...withCopies, ...usable.sort()])].slice(0, Math.max(MIN_NODES, withCopies.length));
  }
}
