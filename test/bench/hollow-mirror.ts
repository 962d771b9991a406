/** A simulated worker's mirror. Of the shared objects it keeps only the hashes, with which it catches up as a real one. */
import { NODES } from '../../src/api/resource.js';
import { BUCKETS, bucketOf, combine, without, type FeedMessage } from '../../src/api/workers/protocol.js';
import { Mirror } from '../../src/features/workers/machine/mirror.js';

/** The number of each key, for all workers of the process. */
const places = new Map<string, number>();
const bucketAt: number[] = [];
let nodes = 0;

function placeOf(key: string): number {
  const known = places.get(key);
  if (known !== undefined) return known;
  if (key.startsWith(`${NODES.resource}/`)) nodes += 1;
  places.set(key, bucketAt.length);
  return bucketAt.push(bucketOf(key)) - 1;
}

export class HollowMirror extends Mirror {
  private readonly hashes: number[] = [];
  private readonly hashSums = Array.from({ length: BUCKETS }, () => 0);

  override get digests(): readonly number[] {
    return this.hashSums;
  }

  override size(resource: string): number {
    return resource === NODES.resource ? nodes : super.size(resource);
  }

  override apply(message: FeedMessage): void {
    if ('hash' in message) return this.note(placeOf(message.key), message.hash);
    if (message.type === 'delete' && message.layer === 'shared') return this.note(placeOf(message.key), 0);
    if (message.type === 'begin') {
      const buckets = new Set(message.buckets);
      for (const place of this.hashes.keys()) if (buckets.has(bucketAt[place] ?? 0)) this.note(place, 0);
    }
    super.apply(message);
  }

  private note(place: number, hash: number): void {
    const bucket = bucketAt[place] ?? 0;
    while (this.hashes.length <= place) this.hashes.push(0);
    this.hashSums[bucket] = combine(without(this.hashSums[bucket] ?? 0, this.hashes[place] ?? 0), hash);
    this.hashes[place] = hash;
  }
}
