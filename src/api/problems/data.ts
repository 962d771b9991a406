/** Volumes without a current copy, and backups that fail or are overdue. Pure. */
import {
  BACKUPRESTORES,
  BACKUPSCHEDULES,
  isFinished,
  skipPathAnnotation,
  type BackupRestore,
} from '../backups/resources.js';
import { scheduleWarnings, unacceptedBy, unsavedText } from '../backups/summary.js';
import { isReady } from '../readiness.js';
import { CONFIGMAPS, LEASES, NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../resource.js';
import { SALVAGE_NOTE } from '../skein/salvage.js';
import { SET_ASIDE_NOTE } from '../skein/set-aside.js';
import { COPY_TOO_SLOW } from '../storage/claims.js';
import { copyStateOf, ownerLeaseOf } from '../storage/current-copies.js';
import { claimSourceOf, MAX_LOSS_ANNOTATION, maxLossSecondsOf } from '../storage/max-loss.js';
import type { Stored } from '../object.js';
import type { PersistentVolume } from '../types/core-v1.js';
import { COPIES_LABEL, takesVolumeCopies } from '../workers/nodes.js';
import { oneLine, someOf } from './text.js';
import { CLUSTER, MINUTE_MS, problem, subjectOf, type Problem, type World } from './problem.js';

/** The time that a new copy may take. */
const COPY_MS = 5 * MINUTE_MS;
/** A backup that runs for longer is overdue. */
const BACKUP_MS = 24 * 60 * MINUTE_MS;

/**
 * @param seconds the loss that its owner accepts.
 * @param message of the claim's condition.
 */
function slowCopyProblem(volume: Stored<PersistentVolume>, seconds: number, message: string, writer: string): Problem {
  const { namespace = '', name = '' } = volume.spec?.claimRef ?? {};
  const effect =
    seconds === 0 ? '' : ` If ${writer} fails while more than ${seconds} s would be lost, the pod waits for it.`;
  const allow = `kubectl annotate --overwrite pv ${volume.metadata.name} ${MAX_LOSS_ANNOTATION}=${10 * seconds}`;
  return problem({
    rule: 'VolumeCopyTooSlow',
    about: { kind: 'PersistentVolumeClaim', namespace, name },
    severity: 'warning',
    summary: 'is written faster than it is copied',
    cause: `The link or a disk is too slow for its writes: it is ${oneLine(message, 160)}.${effect}`,
    remedy: `After an import, wait. Otherwise write less, ${seconds === 0 ? 'or use a faster link or disk' : `use a faster link or disk, or accept a larger loss: \`${allow}\``}.`,
    afterMs: COPY_MS,
    dependsOn: [[writer]],
  });
}

export function copyProblems({ list, missing }: World): Problem[] {
  const nodes = list(NODES);
  const onlyMachine = nodes.length === 1 && missing.every(({ witness }) => witness) ? nodes[0] : undefined;
  const workerHint = nodes.every(takesVolumeCopies)
    ? ''
    : ` A worker takes copies only with the label ${COPIES_LABEL}=true.`;
  const leases = new Map(list(LEASES, 'kube-system').map((lease) => [lease.metadata.name, lease]));
  const ready = new Set(nodes.flatMap((node) => (isReady(node) ? [node.metadata.name] : [])));
  const claims = claimSourceOf(list(PERSISTENTVOLUMECLAIMS));
  const slow = new Map(
    list(PERSISTENTVOLUMECLAIMS).flatMap(({ metadata, status }) => {
      const condition = status?.conditions?.find(({ reason }) => reason === COPY_TOO_SLOW);
      return condition ? [[metadata.uid, condition.message ?? COPY_TOO_SLOW]] : [];
    }),
  );
  return list(PERSISTENTVOLUMES).flatMap((volume) => {
    const lease = ownerLeaseOf(volume.metadata.name, leases);
    const state = copyStateOf(volume, lease, (node) => ready.has(node));
    const lag = slow.get(volume.spec?.claimRef?.uid ?? '');
    if (lag !== undefined && state?.isHeld && ready.has(state.writer))
      return slowCopyProblem(volume, maxLossSecondsOf(volume, claims), lag, state.writer);
    if (!state?.isReplicated || state.current.length > 0 || volume.status?.phase !== 'Bound') return [];
    // A cluster of one machine has no place for a copy, so nothing has failed.
    if (state.writer === onlyMachine?.metadata.name) return [];
    const { namespace = '', name = '' } = volume.spec?.claimRef ?? {};
    const withFault = (node: string) => [node, state.reports.get(node)?.fault].filter(Boolean).join(': ');
    const outdated =
      state.outdated.length > 0 ? ` Behind or not ready: ${someOf(state.outdated.map(withFault), 5)}.` : '';
    const isLost = state.outdated.length === 0 && !nodes.some(({ metadata }) => metadata.name === state.writer);
    // One absent node does not explain why a copy on another is behind.
    const dependsOn = state.outdated.map((node) => [node, state.writer]);
    return problem({
      rule: 'VolumeWithoutCopy',
      about: { kind: 'PersistentVolumeClaim', namespace, name },
      summary: 'has no current copy',
      cause: `Only node ${state.writer} has its newest data.${outdated}`,
      remedy: `Bring the other machines back, or add one that has room for the volume.${workerHint}`,
      ...(isLost && {
        cause: `Node ${state.writer} had its only copy, and is not in the cluster any more.`,
        remedy: `Restore the claim with \`skein backup restore ${namespace}/${name} --replace\`, or delete it.`,
      }),
      severity: 'critical',
      afterMs: COPY_MS,
      isWait: true,
      dependsOn,
    });
  });
}

export function backupProblems({ list, nowMs }: World): Problem[] {
  return list(BACKUPSCHEDULES).flatMap((schedule) => {
    if (schedule.spec.suspend)
      return problem({
        rule: 'BackupSuspended',
        about: subjectOf('BackupSchedule', schedule),
        severity: 'warning',
        summary: 'makes no backups',
        cause: 'It is suspended.',
        remedy: `Run \`skein backup schedule ${schedule.metadata.name} --resume\`.`,
        isSilent: true,
      });
    const { lastRun, lastTrial, lastGoodTime = 'never' } = schedule.status ?? {};
    const texts = scheduleWarnings(schedule, nowMs);
    if (lastRun?.result === 'Running') {
      // A new attempt does not end the problem; its success does.
      if (lastRun.failures) texts.push('the last backup did not succeed, and the next one is running');
      if (nowMs - Date.parse(lastRun.startTime) > BACKUP_MS)
        texts.push(`the backup that began at ${lastRun.startTime} has not finished`);
    }
    if (texts.length === 0) return [];
    const isTrialBad = lastTrial?.result === 'Failed' || Boolean(lastTrial?.warnings);
    const again = `skein backup run ${schedule.metadata.name}${isTrialBad && texts.length === 1 ? ' --trial' : ''}`;
    return problem({
      rule: 'BackupProblem',
      about: subjectOf('BackupSchedule', schedule),
      group: 'backups',
      summary: 'is overdue or failing',
      cause: `Last complete backup: ${lastGoodTime}; ${texts.join('; ')}`,
      remedy: `Check the target and the Events of the schedule. Then run \`${again}\`.`,
      severity: 'critical',
    });
  });
}

export const unsavedProblems = ({ list }: World): Problem[] =>
  list(BACKUPSCHEDULES).flatMap((schedule) => {
    const texts = unacceptedBy(schedule).map(unsavedText);
    if (texts.length === 0) return [];
    const command = `skein backup accept --schedule ${schedule.metadata.name}`;
    return problem({
      rule: 'DataNotBackedUp',
      about: subjectOf('BackupSchedule', schedule),
      severity: 'warning',
      summary: 'makes incomplete backups',
      cause: `Its backups do not hold ${someOf(texts, 5)}.`,
      remedy:
        "Keep that data in one of skein's volumes, or in a directory that a running service mounts, " +
        `and run \`skein backup run\`. To go without a backup, run \`${command}\`; --dry-run lists all.`,
    });
  });

function restoreRemedy({ metadata, status }: BackupRestore): string {
  const [path] = status?.pendingPaths ?? [];
  if (status?.phase === 'WaitingForNodes') return 'Join the other machines.';
  if (!path) return 'Wait for it. If it makes no progress, check the target.';
  const command = `kubectl annotate backuprestore ${metadata.name} ${skipPathAnnotation(path)}=true`;
  return `It needs a machine named ${path.node} on which ${oneLine(path.path, 80)} is missing or empty. To start without the saved files: \`${command}\`.`;
}

export const restoreProblems = ({ list }: World): Problem[] =>
  list(BACKUPRESTORES)
    .filter((restore) => !isFinished(restore))
    .map((restore) =>
      problem({
        rule: 'RestoreUnfinished',
        about: subjectOf('BackupRestore', restore),
        severity: 'warning',
        summary: 'is not finished',
        cause: restore.status?.message ?? 'It is starting.',
        remedy: restoreRemedy(restore),
        isSilent: true,
      }),
    );

export const setAsideProblems = ({ list }: World): Problem[] =>
  list(CONFIGMAPS, SET_ASIDE_NOTE.namespace)
    .filter(({ metadata }) => metadata.name === SET_ASIDE_NOTE.name)
    .map(({ data }) =>
      problem({
        rule: 'ObjectsSetAside',
        about: CLUSTER,
        severity: 'warning',
        summary: 'has set objects aside',
        cause: `A peer returned after a long partition, and the cluster cannot tell whether ${data?.['objects'] ?? 'some'} of its objects had been deleted meanwhile.`,
        remedy:
          'List them with `skein conflicts --set-aside`. Then run `skein conflicts --restore`, or `skein conflicts --dismiss` to do without them.',
      }),
    );

export const salvageProblems = ({ list }: World): Problem[] =>
  list(CONFIGMAPS, SALVAGE_NOTE.namespace)
    .filter(({ metadata }) => metadata.name === SALVAGE_NOTE.name)
    .map(() =>
      problem({
        rule: 'SalvageUnconfirmed',
        about: CLUSTER,
        severity: 'critical',
        summary: 'has suspended garbage collection',
        cause: 'A damaged store was salvaged, so objects may be missing that nobody deleted.',
        remedy: 'Restore what is missing, then run `skein store confirm`.',
      }),
    );
