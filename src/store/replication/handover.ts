/**
 * Moves the sequencer to the peer that reaches a majority soonest, as Raft's leadership transfer does (Ongaro,
 * "Consensus: Bridging Theory and Practice", 3.10): the sequencer stops taking requests, waits until its successor has
 * the whole log, ends its term and asks the successor to stand. Requests wait at the peers that took them, as during
 * any election.
 *
 * Against flapping: the gain must be large and must last, and a peer waits twice as long after each handover before it
 * makes another. A peer whose machine shuts down hands over at once, to any peer that stays.
 */
import type { ReplicaContext } from './context.js';
import type { ElectionState } from './election-state.js';
import type { LeaderTerm } from './leader-term.js';
import { closerPeer } from './placement.js';

/** How long requests wait for the successor to catch up before the handover is given up, in milliseconds. */
const DRAIN_MS = 1_500;
const MAX_DOUBLINGS = 6;
/** The time between the attempts of a peer that leaves, in milliseconds. */
const LEAVING_PAUSE_MS = 2 * DRAIN_MS;

export class Handover {
  /** Since when some peer has been closer in that term, without a break. */
  private wanted: { readonly term: LeaderTerm; readonly sinceMs: number } | undefined;
  private draining: { readonly term: LeaderTerm; readonly to: string; readonly untilMs: number } | undefined;
  private notBeforeMs = -Infinity;
  private attempts = 0;
  private isLeaving = false;

  constructor(
    private readonly context: ReplicaContext,
    private readonly electionState: ElectionState,
  ) {}

  /** This peer is about to stop, and should not be the sequencer from now on. */
  leave(): void {
    this.isLeaving = true;
    this.notBeforeMs = -Infinity;
  }

  /** Level-triggered. */
  consider(term: LeaderTerm): void {
    if (this.draining?.term === term) {
      this.proceed(term);
      return;
    }
    const { clock, options } = this.context;
    const nowMs = clock.monotonicMs();
    const to = this.successor(term);
    if (to === undefined) {
      this.wanted = undefined;
      return;
    }
    if (this.wanted?.term !== term) this.wanted = { term, sinceMs: nowMs };
    const isDue = this.isLeaving || nowMs - this.wanted.sinceMs >= options.handoverAfterMs;
    if (!isDue || nowMs < this.notBeforeMs) return;
    const pauseMs = options.handoverPauseMs * 2 ** Math.min(this.attempts++, MAX_DOUBLINGS);
    this.notBeforeMs = nowMs + (this.isLeaving ? LEAVING_PAUSE_MS : pauseMs);
    this.draining = { term, to, untilMs: nowMs + DRAIN_MS };
    term.paused = true;
    this.proceed(term);
  }

  /** Completes the handover in progress once the successor has everything, or abandons it. */
  proceed(term: LeaderTerm): void {
    const { draining, context, electionState } = this;
    if (draining?.term !== term) return;
    const { to, untilMs } = draining;
    const isReady = term.isDrainedTo(to);
    if (!isReady && context.clock.monotonicMs() < untilMs) return;
    this.draining = undefined;
    this.wanted = undefined;
    if (isReady && context.send(to, { t: 'stand', epoch: term.epoch, handover: true })) {
      const whom = this.isLeaving ? 'that stays' : 'that is closer to a majority';
      context.log.info(`hands over to a peer ${whom}`, { to: context.nameOf(to) ?? to });
      electionState.retire();
    } else term.paused = false;
  }

  private successor({ view }: LeaderTerm): string | undefined {
    // There is no handover while peers are joining or being resynchronized.
    if (view.voters.length !== this.context.alive().length) return undefined;
    // Nor before the round trip to each voter is measured.
    if (view.voters.some((peer) => peer !== this.context.self && this.context.rttMs?.(peer) === undefined))
      return undefined;
    const { majorityRttMs, peerStates } = this.electionState;
    const candidates = view.voters.filter((peer) => !this.context.isWitness(peer));
    if (this.isLeaving)
      return candidates.find((peer) => peer !== this.context.self && !this.context.declinesRoles?.(peer));
    return closerPeer(majorityRttMs, candidates, (peer) => peerStates.get(peer)?.majorityRttMs);
  }
}
