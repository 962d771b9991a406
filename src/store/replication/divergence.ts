/**
 * Where the logs of two peers parted, as far as both still know. Whatever was last written before that is the same on
 * both lines, or the other line has gone on from it: then there is nothing in it to merge, and it need not be sent.
 *
 * Two logs part at the end of a term in one of them, for the other went on in it or began another. So each tells the
 * ends of its terms, and looks for the other's in its own log.
 */
import type { Position } from '../log-entry.js';
import type { Revision } from '../object-store.js';
import type { FrameLog } from './frame-log.js';

/**
 * Terms whose ends are told. A log that parted from the other before them is taken for one that has nothing in common
 * with it.
 */
const MAX_TERMS = 64;

/** Positions on this line by which another may know it. */
export const endsOf = (log: FrameLog): readonly Position[] => log.ends(MAX_TERMS);

/** The same, with those of the other line that are on this one too. */
export const endsToCompare = (log: FrameLog, theirs: readonly Position[]): readonly Position[] => [
  ...endsOf(log),
  ...theirs.filter((position) => log.has(position)),
];

/** The newest of another line's positions that is on this one; zero when none is. */
export const divergedAt = (log: FrameLog, theirs: readonly Position[]): Revision =>
  Math.max(0, ...theirs.filter((position) => log.has(position)).map(({ revision }) => revision));
