/**
 * Numbers of snapshots: `<term>.<count>`, the term being how often the volume had another holder. Of two the higher is
 * the newer, whichever machine made it.
 */
export interface SnapshotNumber {
  readonly term: number;
  readonly count: number;
}

export const numberText = ({ term, count }: SnapshotNumber): string => `${term}.${count}`;

export function parseNumber(text: string | undefined): SnapshotNumber | undefined {
  const found = /^(\d{1,15})\.(\d{1,15})$/.exec(text ?? '');
  return found ? { term: Number(found[1]), count: Number(found[2]) } : undefined;
}

/** Negative when `a` is the older. */
export const compareNumbers = (a: SnapshotNumber, b: SnapshotNumber): number => a.term - b.term || a.count - b.count;

export const newestOf = (numbers: readonly SnapshotNumber[]): SnapshotNumber | undefined =>
  numbers.reduce<SnapshotNumber | undefined>(
    (best, one) => (!best || compareNumbers(one, best) > 0 ? one : best),
    undefined,
  );

export const oldestOf = (numbers: readonly SnapshotNumber[]): SnapshotNumber | undefined =>
  numbers.toSorted(compareNumbers)[0];

/** The newest that both have: what the next increment is made from. */
export function commonNumber(
  mine: readonly SnapshotNumber[],
  theirs: readonly SnapshotNumber[],
): SnapshotNumber | undefined {
  return newestOf(mine.filter((one) => theirs.some((other) => compareNumbers(one, other) === 0)));
}
