/**
 * Who is alive, decided: no clock, no I/O, the same events give the same decisions.
 *
 * | from    | event                                                    | to      |
 * |---------|----------------------------------------------------------|---------|
 * | any     | connected; anything heard                                | alive   |
 * | alive   | disconnected; silent for `timeoutMs`; told dead by others | suspect |
 * | suspect | its address refuses                                      | dead    |
 * | suspect | a third peer has lost it too, none vouches for `askMs`   | dead    |
 * | suspect | nobody vouched for it for `confirmMs`                    | dead    |
 *
 * On a long link, `timeoutMs` is extended by the member's `slackMs`, and `confirmMs` by a quarter of that. A member
 * that fell silent together with its relay gets `rerouteMs` to connect through another.
 *
 * A third peer that still hears a suspect vouches for it: it stays suspect (which counts as alive) as long as that goes
 * on, and what is meant for it can take the way over that third one. A connection that stays silent meanwhile is given
 * up, for a new one to be tried. A peer that finds its own timers late does not count that time as silence of others
 * (Lifeguard: "Lifeguard: Local Health Awareness for More Accurate Failure Detection", Dadgar, Phillips, Currey, 2018).
 */
import type { Liveness } from './membership-view.js';
import type { PeerId, PeerInfo } from './transport.js';

export interface MembershipTiming {
  /** Silence after which a peer is suspected, in milliseconds. */
  readonly timeoutMs: number;
  /** How long a suspect that no peer vouches for is kept before it is declared dead, in milliseconds. */
  readonly confirmMs: number;
  /**
   * How long after it was last heard or vouched for a member whose relay has failed is still not dead, in milliseconds.
   */
  readonly rerouteMs: number;
  /** How often others are asked about a suspect, in milliseconds. */
  readonly askMs: number;
  /** How many others are asked at a time. */
  readonly askPeers: number;
  /** How many dead members are remembered. */
  readonly maxDead: number;
}

export interface MemberState {
  peer: PeerInfo;
  liveness: Liveness;
  sinceMs: number;
  connected: boolean;
  /** The relay of its current or last connection. */
  relay: PeerId | undefined;
  lastHeardMs: number;
  /** Added to the timeouts for a long link; see `link-delay.ts`. */
  slackMs: number;
  /** The member's last connection was closed while it was still being heard. */
  closedWhileHeard: boolean;
  /** See `Member.stopped`. */
  stopped: boolean;
  /** The time at which a suspect is declared dead, unless a peer vouches for it or it is heard. */
  deadlineMs: number;
  nextAskMs: number;
  /** When a peer last vouched for the member, and which peer. */
  vouchedMs: number;
  vouchedBy: PeerId | undefined;
}

/** Plain data; `decide` changes it in place. */
export interface MembershipState {
  readonly members: Map<PeerId, MemberState>;
}

export type MembershipEvent =
  | { readonly type: 'connected'; readonly peer: PeerInfo; readonly relay?: PeerId | undefined }
  | { readonly type: 'disconnected'; readonly id: PeerId }
  | { readonly type: 'refused'; readonly id: PeerId }
  | { readonly type: 'heard'; readonly id: PeerId; readonly slackMs?: number | undefined }
  /** A third peer's answer about a suspect. */
  | {
      readonly type: 'opinion';
      readonly about: PeerId;
      readonly from: PeerId;
      readonly connected: boolean;
      readonly heardAgoMs: number;
    }
  /** A peer that watches the member reports it dead. */
  | { readonly type: 'told-dead'; readonly id: PeerId }
  /** Sent with every heartbeat, and at the time that {@link nextLookMs} returns. `dueMs` is when it was due. */
  | { readonly type: 'tick'; readonly dueMs: number; readonly watched: Watched };

/** Whose heartbeats are to be expected. */
export type Watched = (id: PeerId) => boolean;

/** The delay from which a late tick indicates a problem on this peer, in milliseconds. */
const LATE_MS = 50;

export type MembershipAction =
  | { readonly type: 'changed' }
  /** Ask these peers what they know of it. */
  | { readonly type: 'ask'; readonly about: PeerId; readonly peers: readonly PeerId[] }
  /** Ask the peer itself for a sign of life. */
  | { readonly type: 'ping'; readonly id: PeerId }
  /** Others hear it and this peer does not: its connection is of no use. */
  | { readonly type: 'hang-up'; readonly id: PeerId }
  /** The member is dead: close what is left of its connection, and notify the peers that do not watch it. */
  | { readonly type: 'bury'; readonly id: PeerId };

export const newMembershipState = (): MembershipState => ({ members: new Map() });

/** When the next tick has something to do, if nothing is heard until then. */
export function nextLookMs({ members }: MembershipState, watched: Watched, { timeoutMs }: MembershipTiming): number {
  let nextMs = Infinity;
  for (const { peer, liveness, lastHeardMs, slackMs, deadlineMs, nextAskMs } of members.values()) {
    if (liveness === 'suspect') nextMs = Math.min(nextMs, deadlineMs, nextAskMs);
    else if (liveness === 'alive' && watched(peer.id)) nextMs = Math.min(nextMs, lastHeardMs + timeoutMs + slackMs);
  }
  return nextMs;
}

/** Processes an event and returns the actions to take. */
export function decide(
  state: MembershipState,
  event: MembershipEvent,
  nowMs: number,
  timing: MembershipTiming,
): MembershipAction[] {
  if (event.type === 'connected') return connected(state, event.peer, event.relay, nowMs);
  if (event.type === 'tick') return tick(state, nowMs - event.dueMs, event.watched, nowMs, timing);
  const member = state.members.get(event.type === 'opinion' ? event.about : event.id);
  if (!member) return [];
  switch (event.type) {
    case 'disconnected':
      member.connected = false;
      member.closedWhileHeard = member.liveness === 'alive' && nowMs - member.lastHeardMs < timing.timeoutMs / 2;
      return suspect(state, member, nowMs, timing);
    case 'refused':
      return member.connected ? [] : refused(state, member, nowMs, timing);
    case 'heard':
      member.lastHeardMs = nowMs;
      member.slackMs = event.slackMs ?? member.slackMs;
      return revive(member, nowMs);
    case 'opinion':
      weigh(member, event, nowMs, timing);
      return [];
    case 'told-dead':
      if (nowMs - member.lastHeardMs < timing.timeoutMs / 2) return [];
      return suspect(state, member, nowMs, timing);
    default:
      return event satisfies never;
  }
}

function connected(
  state: MembershipState,
  peer: PeerInfo,
  relay: PeerId | undefined,
  nowMs: number,
): MembershipAction[] {
  const present = state.members.get(peer.id);
  if (!present) {
    const rest = { liveness: 'alive', sinceMs: nowMs, connected: true, lastHeardMs: nowMs } as const;
    state.members.set(peer.id, {
      peer,
      ...rest,
      relay,
      slackMs: 0,
      closedWhileHeard: false,
      stopped: false,
      deadlineMs: 0,
      nextAskMs: 0,
      vouchedMs: -Infinity,
      vouchedBy: undefined,
    });
    return [{ type: 'changed' }];
  }
  present.peer = peer;
  present.connected = true;
  present.relay = relay;
  present.closedWhileHeard = false;
  present.stopped = false;
  present.lastHeardMs = nowMs;
  revive(present, nowMs);
  return [{ type: 'changed' }];
}

function refused(
  state: MembershipState,
  member: MemberState,
  nowMs: number,
  timing: MembershipTiming,
): MembershipAction[] {
  const isDead = member.liveness === 'dead';
  // A refusal after a silence may come from a firewall.
  if (isDead && (member.stopped || !member.closedWhileHeard)) return [];
  member.stopped = true;
  return isDead ? [{ type: 'changed' }] : bury(state, member, nowMs, timing);
}

function revive(member: MemberState, nowMs: number): MembershipAction[] {
  // What a dead peer sent before its connection closed does not bring it back.
  if (member.liveness === 'alive' || !member.connected) return [];
  turn(member, 'alive', nowMs);
  return [{ type: 'changed' }];
}

function suspect(
  state: MembershipState,
  member: MemberState,
  nowMs: number,
  timing: MembershipTiming,
): MembershipAction[] {
  if (member.liveness !== 'alive') return [];
  turn(member, 'suspect', nowMs);
  member.deadlineMs = nowMs + confirmMs(member, timing);
  member.vouchedMs = -Infinity;
  member.vouchedBy = undefined;
  return [{ type: 'changed' }, ...enquire(state, member, nowMs, timing)];
}

function enquire(
  state: MembershipState,
  member: MemberState,
  nowMs: number,
  timing: MembershipTiming,
): MembershipAction[] {
  member.nextAskMs = nowMs + timing.askMs;
  const actions: MembershipAction[] = [];
  if (member.connected) actions.push({ type: 'ping', id: member.peer.id });
  const able = [...state.members.values()].filter((m) => m.connected && m.liveness === 'alive' && m !== member);
  const peers = able.map((m) => m.peer.id).toSorted();
  // Each suspect has a different starting point, so that the same few peers are not asked about every suspect.
  const first = peers.findIndex((id) => id > member.peer.id);
  const asked = [...peers.slice(Math.max(first, 0)), ...peers.slice(0, Math.max(first, 0))].slice(0, timing.askPeers);
  if (asked.length > 0) actions.push({ type: 'ask', about: member.peer.id, peers: asked });
  return actions;
}

/**
 * A peer that vouches outweighs one that has also lost contact: the latter only shortens the deadline, if no peer
 * vouches meanwhile.
 */
function weigh(
  member: MemberState,
  opinion: { readonly from: PeerId; readonly connected: boolean; readonly heardAgoMs: number },
  nowMs: number,
  timing: MembershipTiming,
): void {
  if (member.liveness !== 'suspect') return;
  if (opinion.connected && opinion.heardAgoMs < timing.timeoutMs / 2) {
    member.vouchedMs = nowMs;
    member.vouchedBy = opinion.from;
    member.deadlineMs = nowMs + confirmMs(member, timing);
  } else if (nowMs - member.vouchedMs >= confirmMs(member, timing))
    member.deadlineMs = Math.min(member.deadlineMs, nowMs + timing.askMs + member.slackMs / 4);
}

function bury(
  state: MembershipState,
  member: MemberState,
  nowMs: number,
  timing: MembershipTiming,
): MembershipAction[] {
  if (member.liveness === 'dead') return [];
  turn(member, 'dead', nowMs);
  const dead = [...state.members.values()].filter((m) => m.liveness === 'dead');
  const surplus = dead.toSorted((a, b) => a.sinceMs - b.sinceMs).slice(0, Math.max(dead.length - timing.maxDead, 0));
  for (const { peer } of surplus) state.members.delete(peer.id);
  return [{ type: 'changed' }, { type: 'bury', id: member.peer.id }];
}

function tick(
  state: MembershipState,
  lateMs: number,
  watched: Watched,
  nowMs: number,
  timing: MembershipTiming,
): MembershipAction[] {
  if (lateMs > LATE_MS) {
    // Other peers may have sent messages while this one was not listening, so the buffers are read first.
    for (const member of state.members.values()) {
      member.lastHeardMs = Math.min(member.lastHeardMs + lateMs, nowMs);
      if (member.liveness !== 'suspect') continue;
      member.deadlineMs += lateMs;
      member.nextAskMs = nowMs;
    }
    return [];
  }
  const actions: MembershipAction[] = [];
  for (const member of state.members.values()) {
    if (member.liveness === 'suspect' && nowMs >= member.deadlineMs && awaitsNewRelay(state, member, nowMs, timing))
      member.deadlineMs = nowMs + timing.askMs;
    const isOverdue = nowMs - member.lastHeardMs >= timing.timeoutMs + member.slackMs;
    if (member.liveness === 'alive' && watched(member.peer.id) && isOverdue)
      actions.push(...suspect(state, member, nowMs, timing));
    else if (member.liveness === 'suspect' && nowMs >= member.deadlineMs)
      actions.push(...bury(state, member, nowMs, timing));
    else if (member.liveness === 'suspect' && nowMs >= member.nextAskMs) {
      if (member.connected && member.vouchedBy !== undefined && nowMs - member.sinceMs >= timing.timeoutMs)
        actions.push({ type: 'hang-up', id: member.peer.id });
      actions.push(...enquire(state, member, nowMs, timing));
    }
  }
  return actions;
}

/**
 * Whether the member's silence is explained by its relay's, and there is another peer to connect through. Vouching
 * alone is too fragile for that period: one late response would end it, and so would the report of a peer that depended
 * on the same relay.
 */
function awaitsNewRelay(state: MembershipState, member: MemberState, nowMs: number, timing: MembershipTiming): boolean {
  const relay = member.relay === undefined ? undefined : state.members.get(member.relay);
  if (!relay || nowMs - Math.max(member.lastHeardMs, member.vouchedMs) >= timing.rerouteMs) return false;
  const hasFailed =
    relay.liveness !== 'alive' ||
    relay.sinceMs > member.lastHeardMs ||
    nowMs - relay.lastHeardMs >= timing.timeoutMs / 2;
  return (
    hasFailed && [...state.members.values()].some((other) => other.liveness === 'alive' && other.relay === undefined)
  );
}

const confirmMs = ({ slackMs }: MemberState, timing: MembershipTiming) => timing.confirmMs + slackMs / 4;

function turn(member: MemberState, liveness: Liveness, nowMs: number): void {
  member.liveness = liveness;
  member.sinceMs = nowMs;
}
