/**
 * Runs one backup: the objects as of one revision, then each volume and path that they name, then the registry's
 * images. A part that fails does not stop the others. Problems that a namespace's users can cause at will (a failing
 * command, a claim that is deleted or Lost) are only warnings. Written data that cannot be saved is listed, and keeps
 * the backup from being called complete until somebody has chosen to go without it.
 */
import type { Stored } from '../../../api/object.js';
import { noteWarning } from '../../../api/backups/archive-note.js';
import type { ArchiveNote } from '../../../api/backups/resources.js';
import type { BackupName, Manifest, Problem, SavedVolume } from '../../../api/backups/catalog.js';
import { claimClassifier, objectsOf, type StoredObject } from '../../../api/backups/contents.js';
import {
  hostPathsOf,
  includedPathsOf,
  isWithin,
  usesPath,
  writesToPath,
  type HostPath,
} from '../../../api/backups/host-paths.js';
import {
  BackupError,
  BACKUPRESTORES,
  hasBackupCode,
  type BackupRestore,
  type NotedPart,
  type Part,
  type SavedPath,
  type UnsavedData,
} from '../../../api/backups/resources.js';
import { claimText, pathText, unchosen } from '../../../api/backups/summary.js';
import { acceptedIn, omissionsOf } from '../../../api/backups/unsaved-data.js';
import { writtenVolumes } from '../../../api/backups/workloads.js';
import { fromFirst, sourcesOf } from '../../../api/backups/volume-sources.js';
import { isNotFound } from '../../../api/errors.js';
import { blobsOf, recordOf } from '../../../api/registry/records.js';
import {
  CONFIGMAPS,
  NAMESPACES,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  PODS,
} from '../../../api/resource.js';
import { claimGroups, type ClaimGroup } from '../../../api/storage/claim-groups.js';
import {
  capacityOf,
  claimNamesOf,
  isReservedFor,
  NESTED_SUBVOLUMES,
  NESTED_TEXT,
} from '../../../api/storage/claims.js';
import type { ConfigMap, PersistentVolume, PersistentVolumeClaim, Pod } from '../../../api/types/core-v1.js';
import type { Clock } from '../../../base/clock.js';
import { errorText } from '../../../base/log.js';
import { watchProgress } from '../../../base/progress.js';
import type { Client } from '../../../client/client.js';
import { readOwner } from '../../../client/volume-owner.js';
import type { EventRecorder } from '../../../client/event-recorder.js';
import type { Majority } from '../../../control/controllers/majority.js';
import { isPodTerminated } from '../../../control/controllers/pod-state.js';
import type { BackupActions, OpenTarget, VolumeJob } from './actions.js';
import { hookOf, NAMESPACE_HOOK_SECONDS } from './hooks.js';
import { RENEWING_BYTES } from './retention.js';

export interface BackupRunDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly events: EventRecorder;
  readonly actions: BackupActions;
  readonly majority: Pick<Majority, 'confirm'>;
  readonly target: OpenTarget;
  readonly signal: AbortSignal;
}

/** The time for all volumes of one namespace together, so that the others are saved too. Progress renews it. */
const NAMESPACE_VOLUME_HOURS = 12;
const NAMESPACE_VOLUME_MS = NAMESPACE_VOLUME_HOURS * 3_600_000;

/** `hasCompany`: a pod writes to the directory together with other data, which is saved at another instant. */
const flawOf = (note: ArchiveNote | undefined, hasCompany: boolean) =>
  noteWarning(note) ??
  (note?.wasBusy && hasCompany
    ? "it is a plain directory in use, so it was not saved at one instant with its pod's other data"
    : undefined);

export class BackupRun {
  private readonly volumes: SavedVolume[] = [];
  private readonly paths: SavedPath[] = [];
  private readonly problems: Problem[] = [];
  private readonly unsaved: UnsavedData[] = [];
  /** Why each pod's command failed, by pod uid. Each command runs once, however many claims the pod has. */
  private readonly hooks = new Map<string, string | undefined>();
  /** By node and volume, the snapshots that are saved in place of volumes. */
  private readonly aliases = new Map<string, string>();
  /** Time spent, by namespace. */
  private readonly hookMs = new Map<string, number>();
  private readonly volumeMs = new Map<string, number>();

  constructor(
    private readonly deps: BackupRunDeps,
    private readonly name: BackupName,
    /** The data that an administrator has accepted to go without. */
    private readonly accepted: readonly string[] = [],
  ) {}

  async run(withKeys: boolean): Promise<Manifest> {
    const { target, actions } = this.deps;
    const hadMajority = actions.hasMajority();
    const capture = await target.capture(withKeys);
    if (!hadMajority || !actions.hasMajority() || !(await this.deps.majority.confirm()))
      this.problems.push({ message: 'it was taken without a majority of the registered peers, so it may be outdated' });
    for (const { metadata } of objectsOf(capture.objects, NAMESPACES).filter((one) => one.metadata.deletionTimestamp)) {
      const message = `the namespace ${metadata.name} was being deleted, so objects of it may be missing`;
      this.problems.push({ namespace: metadata.name ?? '', message, isWarning: true });
    }
    await this.saveClaims(capture.objects);
    await this.savePaths(capture.objects);
    const { unsaved } = this;
    const images = await this.saveImages(capture.objects);
    const manifest: Manifest = {
      format: 1,
      ...this.name,
      namespaces: objectsOf(capture.objects, NAMESPACES).map(({ metadata }) => metadata.name ?? ''),
      volumes: this.volumes,
      ...(this.paths.length > 0 && { paths: this.paths }),
      ...(images ? { images } : {}),
      unsaved,
      ...(unchosen(unsaved, this.accepted).length > 0 && { isLacking: true }),
      problems: this.problems,
    };
    await capture.commit(manifest);
    return manifest;
  }

  private async saveClaims(objects: readonly StoredObject[]): Promise<void> {
    const dataOf = claimClassifier(objectsOf<PersistentVolume>(objects, PERSISTENTVOLUMES));
    // The claim itself is not trusted for this, because any user could write to it.
    const restores = objectsOf<BackupRestore>(objects, BACKUPRESTORES);
    const awaited = new Set(restores.flatMap(({ status }) => status?.claims ?? []).map(({ uid }) => uid));
    const due: Stored<PersistentVolumeClaim>[] = [];
    for (const claim of objectsOf<Stored<PersistentVolumeClaim>>(objects, PERSISTENTVOLUMECLAIMS)) {
      const data = dataOf(claim);
      if (data === 'restoring' && awaited.has(claim.metadata.uid)) this.report(claim, 'it is still being restored');
      if (data === 'lost') this.warn(claim, 'it has lost its PersistentVolume, so it has no data to save');
      if (data === 'saved') due.push(claim);
    }
    for (const [namespace, claims] of Map.groupBy(due, ({ metadata }) => metadata.namespace)) {
      const pods = await this.deps.client.list(PODS, { namespace });
      for (const group of claimGroups(claims, pods.items)) await this.saveGroup(group);
    }
  }

  private async savePaths(objects: readonly StoredObject[]): Promise<void> {
    const included: HostPath[] = [];
    const byNamespace = Map.groupBy(objectsOf<Stored<Pod>>(objects, PODS), ({ metadata }) => metadata.namespace);
    for (const [namespace, pods] of byNamespace) {
      for (const path of hostPathsOf(pods, acceptedIn(this.accepted, namespace))) {
        included.push(path);
        await this.savePath(path, pods);
      }
    }
    const resting = omissionsOf(objects, included, this.accepted).unreached;
    for (const { namespace, node, path, claim } of resting.length > 0 ? await this.earlierPaths() : []) {
      const isWanted = resting.some((one) => one.namespace === namespace && one.path === path);
      if (!isWanted || included.some((one) => one.namespace === namespace && one.claim === claim)) continue;
      included.push({ namespace, node, path, claim });
      await this.savePath({ namespace, node, path, claim }, []);
    }
    const { unsaved, unreached } = omissionsOf(objects, included, this.accepted);
    this.unsaved.push(...unsaved);
    const message = 'it was not saved, because no pod that writes to it is on a node';
    for (const one of unreached) {
      this.problems.push({ ...one, message, isWarning: true });
      this.lack(one.namespace, pathText(one.path));
    }
  }

  /** The paths of the last backup. A pod has shown where each is, so it can be saved while its service is stopped. */
  private async earlierPaths(): Promise<readonly SavedPath[]> {
    const { target, signal } = this.deps;
    const { cluster, schedule } = this.name;
    try {
      const last = (await target.list()).find(
        (one) => one.cluster === cluster && one.schedule === schedule && one.complete,
      );
      return (last && (await target.manifestOf(last)).paths) ?? [];
    } catch {
      // error-exempt: the paths are reported as not saved.
      signal.throwIfAborted();
      return [];
    }
  }

  private async savePath(wanted: HostPath, pods: readonly Stored<Pod>[]): Promise<void> {
    const { target, signal } = this.deps;
    const { namespace, node, path, claim } = wanted;
    const tell = (message: string, isWarning = true) =>
      this.problems.push({ namespace, claim, path: `${path} on ${node}`, message, isWarning });
    const users = pods.filter(({ spec }) => spec?.nodeName === node && usesPath(spec, path));
    for (const pod of users) {
      const failure = await this.runHookOf(pod);
      if (failure !== undefined) tell(`the command in pod ${pod.metadata.name} failed: ${failure}`);
    }
    try {
      const { note, ...part } = await this.savePart(namespace, (overdue) =>
        target.savePath(this.name, wanted, overdue),
      );
      this.paths.push({ ...wanted, ...part });
      if (note?.hasMounts) this.lack(namespace, `what is mounted inside ${pathText(path)}`);
      const writers = users.filter(({ spec }) => writesToPath(spec, path));
      const hasCompany = writers.some(
        (pod) =>
          includedPathsOf(pod, acceptedIn(this.accepted, namespace)).some((other) => !isWithin(other, path)) ||
          writtenVolumes(pod.spec).some(({ persistentVolumeClaim }) => persistentVolumeClaim),
      );
      const flaw = flawOf(note, hasCompany);
      if (flaw !== undefined) tell(flaw);
    } catch (error) {
      signal.throwIfAborted();
      if (hasBackupCode(error, 'ERR_NO_DATA') && users.length > 0) return;
      // Without a pod, nothing says that its machine still exists.
      const isFinal = hasBackupCode(error, 'ERR_PATH_REFUSED') || users.length === 0;
      if (isFinal) this.lack(namespace, pathText(path));
      tell(`it was not saved: ${errorText(error)}`, isFinal);
    }
  }

  private lack(namespace: string, what: string): void {
    if (!this.unsaved.some((one) => one.namespace === namespace && one.what === what))
      this.unsaved.push({ namespace, what });
  }

  private async saveGroup(group: ClaimGroup): Promise<void> {
    const { signal } = this.deps;
    await this.hold(group).catch((error: unknown) => {
      signal.throwIfAborted();
      for (const claim of group.claims)
        this.warn(claim, `it was not saved at one instant with its pod's other claims: ${errorText(error)}`);
    });
    for (const claim of group.claims) {
      await this.saveClaim(claim, group.claims.length > 1).catch(async (error: unknown) => {
        signal.throwIfAborted();
        if (await this.isDeleted(claim)) this.warn(claim, 'it was deleted before its volume was saved');
        else this.report(claim, errorText(error));
      });
    }
  }

  /** The pods' commands come first. The pods may have moved while other volumes were saved. */
  private async hold({ claims }: ClaimGroup): Promise<void> {
    const { actions, client, signal } = this.deps;
    if (claims.length < 2) return;
    for (const claim of claims) await this.runHooksFor(claim);
    const volumes: string[] = [];
    for (const { spec } of claims) {
      const volume = await client.get(PERSISTENTVOLUMES, '', spec?.volumeName ?? '');
      volumes.push(volume.spec?.csi?.volumeHandle ?? '');
    }
    const pods = await client.list(PODS, { namespace: claims[0]?.metadata.namespace ?? '' });
    for (const node of new Set(claimGroups(claims, pods.items).flatMap(({ nodes }) => nodes))) {
      for (const { volume, alias } of await actions.holdInstant(node, volumes, signal))
        this.aliases.set(`${node}/${volume}`, alias);
    }
  }

  /** A Terminating claim that a pod still uses is not deleted yet. False when the API cannot tell. */
  private async isDeleted({ metadata: { namespace, name, uid } }: Stored<PersistentVolumeClaim>): Promise<boolean> {
    const { client } = this.deps;
    try {
      const { metadata } = await client.get(PERSISTENTVOLUMECLAIMS, namespace, name);
      if (metadata.uid !== uid) return true;
      if (metadata.deletionTimestamp === undefined) return false;
      const { items } = await client.list(PODS, { namespace });
      return !items.some((pod) => !isPodTerminated(pod) && claimNamesOf(pod).includes(name));
    } catch (error) {
      return isNotFound(error);
    }
  }

  /** Resolves with the failures. */
  private async runHooksFor(saved: Stored<PersistentVolumeClaim>): Promise<string[]> {
    const { client } = this.deps;
    const { namespace, name: claim } = saved.metadata;
    const failures: string[] = [];
    for (const pod of (await client.list(PODS, { namespace })).items) {
      const failure = claimNamesOf(pod).includes(claim) ? await this.runHookOf(pod) : undefined;
      if (failure !== undefined) failures.push(`the command in pod ${pod.metadata.name} failed: ${failure}`);
    }
    return failures;
  }

  private async saveClaim(saved: Stored<PersistentVolumeClaim>, hasCompany: boolean): Promise<void> {
    const { client } = this.deps;
    const { namespace, name: claim } = saved.metadata;
    const failures = await this.runHooksFor(saved);
    // The files are still worth having. One problem for each claim keeps the manifest small.
    if (failures[0] !== undefined) this.warn(saved, failures[0]);
    const volume = await client.get(PERSISTENTVOLUMES, '', saved.spec?.volumeName ?? '');
    if (!isReservedFor(volume, saved)) throw new BackupError('its volume belongs to another claim now');
    const { record } = await readOwner(client, volume.metadata.name);
    const sources = sourcesOf(volume, record, (await client.list(NODES)).items);
    const job = {
      namespace,
      claim,
      volume: volume.spec?.csi?.volumeHandle ?? '',
      capacityBytes: capacityOf(volume).value,
    };
    const { source, saved: noted } = await fromFirst(sources, ({ node, warning }) =>
      this.saveVolume({
        ...job,
        node,
        volume: this.aliases.get(`${node}/${job.volume}`) ?? job.volume,
        orOutdated: warning !== undefined,
      }),
    );
    const { note, ...part } = noted;
    this.volumes.push({ namespace, claim, node: source.node, ...part });
    const flaw = flawOf(note, hasCompany);
    if (flaw !== undefined) this.warn(saved, flaw);
    if (source.warning !== undefined) this.warn(saved, source.warning);
    // A pod can cause this, so it must not spoil the backup for other namespaces.
    if (!saved.status?.conditions?.some(({ type }) => type === NESTED_SUBVOLUMES)) return;
    this.warn(saved, `its archive is incomplete: ${NESTED_TEXT}`);
    this.lack(namespace, `the btrfs subvolumes in ${claimText(claim)}`);
  }

  private saveVolume(job: VolumeJob): Promise<NotedPart> {
    return this.savePart(job.namespace, (overdue) => this.deps.target.saveVolume(this.name, job, overdue));
  }

  private async savePart(namespace: string, save: (overdue: AbortSignal) => Promise<NotedPart>): Promise<NotedPart> {
    const { actions, clock, signal } = this.deps;
    signal.throwIfAborted();
    const spentMs = this.volumeMs.get(namespace) ?? 0;
    const beganMs = clock.monotonicMs();
    const leftMs = NAMESPACE_VOLUME_MS - spentMs;
    const tooLong = new BackupError(`the namespace has used its ${NAMESPACE_VOLUME_HOURS} hours for volumes`);
    if (leftMs <= 0) throw tooLong;
    const overdue = new AbortController();
    const beganBytes = actions.movedBytes();
    const leastBytes = (RENEWING_BYTES * leftMs) / NAMESPACE_VOLUME_MS;
    const patience = { stallMs: leftMs, leastBytes, gauge: () => actions.movedBytes() };
    const { end: cancel } = watchProgress(clock, patience, () => overdue.abort(tooLong));
    try {
      const part = await save(overdue.signal);
      // The node took the directory for a quiet one. It now sees the change, and copies the directory first.
      return part.note?.torn !== undefined && !part.note.wasBusy ? await save(overdue.signal) : part;
    } catch (error) {
      throw overdue.signal.aborted ? tooLong : error;
    } finally {
      cancel();
      const earnedMs = ((actions.movedBytes() - beganBytes) / RENEWING_BYTES) * NAMESPACE_VOLUME_MS;
      const usedMs = Math.max(0, spentMs + clock.monotonicMs() - beganMs - earnedMs);
      this.volumeMs.set(namespace, overdue.signal.aborted ? Infinity : usedMs);
    }
  }

  private async runHookOf(pod: Stored<Pod>): Promise<string | undefined> {
    const { clock, actions, signal } = this.deps;
    const { uid, namespace } = pod.metadata;
    if (this.hooks.has(uid)) return this.hooks.get(uid);
    const spentMs = this.hookMs.get(namespace) ?? 0;
    const beganMs = clock.monotonicMs();
    const leftMs = NAMESPACE_HOOK_SECONDS * 1000 - spentMs;
    try {
      const hook = hookOf(pod);
      if (hook && leftMs <= 0)
        throw new BackupError(`the namespace has used its ${NAMESPACE_HOOK_SECONDS} s for commands`);
      if (hook) await actions.runHook({ ...hook, timeoutMs: Math.min(hook.timeoutMs, leftMs) }, signal);
      this.hooks.set(uid, undefined);
    } catch (error) {
      signal.throwIfAborted();
      this.hooks.set(uid, errorText(error));
    }
    this.hookMs.set(namespace, spentMs + clock.monotonicMs() - beganMs);
    return this.hooks.get(uid);
  }

  private async saveImages(objects: readonly StoredObject[]): Promise<Part | undefined> {
    const blobs = blobsOf(objectsOf<ConfigMap>(objects, CONFIGMAPS).map(recordOf));
    if (blobs.size === 0) return undefined;
    try {
      return await this.deps.target.saveImages(this.name, blobs);
    } catch (error) {
      this.deps.signal.throwIfAborted();
      this.problems.push({ message: `the registry's images were not saved: ${errorText(error)}` });
      return undefined;
    }
  }

  /** The reason may name the target, which is not for the namespace's users to see. */
  private report(claim: Stored<PersistentVolumeClaim>, message: string): void {
    const text = `Backup ${this.name.id} of this claim is incomplete; the BackupSchedule ${this.name.schedule} says why`;
    this.record(claim, { message }, 'BackupIncomplete', text);
  }

  /** A command's output may hold secrets, so it is not in the Event either. */
  private warn(claim: Stored<PersistentVolumeClaim>, message: string): void {
    const text = `Backup ${this.name.id} has a warning about this claim, such as a command that failed; the BackupSchedule ${this.name.schedule} says more`;
    this.record(claim, { message, isWarning: true }, 'BackupWarning', text);
  }

  private record(claim: Stored<PersistentVolumeClaim>, problem: Problem, reason: string, text: string): void {
    this.problems.push({ namespace: claim.metadata.namespace, claim: claim.metadata.name, ...problem });
    this.deps.events.event({ apiVersion: 'v1', kind: 'PersistentVolumeClaim', ...claim }, 'Warning', reason, text);
  }
}
