/** Finds the copies from which a disk that was rolled back can catch up. */
import { isReady } from '../../../api/readiness.js';
import type { Node } from '../../../api/types/core-v1.js';
import { withTimeout, type Clock } from '../../../base/clock.js';
import type { Lister } from '../../../client/informer.js';
import type { Member, SnapshotSet } from './groups.js';
import { descendsFrom, type Lineage } from './lineage.js';
import type { ReplicaDisk } from './replica-disk.js';
import { compareNumbers, newestOf, type SnapshotNumber } from './snapshot-number.js';
import type { CopyTransport } from './transfer.js';

/** The timeout for a machine to list its snapshots. */
export const ASK_MS = 10_000;

interface Deps {
  readonly clock: Clock;
  readonly disk: Pick<ReplicaDisk, 'list' | 'hasVolume'>;
  readonly nodes: Lister<Node>;
  readonly transport: CopyTransport;
}

interface Wanted {
  readonly volume: string;
  readonly lineage: Lineage;
  /** Another node had it last, and may have sent a newer snapshot here. */
  readonly isCopy?: boolean;
}

async function ask({ clock, transport }: Deps, home: string, { volume, lineage }: Wanted) {
  const isAncestor = (one: SnapshotNumber) => lineage.length === 0 || descendsFrom(lineage, { ...one, id: '' });
  const numbers = await withTimeout(clock, ASK_MS, (signal) => transport.list(home, volume, signal));
  return { ancestor: newestOf(numbers.filter(isAncestor)), newest: newestOf(numbers) };
}

/** What to fetch of the siblings from `home`. Undefined if one of them would stay at another instant. */
async function siblingsAt(deps: Deps, home: string, siblings: readonly Wanted[]) {
  const members: Member[] = [];
  const answers = await Promise.all(siblings.map(async (one) => ({ ...one, ...(await ask(deps, home, one)) })));
  for (const { volume, isCopy, ancestor, newest } of answers) {
    const here = newestOf(await deps.disk.list(volume));
    if (!newest) {
      if (here || (await deps.disk.hasVolume(volume))) return undefined;
      continue;
    }
    // A sibling that was released earlier has no part in the later rounds.
    if (here && compareNumbers(here, newest) === 0) continue;
    if (isCopy && here && compareNumbers(here, ancestor ?? newest) >= 0) continue;
    // That sibling has continued from another instant.
    if (!ancestor) return undefined;
    members.push({ volume, number: ancestor });
  }
  return { members, hasAll: answers.every(({ newest }) => newest) };
}

/**
 * Of the ready machines that have a volume's whole group, returns the one with the newest ancestor of the volume, and
 * what to fetch there. Only the snapshots of one machine are known to be of one instant. Throws if a machine does not
 * respond.
 */
export async function findNewestSet(
  deps: Deps,
  homes: readonly string[],
  own: Wanted,
  siblings: readonly Wanted[],
): Promise<{ readonly home: string; readonly set: SnapshotSet } | undefined> {
  const ready = homes.filter((home) => isReady(deps.nodes.get('', home)));
  const sources = (await Promise.all(ready.map(async (home) => ({ home, ...(await ask(deps, home, own)) }))))
    .flatMap(({ home, ancestor }) => (ancestor ? { home, number: ancestor } : []))
    .sort((a, b) => compareNumbers(a.number, b.number));
  let partial;
  for (const { home, number } of sources.reverse()) {
    const rest = await siblingsAt(deps, home, siblings);
    if (!rest) continue;
    const set = [{ volume: own.volume, number }, ...rest.members].sort((a, b) => (a.volume < b.volume ? -1 : 1));
    if (rest.hasAll) return { home, set };
    // A sibling that is lost everywhere must not hold up the rest.
    partial ??= { home, set };
  }
  return partial;
}
