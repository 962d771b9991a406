/**
 * Which cluster is the home of a namespace: the next step of one cluster, from what it knows. Pure.
 *
 * | from | when | to |
 * |---|---|---|
 * | any phase of the home | the other cluster or a register has a higher epoch | `Demoting`, in that epoch |
 * | `Starting` | the objects are created | `Active` |
 * | `Active` | a move is requested, and the standby has all data | `Stopping` |
 * | `Stopping` | no pod is left | `HandingOver` |
 * | `HandingOver` | no node has a permit, and the standby has the last copy | `Dormant`, in the next epoch, which it releases |
 * | `Stopping`, `HandingOver` | the request is withdrawn | `Starting`, in the same epoch |
 * | `Demoting` | no pod is left, and the snapshots are taken | `Dormant` |
 * | `Dormant` | the other cluster released an epoch; it is silent; both registers are taken; an administrator insists | `Starting` |
 *
 * Being the home does not let exclusive pods run: they also need permits, which rest on renewals of the lease.
 */
import { SITE_TAKEOVER_MS } from '../../../api/federation/fencing.js';
import { roleOf, type MoveRequest } from '../../../api/federation/protection.js';
import type { Watched } from '../lease/lease-keeper.js';
import { areArmed, outranks, type Operation } from '../lease/register.js';
import type { ClaimSource } from './data.js';
import type { Report } from './messages.js';
import type { State } from './state.js';

export interface Facts {
  readonly ownId: string;
  readonly state: State;
  /** This cluster's request, of any epoch. */
  readonly request: MoveRequest | undefined;
  /** The Protection is being deleted. */
  readonly isEnding: boolean;
  /** The other cluster's last report, however old. */
  readonly peer: Report | undefined;
  /** The report is recent, and came from a majority. */
  readonly isPeerCurrent: boolean;
  /** Since any peer of the other cluster was heard; undefined if this cluster does not accept the namespace from it. */
  readonly silentMs: number | undefined;
  /** The other cluster has removed the link. */
  readonly isUnlinked: boolean;
  readonly registers: {
    readonly third?: Watched | undefined;
    readonly own?: Watched | undefined;
    readonly peer?: Watched | undefined;
  };
  /** The age of the copy now, and the most that it may have had when the home fell silent. */
  readonly dataAgeMs: number;
  readonly maxDataAgeMs: number;
  /** An administrator has chosen a failover that may leave both clusters writing to the volumes. */
  readonly volumesMayDiverge: boolean;
  /** The work of the phase is finished. */
  readonly isDone: boolean;
}

export type Step =
  | { readonly type: 'stay'; readonly held?: string }
  | { readonly type: 'change'; readonly state: State; readonly reason: string }
  | { readonly type: 'take'; readonly site: 'third' | 'own'; readonly operation: Extract<Operation, { type: 'take' }> };

const STAY: Step = { type: 'stay' };
const change = (state: State, changes: Partial<State>, reason: string): Step => ({
  type: 'change',
  state: { ...state, ...changes },
  reason,
});
const take = (site: 'third' | 'own', { register }: Watched, epoch: number): Step => ({
  type: 'take',
  site,
  operation: { type: 'take', epoch, version: register?.version ?? 0 },
});
/** What belongs to one role in one epoch. */
const CLEARED = {
  released: undefined,
  forced: undefined,
  move: undefined,
  claims: undefined,
  readiness: undefined,
  takenVersion: undefined,
};

/** The home gives up the namespace when it sees a taken register, so from then on this standby must keep its copy. */
export function mayHaveDeposedHome({ ownId, state, registers }: Facts): boolean {
  const isTaken = ({ register }: Partial<Watched> = {}) => register?.holder === ownId && register.epoch > state.epoch;
  return state.takenVersion !== undefined || isTaken(registers.third) || isTaken(registers.own);
}

function hasTakeFailed({ ownId, state, registers }: Facts): boolean {
  const register = registers.third?.register;
  if (state.takenVersion === undefined || !register) return false;
  return register.holder !== ownId && register.version !== state.takenVersion;
}

export function decide(facts: Facts): Step {
  const { state, isDone } = facts;
  if (state.phase === 'Dormant') return asStandby(facts);
  if (state.phase === 'Demoting') return isDone ? change(state, { phase: 'Dormant' }, 'Demoted') : STAY;
  const epoch = supersedingEpoch(facts);
  if (epoch !== undefined) return change(state, { ...CLEARED, phase: 'Demoting', epoch }, 'Superseded');
  const here = newRequestForHere(facts);
  if (here) {
    const cancelled = peerRequest(facts) ?? state.move ?? state.cancelled;
    return change(state, { handled: here.id, cancelled, forced: here.force || state.forced }, 'Requested');
  }
  return asHome(facts);
}

function supersedingEpoch({ ownId, state, peer, registers }: Facts): number | undefined {
  const own = { holder: ownId, epoch: state.epoch };
  const claims = Object.values(registers).flatMap((watched) => watched?.register ?? []);
  const rivals: { holder: string; epoch: number }[] = claims.filter(({ holder }) => holder !== ownId);
  if (peer && (roleOf(peer.phase) === 'Home' || peer.epoch > state.epoch)) {
    rivals.push({ holder: state.peerId, epoch: peer.epoch });
  }
  const higher = rivals.filter((rival) => outranks(rival, own)).map(({ epoch }) => epoch);
  return higher.length > 0 ? Math.max(...higher) : undefined;
}

const currentRequest = ({ request, state }: Facts) => (request?.epoch === state.epoch ? request : undefined);

function newRequestForHere(facts: Facts): MoveRequest | undefined {
  const request = currentRequest(facts);
  return request?.to === 'Here' && request.id !== facts.state.handled ? request : undefined;
}

const peerRequest = ({ peer, state }: Facts) =>
  peer?.epoch === state.epoch && peer.phase === 'Dormant' ? peer.request : undefined;

/** The id of the request for a move away from here. */
function requestedMove(facts: Facts): string | undefined {
  const { state, peer, isEnding } = facts;
  const own = currentRequest(facts);
  if (isEnding) return undefined;
  if (own?.to === 'Peer') return own.id;
  // A new controller continues the standby's request until it has heard the standby.
  const theirs = peer ? peerRequest(facts) : state.move;
  return theirs === state.cancelled ? undefined : theirs;
}

/** The standby's readiness, if it follows this epoch and lacks no data. */
function followingStandby({ state, peer, isPeerCurrent }: Facts): Report | undefined {
  const follows = isPeerCurrent && peer?.phase === 'Dormant' && peer.epoch === state.epoch;
  return follows && peer.readiness?.blockers.length === 0 ? peer : undefined;
}

function hasLastCopy(facts: Facts): boolean {
  const { bundle, claims } = facts.state;
  const standby = followingStandby(facts);
  if (!standby || !claims || !bundle || standby.digest !== bundle.digest) return false;
  const snapshots = new Map(standby.readiness?.snapshots);
  const hasArrived = (name: string, source: ClaimSource) =>
    source.type === 'copied' && source.final !== undefined && source.final === snapshots.get(name);
  return claims.every(([name, source]) => source.type === 'unbound' || hasArrived(name, source));
}

function asHome(facts: Facts): Step {
  const { state, isDone } = facts;
  const move = requestedMove(facts);
  if (state.phase === 'Starting') return isDone ? change(state, { phase: 'Active' }, 'Started') : STAY;
  if (state.phase === 'Active') {
    if (move === undefined) return STAY;
    if (!followingStandby(facts)) return { type: 'stay', held: 'the move waits until the standby has all data' };
    return change(state, { phase: 'Stopping', move }, 'MoveStarted');
  }
  if (move === undefined) {
    // Until the objects are saved, nothing has been removed.
    return change(
      state,
      { phase: state.complete ? 'Starting' : 'Active', move: undefined, claims: undefined },
      'MoveAborted',
    );
  }
  if (!isDone) return STAY;
  if (state.phase === 'Stopping') return change(state, { phase: 'HandingOver' }, 'Stopped');
  if (!hasLastCopy(facts)) return { type: 'stay', held: 'waiting for the standby to get the last copy' };
  return change(state, { ...CLEARED, phase: 'Dormant', epoch: state.epoch + 1, released: true }, 'HandedOver');
}

function asStandby(facts: Facts): Step {
  const { state, peer, isPeerCurrent, registers } = facts;
  const start = (epoch: number, reason: string, more: Partial<State> = {}) =>
    change(state, { ...CLEARED, phase: 'Starting', epoch, ...more }, reason);
  if (peer?.released && peer.epoch > state.epoch && state.complete)
    return facts.silentMs === undefined ? STAY : start(peer.epoch, 'MovedHere');
  const isPeerHome = peer !== undefined && roleOf(peer.phase) === 'Home';
  if (isPeerHome && (peer.epoch > state.epoch || (peer.epoch === state.epoch && state.released))) {
    return change(state, { ...CLEARED, epoch: peer.epoch }, 'Following');
  }
  if (hasTakeFailed(facts)) return change(state, { takenVersion: undefined }, 'Following');
  if (facts.isEnding || facts.silentMs === undefined || !state.complete) return STAY;
  const epochs = Object.values(registers).map((watched) => watched?.register?.epoch ?? 0);
  const next = Math.max(state.epoch, peer?.epoch ?? 0, ...epochs) + 1;
  const here = newRequestForHere(facts);
  if (here?.force) {
    // A home that answers is asked to hand over instead, and its next silence does not revive the request.
    if (isPeerHome && isPeerCurrent) return change(state, { handled: here.id }, 'Requested');
    const forced = (epoch: number) => start(epoch, 'Forced', { handled: here.id, forced: state.mode === 'Exclusive' });
    return state.witnessId === undefined ? forced(next) : takeByCommand(facts, forced);
  }
  if (state.mode === 'Available') {
    if (facts.silentMs < SITE_TAKEOVER_MS) return STAY;
    // Without a check since the handover, it is unknown whether there are volumes.
    const mayRunTwice = facts.volumesMayDiverge || state.readiness?.snapshots.length === 0;
    const held = 'the home is silent, but it may still write to the volumes';
    return heldBack(facts, facts.silentMs) ?? (mayRunTwice ? start(next, 'FailedOver') : { type: 'stay', held });
  }
  const { third, own } = registers;
  if (!third || !own) return STAY;
  const claim = third.register;
  if (claim?.holder === facts.ownId && claim.epoch > state.epoch && claim.epoch === next - 1) {
    if (own.register?.holder === facts.ownId && own.register.epoch === claim.epoch)
      return start(claim.epoch, 'FailedOver');
    return own.idleMs < SITE_TAKEOVER_MS ? STAY : take('own', own, claim.epoch);
  }
  const idleMs = Math.min(third.idleMs, own.idleMs);
  if (idleMs < SITE_TAKEOVER_MS) return STAY;
  if (!areArmed([third.register, own.register], state.peerId, state.epoch)) {
    return { type: 'stay', held: 'the home is silent, but it has not confirmed that all its nodes enforce the lease' };
  }
  return heldBack(facts, idleMs) ?? take('third', third, next);
}

/**
 * An administrator's command substitutes for a third site that does not answer, but does not override a lease that is
 * seen to be valid: the home's pods may have ended before the lease did, and would start again.
 */
function takeByCommand({ ownId, state, peer, registers }: Facts, start: (epoch: number) => Step): Step {
  if (!registers.own) return STAY;
  const sites = (['third', 'own'] as const).flatMap((site) => (registers[site] ? [{ site, ...registers[site] }] : []));
  const epoch = Math.max(
    Math.max(state.epoch, peer?.epoch ?? 0) + 1,
    ...sites.map(({ register }) => (register?.epoch ?? 0) + (register?.holder === ownId ? 0 : 1)),
  );
  const open = sites.filter(({ register }) => register?.holder !== ownId || register.epoch !== epoch);
  if (open.some(({ idleMs }) => idleMs < SITE_TAKEOVER_MS))
    return {
      type: 'stay',
      held: `the home's lease has not expired: it was renewed in the last ${SITE_TAKEOVER_MS / 1000} s`,
    };
  const reachable = open.find(({ site, isFailing }) => site === 'own' || !isFailing);
  return reachable ? take(reachable.site, reachable, epoch) : start(epoch);
}

/** Starting without the data, or with old data, would do more harm than waiting for an administrator. */
function heldBack({ state, dataAgeMs, maxDataAgeMs, isUnlinked }: Facts, silentMs: number): Step | undefined {
  if (isUnlinked) return { type: 'stay', held: 'the home has removed the link, and may still run the namespace' };
  const [blocker] = state.readiness?.blockers ?? (state.released ? [] : ['there is no copy of its data yet']);
  const ageMs = dataAgeMs - silentMs;
  const why = blocker ?? (ageMs > maxDataAgeMs ? `the copy was ${Math.round(ageMs / 1000)} s old by then` : undefined);
  return why === undefined ? undefined : { type: 'stay', held: `the home is silent, but ${why}` };
}
