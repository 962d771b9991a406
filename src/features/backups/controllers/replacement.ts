/**
 * Makes room for a restore that replaces data: it stops the workloads, replaces the paths of machines, and deletes the
 * claims, whose volumes go to the trash. The restore's status names each claim by its uid, and records each workload
 * before it is stopped. So every step can be repeated, and no claim that was created later is deleted.
 */
import type { Manifest } from '../../../api/backups/catalog.js';
import { claimClassifier } from '../../../api/backups/contents.js';
import { usesPath } from '../../../api/backups/host-paths.js';
import {
  BackupError,
  BACKUPRESTORES,
  hasBackupCode,
  isFinished,
  type BackupRestore,
  type Replaced,
  type StoppedWorkload,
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
import type { StatefulSet } from '../../../api/types/apps-v1.js';
import type { PodSpec } from '../../../api/types/core-v1.js';
import { errorText } from '../../../base/log.js';
import type { Client } from '../../../client/client.js';
import { isPodTerminated } from '../../../control/controllers/pod-state.js';
import type { OpenTarget } from './actions.js';
import { firstFew } from './clean-up.js';
import { find } from './object-restore.js';
import { asClaimAdvice, pathsToLoad, pathText } from './path-restore.js';
import { writeStatus } from './status.js';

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

const uses = (spec: PodSpec | undefined, { claims, paths }: Replaced) =>
  claims.some(({ name }) => claimsIn(spec).includes(name)) || paths.some(({ path }) => usesPath(spec, path));

const isOfWorkload = (pod: Stored) => WORKLOADS.some(({ kind }) => kind === controllerOf(pod)?.kind);

const unlessGone = (error: unknown) => {
  if (!isNotFound(error)) throw error;
};

export async function startWorkload(client: Client, namespace: string, stopped: StoppedWorkload): Promise<void> {
  const { resource, name, uid, start } = stopped;
  const kind = [...WORKLOADS, PODS].find((one) => one.resource === resource);
  if (kind && (await find(client, kind, namespace, name))?.metadata.uid === uid)
    await client.patch(kind, namespace, name, 'merge', JSON.parse(start) as object).catch(unlessGone);
}

/** Finds what is to be replaced, and changes nothing. Throws {@link BackupError} if that cannot be done. */
export async function planReplacement(client: Client, { spec, metadata }: Stored<BackupRestore>, manifest: Manifest) {
  const { namespace = '', claim } = spec;
  const other = (await client.list(BACKUPRESTORES)).items.find(
    (one) =>
      one.metadata.uid !== metadata.uid &&
      one.status?.phase !== undefined &&
      !isFinished(one) &&
      (one.spec.toNamespace ?? one.spec.namespace ?? namespace) === namespace,
  );
  if (other) throw new BackupError(`the restore ${other.metadata.name} is not finished: wait for it, or delete it`);
  const saved = manifest.volumes.filter((one) => one.namespace === namespace && (claim ?? one.claim) === one.claim);
  const paths = (await pathsToLoad(client, manifest, namespace)).filter(
    (one) => claim === undefined || claim === one.saved.claim,
  );
  if (saved.length + paths.length === 0)
    throw new BackupError(`backup ${manifest.id} has no data to replace this with`);
  for (const { saved: path } of paths.filter(({ isReachable }) => !isReachable))
    throw new BackupError(`${pathText(path)}: the node is not ready; ${asClaimAdvice(path, manifest.id)}`);
  const dataOf = claimClassifier((await client.list(PERSISTENTVOLUMES)).items);
  const present = (await client.list(PERSISTENTVOLUMECLAIMS, { namespace })).items.filter(
    (one) => (claim ?? one.metadata.name) === one.metadata.name && dataOf(one) !== 'transient',
  );
  const claims = present.filter((one) => saved.some((volume) => volume.claim === one.metadata.name));
  for (const { metadata: foreign } of claims.filter((one) => dataOf(one) === 'foreign'))
    throw new BackupError(`the claim ${foreign.name} is on storage that has no trash: delete it yourself first`);
  const replaced: Replaced = {
    claims: claims.map(({ metadata: { name, uid } }) => ({ name, uid })),
    paths: paths.map(({ saved: path }) => path),
    loaded: [],
    stopped: [],
  };
  const pods = (await client.list(PODS, { namespace })).items;
  const bare = pods.filter((pod) => !isPodTerminated(pod) && !isOfWorkload(pod) && uses(pod.spec, replaced));
  if (bare.length > 0) {
    const names = firstFew(
      bare.map((pod) => pod.metadata.name),
      ', ',
    );
    throw new BackupError(`pods that skein cannot stop and start again use the data: delete ${names} first`);
  }
  const left = present.filter((one) => !claims.includes(one)).map((one) => one.metadata.name);
  return {
    replaced,
    warnings: left.map((name) => `claim ${name} is left as it is: the backup does not have its data`),
  };
}

export class Replacement {
  private readonly namespace: string;
  private warnings: readonly string[];

  constructor(
    private readonly client: Client,
    private readonly restore: Stored<BackupRestore>,
    private replaced: Replaced,
  ) {
    this.namespace = restore.spec.namespace ?? '';
    this.warnings = restore.status?.warnings ?? [];
  }

  /**
   * Resolves with what it waits for, or with undefined when the claims are gone. Throws `ERR_PATH_REFUSED` only while
   * no data has been changed.
   */
  async clear(open: () => Promise<OpenTarget>): Promise<string | undefined> {
    const { client, namespace } = this;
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
    await this.loadPaths(open);
    const claims = (await client.list(PERSISTENTVOLUMECLAIMS, { namespace })).items.filter((one) =>
      this.replaced.claims.some(({ uid }) => uid === one.metadata.uid),
    );
    // A pod that has ended keeps its claims too.
    for (const pod of pods.filter(({ spec }) => claims.some((one) => claimsIn(spec).includes(nameOf(one)))))
      await this.remove(PODS, pod);
    for (const claim of claims) await this.remove(PERSISTENTVOLUMECLAIMS, claim);
    return claims.length > 0 ? `moving claims to the trash: ${firstFew(claims.map(nameOf), ', ')}` : undefined;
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

  private async loadPaths(open: () => Promise<OpenTarget>): Promise<void> {
    for (const saved of this.replaced.paths) {
      const { loaded } = this.replaced;
      if (loaded.includes(saved.claim)) continue;
      try {
        const notes = await (await open()).loadPath(saved, true);
        this.warnings = [...this.warnings, ...notes.map((note) => `${pathText(saved)}: ${note}`)];
      } catch (error) {
        const isFinal = hasBackupCode(error, 'ERR_PATH_REFUSED') && loaded.length === 0;
        const advice = isFinal ? `; ${asClaimAdvice(saved, this.restore.status?.backup ?? '')}` : '';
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
    this.replaced = { ...this.replaced, ...change };
    await writeStatus(this.client, BACKUPRESTORES, this.restore, { replaced: this.replaced, warnings: this.warnings });
  }
}

const nameOf = ({ metadata }: Stored) => metadata.name;
