/** Advances the ledger by one check: which problems begin to fire, which end, and which are effects of others. Pure. */
import { nodeDownKey } from '../../../api/problems/machines.js';
import { isClusterGroup, MINUTE_MS, type Problem } from '../../../api/problems/problem.js';
import { oneLine } from '../../../api/problems/text.js';
import { Causes, followAbsences, type Whereabouts } from './absences.js';
import { admit } from './admission.js';
import { LONG_PAUSE_MS } from './due.js';
import { elapsedMs, hasFired, type Absence, type Alert, type Ledger, type Notified } from './ledger.js';

/** A pending problem that returns within this time continues its wait, so that one that comes and goes is sent. */
const FORGET_MS = 5 * MINUTE_MS;
/** How long a problem must be gone before it ends, by how often it has ended lately. */
const END_MS = [1, 5, 30, 60].map((minutes) => minutes * MINUTE_MS);
/** How long an ended alert is kept: to recognise flapping, or while a receiver is still owed a message. */
const KEEP_MS = 4 * 60 * MINUTE_MS;
const OWED_MS = 24 * 60 * MINUTE_MS;
/** The most ended alerts of the cluster, of all namespaces, and of one group of a namespace. */
const MAX_ENDED = { cluster: 100, namespaces: 400, group: 40 };
const MAX_EFFECTS = 20;
/** This notice announces a loss that can still be prevented, so it never waits for the message about its machine. */
const URGENT_NOTICE = 'TrashAtRisk';

export interface Check extends Whereabouts {
  readonly nowMs: number;
  /** The names of the registered peers that are not in this part of the cluster. */
  readonly missing: readonly string[];
  /** The ids of the receivers of messages. */
  readonly receivers: readonly string[];
}

export interface Advanced {
  readonly ledger: Ledger;
  /** The present problems of the open alerts, by key. The ledger does not keep their text. */
  readonly details: ReadonlyMap<string, Problem>;
}

type Effect = readonly [cause: Absence, effect: Problem];

export function advance(before: Ledger, check: Check): Advanced {
  const { nowMs } = check;
  const absences = followAbsences(before.absences, check, nowMs);
  const causes = new Causes(absences, check.missing, nowMs);
  const known = new Map(before.open.map((alert) => [alert.key, alert]));
  const effects: Effect[] = [];
  const own = new Map<string, Problem>();
  for (const problem of check.problems) {
    const last = known.get(problem.key);
    // What was reported before the node left is not resolved by its leaving.
    const hasOwnMessage = last !== undefined && hasFired(last);
    const cause = hasOwnMessage ? undefined : causes.certain(problem);
    if (cause) effects.push([cause, problem]);
    else if (!hasOwnMessage && causes.isPlanned(problem)) known.delete(problem.key);
    // Of several problems of one workload, the worst comes first.
    else if (own.get(problem.key)?.isEarly ?? true) own.set(problem.key, problem);
  }
  const isExpected = (problem: Problem) => problem.isEarly === true || causes.likely(problem, nowMs) !== undefined;
  const details = new Map(admit([...own.values()], (key) => known.has(key), isExpected).map((one) => [one.key, one]));
  const open = new Map<string, Alert>();
  for (const [key, problem] of details) {
    const last = known.get(key);
    const cause = last && hasFired(last) ? undefined : causes.likely(problem, last?.sinceMs ?? nowMs);
    if (cause) effects.push([cause, problem]);
    open.set(key, seen(last, problem, !cause && !problem.isEarly, nowMs));
  }
  for (const alert of stillAbsent([...known.values()], details, nowMs)) open.set(alert.key, alert);
  fire(open, details, nowMs);
  effects.push(...foldNotices(open, details, causes, nowMs));
  addEffects(open, absences, effects);
  const owed = [...open.values()].map((alert) => forReceivers(alert, check.receivers, alert.goneMs === undefined));
  const ending = endsOf(owed, before.ended, nowMs);
  const ended = [...before.ended.map((alert) => forReceivers(alert, check.receivers, false)), ...ending];
  return {
    ledger: { open: owed.filter((alert) => !ending.has(alert)), ended: kept(ended, nowMs), absences },
    details,
  };
}

function seen(last: Alert | undefined, problem: Problem, counts: boolean, nowMs: number): Alert {
  const { key, group, rule, about, title, severity, isNotice, edition } = problem;
  // The time in which the problem was gone does not count.
  const pausedMs = Math.max(0, nowMs - (last?.goneMs ?? nowMs));
  const resumedMs = last?.countFromMs === undefined ? nowMs : last.countFromMs + pausedMs;
  // A warning that becomes critical is news once, and then stays critical.
  const isWorse = last?.severity === 'warning' && severity === 'critical' && counts;
  const told = Object.entries(last?.told ?? {}).map(([id, was]): [string, Notified] => [
    id,
    isWorse || last?.edition !== edition ? { ...was, state: 'nothing' } : was,
  ]);
  return {
    ...(last ?? { sinceMs: nowMs }),
    told: Object.fromEntries(told),
    key,
    group,
    rule,
    about,
    title,
    severity: last && hasFired(last) && !isWorse ? last.severity : severity,
    isNotice,
    edition,
    goneMs: undefined,
    countFromMs: counts ? resumedMs : undefined,
  };
}

/** Returns the alerts that were not seen in this check and are still followed. */
function stillAbsent(known: readonly Alert[], present: ReadonlyMap<string, Problem>, nowMs: number): Alert[] {
  const absent = known
    .filter(({ key }) => !present.has(key))
    .map((alert) => ({ ...alert, goneMs: alert.goneMs ?? nowMs }));
  const pending = absent.filter((alert) => !hasFired(alert) && elapsedMs(alert.goneMs, nowMs) < FORGET_MS);
  return [...newest(pending), ...absent.filter(hasFired)];
}

/** Returns those that are due. In a group that has one, those that are half due join it, to share its message. */
function together(alerts: readonly Alert[], progressOf: (alert: Alert) => number): Alert[] {
  const groups = new Set(alerts.filter((alert) => progressOf(alert) >= 1).map(({ group }) => group));
  return alerts.filter((alert) => groups.has(alert.group) && progressOf(alert) >= 0.5);
}

function fire(open: Map<string, Alert>, details: ReadonlyMap<string, Problem>, nowMs: number): void {
  const pending = [...open.values()].filter((alert) => !hasFired(alert) && !alert.isNotice);
  const progressOf = ({ key, countFromMs }: Alert) => {
    const afterMs = details.get(key)?.afterMs;
    if (afterMs === undefined || countFromMs === undefined) return 0;
    return afterMs === 0 ? 1 : elapsedMs(countFromMs, nowMs) / afterMs;
  };
  for (const alert of together(pending, progressOf)) open.set(alert.key, { ...alert, firedMs: nowMs });
}

/**
 * A notice joins the message about its machine if one is about to be sent, and otherwise fires by itself. It does so
 * during maintenance too, because an orderly shutdown loses no data.
 */
function foldNotices(open: Map<string, Alert>, details: ReadonlyMap<string, Problem>, causes: Causes, nowMs: number) {
  const effects: Effect[] = [];
  for (const alert of open.values()) {
    const problem = details.get(alert.key);
    if (!problem?.isNotice || hasFired(alert)) continue;
    const machines = (problem.rule === URGENT_NOTICE ? [] : causes.around(problem)).flatMap((absence) => {
      const machine = open.get(nodeDownKey(absence.node));
      return machine ? [{ absence, ...machine }] : [];
    });
    const carrier = machines.find(
      ({ firedMs, goneMs }) => firedMs === nowMs || (firedMs !== undefined && goneMs !== undefined),
    );
    const isAwaited = machines.some(({ firedMs, goneMs }) => firedMs === undefined && goneMs === undefined);
    if (carrier) effects.push([carrier.absence, problem]);
    else if (isAwaited || elapsedMs(alert.sinceMs, nowMs) < problem.afterMs) continue;
    open.set(alert.key, { ...alert, firedMs: nowMs, isFolded: carrier !== undefined });
  }
  return effects;
}

function addEffects(open: Map<string, Alert>, absences: readonly Absence[], effects: readonly Effect[]): void {
  const byCause = Map.groupBy(effects, ([cause]) => cause);
  for (const absence of absences) {
    const machine = open.get(nodeDownKey(absence.node));
    if (!machine) continue;
    const found = inTurns((byCause.get(absence) ?? []).map(([, effect]) => effect));
    const notices = found.filter(({ isNotice }) => isNotice);
    // New notices come before the effects that are known, because they are sent only once.
    const lines = new Map([
      ...absence.held.map((line, i) => [`held/${i}`, line] as const),
      ...notices.map(({ key, title, cause }) => [key, oneLine(`${title}: ${cause}`, 400)] as const),
      ...Object.entries(machine.effects ?? {}),
      ...found.filter(({ isNotice }) => !isNotice).map(({ key, title }) => [key, title] as const),
    ]);
    const shown = [...lines].filter(([key]) => key !== 'more');
    const more = shown.length > MAX_EFFECTS || lines.has('more') ? { more: 'The Events show more effects.' } : {};
    open.set(machine.key, { ...machine, effects: { ...Object.fromEntries(shown.slice(0, MAX_EFFECTS)), ...more } });
  }
}

/** Returns the first of each namespace, then the second of each, and so on. */
const inTurns = (problems: readonly Problem[]): Problem[] =>
  [...Map.groupBy(problems, ({ about }) => about.namespace).values()]
    .flatMap((own) => own.map((problem, turn) => ({ problem, turn })))
    .sort((a, b) => a.turn - b.turn)
    .map(({ problem }) => problem);

/** Drops the receivers that were removed. A new receiver is owed what fires now, and nothing from the past. */
function forReceivers(alert: Alert, receivers: readonly string[], isPresent: boolean): Alert {
  const isOwed = isPresent && hasFired(alert) && !alert.isFolded;
  const told = receivers.flatMap((id) => {
    const last = alert.told[id] ?? (isOwed ? ({ state: 'nothing', atMs: 0 } as const) : undefined);
    return last ? [[id, last] as const] : [];
  });
  return { ...alert, told: Object.fromEntries(told) };
}

function endsOf(open: readonly Alert[], ended: readonly Alert[], nowMs: number): Set<Alert> {
  const earlier = Map.groupBy(ended, ({ key }) => key);
  const gone = open.filter((alert) => hasFired(alert) && alert.goneMs !== undefined);
  const due = together(gone, ({ key, goneMs = nowMs }) => {
    const flaps = Math.min(earlier.get(key)?.length ?? 0, END_MS.length - 1);
    return elapsedMs(goneMs, nowMs) / (END_MS[flaps] ?? 1);
  });
  const waiting = new Set(newest(gone));
  return new Set([...due, ...gone.filter((alert) => !waiting.has(alert))]);
}

function kept(ended: readonly Alert[], nowMs: number): Alert[] {
  return newest(
    ended.filter(({ told, isNotice, goneMs = nowMs }) => {
      const isOwed = Object.values(told).some(({ state }) => (isNotice ? state === 'nothing' : state !== 'resolved'));
      if (isOwed || !isNotice) return elapsedMs(goneMs, nowMs) < (isOwed ? OWED_MS : KEEP_MS);
      // The pause of its group counts from the time at which it was sent.
      return Object.values(told).some(({ atMs }) => elapsedMs(atMs, nowMs) < LONG_PAUSE_MS);
    }),
  );
}

/** Bounds alerts whose problems are gone, of which those with ever new names would otherwise pile up. */
function newest(alerts: readonly Alert[]): Alert[] {
  const byAge = alerts.toSorted((a, b) => (a.goneMs ?? 0) - (b.goneMs ?? 0));
  const groups = [...Map.groupBy(byAge, ({ group }) => group)];
  const ofCluster = groups.flatMap(([group, all]) => (isClusterGroup(group) ? all.slice(-MAX_ENDED.cluster) : []));
  const ofNamespaces = groups.flatMap(([group, all]) => (isClusterGroup(group) ? [] : all.slice(-MAX_ENDED.group)));
  const left = new Set(ofNamespaces);
  return [...ofCluster, ...byAge.filter((alert) => left.has(alert)).slice(-MAX_ENDED.namespaces)];
}
