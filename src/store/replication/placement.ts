/** Which peer should be the sequencer, by round-trip times. Pure. */
import { quorum } from './quorum.js';

/** A move must save at least this many milliseconds, and this share of the round trip. */
const LEAST_GAIN_MS = 15;
const LEAST_GAIN = 1 / 3;

/**
 * The round trip within which a peer has the answers of a majority, itself included. Undefined unless all are known.
 */
export function majorityRtt(othersMs: readonly (number | undefined)[]): number | undefined {
  const known = othersMs.filter((ms) => ms !== undefined);
  if (known.length < othersMs.length) return undefined;
  return [0, ...known].toSorted((a, b) => a - b)[quorum(known.length + 1, 'majority') - 1];
}

/** The candidate with the shortest such round trip, if it is worth a move. */
export function closerPeer(
  ownMs: number | undefined,
  candidates: readonly string[],
  reportedBy: (peer: string) => unknown,
): string | undefined {
  if (ownMs === undefined) return undefined;
  let limitMs = ownMs - Math.max(LEAST_GAIN_MS, ownMs * LEAST_GAIN);
  let best: string | undefined;
  for (const peer of candidates) {
    const ms = reportedBy(peer);
    if (typeof ms !== 'number' || !(ms >= 0 && ms < limitMs)) continue;
    best = peer;
    limitMs = ms;
  }
  return best;
}
