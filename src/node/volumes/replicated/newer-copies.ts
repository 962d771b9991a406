/** Finds the copies from which a disk that was rolled back can catch up. */
import { isReady } from '../../../api/readiness.js';
import type { Node } from '../../../api/types/core-v1.js';
import { withTimeout, type Clock } from '../../../base/clock.js';
import type { Lister } from '../../../client/informer.js';
import type { SnapshotSet } from './groups.js';
import { descendsFrom, type Lineage } from './lineage.js';
import type { ReplicaDisk } from './replica-disk.js';
import { compareNumbers, newestOf, type SnapshotNumber } from './snapshot-number.js';
import type { CopyTransport } from './transfer.js';

/** The timeout for a machine to list its snapshots. */
export const ASK_MS = 10_000;

interface Deps {
  readonly clock: Clock;
  readonly disk: Pick<ReplicaDisk, 'list'>;
  readonly nodes: Lister<Node>;
  readonly transport: CopyTransport;
}

interface Wanted {
  readonly volume: string;
  readonly lineage: Lineage;
  /** Another node had it last, and may have sent a newer snapshot here. */
  readonly isCopy?: boolean;
}

/**
 * Returns the ready machine with the newest ancestor of a volume, and what it has of the whole group. Only the
 * snapshots of one machine are known to be of one instant. Throws if a machine does not respond.
 */
export async function findNewestSet(
  { clock, disk, nodes, transport }: Deps,
  homes: readonly string[],
  own: Wanted,
  siblings: readonly Wanted[],
): Promise<{ readonly home: string; readonly set: SnapshotSet } | undefined> {
  const ask = async (home: string, { volume, lineage, isCopy }: Wanted) => {
    const isAncestor = (one: SnapshotNumber) => lineage.length === 0 || descendsFrom(lineage, { ...one, id: '' });
    const numbers = await withTimeout(clock, ASK_MS, (signal) => transport.list(home, volume, signal));
    return { home, volume, isCopy, number: newestOf(numbers.filter(isAncestor)), newest: newestOf(numbers) };
  };
  const ready = homes.filter((home) => isReady(nodes.get('', home)));
  const best = (await Promise.all(ready.map((home) => ask(home, own))))
    .flatMap(({ home, number }) => (number ? { home, number } : []))
    .sort((a, b) => compareNumbers(a.number, b.number))
    .at(-1);
  if (!best) return undefined;
  const set = [{ volume: own.volume, number: best.number }];
  for (const { volume, isCopy, number, newest } of await Promise.all(siblings.map((one) => ask(best.home, one)))) {
    const here = newestOf(await disk.list(volume));
    // A sibling that was released earlier has no part in the later rounds.
    if (!newest || (here && compareNumbers(here, newest) === 0)) continue;
    if (isCopy && here && compareNumbers(here, number ?? newest) >= 0) continue;
    // That sibling has continued from another instant.
    if (!number) return undefined;
    set.push({ volume, number });
  }
  return { home: best.home, set: set.sort((a, b) => (a.volume < b.volume ? -1 : 1)) };
}
