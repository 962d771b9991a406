/**
 * Runs the backups and trial restores of each BackupSchedule, and removes what its retention lets go.
 *
 * Both sides of a network partition run this. Adding to a repository is safe from anywhere; only the side with a
 * majority creates one, makes complete backups, or removes anything.
 */
import { pollUntil } from '../../../base/poll.js';
import type { Stored } from '../../../api/object.js';
import { backupId, problemText, type Manifest, type Problem } from '../../../api/backups/catalog.js';
import {
  BackupError,
  BACKUPSCHEDULES,
  hasBackupCode,
  type BackupSchedule,
  type BackupScheduleStatus,
  type Run,
} from '../../../api/backups/resources.js';
import { acceptedBy, skippedClaims, unacceptedBy, unsavedText } from '../../../api/backups/summary.js';
import { counted, oneLine } from '../../../api/problems/text.js';
import { rfc3339 } from '../../../base/clock.js';
import { errorText } from '../../../base/log.js';
import { safeSuffix } from '../../../base/random.js';
import { watchProgress } from '../../../base/progress.js';
import type { Controller, ReconcileResult } from '../../../client/controller.js';
import type { Informer } from '../../../client/informer.js';
import type { OpenTarget } from './actions.js';
import { BackupRun } from './backup-run.js';
import { cleanUp, firstFew } from './clean-up.js';
import { objectController, type BackupControllerDeps } from './object-controller.js';
import { RENEWING_BYTES, RUN_DEADLINE_MS } from './retention.js';
import { planSchedule, type RunKind } from './schedule-plan.js';
import { writeStatus } from './status.js';

/** The check interval, which also bounds how late a clock jump is noticed. */
const LOOK_MS = 60_000;
const MAX_UNSAVED = 200;
const BUSY_MS = 1_000;
/** The longest wait for a majority that has just returned to count. */
const SETTLE_MS = 10_000;
const FIELD = { backup: 'lastRun', trial: 'lastTrial' } as const;
const REASON = { backup: 'Backup', trial: 'TrialRestore' } as const;

type Outcome = Pick<Run, 'result' | 'message' | 'backup' | 'warnings'> & {
  readonly status?: BackupScheduleStatus;
  /** It is incomplete although nothing has failed, so it is not retried. */
  readonly isLacking?: boolean;
};

const update = ({ client }: BackupControllerDeps, schedule: Stored<BackupSchedule>, status: BackupScheduleStatus) =>
  writeStatus(client, BACKUPSCHEDULES, schedule, status);

export function scheduleController(deps: BackupControllerDeps, informer: Informer<BackupSchedule>): Controller {
  const { clock } = deps;
  /** The URLs of the targets that a run is using. */
  const busy = new Set<string>();

  async function step(schedule: Stored<BackupSchedule>, signal: AbortSignal): Promise<ReconcileResult | void> {
    const next = planSchedule(schedule, clock.nowMs());
    switch (next.type) {
      case 'invalid':
        if (schedule.status?.invalid !== next.message)
          deps.events.event(schedule, 'Warning', 'InvalidSchedule', next.message);
        return update(deps, schedule, { invalid: next.message, nextTime: undefined });
      case 'interrupted':
        return finish(schedule, next.kind, next.run, { result: 'Failed', message: 'it was interrupted' });
      case 'start':
        // Pruning excludes all other work on a repository.
        if (busy.has(schedule.spec.target.url)) return { requeueAfterMs: BUSY_MS };
        return start(schedule, next.kind, next.request, signal);
      case 'wait': {
        const nextTime = Number.isFinite(next.backupAtMs) ? rfc3339(next.backupAtMs) : undefined;
        await update(deps, schedule, { invalid: undefined, nextTime });
        return { requeueAfterMs: Math.min(LOOK_MS, next.untilMs - clock.nowMs()) };
      }
    }
  }

  async function start(
    schedule: Stored<BackupSchedule>,
    kind: RunKind,
    request: string | undefined,
    stopped: AbortSignal,
  ) {
    const { url } = schedule.spec.target;
    const nowMs = clock.nowMs();
    const backup = kind === 'backup' ? backupId(nowMs, safeSuffix(deps.random)) : schedule.status?.lastGoodBackup;
    const run: Run = {
      startTime: rfc3339(nowMs),
      result: 'Running',
      failures: schedule.status?.[FIELD[kind]]?.failures ?? 0,
      ...(backup === undefined ? {} : { backup }),
      ...(request === undefined ? {} : { request }),
    };
    const abort = new AbortController();
    busy.add(url);
    const patience = { stallMs: RUN_DEADLINE_MS, leastBytes: RENEWING_BYTES, gauge: () => deps.actions.movedBytes() };
    const { end: cancel } = watchProgress(clock, patience, () =>
      abort.abort(new BackupError('it took longer than a day, with hardly any progress')),
    );
    try {
      await update(deps, schedule, { invalid: undefined, [FIELD[kind]]: run });
      const work = kind === 'backup' ? backUp : tryRestore;
      const outcome = await work(deps, schedule, run, AbortSignal.any([stopped, abort.signal])).catch(failed);
      stopped.throwIfAborted();
      await finish(schedule, kind, run, outcome);
    } finally {
      cancel();
      busy.delete(url);
    }
  }

  async function finish(
    schedule: Stored<BackupSchedule>,
    kind: RunKind,
    run: Run,
    { status, isLacking, ...outcome }: Outcome,
  ) {
    const isGood = outcome.result === 'Succeeded';
    const failures = isGood || isLacking ? 0 : (run.failures ?? 0) + 1;
    await update(deps, schedule, {
      ...status,
      [FIELD[kind]]: { ...run, ...outcome, endTime: rfc3339(clock.nowMs()), failures },
    });
    const text = [outcome.backup ?? run.backup, outcome.message].filter(Boolean).join(': ');
    if (outcome.warnings) deps.events.event(schedule, 'Warning', 'BackupWarning', text);
    else deps.events.event(schedule, isGood ? 'Normal' : 'Warning', REASON[kind] + outcome.result, text);
  }

  return objectController(deps, {
    name: 'backup-schedule',
    resource: BACKUPSCHEDULES,
    informer,
    followsChanges: true,
    step,
  });
}

function outcomeOf(manifest: Manifest, schedule: BackupSchedule, { startTime }: Run): Outcome {
  const { id, problems, volumes, paths = [], images, unsaved: all = [] } = manifest;
  const listed = [...new Set([...unacceptedBy(schedule, all), ...all])].slice(0, MAX_UNSAVED);
  const unsaved = listed.length > 0 ? listed.map((one) => ({ ...one, what: oneLine(one.what, 300) })) : undefined;
  const failure = failureIn(problems);
  if (failure !== undefined) return { result: 'Incomplete', message: failure, status: { unsaved } };
  const saved = `saved the objects${images ? ', the images' : ''}${paths.length > 0 ? `, ${counted(paths.length, 'path')}` : ''} and ${counted(volumes.length, 'volume')}`;
  const status = { lastGoodBackup: id, lastGoodTime: startTime, lastGoodSkipped: skippedClaims(id, all), unsaved };
  const lacking = unacceptedBy(schedule, all).map(unsavedText);
  if (lacking.length === 0) return { result: 'Succeeded', status, ...withWarnings(saved, problems) };
  const text = `${saved}, but not ${firstFew(lacking, ', ')}`;
  return { result: 'Incomplete', isLacking: true, status, ...withWarnings(text, problems) };
}

/** Undefined if there are only warnings. */
function failureIn(problems: readonly Problem[]): string | undefined {
  const gaps = problems.filter(({ isWarning }) => !isWarning);
  return gaps.length === 0 ? undefined : firstFew(gaps.map(problemText));
}

const withWarnings = (message: string, problems: readonly Problem[]) =>
  problems.length === 0
    ? { message }
    : { message: `${message}, with warnings: ${firstFew(problems.map(problemText))}`, warnings: problems.length };

const failed = (error: unknown): Outcome => ({ result: 'Failed', message: errorText(error) });

/** A majority that has returned, as by `skein peer remove --force`, confirms nothing in its first seconds. */
async function majoritySettled({ actions, majority, clock }: BackupControllerDeps, signal: AbortSignal): Promise<void> {
  await pollUntil(clock, BUSY_MS, SETTLE_MS, () => !actions.hasMajority() || majority.held(), signal);
}

async function backUp(
  deps: BackupControllerDeps,
  schedule: Stored<BackupSchedule>,
  run: Run,
  signal: AbortSignal,
): Promise<Outcome> {
  const { actions } = deps;
  const { metadata, spec } = schedule;
  await majoritySettled(deps, signal);
  const target = await actions.open(spec.target, signal);
  await ensureRepository(deps, schedule, target);
  await target.removeStaleLocks();
  const name = { id: run.backup ?? '', cluster: actions.clusterId, schedule: metadata.name };
  const outcome = await new BackupRun({ ...deps, target, signal }, name, acceptedBy(schedule))
    .run(spec.withCA === true)
    .then((manifest) => outcomeOf(manifest, schedule, run), failed);
  // The backup is valid regardless of the pruning, which may take hours.
  if (outcome.status) await update(deps, schedule, outcome.status);
  return {
    ...outcome,
    status: await cleanUp(deps, schedule, target, name.id, outcome.isLacking ? 'Succeeded' : outcome.result),
  };
}

/**
 * Some releases of restic overwrite a repository's key when `init` gets a wrong answer, so it runs only where none was
 * ever seen.
 */
async function ensureRepository(
  deps: BackupControllerDeps,
  schedule: Stored<BackupSchedule>,
  target: OpenTarget,
): Promise<void> {
  const { actions } = deps;
  const { url } = schedule.spec.target;
  try {
    await target.list();
  } catch (error) {
    if (!hasBackupCode(error, 'ERR_NO_REPOSITORY')) throw error;
    if (schedule.status?.repository === url)
      throw new BackupError(
        'the repository has disappeared from the target: to start a new one, delete the schedule and create it again',
      );
    if (!actions.hasMajority() || !(await deps.majority.confirm()))
      throw new BackupError('a repository is created only with a majority of the registered peers');
    await target.create();
  }
  await update(deps, schedule, { repository: url });
}

/** Runs a trial restore of the newest complete backup; after a partition, the status may name an older one. */
async function tryRestore(
  { actions }: BackupControllerDeps,
  { metadata, spec }: BackupSchedule,
  run: Run,
  signal: AbortSignal,
): Promise<Outcome> {
  if (run.backup === undefined) throw new BackupError('there is no complete backup yet');
  const target = await actions.open(spec.target, signal);
  const backup = (await target.list()).find(
    ({ id, complete, cluster, schedule }) =>
      complete && (id === run.backup || (cluster === actions.clusterId && schedule === metadata.name)),
  );
  if (!backup || backup.id < run.backup)
    throw new BackupError('the backup is missing from the repository, or a part of it is');
  const { message, problems } = await target.tryRestore(backup);
  const failure = failureIn(problems);
  if (failure !== undefined) return { result: 'Failed', backup: backup.id, message: failure };
  const status = {
    lastGoodTrialTime: run.startTime,
    lastGoodBackup: backup.id,
    lastGoodTime: rfc3339(backup.timeMs),
  };
  return { result: 'Succeeded', backup: backup.id, ...withWarnings(message, problems), status };
}
