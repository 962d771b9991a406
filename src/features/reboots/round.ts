/**
 * The state machine of a round of reboots. Pure. The phase is that of the first machine in the queue.
 *
 * | phase | the node | goes on when | to | fails after, as |
 * |---|---|---|---|---|
 * | `waiting` | is untouched | the cluster can spare it | `draining` | 1 h, `CannotBeSpared` |
 * | `draining` | is cordoned and marked | its pods have left | `rebooting` | 10 min, `DrainBlocked` |
 * | `rebooting` | runs the command | it is ready in a new boot | `settling` | 15 min, `NotRebooted` or `NotReturned` |
 * | `settling` | is only marked | its pods are ready again | `waiting` or `done` | 10 min, `PodsNotReady` |
 *
 * The time of `draining` begins again for as long as a final copy advances.
 *
 * `settling` lasts at least 20 s. A command that fails ends the round at once, as `CommandFailed`; one that is withheld
 * because the cluster can no longer spare the machine ends it after 7 min, as `CannotBeSpared`. A machine that has
 * booted by itself since the request is not rebooted.
 *
 * A cancellation ends `waiting` and `draining` at once, and no command is sent after it. So that no other round
 * overlaps with a reboot, the machine keeps its turn until it is back, or has shown for 2 min that it got no command.
 */
import { oneLine } from '../../api/problems/text.js';
import type { RebootFailure } from '../../api/skein/reboots.js';
import { isReady } from '../../api/readiness.js';
import type { ResultOf } from '../../client/node-calls/calls.js';
import { nodeNamed, type ClusterState } from './cluster-state.js';
import { planDrain, type Drain } from './drain.js';
import { isActive, type Round, type Target } from './record.js';
import { readyPodsOn, unreadyPodsOn, unrecovered } from './recovery.js';
import { checkDrain, isSendingFinalCopy, type DrainCheck } from './drain-check.js';

const MINUTE = 60_000;
/** How long each phase may last, in milliseconds. */
export const LIMITS_MS = { waiting: 60 * MINUTE, draining: 10 * MINUTE, rebooting: 15 * MINUTE, settling: 10 * MINUTE };
/** Until a node has been back for this long, the status of its pods may date from before the boot. */
const MIN_SETTLING_MS = 20_000;
/** The command is sent only in this first part of `rebooting`, so that the machine has the rest to return. */
export const COMMAND_PERIOD_MS = 5 * MINUTE;
/** How long a round that accepts downtime waits for copies of volumes. */
export const COPIES_PATIENCE_MS = 5 * MINUTE;
/**
 * A coordinator gives up on an absent machine only after it has watched for this long. It may have just booted itself,
 * or have a wrong clock, and a command that its predecessor sent may still be valid.
 */
export const WATCH_MS = 2 * MINUTE;
/** The state names at most this many of the things that it waits for. */
const MAX_NAMED = 10;

export type MachineState = ResultOf<'reboot.state'>;

export interface Observed {
  readonly cluster: ClusterState;
  /** The answer of the machine whose turn it is, if it gave one. */
  readonly machine: MachineState | undefined;
  /** How long this coordinator has watched the machine in this phase, by its monotonic clock. */
  readonly watchedMs: number;
  readonly refusals: ReadonlyMap<string, string>;
}

export interface Step {
  readonly round: Round;
  readonly drain?: Drain;
  /** The machine is to run its reboot command now. */
  readonly reboot?: true;
}

/** The lines quote users' text, such as the name in an owner reference. */
export const named = (lines: readonly string[]): string[] => [
  ...lines.slice(0, MAX_NAMED).map((line) => oneLine(line, 1_000)),
  ...(lines.length > MAX_NAMED ? [`${lines.length - MAX_NAMED} more`] : []),
];

const enter = (round: Round, phase: Round['phase'], sinceMs: number): Round => ({
  ...round,
  phase,
  sinceMs,
  waitingFor: [],
});

const waits = (round: Round, waitingFor: readonly string[]): Round => ({ ...round, waitingFor: named(waitingFor) });

/** Passes the turn on. A node that was deleted does not count as rebooted. */
function advance(round: Round, { node }: Target, isRebooted: boolean, nowMs: number): Round {
  const queue = round.queue.slice(1);
  const { readyBefore: _, withheldFor: __, ...rest } = round;
  const next = {
    ...rest,
    queue,
    rebooted: isRebooted ? [...round.rebooted, node] : round.rebooted,
    failures: round.failures.filter((failure) => failure.node !== node),
  };
  return enter(next, round.isCancelled ? 'cancelled' : queue.length > 0 ? 'waiting' : 'done', nowMs);
}

function fail(round: Round, failure: RebootFailure, nowMs: number): Step {
  const failures = [...round.failures.filter(({ node }) => node !== failure.node), failure];
  return { round: enter({ ...round, failures }, 'failed', nowMs) };
}

/** Returns everything that keeps the machine from going down now. */
export function obstaclesOf(check: DrainCheck, allowDowntime: boolean, waitsForCopies: boolean): string[] {
  return [
    ...check.blockers,
    ...(waitsForCopies || !allowDowntime ? check.copies : []),
    ...(allowDowntime ? [] : check.downtime.map((text) => `a way to avoid downtime (${text})`)),
  ];
}

const isBack = ({ cluster, machine }: Observed, node: string) =>
  machine !== undefined &&
  isReady(nodeNamed(cluster, node)) &&
  cluster.peers.every(({ name, isPresent }) => name !== node || isPresent);

const toBeReady = (pods: readonly string[]) => pods.map((key) => `pod ${key} to be ready`);

const retry = (node: string) => `run \`skein reboot ${node}\` again, or \`skein reboot --cancel\` to dismiss this`;

function waiting(round: Round, target: Target, observed: Observed): Step {
  const { node, boot } = target;
  const { cluster, machine } = observed;
  const { nowMs } = cluster;
  const elapsedMs = nowMs - round.sinceMs;
  if (isBack(observed, node) && machine?.boot !== boot) {
    // It is not known which pods were ready before this boot, so one that stays unready is no failure.
    const starting = elapsedMs < LIMITS_MS.settling ? unreadyPodsOn(cluster, node) : [];
    return { round: starting.length > 0 ? waits(round, toBeReady(starting)) : advance(round, target, true, nowMs) };
  }
  if (elapsedMs >= LIMITS_MS.waiting) {
    const cause = round.waitingFor.join('; ') || 'a majority of the peers';
    const message = `The reboot of ${node} was given up after waiting an hour for ${cause}. Fix that and ${retry(node)}`;
    return fail(round, { node, reason: 'CannotBeSpared', message }, nowMs);
  }
  const obstacles = [
    ...(isBack(observed, node) ? [] : [`node ${node} to be ready`]),
    ...obstaclesOf(checkDrain(cluster, node), round.allowDowntime, elapsedMs < COPIES_PATIENCE_MS),
  ];
  if (obstacles.length > 0) return { round: waits(round, obstacles) };
  return { round: enter({ ...round, readyBefore: readyPodsOn(cluster, node) }, 'draining', nowMs) };
}

function draining(round: Round, { node, boot }: Target, observed: Observed): Step {
  const { cluster, machine, refusals } = observed;
  const { nowMs } = cluster;
  const { allowDowntime, readyBefore = [] } = round;
  const elapsedMs = nowMs - round.sinceMs;
  if (machine && machine.boot !== boot) return { round: enter(round, 'rebooting', nowMs) };
  const stalledMs = nowMs - Math.max(round.sinceMs, round.advancedMs ?? 0);
  if (stalledMs >= MINUTE && isSendingFinalCopy(cluster, node)) return { round: { ...round, advancedMs: nowMs } };
  if (stalledMs >= LIMITS_MS.draining) {
    const cause = round.waitingFor.join('; ') || 'a majority of the peers';
    const what = `The drain of ${node} was given up after 10 minutes, and the machine was not rebooted`;
    const message = `${what}. It was waiting for ${cause}. Fix that and ${retry(node)}`;
    return fail(round, { node, reason: 'DrainBlocked', message }, nowMs);
  }
  const check = checkDrain(cluster, node);
  const obstacles = [
    ...(isBack(observed, node) ? [] : [`node ${node} to be ready`]),
    ...(nodeNamed(cluster, node)?.spec?.unschedulable ? [] : [`node ${node} to be cordoned`]),
    ...obstaclesOf(check, allowDowntime, false),
  ];
  if (obstacles.length > 0) return { round: waits(round, obstacles) };
  const drain = planDrain(cluster, check, { node, elapsedMs, allowDowntime, refusals, readyBefore });
  const left = [...drain.waitingFor, ...(stalledMs < COPIES_PATIENCE_MS ? check.copies : [])];
  if (left.length > 0) return { round: waits(round, left), drain };
  return { round: enter({ ...round, readyBefore: readyPodsOn(cluster, node, readyBefore) }, 'rebooting', nowMs) };
}

/** The part of `rebooting` in which the machine runs the same boot and knows of no command. */
function commanding(round: Round, node: string, { cluster, watchedMs }: Observed): Step {
  const { nowMs } = cluster;
  const elapsedMs = nowMs - round.sinceMs;
  const hasWatched = watchedMs >= WATCH_MS;
  const { withheldFor, ...unhindered } = round;
  if (round.isCancelled)
    return { round: hasWatched ? enter(round, 'cancelled', nowMs) : waits(round, ['any command under way to expire']) };
  if (elapsedMs < COMMAND_PERIOD_MS) {
    // Another machine may have failed since the drain ended.
    const obstacles = obstaclesOf(checkDrain(cluster, node), round.allowDowntime, false);
    if (obstacles.length > 0) return { round: waits({ ...round, withheldFor: named(obstacles) }, obstacles) };
    return { round: waits(unhindered, [`node ${node} to shut down`]), reboot: true };
  }
  if (hasWatched && withheldFor && elapsedMs >= COMMAND_PERIOD_MS + WATCH_MS) {
    const cause = `Node ${node} was drained but not rebooted, because the round was waiting for ${withheldFor.join('; ')}`;
    return fail(round, { node, reason: 'CannotBeSpared', message: `${cause}. Fix that and ${retry(node)}` }, nowMs);
  }
  if (hasWatched && elapsedMs >= LIMITS_MS.rebooting) {
    const cause = `Node ${node} has not rebooted within 15 minutes of its drain, and its agent knows of no command`;
    const message = `${cause}. Check \`systemd-inhibit --list\`, \`skein status\` and \`journalctl -u skein\`, and ${retry(node)}`;
    return fail(round, { node, reason: 'NotRebooted', message }, nowMs);
  }
  return { round };
}

function rebooting(round: Round, { node, boot }: Target, observed: Observed): Step {
  const { cluster, machine, watchedMs } = observed;
  const { nowMs } = cluster;
  const elapsedMs = nowMs - round.sinceMs;
  const isSameBoot = machine?.boot === boot;
  if (!isSameBoot && isBack(observed, node)) return { round: enter(round, 'settling', nowMs) };
  const attempt = isSameBoot && machine.attempt?.round === round.id ? machine.attempt : undefined;
  if (isSameBoot && !attempt) return commanding(round, node, observed);
  if (attempt?.failure !== undefined) {
    const cause = `The reboot command of ${node} failed: ${attempt.failure.slice(0, 500)}`;
    const message = `${cause}. Check its setting rebootCommand and ${retry(node)}`;
    return fail(round, { node, reason: 'CommandFailed', message }, nowMs);
  }
  if (elapsedMs >= LIMITS_MS.rebooting && watchedMs >= WATCH_MS) {
    if (isSameBoot) {
      const cause = `Node ${node} has not rebooted within 15 minutes of its drain`;
      const message = `${cause}. Check its setting rebootCommand and \`journalctl -u skein\`, and ${retry(node)}`;
      return fail(round, { node, reason: 'NotRebooted', message }, nowMs);
    }
    const cause = `Node ${node} is not ready 15 minutes after its reboot began, so no other machine is rebooted`;
    const fix = "Look at the machine's console, and run `skein reboot --cancel` when it is repaired";
    return fail(round, { node, reason: 'NotReturned', message: `${cause}. ${fix}` }, nowMs);
  }
  return { round: waits(round, [isSameBoot ? `node ${node} to shut down` : `node ${node} to return`]) };
}

function settling(round: Round, target: Target, { cluster, watchedMs }: Observed): Step {
  const { node } = target;
  const { nowMs } = cluster;
  const pods = round.isCancelled ? [] : unrecovered(cluster, round.readyBefore);
  if (pods.length === 0 && watchedMs >= MIN_SETTLING_MS) return { round: advance(round, target, true, nowMs) };
  if (nowMs - round.sinceMs < LIMITS_MS.settling || watchedMs < WATCH_MS)
    return { round: waits(round, toBeReady(pods)) };
  const cause = `These pods are not ready 10 minutes after the reboot of ${node}: ${named(pods).join(', ')}`;
  const fix = 'No other machine is rebooted. Run `skein reboot --cancel` when they are repaired';
  return fail(round, { node, reason: 'PodsNotReady', message: `${cause}. ${fix}` }, nowMs);
}

/** Returns the next state of a round, and what to do in it. */
export function step(round: Round, observed: Observed): Step {
  const [target] = round.queue;
  if (!isActive(round) || !target) return { round };
  const { nowMs, peers } = observed.cluster;
  // A peer registers its Node again when that is deleted.
  if (!nodeNamed(observed.cluster, target.node) && !peers.some(({ name }) => name === target.node))
    return { round: advance(round, target, false, nowMs) };
  switch (round.phase) {
    case 'waiting':
      return waiting(round, target, observed);
    case 'draining':
      return draining(round, target, observed);
    case 'rebooting':
      return rebooting(round, target, observed);
    case 'settling':
      return settling(round, target, observed);
  }
}

export function beginRound(
  last: Round | undefined,
  request: Pick<Round, 'id' | 'automatic' | 'allowDowntime' | 'queue'>,
  cluster: ClusterState,
): Round {
  const { nowMs } = cluster;
  const failures = (last?.failures ?? []).filter(({ node }) => nodeNamed(cluster, node));
  return { ...request, startedMs: nowMs, rebooted: [], phase: 'waiting', sinceMs: nowMs, waitingFor: [], failures };
}

/** Cancels a round that is in progress, and dismisses all failures. */
export function cancelRound(round: Round, nowMs: number): Round {
  const dismissed = { ...round, failures: [] };
  if (!isActive(round)) return dismissed;
  const isUntouched = round.phase === 'waiting' || round.phase === 'draining';
  return isUntouched ? enter(dismissed, 'cancelled', nowMs) : { ...dismissed, isCancelled: true };
}
