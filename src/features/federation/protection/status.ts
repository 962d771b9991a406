/** The status of a Protection, from what its controller knows. Pure. */
import { withCondition } from '../../../api/conditions.js';
import {
  MODE_NOT_CHOSEN,
  roleOf,
  SERVING,
  STANDBY_READY,
  type MoveRequest,
  type ProtectionCondition,
  type ProtectionStatus,
} from '../../../api/federation/protection.js';
import { lineOf, linesOf, type Report } from './messages.js';
import type { Readiness, State } from './state.js';

/** Problems that a condition spells out. */
const MAX_NAMED = 5;

export interface StatusFacts {
  readonly state: State;
  readonly request: MoveRequest | undefined;
  readonly peer: Report | undefined;
  /** The standby's own, or what it last reported. */
  readonly readiness: Readiness | undefined;
  readonly dataAgeMs: number;
  readonly maxDataAgeMs: number;
  readonly volumesMayDiverge: boolean;
  /** Why the other cluster, the third site or the nodes cannot be counted on. */
  readonly troubles: readonly string[];
  /** What the phase waits for, or why its work failed. */
  readonly waiting: string | undefined;
  readonly isPermitted: boolean;
  readonly refused: readonly string[];
  readonly leftBehind: readonly string[];
}

type Condition = Omit<ProtectionCondition, 'lastTransitionTime'>;

function summary(lines: readonly string[]): string {
  const more = lines.length > MAX_NAMED ? [`and ${lines.length - MAX_NAMED} more`] : [];
  return [...lines.slice(0, MAX_NAMED).map(lineOf), ...more].join('; ');
}

function serving({ state, peer, waiting, isPermitted, refused }: StatusFacts): Condition {
  const no = (reason: string, message: string): Condition => ({ type: SERVING, status: 'False', reason, message });
  const isLeaving = peer?.phase === 'Stopping' || peer?.phase === 'HandingOver';
  if (state.released || (state.phase === 'Dormant' && peer?.phase === 'Starting')) {
    return no('HandedOver', lineOf(waiting ?? 'the other cluster is starting the namespace'));
  }
  if (state.phase === 'Dormant')
    return no('Dormant', lineOf(waiting ?? `the other cluster is ${isLeaving ? 'handing over' : 'the home'}`));
  if (state.phase !== 'Active') return no(state.phase, lineOf(waiting ?? 'in progress'));
  if (!isPermitted)
    return no('Fenced', 'pods may not run until the standby or the third site confirms that this cluster is the home');
  const notes = [...(waiting === undefined ? [] : [waiting]), ...refused.map((text) => `cannot create ${text}`)];
  const reason = refused.length > 0 ? 'ObjectsRefused' : 'Active';
  return { type: SERVING, status: 'True', reason, message: summary(['this cluster is the home', ...notes]) };
}

const CHOOSE_A_MODE =
  'it has volumes, so it fails over only on command: protect it anew with --exclusive, or run "skein protect" with --available';

function standbyReady(facts: StatusFacts): Condition {
  const { state, readiness, troubles, dataAgeMs, maxDataAgeMs, volumesMayDiverge } = facts;
  const no = (reason: string, lines: readonly string[]): Condition => ({
    type: STANDBY_READY,
    status: 'False',
    reason,
    message: summary(lines),
  });
  const { blockers = [], problems = [] } = readiness ?? {};
  const age = `data ${Math.round(dataAgeMs / 1000)} s old`;
  if (troubles.length > 0) return no('Unavailable', [...troubles, ...blockers, ...problems]);
  if (state.phase !== 'Active' && state.phase !== 'Dormant') return no('Moving', ['the namespace is moving']);
  if (!readiness) return no('Copying', ['the first copy is being made']);
  if (blockers.length > 0) return no('DataMissing', [...blockers, ...problems]);
  if (dataAgeMs > maxDataAgeMs) return no('DataTooOld', [age, ...problems]);
  if (problems.length > 0) return no('WouldFail', problems);
  if (state.mode === 'Available' && readiness.snapshots.length > 0 && !volumesMayDiverge)
    return no(MODE_NOT_CHOSEN, [CHOOSE_A_MODE]);
  const how = state.mode === 'Exclusive' && state.witnessId === undefined ? ' on command' : '';
  return { type: STANDBY_READY, status: 'True', reason: 'Ready', message: `ready to take over${how}, ${age}` };
}

export function statusOf(facts: StatusFacts, before: ProtectionStatus | undefined, nowMs: number): ProtectionStatus {
  const { state, readiness, dataAgeMs, leftBehind, request } = facts;
  return {
    role: roleOf(state.phase),
    phase: state.phase,
    epoch: state.epoch,
    ...(readiness ? { dataAgeSeconds: Math.round(dataAgeMs / 1000) } : {}),
    ...(request ? { observedMove: request.id } : {}),
    ...(leftBehind.length > 0 ? { leftBehind: linesOf(leftBehind) } : {}),
    conditions: [serving(facts), standbyReady(facts)].reduce<ProtectionCondition[]>(
      (all, next) => withCondition(all, next, nowMs),
      [...(before?.conditions ?? [])],
    ),
  };
}
