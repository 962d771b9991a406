/**
 * The states of a peer's wait for a quorum, and their transitions. Pure; times are monotonic milliseconds.
 *
 * | state | a group without a quorum serves requests | next state |
 * |---|---|---|
 * | `quorate` | no | `waiting` when the view or its quorum is lost |
 * | `waiting` | after `holdMs` | `quorate` or `alone`, by the next view |
 * | `alone` | at once | `quorate` in a view with a quorum |
 * | `leaving` | never, nor does half with the tie-breaker | `quorate` after {@link LEAVING_MS} in a majority |
 *
 * A peer is `leaving` when it expects its removal, after which no peer would accept what it has written alone.
 */

/** A peer that a majority still has in its view after this long was not removed. */
export const LEAVING_MS = 60_000;

/** A period in which this peer was running, and observed the same condition throughout. */
interface Period {
  readonly sinceMs: number;
  /** If the next observation comes later, this peer was paused, and the period starts again. */
  readonly validUntilMs: number;
}

export type HoldState =
  | { readonly name: 'quorate' }
  | { readonly name: 'waiting'; readonly period: Period }
  | { readonly name: 'alone' }
  | { readonly name: 'leaving'; readonly inMajority?: Period };

export type HoldEvent =
  /** The view's voters are a majority, or exactly half of the peers with the tie-breaker. */
  | 'majority'
  | 'half'
  /** The view has no quorum and waits for one. Only its sequencer measures that wait. */
  | 'leads-too-few'
  | 'follows-too-few'
  /** The view serves requests without a quorum. */
  | 'minority'
  | 'no-view'
  | 'removal-expected';

const startOf = (period: Period | undefined, nowMs: number) =>
  period && nowMs <= period.validUntilMs ? period.sinceMs : nowMs;

/** @param pauseMs the longest time between two events of a peer that is not paused. */
export function nextHoldState(state: HoldState, event: HoldEvent, nowMs: number, pauseMs: number): HoldState {
  const extended = (period?: Period): Period => ({ sinceMs: startOf(period, nowMs), validUntilMs: nowMs + pauseMs });
  if (state.name === 'leaving') {
    if (event !== 'majority') return { name: 'leaving' };
    const inMajority = extended(state.inMajority);
    return nowMs - inMajority.sinceMs >= LEAVING_MS ? { name: 'quorate' } : { name: 'leaving', inMajority };
  }
  switch (event) {
    case 'removal-expected':
      return { name: 'leaving' };
    case 'majority':
    case 'half':
    case 'follows-too-few':
      return { name: 'quorate' };
    case 'minority':
      return { name: 'alone' };
    case 'no-view':
    case 'leads-too-few':
      if (state.name === 'alone' && event === 'no-view') return state;
      return { name: 'waiting', period: extended(state.name === 'waiting' ? state.period : undefined) };
  }
}

/** Whether a group without a quorum may serve requests. */
export function isWaitOver(state: HoldState, nowMs: number, holdMs: number): boolean {
  switch (state.name) {
    case 'quorate':
      return holdMs === 0;
    case 'waiting':
      return nowMs - startOf(state.period, nowMs) >= holdMs;
    case 'alone':
      return true;
    case 'leaving':
      return false;
  }
}
