/**
 * Replaces data with that of a backup, in the way that api/storage/staging.ts describes:
 *
 * | step | after a failure, or the deletion of the restore |
 * |---|---|
 * | the new data is staged or read, while the workloads run | it is discarded |
 * | the workloads stop, and the staged data is checked | it is discarded, and the workloads start again |
 * | the swap: paths are renamed, and claims are deleted | it goes on, and the restore controller creates the claims |
 *
 * The restore's status names each claim by its uid, and records each workload before it is stopped. So every step can
 * be repeated, and no claim that was created later is deleted.
 */
import { usesPath } from '../../../api/backups/host-paths.js';
import {
  BackupError,
  BACKUPRESTORES,
  hasBackupCode,
  type BackupRestore,
  type Replaced,
  type StoppedWorkload,
  type Successor,
} from '../../../api/backups/resources.js';
import { hasJobEnded, podOf, switchOf } from '../../../api/backups/workloads.js';
import { isNotFound } from '../../../api/errors.js';
import { controllerOf, type Stored } from '../../../api/object.js';
import {
  CRONJOBS,
  DAEMONSETS,
  DEPLOYMENTS,
  JOBS,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  PODS,
  REPLICASETS,
  REPLICATION_CONTROLLERS,
  STATEFULSETS,
  type ResourceRef,
} from '../../../api/resource.js';
import { nodesOfVolume } from '../../../api/storage/claims.js';
import { isGivenUpBy } from '../../../api/storage/reclaim.js';
import { isReplaced, REPLACED } from '../../../api/storage/staging.js';
import type { StatefulSet } from '../../../api/types/apps-v1.js';
import type { PersistentVolumeClaim, PodSpec } from '../../../api/types/core-v1.js';
import { bytesText } from '../../../base/bytes-text.js';
import { errorText } from '../../../base/log.js';
import type { Client } from '../../../client/client.js';
import { isPodTerminated } from '../../../control/controllers/pod-state.js';
import type { OpenTarget } from './actions.js';
import { firstFew } from './clean-up.js';
import { find } from './object-restore.js';
import { asClaimAdvice, pathText } from './path-restore.js';
import { writeStatus } from './status.js';
import { Successors, titleOf, type SuccessorsDeps } from './successors.js';

const WORKLOADS: readonly ResourceRef[] = [
  CRONJOBS,
  JOBS,
  DEPLOYMENTS,
  REPLICASETS,
  REPLICATION_CONTROLLERS,
  STATEFULSETS,
  DAEMONSETS,
];

const claimsIn = (spec: PodSpec | undefined) =>
  (spec?.volumes ?? []).flatMap(({ persistentVolumeClaim }) => persistentVolumeClaim?.claimName ?? []);

export const uses = (spec: PodSpec | undefined, { claims, paths }: Replaced) =>
  claims.some(({ name }) => claimsIn(spec).includes(name)) || paths.some(({ path }) => usesPath(spec, path));

export const isOfWorkload = (pod: Stored) => WORKLOADS.some(({ kind }) => kind === controllerOf(pod)?.kind);

const unlessGone = (error: unknown) => {
  if (!isNotFound(error)) throw error;
};

export async function startWorkload(client: Client, namespace: string, stopped: StoppedWorkload): Promise<void> {
  const { resource, name, uid, start } = stopped;
  const kind = [...WORKLOADS, PODS].find((one) => one.resource === resource);
  if (kind && (await find(client, kind, namespace, name))?.metadata.uid === uid)
    await client.patch(kind, namespace, name, 'merge', JSON.parse(start) as object).catch(unlessGone);
}

export interface ReplacementDeps extends SuccessorsDeps {
  readonly open: () => Promise<OpenTarget>;
}

export class Replacement {
  private readonly client: Client;
  private readonly namespace: string;
  private readonly successors: Successors;
  private warnings: readonly string[];

  constructor(
    private readonly deps: ReplacementDeps,
    private readonly restore: Stored<BackupRestore>,
    private replaced: Replaced,
  ) {
    this.client = deps.client;
    this.namespace = restore.spec.namespace ?? '';
    this.successors = new Successors(deps, restore);
    this.warnings = restore.status?.warnings ?? [];
  }

  /** Whether today's data is untouched, so that the restore can be given up. */
  get canTurnBack(): boolean {
    return this.replaced.successors !== undefined && !this.replaced.isSwapping;
  }

  /**
   * Resolves with what it waits for, or with undefined when the claims are gone. Once the swap has begun, it throws
   * `ERR_PATH_REFUSED` only while no data has been changed.
   */
  async advance(): Promise<string | undefined> {
    const { client, namespace } = this;
    await this.prepare();
    await this.stopWorkloads();
    const pods = (await client.list(PODS, { namespace })).items;
    const isWhole = this.restore.spec.claim === undefined;
    // A pod that has none of the data only has to be on its way out, so that it starts afresh.
    const running = pods.filter(
      (pod) =>
        !isPodTerminated(pod) &&
        (uses(pod.spec, this.replaced) || (isWhole && isOfWorkload(pod) && !pod.metadata.deletionTimestamp)),
    );
    if (running.length > 0) return `waiting for pods to stop: ${firstFew(running.map(nameOf), ', ')}`;
    if (this.canTurnBack) {
      await this.successors.check(this.replaced.successors ?? []);
      await this.record({ isSwapping: true });
    }
    await this.swapPaths();
    const claims = (await client.list(PERSISTENTVOLUMECLAIMS, { namespace })).items.filter((one) =>
      this.replaced.claims.some(({ uid }) => uid === one.metadata.uid),
    );
    // A pod that has ended keeps its claims too.
    for (const pod of pods.filter(({ spec }) => claims.some((one) => claimsIn(spec).includes(nameOf(one)))))
      await this.remove(PODS, pod);
    for (const claim of claims) await this.displace(claim);
    if (claims.length > 0) return `moving claims to the trash: ${firstFew(claims.map(nameOf), ', ')}`;
    return this.eraseOld();
  }

  /** Erases what is still staged, and resolves with the restore's warnings. */
  async discard(): Promise<readonly string[]> {
    return [...new Set([...this.warnings, ...(await this.successors.discard(this.replaced.successors ?? []))])];
  }

  async startWorkloads(): Promise<void> {
    for (const one of this.replaced.stopped) await startWorkload(this.client, this.namespace, one);
  }

  private async stopWorkloads(): Promise<void> {
    const { client, namespace } = this;
    for (const kind of WORKLOADS) {
      for (const object of (await client.list(kind, { namespace })).items) {
        const by = this.mustStop(kind, object) ? switchOf(`${kind.group}/${kind.resource}`, object) : undefined;
        if (!by) continue;
        const { name, uid } = object.metadata;
        const { stopped } = this.replaced;
        if (!stopped.some((one) => one.uid === uid))
          await this.record({
            stopped: [...stopped, { resource: kind.resource, name, uid, start: JSON.stringify(by.start) }],
          });
        await client.patch(kind, namespace, name, 'merge', by.stop).catch(unlessGone);
      }
    }
  }

  private mustStop(kind: ResourceRef, object: Stored): boolean {
    const { claim } = this.restore.spec;
    if (hasJobEnded(`${kind.group}/${kind.resource}`, object) || controllerOf(object)?.kind === DEPLOYMENTS.kind)
      return false;
    if (claim === undefined) return true;
    const templates = kind === STATEFULSETS ? ((object as StatefulSet).spec?.volumeClaimTemplates ?? []) : [];
    return (
      uses(podOf(`${kind.group}/${kind.resource}`, object)?.spec, this.replaced) ||
      templates.some((one) => claim.slice(0, claim.lastIndexOf('-')) === `${one.metadata?.name}-${nameOf(object)}`)
    );
  }

  private async prepare(): Promise<void> {
    const { successors = [] } = this.replaced;
    for (const successor of successors.filter(({ isReady }) => !isReady)) {
      const doing =
        successor.way === 'staged'
          ? `unpacking ${bytesText(successor.part.bytes)} beside today's data`
          : 'verifying its backup';
      await writeStatus(this.client, BACKUPRESTORES, this.restore, { message: `${titleOf(successor)}: ${doing}` });
      const { ready, notes } = await this.successors
        .prepare(successor, await this.deps.open())
        .catch((error: unknown) => {
          throw new BackupError(`${titleOf(successor)}: ${errorText(error)}${this.adviceOn(successor, error)}`);
        });
      this.warnings = [...this.warnings, ...notes.map((note) => `${titleOf(successor)}: ${note}`)];
      await this.record({
        successors: (this.replaced.successors ?? []).map((one) => (one === successor ? ready : one)),
      });
    }
    // A lack of room is found before anything stops.
    if (successors.some(({ isReady }) => !isReady)) await this.successors.check(this.replaced.successors ?? []);
  }

  private adviceOn({ claim }: Pick<Successor, 'claim'>, error: unknown): string {
    const path = this.replaced.paths.find((one) => one.claim === claim);
    const isRefused = path !== undefined && hasBackupCode(error, 'ERR_PATH_REFUSED');
    return isRefused ? `; ${asClaimAdvice(path, this.restore.status?.backup ?? '')}` : '';
  }

  /** The mark keeps the trash from erasing the volume until the new claim has its data. */
  private async displace(claim: Stored<PersistentVolumeClaim>): Promise<void> {
    const metadata = { annotations: { [REPLACED]: claim.metadata.uid } };
    const { volumeName } = claim.spec ?? {};
    const volume = volumeName ? await find(this.client, PERSISTENTVOLUMES, '', volumeName) : undefined;
    if (volume && isGivenUpBy(volume, claim) && !isReplaced(volume))
      await this.client.patch(PERSISTENTVOLUMES, '', nameOf(volume), 'merge', { metadata }).catch(unlessGone);
    await this.remove(PERSISTENTVOLUMECLAIMS, claim);
  }

  /** Erases the volumes that the user has given up for their room. Resolves with what it waits for. */
  private async eraseOld(): Promise<string | undefined> {
    const doomed = (this.replaced.successors ?? []).filter(({ way }) => way === 'instead');
    if (doomed.length === 0) return undefined;
    const volumes = (await this.client.list(PERSISTENTVOLUMES)).items;
    for (const { claim, node = '', old } of doomed) {
      if (old === undefined) continue;
      if (volumes.some((one) => one.spec?.csi?.volumeHandle === old && nodesOfVolume(one).includes(node)))
        return `waiting for node ${node} to give up the data of claim ${claim}`;
      await this.deps.staging.purge(node, old);
    }
    return undefined;
  }

  private async swapPaths(): Promise<void> {
    const { staging, open } = this.deps;
    for (const saved of this.replaced.paths) {
      const { loaded, successors = [] } = this.replaced;
      if (loaded.includes(saved.claim)) continue;
      try {
        const staged = successors.find(({ claim, way }) => claim === saved.claim && way === 'staged');
        const notes = (staged && (await staging.swap(staged))) ?? (await (await open()).loadPath(saved, true));
        this.warnings = [...this.warnings, ...notes.map((note) => `${pathText(saved)}: ${note}`)];
      } catch (error) {
        const isFinal = hasBackupCode(error, 'ERR_PATH_REFUSED') && loaded.length === 0;
        const advice = isFinal ? this.adviceOn(saved, error) : '';
        const text = `${pathText(saved)} was not replaced: ${errorText(error)}${advice}`;
        throw new BackupError(text, isFinal ? 'ERR_PATH_REFUSED' : 'ERR_BACKUP');
      }
      await this.record({ loaded: [...loaded, saved.claim] });
    }
  }

  private async remove(kind: ResourceRef, { metadata: { name, uid, deletionTimestamp } }: Stored): Promise<void> {
    if (deletionTimestamp) return;
    await this.client.delete(kind, this.namespace, name, { preconditions: { uid } }).catch(unlessGone);
  }

  private async record(change: Partial<Replaced>): Promise<void> {
    // A write that fails may have arrived, so the change counts from here on.
    this.replaced = { ...this.replaced, ...change };
    await writeStatus(this.client, BACKUPRESTORES, this.restore, { replaced: this.replaced, warnings: this.warnings });
  }
}

const nameOf = ({ metadata }: Stored) => metadata.name;
