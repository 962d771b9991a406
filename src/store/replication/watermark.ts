/**
 * The stamp up to which tombstones were collected. It is a replicated record that the sequencer moves
 * (`tombstone-collector.ts`), so every peer collects the same ones. Pure.
 */
import type { KubeObject } from '../../api/object.js';
import { keyString, type ObjectKey } from '../object-store.js';
import { NO_STAMP, type Stamp } from '../stamp.js';

/** These peers were all in step after `upTo`, so each had applied every write of the others up to that stamp. */
export interface Checkpoint {
  readonly upTo: Stamp;
  readonly peers: readonly string[];
}

export interface Collected {
  readonly upTo: Stamp;
  /** It is behind `upTo` if tombstones were collected while a peer was away. Absent: none was made yet. */
  readonly checkpoint?: Checkpoint;
}

export const WATERMARK_OBJECT: ObjectKey = Object.freeze({
  group: 'internal.skein.dev',
  resource: 'watermarks',
  namespace: '',
  name: 'tombstones',
});
export const WATERMARK_KEY = keyString(WATERMARK_OBJECT);

export const watermark = (upTo: Stamp, checkpoint?: Checkpoint): KubeObject & Collected => ({
  apiVersion: 'internal.skein.dev/v1',
  kind: 'Watermark',
  metadata: { name: WATERMARK_OBJECT.name, uid: 'watermark' },
  upTo,
  ...(checkpoint && { checkpoint }),
});

export function collectedOf(value: KubeObject | undefined): Collected {
  const { upTo = NO_STAMP, checkpoint } = (value ?? {}) as Partial<Collected>;
  return { upTo, ...(checkpoint && { checkpoint }) };
}

export const upToOf = (value: KubeObject | undefined): Stamp => collectedOf(value).upTo;

/** The first stamp of that millisecond. */
export const stampAt = (ms: number): Stamp =>
  (Math.max(0, Math.floor(ms)).toString(16).padStart(12, '0') + NO_STAMP.slice(12)) as Stamp;
