/**
 * Keeps a sequencer that was replaced, and does not know it yet, from answering out of its stale state. Before an
 * answer that writes nothing, a quorum confirms that it still follows this term. Each of those peers then promises no
 * other sequencer for {@link READ_LEASE_MS}, so a busy sequencer does not wait for a round trip (Ongaro, "Consensus:
 * Bridging Theory and Practice", 6.4). An idle one sends nothing.
 *
 * This relies on a monotonic clock that keeps running while the process is paused.
 */
import type { Clock } from '../../base/clock.js';
import { Waiters } from './waiters.js';

/** Much shorter than the detection of a silent sequencer, so that it does not delay a failover. */
export const READ_LEASE_MS = 250;
/** The part of the lease that the sequencer uses; the rest allows for clock drift. */
const USABLE_MS = 0.9 * READ_LEASE_MS;

export interface LeaseVoters {
  ask(round: number): void;
  /** The newest round that a quorum has confirmed; infinite if no confirmation is needed. */
  confirmed(roundOf: (peer: string) => number): number;
}

export class ReadLease {
  private readonly rounds = new Map<string, number>();
  private readonly waiters = new Waiters();
  private asked = 0;
  private askedMs = -Infinity;
  /** The newest round that a caller waits for. */
  private wanted = 0;
  private untilMs = -Infinity;

  constructor(
    private readonly clock: Clock,
    private readonly voters: LeaseVoters,
  ) {}

  /** Resolves once the term is known to have lasted until this call. Rejects with `TermEnded`. */
  confirm(): Promise<void> {
    const leftMs = this.untilMs - this.clock.monotonicMs();
    if (leftMs > USABLE_MS / 2) return Promise.resolve();
    const { confirmed } = this;
    if (confirmed === Infinity) return Promise.resolve();
    const next = this.asked + 1;
    if (confirmed >= this.asked) this.ask();
    if (leftMs > 0) return Promise.resolve();
    this.wanted = next;
    return this.waiters.acknowledged(next);
  }

  onConfirmed(peer: string, round: number): void {
    if (round > (this.rounds.get(peer) ?? 0) && round <= this.asked) this.rounds.set(peer, round);
    this.review();
  }

  /** Level-triggered: releases the callers that may go on, and asks again for the others. */
  review(): void {
    const { confirmed } = this;
    const nowMs = this.clock.monotonicMs();
    if (confirmed === this.asked) this.untilMs = this.askedMs + USABLE_MS;
    const released = nowMs < this.untilMs ? Infinity : confirmed;
    this.waiters.acknowledge(released);
    if (released >= this.wanted) this.wanted = 0;
    else if (confirmed === this.asked || nowMs - this.askedMs >= READ_LEASE_MS) this.ask();
  }

  stop(): void {
    this.waiters.stop();
  }

  private get confirmed(): number {
    return this.voters.confirmed((peer) => this.rounds.get(peer) ?? 0);
  }

  private ask(): void {
    this.askedMs = this.clock.monotonicMs();
    this.voters.ask(++this.asked);
  }
}
