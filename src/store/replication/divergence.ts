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
 * How many term ends are reported. A log that diverged from the other before them is treated as having nothing in
 * common with it.
 */
const MAX_TERMS = 64;

/** Returns the positions by which another peer can recognize this log's history. */
export const endsOf = (log: FrameLog): readonly Position[] => log.ends(MAX_TERMS);

/** Like `endsOf`, plus the other log's positions that are also in this one. */
export const endsToCompare = (log: FrameLog, theirs: readonly Position[]): readonly Position[] => [
  ...endsOf(log),
  ...theirs.filter((position) => log.has(position)),
];

/** Returns the newest of another log's positions that is also in this one; zero when none is. */
export const divergedAt = (log: FrameLog, theirs: readonly Position[]): Revision =>
  Math.max(0, ...theirs.filter((position) => log.has(position)).map(({ revision }) => revision));
