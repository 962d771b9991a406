/**
 * Which writes a replica's state includes, directly or through merges: a version vector with one entry for each term.
 * A term's writes have one writer and rising stamps, and a state that includes one of them includes all earlier ones.
 * That does not hold across the terms of a writer, because the end of a term's log can be discarded. Pure.
 *
 * The vector is a lower bound. A write that it lists was seen, but it lacks the oldest terms, and those that arrived
 * only in a resynchronization with a witness.
 */
import { earlierStamp, laterStamp, writerOf, type Stamp } from './stamp.js';

/** The number of a term's epoch, and the stamps of the first and the last of its writes that were seen. */
export type SeenTerm = readonly [epoch: number, first: Stamp, last: Stamp];
export type SeenWrites = readonly SeenTerm[];

/** The vector is saved with every batch of records, so it must stay small. */
export const MAX_SEEN_TERMS = 32;

export const hasSeen = (seen: SeenWrites, stamp: Stamp): boolean =>
  seen.some(([, first, last]) => first <= stamp && stamp <= last && writerOf(stamp) === writerOf(last));

/** Whether the vector cannot list the write, because it began later or has dropped the terms of that time. */
export const predates = (stamp: Stamp, seen: SeenWrites): boolean =>
  seen.every(([, first, last]) => stamp < (seen.length < MAX_SEEN_TERMS ? first : last));

/** Returns `seen` itself if the term adds nothing. */
function withTerm(seen: SeenWrites, term: SeenTerm): SeenWrites {
  const [epoch, first, last] = term;
  const index = seen.findIndex((one) => one[0] === epoch && writerOf(one[2]) === writerOf(last));
  const known = seen[index];
  if (!known) {
    const newest = [term, ...seen].toSorted((a, b) => (a[2] < b[2] ? 1 : -1)).slice(0, MAX_SEEN_TERMS);
    return newest.includes(term) ? newest : seen;
  }
  if (known[1] <= first && last <= known[2]) return seen;
  return seen.with(index, [epoch, earlierStamp(known[1], first), laterStamp(known[2], last)]);
}

/** The union of two vectors; `seen` itself if `more` adds nothing. */
export const withSeen = (seen: SeenWrites, more: SeenWrites): SeenWrites => more.reduce(withTerm, seen);
