/**
 * Carries out BackupRestores.
 *
 * | phase | done in it |
 * |---|---|
 * | none | the backup is chosen; a failure here is final, since nothing has been changed |
 * | `RestoringObjects` | data is replaced as `replacement.ts` says. The namespace, its images and its objects are created; it fails if there is nothing to create |
 * | `WaitingForNodes` | nothing, until `minNodes` are ready |
 * | `RestoringVolumes` | the data of each claim, and of each path of a whole cluster, is sent to its node; failures are retried. It fails in the end if an archive was unusable, or no claim got its data |
 */
import type { Stored } from '../../../api/object.js';
import { candidates, restoreWarning, restoringText } from '../../../api/backups/catalog.js';
import {
  BACKUP_ANNOTATION,
  BackupError,
  BACKUPRESTORES,
  hasBackupCode,
  isFinished,
  REPLACE_FINALIZER,
  type BackupRestore,
  type BackupRestoreStatus,
  type RestoredClaim,
} from '../../../api/backups/resources.js';
import { isNotFound } from '../../../api/errors.js';
import { counted } from '../../../api/problems/text.js';
import { storageClassOf } from '../../../api/quota/usage.js';
import { NODES, PERSISTENTVOLUMECLAIMS, PODS, STATEFULSETS, STORAGECLASSES } from '../../../api/resource.js';
import { ANNOTATION, isFullyBound } from '../../../api/storage/claims.js';
import type { StatefulSet } from '../../../api/types/apps-v1.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { rfc3339 } from '../../../base/clock.js';
import { errorText } from '../../../base/log.js';
import type { Controller, ReconcileResult } from '../../../client/controller.js';
import { repeatMigrations } from '../../../client/cluster-level.js';
import type { Informer } from '../../../client/informer.js';
import { chooseBackup, problemsOf } from './backup-choice.js';
import { holdsVolumes, planRestoredClaim } from './claim-plan.js';
import { advancePaths, type Failures } from './cluster-paths.js';
import { objectController, type BackupControllerDeps } from './object-controller.js';
import { find, gapsIn, ObjectRestore } from './object-restore.js';
import { holdProjects } from './projects.js';
import { planReplacement } from './replacement-plan.js';
import { Replacement } from './replacement.js';
import { setFinalizer, writeStatus } from './status.js';
import { isStagedVolume, Successors } from './successors.js';

const LOOK_MS = 1_000;
const RETRY_MS = 20_000;
/** The time allowed for controllers to create the pods that decide where claims are placed. */
const SETTLE_MS = 15_000;
const MAX_WARNINGS = 100;
const NOT_REPLACED = 'nothing was replaced';

/** What is remembered of a restore while this controller runs. Without it, a step is repeated. */
interface Progress {
  volumesSinceMs?: number;
  /** By claim uid: the node that has all of the data, and the last failure. */
  readonly loaded: Map<string, string>;
  readonly failures: Failures;
  /** By claim uid: why its archive can never be unpacked. */
  readonly unusable: Map<string, string>;
  /** The uids of the claims that were seen with their data. */
  readonly bound: Set<string>;
}

const update = ({ client }: BackupControllerDeps, restore: Stored<BackupRestore>, status: BackupRestoreStatus) =>
  writeStatus(client, BACKUPRESTORES, restore, status);

function replacementOf(deps: BackupControllerDeps, restore: Stored<BackupRestore>, signal: AbortSignal) {
  const { client, actions } = deps;
  const replaced = restore.status?.replaced;
  const open = () => actions.open(restore.spec.target, signal);
  return replaced && new Replacement({ client, open, staging: actions.staging(signal) }, restore, replaced);
}

export function restoreController(deps: BackupControllerDeps, informer: Informer<BackupRestore>): Controller {
  const { events } = deps;
  const progress = new Map<string | undefined, Progress>();
  informer.addHandler({ onDelete: ({ metadata }) => void progress.delete(metadata.uid) });

  async function advance(restore: Stored<BackupRestore>, signal: AbortSignal): Promise<ReconcileResult | void> {
    const phase = restore.status?.phase;
    if (isFinished(restore) || (restore.metadata.deletionTimestamp && !(await mustGoOn(deps, restore, signal)))) {
      progress.delete(restore.metadata.uid);
      return release(deps, restore, signal);
    }
    const state = progress.get(restore.metadata.uid) ?? {
      loaded: new Map(),
      failures: new Map(),
      unusable: new Map(),
      bound: new Set(),
    };
    progress.set(restore.metadata.uid, state);
    try {
      const replaced =
        phase === 'RestoringObjects' && !restore.status?.objectsSince && replacementOf(deps, restore, signal);
      const isReplacing = phase === undefined ? replaces(restore) : restore.status?.replaced !== undefined;
      const busy = isReplacing && (await holdProjects(deps, restore));
      // From the swap on, the workloads have no data until the restore ends.
      const message = (phase === undefined || (replaced && replaced.canTurnBack)) && busy;
      if (message) return await update(deps, restore, { message }).then(() => ({ requeueAfterMs: LOOK_MS }));
      if (phase === undefined) await choose(deps, restore, signal);
      else if (replaced) await replace(deps, restore, replaced, signal);
      else if (phase === 'RestoringObjects') await restoreObjects(deps, restore, signal);
      else if (phase === 'WaitingForNodes') await awaitNodes(deps, restore);
      else await restoreVolumes(deps, restore, state, signal);
      return { requeueAfterMs: phase === undefined || (phase === 'RestoringObjects' && !replaced) ? 0 : LOOK_MS };
    } catch (error) {
      if (signal.aborted) return;
      events.event(restore, 'Warning', 'RestoreFailed', errorText(error));
      await update(
        deps,
        restore,
        phase ? { message: `${errorText(error)} (retrying)` } : { phase: 'Failed', message: errorText(error) },
      );
      return { requeueAfterMs: RETRY_MS };
    }
  }

  // The controller requeues by itself, and its own status updates must not cut a delay short.
  return objectController(deps, {
    name: 'backup-restore',
    resource: BACKUPRESTORES,
    informer,
    followsChanges: false,
    step: advance,
  });
}

const replaces = ({ metadata }: BackupRestore) => metadata.annotations?.[BACKUP_ANNOTATION.replace] === 'true';

async function choose(deps: BackupControllerDeps, restore: Stored<BackupRestore>, signal: AbortSignal): Promise<void> {
  const { client, actions } = deps;
  const { spec } = restore;
  const { namespace, claim, toNamespace = namespace, toClaim = claim } = spec;
  if (namespace === undefined)
    throw new BackupError('spec.namespace is required: `skein restore` restores a whole cluster');
  if (replaces(restore) && (toNamespace !== namespace || toClaim !== claim))
    throw new BackupError('a restore that replaces data cannot give it another name');
  if (!replaces(restore) && toClaim !== undefined && (await find(client, PERSISTENTVOLUMECLAIMS, toNamespace, toClaim)))
    throw new BackupError(`the claim ${toNamespace}/${toClaim} exists: add --replace, or restore under another name`);
  const target = await actions.open(spec.target, signal);
  const { id, passedOver, manifest, backup } = await chooseBackup(target, actions.clusterId, spec);
  const status = { phase: 'RestoringObjects', backup: id, message: restoringText(id), warnings: passedOver } as const;
  if (!replaces(restore)) return update(deps, restore, status);
  // Only the user can weigh older data against doubtful data.
  const doubts = [...passedOver, ...problemsOf(manifest, spec).map(restoreWarning)];
  if (spec.backup === undefined && doubts.length > 0) {
    const message = `${NOT_REPLACED}, because the newest backup has a problem: name one with --backup, such as ${id}`;
    return fail(deps, restore, message, { warnings: doubts.slice(0, MAX_WARNINGS) });
  }
  const plan = await planReplacement(client, restore, { target, backup, manifest });
  const { successors, warnings: shortages } = await new Successors(
    { client, staging: actions.staging(signal) },
    restore,
  )
    .fit(plan.replaced.successors ?? [])
    .catch((error: unknown) => {
      throw new BackupError(`${NOT_REPLACED}: ${errorText(error)}`);
    });
  const warnings = [...shortages, ...plan.warnings, ...gapsIn(manifest, spec)].slice(0, MAX_WARNINGS);
  await setFinalizer(client, BACKUPRESTORES, restore, REPLACE_FINALIZER, true);
  await update(deps, restore, { ...status, replaced: { ...plan.replaced, successors }, warnings });
}

/** A restore that is deleted in the middle of its swap still gives the workloads their claims and the staged data. */
async function mustGoOn(deps: BackupControllerDeps, restore: Stored<BackupRestore>, signal: AbortSignal) {
  const { client, actions } = deps;
  const { phase, replaced, claims = [] } = restore.status ?? {};
  if (!replaced || replacementOf(deps, restore, signal)?.canTurnBack) return false;
  if (phase === 'RestoringObjects') return true;
  const staging = actions.staging(signal);
  for (const { namespace, name, uid } of claims) {
    const claim = await find(client, PERSISTENTVOLUMECLAIMS, namespace, name);
    const node = claim?.metadata.annotations?.[ANNOTATION.selectedNode];
    const staged = claim?.metadata.uid === uid && !isFullyBound(claim) && stagedFor(restore, name, node);
    // error-exempt: the next step reports it, and looks for another node if this one is not ready.
    if (staged && (await staging.has(staged).catch(() => true))) return true;
  }
  return false;
}

const stagedFor = ({ status }: BackupRestore, claim: string, node: string | undefined) =>
  status?.replaced?.successors?.find((one) => isStagedVolume(one) && one.claim === claim && one.node === node);

/** Cleans up after a restore that has ended, or is deleted. */
async function release(deps: BackupControllerDeps, restore: Stored<BackupRestore>, signal: AbortSignal): Promise<void> {
  if (!restore.metadata.finalizers?.includes(REPLACE_FINALIZER)) return;
  const replacement = replacementOf(deps, restore, signal);
  if (!isFinished(restore) && replacement?.canTurnBack) await replacement.startWorkloads();
  if (replacement) await update(deps, restore, { warnings: await replacement.discard() });
  signal.throwIfAborted();
  await setFinalizer(deps.client, BACKUPRESTORES, restore, REPLACE_FINALIZER, false);
}

async function replace(
  deps: BackupControllerDeps,
  restore: Stored<BackupRestore>,
  replacement: Replacement,
  signal: AbortSignal,
): Promise<void> {
  let message: string | undefined;
  try {
    message = await replacement.advance();
  } catch (error) {
    const { canTurnBack } = replacement;
    if (signal.aborted || !(canTurnBack || hasBackupCode(error, 'ERR_PATH_REFUSED'))) throw error;
    await replacement.startWorkloads();
    const why = canTurnBack ? `${NOT_REPLACED}: ${errorText(error)}` : errorText(error);
    return fail(deps, restore, why, { warnings: await replacement.discard() });
  }
  await update(deps, restore, message === undefined ? { objectsSince: rfc3339(deps.clock.nowMs()) } : { message });
}

async function restoreObjects(
  deps: BackupControllerDeps,
  restore: Stored<BackupRestore>,
  signal: AbortSignal,
): Promise<void> {
  const { client, clock, actions } = deps;
  const { replaced } = restore.status ?? {};
  const work = new ObjectRestore(client, restore);
  work.warnings.push(...(restore.status?.warnings ?? []));
  // Without anything to displace, the namespace itself may be missing.
  if (replaced?.successors && replaced.claims.length + replaced.stopped.length > 0)
    await work.createClaims(replaced.successors);
  else {
    const target = await actions.open(restore.spec.target, signal);
    const backups = await target.list();
    await update(deps, restore, { objectsSince: restore.status?.objectsSince ?? rfc3339(clock.nowMs()) });
    for (const backup of candidates(backups, restore.status?.backup).slice(0, 1)) await work.run(target, backup);
  }
  await repeatMigrations(client);
  const { claims, created } = work;
  const warnings = [...new Set(work.warnings)];
  // Their pods wait until the new claims have their data.
  await replacementOf(deps, restore, signal)?.startWorkloads();
  const restoredPaths = replaced?.loaded.length ?? work.filledPaths;
  const more = warnings.length > MAX_WARNINGS ? [`and ${warnings.length - MAX_WARNINGS} more`] : [];
  const phase = (restore.spec.minNodes ?? 0) > 1 ? 'WaitingForNodes' : 'RestoringVolumes';
  const status = {
    claims,
    warnings: [...warnings.slice(0, MAX_WARNINGS), ...more],
    ...(restoredPaths > 0 && { restoredPaths }),
  };
  const hasWork = (restore.spec.claim === undefined ? created : 0) + claims.length + restoredPaths > 0;
  if (hasWork) return update(deps, restore, { ...status, phase });
  await fail(
    deps,
    restore,
    'nothing was restored: objects that exist are left as they are, so replace their data with --replace, or restore under another name',
    status,
  );
}

async function fail(
  deps: BackupControllerDeps,
  restore: Stored<BackupRestore>,
  message: string,
  status: BackupRestoreStatus = {},
): Promise<void> {
  const { events } = deps;
  await update(deps, restore, { ...status, phase: 'Failed', message });
  events.event(restore, 'Warning', 'RestoreFailed', message);
}

async function awaitNodes(deps: BackupControllerDeps, restore: Stored<BackupRestore>): Promise<void> {
  const { client } = deps;
  const { minNodes = 1 } = restore.spec;
  const ready = (await client.list(NODES)).items.filter(holdsVolumes).length;
  if (ready < minNodes) return update(deps, restore, { message: `${ready} of ${minNodes} nodes are ready` });
  // The scheduler chose among fewer nodes.
  for (const wanted of restore.status?.claims ?? []) await select(deps, wanted, undefined);
  await update(deps, restore, { phase: 'RestoringVolumes' });
}

async function select(
  { client }: BackupControllerDeps,
  { namespace, name }: RestoredClaim,
  node: string | undefined,
): Promise<void> {
  const metadata = { annotations: { [ANNOTATION.selectedNode]: node ?? null } };
  await client.patch(PERSISTENTVOLUMECLAIMS, namespace, name, 'merge', { metadata }).catch((error: unknown) => {
    if (!isNotFound(error)) throw error;
  });
}

async function restoreVolumes(
  deps: BackupControllerDeps,
  restore: Stored<BackupRestore>,
  state: Progress,
  signal: AbortSignal,
): Promise<void> {
  const { clock } = deps;
  const { claims = [], held = [] } = restore.status ?? {};
  const pathWaits = await advancePaths(deps, restore, state.failures, signal);
  // The pods of a workload that has just been started get their time to appear.
  if (!pathWaits) return void (state.volumesSinceMs = clock.monotonicMs());
  const heldIn = new Set(held.map(({ namespace }) => namespace));
  state.volumesSinceMs ??= clock.monotonicMs();
  const isSettled = restore.spec.claim !== undefined || clock.monotonicMs() - state.volumesSinceMs >= SETTLE_MS;
  const formerNodes = [...new Set(claims.map(({ node }) => node))];
  const waiting = pathWaits.map((why) => `; ${why}`);
  const next: (readonly [RestoredClaim, string])[] = [];
  for (const [wanted, around] of await surroundings(deps, claims)) {
    const step = planRestoredClaim(wanted, {
      ...around,
      formerNodes,
      isSettled: isSettled && !heldIn.has(wanted.namespace),
    });
    if (around.claim && isFullyBound(around.claim)) state.bound.add(wanted.uid);
    if (step.type === 'done' || state.unusable.has(wanted.uid)) continue;
    if (step.type === 'select') await select(deps, wanted, step.node);
    const failure = state.failures.get(wanted.uid);
    const isPaused = failure !== undefined && clock.monotonicMs() - failure.atMs < RETRY_MS;
    if (step.type === 'load' && !isPaused && state.loaded.get(wanted.uid) !== step.node) next.push([wanted, step.node]);
    const why = step.type === 'wait' ? step.why : failure && `${failure.why} (retrying)`;
    waiting.push(why === undefined ? '' : `; claim ${wanted.namespace}/${wanted.name}: ${why}`);
  }
  const paths = restore.status?.restoredPaths ? `${counted(restore.status.restoredPaths, 'path')} and ` : '';
  const message = `${paths}${state.bound.size} of ${claims.length} volumes are restored${waiting.filter(Boolean).slice(0, 3).join('')}`;
  if (waiting.length === 0) return finish(deps, restore, state, message);
  await update(deps, restore, { message });
  // A claim that has not failed yet is loaded first; then all claims are checked again.
  const [first] = next.sort(
    ([a], [b]) => (state.failures.get(a.uid)?.atMs ?? 0) - (state.failures.get(b.uid)?.atMs ?? 0),
  );
  if (first) await load(deps, restore, ...first, state, signal);
}

async function finish(
  deps: BackupControllerDeps,
  restore: Stored<BackupRestore>,
  { bound, unusable }: Progress,
  restored: string,
): Promise<void> {
  const { events } = deps;
  const left = (restore.status?.claims ?? []).filter(({ uid }) => !bound.has(uid));
  const reasons = left.map(
    ({ namespace, name, uid }) => `claim ${namespace}/${name}: ${unusable.get(uid) ?? 'it was deleted'}`,
  );
  const message = [restored, ...reasons.slice(0, 3)].join('; ');
  if (unusable.size > 0 || (left.length > 0 && bound.size === 0)) return fail(deps, restore, message);
  await update(deps, restore, { message, phase: 'Completed' });
  events.event(restore, 'Normal', 'RestoreCompleted', message);
}

async function surroundings({ client }: BackupControllerDeps, wanted: readonly RestoredClaim[]) {
  const [claims, nodes, classes, pods, sets] = await Promise.all([
    client.list(PERSISTENTVOLUMECLAIMS),
    client.list(NODES),
    client.list(STORAGECLASSES),
    client.list(PODS, { fieldSelector: 'status.phase=Pending' }),
    client.list(STATEFULSETS),
  ]);
  const byUid = new Map(claims.items.map((claim) => [claim.metadata.uid, claim]));
  return wanted.map((one) => {
    const claim = byUid.get(one.uid);
    const isBeside = ({ metadata }: Pod | StatefulSet) => metadata.namespace === one.namespace;
    const storageClass = claim && classes.items.find(({ metadata }) => metadata.name === storageClassOf(claim));
    return [
      one,
      {
        claim,
        storageClass,
        nodes: nodes.items,
        pods: pods.items.filter(isBeside),
        sets: sets.items.filter(isBeside),
      },
    ] as const;
  });
}

async function load(
  deps: BackupControllerDeps,
  restore: Stored<BackupRestore>,
  wanted: RestoredClaim,
  node: string,
  state: Progress,
  signal: AbortSignal,
) {
  const { clock, actions, events } = deps;
  try {
    const volume = `pvc-${wanted.uid}`;
    const staged = stagedFor(restore, wanted.name, node);
    const isSwapped = staged !== undefined && (await actions.staging(signal).swap(staged, volume)) !== undefined;
    const notes = isSwapped
      ? undefined
      : await (await actions.open(restore.spec.target, signal)).loadVolume(wanted.part, node, volume);
    state.loaded.set(wanted.uid, node);
    state.failures.delete(wanted.uid);
    const { warnings = [] } = restore.status ?? {};
    if (notes !== undefined && warnings.length < 2 * MAX_WARNINGS)
      await update(deps, restore, { warnings: [...warnings, `claim ${wanted.namespace}/${wanted.name}: ${notes}`] });
  } catch (error) {
    signal.throwIfAborted();
    state.failures.set(wanted.uid, { atMs: clock.monotonicMs(), why: errorText(error) });
    events.event(restore, 'Warning', 'RestoreFailed', `claim ${wanted.namespace}/${wanted.name}: ${errorText(error)}`);
    if (hasBackupCode(error, 'ERR_UNUSABLE_ARCHIVE')) state.unusable.set(wanted.uid, errorText(error));
    if (hasBackupCode(error, 'ERR_NO_ROOM')) await select(deps, wanted, undefined);
  }
}
