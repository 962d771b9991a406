/**
 * Hybrid logical clock stamps (Kulkarni et al., "Logical Physical Clocks", 2014): close to wall time, never going
 * backwards on a peer, ordered after everything that peer has seen, and unique through the writer's own suffix. A
 * writer is one run of a peer: one that lost its last writes with the power, or whose clock was set back, is another
 * writer.
 *
 * A stamp is 32 hexadecimal digits (12 of milliseconds, 4 of counter, 16 of the writer's id hash): comparing two stamps
 * is comparing two strings, and a stamp serves as Automerge actor id, so that the op id of every conflicting field
 * tells when it was written. The writer's first 6 digits are a hash of its peer, except in stamps from before 0.3.0.
 */
import { createHash } from 'node:crypto';

export type Stamp = string & { readonly __brand: 'Stamp' };

/** A stamp that sorts before every real stamp. */
export const NO_STAMP = '0'.repeat(32) as Stamp;

const TAG_DIGITS = 6;
const COUNTER_LIMIT = 0xffff;
/** Milliseconds are written in two halves: small integers become digits many times as fast. */
const HALF = 2 ** 24;

const hex = (value: number, digits: number) => (value | 0).toString(16).padStart(digits, '0');

/** The wall-clock part in milliseconds. */
export const stampMs = (stamp: Stamp): number => Number.parseInt(stamp.slice(0, 12), 16);

/** The part that names who wrote: one run of one peer's process. */
export const writerOf = (stamp: Stamp): string => stamp.slice(16);

const hashOf = (text: string) => createHash('sha256').update(text).digest('hex');

/** What all of a peer's stamps have in common. */
export const peerTag = (peer: string): string => hashOf(peer).slice(0, TAG_DIGITS);

export const peerTagOf = (stamp: Stamp): string => writerOf(stamp).slice(0, TAG_DIGITS);

/** The later of two stamps. */
export const laterStamp = (a: Stamp, b: Stamp): Stamp => (a > b ? a : b);

export const earlierStamp = (a: Stamp, b: Stamp): Stamp => (a < b ? a : b);

export class StampClock {
  private ms = 0;
  private counter = 0;
  private readonly suffix: string;

  constructor(
    peer: string,
    private readonly nowMs: () => number,
    run = '',
  ) {
    this.suffix = peerTag(peer) + hashOf(peer + run).slice(TAG_DIGITS, 16);
  }

  /** The wall-clock part of the latest stamp given or observed. */
  get latestMs(): number {
    return this.ms;
  }

  /** A stamp later than every one given or observed before. */
  next(): Stamp {
    const now = Math.max(0, Math.floor(this.nowMs()));
    if (now > this.ms) {
      this.ms = now;
      this.counter = 0;
    } else if (this.counter < COUNTER_LIMIT) {
      this.counter += 1;
    } else {
      this.ms += 1;
      this.counter = 0;
    }
    // Joined, not added: what is kept with every record is one string then, not a tree of its parts.
    return [hex(Math.floor(this.ms / HALF), 6), hex(this.ms % HALF, 6), hex(this.counter, 4), this.suffix].join(
      '',
    ) as Stamp;
  }

  /** Makes sure that later stamps are later than this one. */
  observe(stamp: Stamp): void {
    const ms = stampMs(stamp);
    const counter = Number.parseInt(stamp.slice(12, 16), 16);
    if (ms > this.ms) {
      this.ms = ms;
      this.counter = counter;
    } else if (ms === this.ms) this.counter = Math.max(this.counter, counter);
  }
}
