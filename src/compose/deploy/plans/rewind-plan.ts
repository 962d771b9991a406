/** Which point each claim returns to, and what the user is told beforehand. Pure. */
import type { KubeObject } from '../../../api/object.js';
import { CAUSE_TEXTS, pointText, versionMark } from '../../../api/storage/points.js';
import type { ClaimPoints, ListedPoint, RewindTarget } from '../../../api/storage/points.js';
import { claimsOf, serviceOf, storageOf } from './changes.js';
import { isWorkload } from '../project-client.js';
import { isSameTemplate, type Version } from '../versions/versions.js';

export type Moment =
  /** The last instant until then of which every claim has a point. */
  | { readonly type: 'time'; readonly atMs: number }
  /** Just before the last rewind. */
  | { readonly type: 'undo' }
  /** Exactly this point. */
  | { readonly type: 'point'; readonly atMs: number }
  /** The last instant at which the version with this mark ran. */
  | { readonly type: 'version'; readonly mark: string };

export interface Choice {
  readonly targets: readonly RewindTarget[];
  readonly refusals: readonly string[];
  /** About the data that stays as it is, and about instants that differ. */
  readonly warnings: readonly string[];
}

/** The mark of the recorded version that is deployed and nothing else, or an empty one. */
export function deployedMark(last: Version | undefined, existing: readonly KubeObject[]): string {
  const live = existing.filter((one) => isWorkload(one) && !last?.others.includes(serviceOf(one)));
  const isIn = (one: KubeObject, others: readonly KubeObject[]) => others.some((other) => isSameTemplate(one, other));
  const recorded = last?.services.map(({ workload }) => workload) ?? [];
  const isDeployed = recorded.every((one) => isIn(one, live)) && live.every((one) => isIn(one, recorded));
  return last && isDeployed ? versionMark(last.time) : '';
}

const ELSEWHERE = 'is not on its machine: try again in a minute, or see skein volume trash list';

/** The points of one place are taken together. */
const placeOf = ({ claim, node, isShared }: ClaimPoints) => (isShared ? `/${claim}` : node);
const has = ({ points }: ClaimPoints, instant: number) => points.some(({ atMs }) => atMs === instant);
const isExpected = ({ createdMs, points, refusal, isCopy }: ClaimPoints, instant: number) =>
  createdMs <= instant && (points.length > 0 || isCopy === true || refusal === undefined);
const isWhole = (claims: readonly ClaimPoints[], instant: number) =>
  claims.every((one) => has(one, instant) || !isExpected(one, instant));
const newestFirst = (points: readonly Pick<ListedPoint, 'atMs'>[]) =>
  [...new Set(points.map(({ atMs }) => atMs))].sort((a, b) => b - a);

/**
 * The time of the point that the claim gets for an instant. Each machine takes its scheduled points by itself, and none
 * while its volumes are idle, so its last ones until then count.
 */
function timeFor(claim: ClaimPoints, claims: readonly ClaimPoints[], instant: number): number | undefined {
  if (has(claim, instant)) return instant;
  const own = claims.filter((one) => placeOf(one) === placeOf(claim));
  const isScheduled = claims.some(({ points }) =>
    points.some(({ atMs, cause }) => atMs === instant && cause === 'scheduled'),
  );
  if (!isScheduled || own.some((one) => has(one, instant))) return undefined;
  return newestFirst(claim.points).find((atMs) => atMs < instant && isWhole(own, atMs));
}

/** The instants that the moment may mean, the best first. */
function instantsOf(claims: readonly ClaimPoints[], moment: Moment): number[] {
  function fits({ atMs, cause, version }: ListedPoint): boolean {
    if (moment.type === 'undo') return cause === 'rewind';
    if (moment.type === 'version') return version === moment.mark;
    return moment.type === 'time' ? atMs <= moment.atMs : atMs === moment.atMs;
  }
  const rewinds = claims.flatMap(({ rewoundMs: atMs }) => (moment.type === 'undo' && atMs ? { atMs } : []));
  return newestFirst([...rewinds, ...claims.flatMap(({ points }) => points.filter(fits))]);
}

function absenceText(claims: readonly ClaimPoints[], moment: Moment): string {
  if (moment.type === 'undo') return 'there is no rewind to undo';
  if (moment.type === 'version')
    return 'no point is from the end of that version; see skein volume points, and run skein rollback and skein rewind';
  if (moment.type === 'point') return `the point ${pointText(moment.atMs)} is gone; see skein volume points`;
  const times = claims.flatMap(({ points }) => points.map(({ atMs }) => atMs));
  if (times.length === 0) return 'there are no points yet; see skein volume points';
  return `no point is that old: the oldest is ${pointText(Math.min(...times))}`;
}

/**
 * A claim that should have the point but lacks it stops the rewind, because its data would not match the others'. An
 * undo leaves alone the claims that the rewind did not touch.
 */
export function choosePoints(claims: readonly ClaimPoints[], moment: Moment, isNamed: boolean): Choice {
  const unknown = claims.filter(({ isUnknown }) => isUnknown);
  const refusals = unknown.map(({ claim, refusal }) => `the points of the volume ${claim} are not known: ${refusal}`);
  const [newest, ...older] = instantsOf(claims, moment);
  const isShared = (atMs: number) => claims.every((one) => !isExpected(one, atMs) || timeFor(one, claims, atMs));
  const instant =
    newest === undefined || moment.type !== 'time' ? newest : ([newest, ...older].find(isShared) ?? newest);
  if (refusals.length > 0) return { targets: [], refusals, warnings: [] };
  const lacks = claims.flatMap(({ claim, refusal }) =>
    refusal ? `the volume ${claim} gets no points: ${refusal}` : [],
  );
  if (instant === undefined) return { targets: [], refusals: [absenceText(claims, moment), ...lacks], warnings: [] };
  const targets: RewindTarget[] = [];
  const skipped = `the point ${pointText(newest ?? 0)} is not of all volumes, so an earlier one is used`;
  const warnings = instant === newest ? [] : [`${skipped}; to rewind only some volumes, name them`];
  for (const one of claims) {
    const { claim, uid, createdMs, refusal } = one;
    const toMs = timeFor(one, claims, instant);
    const why = createdMs > instant ? 'it did not exist then' : isExpected(one, instant) ? undefined : refusal;
    if (toMs !== undefined) targets.push({ claim, uid, toMs, ...(one.isCopy && { isCopy: true }) });
    else if (moment.type === 'undo') {
      if (one.rewoundMs === instant) refusals.push(`the data that the rewind of ${claim} replaced ${ELSEWHERE}`);
    } else if (why !== undefined && !isNamed) warnings.push(`the volume ${claim} stays as it is: ${why}`);
    else {
      const advice = isNamed ? '' : '; to rewind only some volumes, name them in skein rewind';
      refusals.push(`the volume ${claim} has no point of ${pointText(instant)}${advice}`);
    }
  }
  return { targets, refusals, warnings: [...warnings, ...instantWarnings(claims.filter(isAmong(targets)))] };
}

const isAmong = (targets: readonly RewindTarget[]) => (one: ClaimPoints) => targets.some(({ uid }) => uid === one.uid);

export function instantWarnings(claims: readonly ClaimPoints[]): string[] {
  const places = new Set(claims.map(placeOf));
  if (places.size < 2) return [];
  const names = claims.map(({ claim }) => claim).join(', ');
  return [`the points of ${names} are not of one instant, because they are on several machines or shared over NFS`];
}

/** What the workloads write to that is no claim. */
export function pathWarnings(workloads: readonly KubeObject[]): string[] {
  const paths = workloads.flatMap((one) => storageOf(one).filter((name) => !claimsOf(one).includes(name)));
  return [...new Set(paths)].map((path) => `the path ${path} stays as it is: paths of machines have no points`);
}

function spanText(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1000));
  if (seconds < 120) return `${seconds} s`;
  return seconds < 7_200 ? `${Math.round(seconds / 60)} min` : `${Math.round(seconds / 360) / 10} h`;
}

export function discardLines(targets: readonly RewindTarget[], claims: readonly ClaimPoints[], nowMs: number) {
  return targets.map(({ claim, uid, toMs }) => {
    const point = claims.find((one) => one.uid === uid)?.points.find(({ atMs }) => atMs === toMs);
    const cause = point ? ` (${CAUSE_TEXTS[point.cause]})` : '';
    return `rewind volume ${claim} to ${pointText(toMs)}${cause}: this discards the writes of the last ${spanText(nowMs - toMs)}`;
  });
}
