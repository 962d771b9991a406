/**
 * The lineage of a volume's data: the terms through which it has come, each with the last snapshot that the next term
 * built on. It tells an older state of the same data, which a copy may replace, from data that has diverged and must be
 * kept. Pure.
 *
 * `1.5/k3x,2.9/p0a,3.0/zz1` says that term 2 began from snapshot 1.5 and term 3 from 2.9, and that term 3 has no
 * snapshot yet. So 1.4 is an ancestor, and 1.6 is not. The random id tells terms of one number apart, which a Lease
 * that was deleted or restored from a backup can produce.
 */
import { compareNumbers, numberText, parseNumber, type SnapshotNumber } from './snapshot-number.js';

export interface Term extends SnapshotNumber {
  /** Empty if it is not known, as on a disk that has no lineage. It then matches any id. */
  readonly id: string;
}

/** Oldest first. The last term is the current one. */
export type Lineage = readonly Term[];

/** A snapshot of a term that is no longer listed counts as diverged. */
export const MAX_TERMS = 16;

export const lineageText = (lineage: Lineage): string => lineage.map((one) => `${numberText(one)}/${one.id}`).join();

/** Names the current term. */
export const termText = (lineage: Lineage): string =>
  lineage
    .slice(-1)
    .map(({ term, id }) => `${term}/${id}`)
    .join();

/** Empty for anything that is not a whole lineage. */
export function parseLineage(text: string | undefined): Lineage {
  const lineage: Term[] = [];
  for (const part of text?.split(',', MAX_TERMS + 1) ?? []) {
    const [numberPart, id = '-'] = part.split('/');
    const number = parseNumber(numberPart);
    if (!number || !/^[a-z0-9]{0,32}$/.test(id) || number.term <= (lineage.at(-1)?.term ?? -1)) return [];
    lineage.push({ ...number, id });
  }
  return lineage.length > MAX_TERMS ? [] : lineage;
}

/** The newest snapshot that the lineage knows. */
export function headOf(lineage: Lineage): SnapshotNumber | undefined {
  const head = lineage.findLast(({ count }) => count > 0);
  return head && { term: head.term, count: head.count };
}

/** The lineage with `count` as the last snapshot of its current term. */
export const withHead = (lineage: Lineage, count: number): Lineage =>
  lineage.map((one, at) => (at === lineage.length - 1 ? { ...one, count } : one));

/** Of two states of one writer's lineage, the one that has come further. */
export function laterOf(one: Lineage, other: Lineage): Lineage {
  const last = one.at(-1);
  const otherLast = other.at(-1);
  return otherLast && (!last || compareNumbers(otherLast, last) > 0) ? other : one;
}

/** A snapshot of a disk, with the id that the disk's lineage has for its term. */
export const positionOf = (onDisk: Lineage, { term, count }: SnapshotNumber): Term => ({
  term,
  count,
  id: onDisk.find((one) => one.term === term)?.id ?? '',
});

/** Whether the lineage has a different term under the snapshot's term number. */
export const isOfOtherTerm = (lineage: Lineage, { term, id }: Term): boolean =>
  id !== '' && lineage.some((one) => one.term === term && one.id !== '' && one.id !== id);

/**
 * Whether the data of the lineage descends from the snapshot. A term has one writer, so all snapshots of the current
 * term count.
 */
export function descendsFrom(lineage: Lineage, snapshot: Term): boolean {
  const found = lineage.find(({ term }) => term === snapshot.term);
  if (!found || isOfOtherTerm(lineage, snapshot)) return false;
  return found === lineage.at(-1) || snapshot.count <= found.count;
}

/**
 * Returns the lineage of a writer that continues in `term` from the newest snapshot on its disk, which must not be of a
 * later term.
 */
export function continued(onDisk: Lineage, newest: SnapshotNumber | undefined, term: number, id: string): Lineage {
  if (!newest) return [{ term, count: 0, id }];
  const last = positionOf(onDisk, newest);
  const earlier = onDisk.filter((one) => one.term < newest.term);
  const own = newest.term === term ? [{ ...last, id: last.id || id }] : [last, { term, count: 0, id }];
  return [...earlier, ...own].slice(-MAX_TERMS);
}
