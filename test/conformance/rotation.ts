/** Picks the rows that CI runs on real hosts. The choice follows from the commit alone, so a failure can be replayed. */
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';

export interface RotationGroup {
  /** How many of the rows each commit runs. */
  readonly count: number;
  readonly ids: readonly string[];
}

export function readRotation(): readonly RotationGroup[] {
  const text = readFileSync(new URL('rotation.txt', import.meta.url), 'utf8').replaceAll(/^#.*\n/gm, '');
  return text
    .trim()
    .split('\n\n')
    .map((group) => {
      const [count, ...ids] = group.trim().split(/\s+/);
      return { count: Number(count), ids };
    });
}

/** The ids that a seed selects, in the order of their groups. */
export function rotatedIds(groups: readonly RotationGroup[], seed: string): string[] {
  const hash = (id: string) => createHash('sha256').update(`${seed} ${id}`).digest('hex');
  return groups.flatMap(({ count, ids }) =>
    ids
      .map((id) => ({ id, rank: hash(id) }))
      .toSorted((a, b) => (a.rank < b.rank ? -1 : 1))
      .slice(0, count)
      .map(({ id }) => id),
  );
}
