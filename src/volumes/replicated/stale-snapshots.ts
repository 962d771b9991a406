/**
 * Finds the volumes whose snapshots hold too much overwritten data. Rounds replace snapshots only while copies arrive,
 * and a Lease needs at least one, so the last ones would otherwise stay for ever.
 *
 * | the snapshot | may hold |
 * |---|---|
 * | no other machine has the volume | {@link MIN_PINNED_BYTES} |
 * | may be the base of the next difference | as much as the pool has free. The copy is then sent whole |
 */
import type { Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Pin, ReplicaDisk } from './replica-disk.js';
import { compareNumbers, newestOf, type SnapshotNumber } from './snapshot-number.js';

export interface StaleSnapshotsDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly disk?: Pick<ReplicaDisk, 'pins' | 'freeBytes'>;
}

/** Which snapshots hold too much. The newest can go only after another was taken. */
export type Staleness = 'older' | 'newest';

export interface Suspect {
  readonly volume: string;
  readonly hasCopies: boolean;
  /** The snapshots that are being read, and cannot go. */
  readonly inUse: readonly SnapshotNumber[];
  readonly onStale: (staleness: Staleness) => void | Promise<void>;
}

export const MIN_PINNED_BYTES = 16 * 2 ** 20;
const LOOK_MS = 1_000;
/** A volume is measured this often, and whenever this share of the free room has been used up. */
const MEASURE_MS = 30_000;
const MEASURE_SHARE = 1 / 16;

/** Pure. */
export function stalenessOf(
  pins: readonly Pin[],
  { hasCopies, inUse }: Pick<Suspect, 'hasCopies' | 'inUse'>,
  freeBytes: number,
): Staleness | undefined {
  const limit = Math.max(MIN_PINNED_BYTES, hasCopies ? freeBytes : 0);
  const isIn = (numbers: readonly SnapshotNumber[], number: SnapshotNumber) =>
    numbers.some((one) => compareNumbers(one, number) === 0);
  const stale = pins.filter(({ number, bytes }) => bytes >= limit && !isIn(inUse, number)).map(({ number }) => number);
  const newest = newestOf(pins.map(({ number }) => number));
  if (!newest || stale.length === 0) return undefined;
  return isIn(stale, newest) ? 'newest' : 'older';
}

export class StaleSnapshots {
  private measured = new Map<string, { readonly atMs: number; readonly freeBytes: number }>();
  private nextMs = -Infinity;

  constructor(private readonly deps: StaleSnapshotsDeps) {}

  /** Must be called periodically. Never rejects. */
  async look(suspects: () => readonly Suspect[]): Promise<void> {
    const { clock, log } = this.deps;
    if (clock.monotonicMs() < this.nextMs) return;
    this.nextMs = Infinity;
    try {
      await this.measureAll(suspects());
    } catch (error) {
      log.debug('failed to measure the free room of the volume pool', { error: errorText(error) });
    }
    this.nextMs = clock.monotonicMs() + LOOK_MS;
  }

  private async measureAll(suspects: readonly Suspect[]): Promise<void> {
    const { clock, disk, log } = this.deps;
    const before = this.measured;
    this.measured = new Map();
    if (!disk || suspects.length === 0) return;
    const freeBytes = await disk.freeBytes();
    for (const suspect of suspects) {
      const { volume } = suspect;
      const last = before.get(volume);
      const atMs = clock.monotonicMs();
      const isRecent = last && atMs - last.atMs < MEASURE_MS && freeBytes >= last.freeBytes * (1 - MEASURE_SHARE);
      this.measured.set(volume, isRecent ? last : { atMs, freeBytes });
      if (isRecent) continue;
      try {
        const staleness = stalenessOf(await disk.pins(volume), suspect, freeBytes);
        if (staleness) await suspect.onStale(staleness);
      } catch (error) {
        // A round may have deleted a snapshot meanwhile.
        log.debug('failed to measure the snapshots of a volume', { volume, error: errorText(error) });
      }
    }
  }
}
