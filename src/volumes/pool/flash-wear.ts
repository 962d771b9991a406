/** Warns when a pool on an SD card or eMMC is written to all the time, and names the volumes that cause it. */
import type { Cancel, Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { FaultReporter } from '../../api/problems/node-faults.js';
import { someOf } from '../../api/problems/text.js';
import { nodesOfVolume, SKEIN_DRIVER } from '../../api/storage/claims.js';
import type { PersistentVolume } from '../../api/types/core-v1.js';
import type { Lister } from '../../client/informer.js';

export interface CardWrites {
  /** The kernel's name of the card. */
  readonly card: string;
  /** What the pool has written since it was mounted. */
  readonly bytes: number;
}

/** Counters that rise when a volume, or its copy, is written. */
export interface Activity {
  readonly generation: number;
  readonly snapshots: number;
}

export interface WearDisk {
  /** Undefined without a pool, and for a pool on another kind of disk. */
  cardWrites(): Promise<CardWrites | undefined>;
  activityOf(volume: string): Promise<Activity>;
}

export interface FlashWearDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly faults?: FaultReporter;
  readonly disk: WearDisk;
  readonly volumes: Pick<Lister<PersistentVolume>, 'list'>;
}

interface Reading extends CardWrites {
  readonly atMs: number;
  /** By claim. */
  readonly claims: ReadonlyMap<string, Activity>;
}

const READ_MS = 60_000;
/** The rate must last for this many intervals, so a short upload is not reported. */
const INTERVALS = 4;
/** A card of 32 GB takes a few terabytes of small writes, which is then less than two years. */
const WEARING_BYTES_A_DAY = 5e9;
/** A warning stays until the rate has fallen to this share. */
const CLEARED_SHARE = 0.6;
const DAY_MS = 86_400_000;

/** The cause of the warning, if one is due. Pure. */
function wearOf(readings: readonly Reading[], isWarned: boolean): string | undefined {
  const [first] = readings;
  const last = readings.at(-1);
  if (!first || !last || readings.length <= INTERVALS) return undefined;
  const rates = readings.slice(1).map(({ bytes, atMs }, at) => {
    const before = readings[at] ?? first;
    return ((bytes - before.bytes) * DAY_MS) / (atMs - before.atMs);
  });
  const isWearing = isWarned
    ? Math.max(...rates) >= CLEARED_SHARE * WEARING_BYTES_A_DAY
    : Math.min(...rates) >= WEARING_BYTES_A_DAY;
  const written = [...last.claims]
    .map(([claim, now]) => {
      const before = first.claims.get(claim) ?? now;
      const copies = Math.max(0, now.snapshots - before.snapshots);
      return { claim, copies, commits: now.generation - before.generation };
    })
    .filter(({ copies, commits }) => copies > 0 || commits > 0)
    .sort((a, b) => b.copies - a.copies || b.commits - a.commits);
  if (!isWearing || written.length === 0) return undefined;
  const spanMs = last.atMs - first.atMs;
  const names = written.map(({ claim, copies }) =>
    copies > 1 ? `${claim} (copied every ${Math.round(spanMs / copies / 1000)} s)` : claim,
  );
  const gigabytes = Math.round(((last.bytes - first.bytes) * DAY_MS) / spanMs / 1e9);
  return `Its volume pool writes ${gigabytes} GB a day to ${last.card}, for the claims ${someOf(names, 3)}.`;
}

export class FlashWear implements Service {
  readonly name = 'volumes/flash-wear';
  private cancel: Cancel | undefined;
  private looking: Promise<void> | undefined;
  private readings: readonly Reading[] = [];
  private cause: string | undefined;

  constructor(
    private readonly deps: FlashWearDeps,
    private readonly node: string,
  ) {}

  start(): Promise<void> {
    this.cancel = this.deps.clock.interval(READ_MS, () => {
      if (this.looking) return;
      this.looking = this.look()
        .catch((error: unknown) => this.deps.log.debug('failed to measure disk wear', { error: errorText(error) }))
        .finally(() => (this.looking = undefined));
    });
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.cancel?.();
    return Promise.resolve();
  }

  private async look(): Promise<void> {
    const { clock, disk, faults } = this.deps;
    const writes = await disk.cardWrites();
    const reading = writes && { ...writes, atMs: clock.monotonicMs(), claims: await this.activities() };
    this.readings = reading ? [...this.readings.slice(-INTERVALS), reading] : [];
    this.cause = wearOf(this.readings, this.cause !== undefined);
    faults?.set('FlashWear', this.cause);
  }

  private async activities(): Promise<Map<string, Activity>> {
    const claims = new Map<string, Activity>();
    for (const volume of this.deps.volumes.list()) {
      const { csi, claimRef } = volume.spec ?? {};
      if (csi?.driver !== SKEIN_DRIVER || !claimRef || !nodesOfVolume(volume).includes(this.node)) continue;
      claims.set(`${claimRef.namespace}/${claimRef.name}`, await this.deps.disk.activityOf(csi.volumeHandle));
    }
    return claims;
  }
}
