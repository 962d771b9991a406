/**
 * Creates the objects of a BackupRestore. Nothing that existed before is changed, except a blank default
 * ServiceAccount, so it can be done twice.
 */
import { restoreWarning, type Manifest, type StoredBackup } from '../../../api/backups/catalog.js';
import { isOf, objectsOf, type StoredObject } from '../../../api/backups/contents.js';
import { BackupError, type BackupRestore, type RestoredClaim, type Successor } from '../../../api/backups/resources.js';
import { isRestoredClaim } from '../../../api/backups/restored-claims.js';
import { ApiError, isAlreadyExists, isNotFound } from '../../../api/errors.js';
import type { KubeObject, Stored } from '../../../api/object.js';
import { blobsOf, RECORD_LABEL, recordOf, toConfigMap } from '../../../api/registry/records.js';
import {
  CONFIGMAPS,
  NAMESPACES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  type ResourceRef,
} from '../../../api/resource.js';
import { isNetworkLabel } from '../../../api/skein/compose-networks.js';
import { ANNOTATION } from '../../../api/storage/claims.js';
import type { ConfigMap, PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import { errorText } from '../../../base/log.js';
import type { Client } from '../../../client/client.js';
import type { OpenTarget } from './actions.js';
import { problemsOf } from './backup-choice.js';
import { fillPaths } from './path-restore.js';
import {
  laterMetadata,
  managersOf,
  placed,
  planNamespace,
  type PlannedObject,
} from '../../../api/backups/namespace-plan.js';

export const find = <T extends KubeObject>(
  client: Client,
  resource: ResourceRef<T>,
  namespace: string | undefined,
  name: string,
) =>
  client.get(resource, namespace ?? '', name).catch((error: unknown) => {
    if (!isNotFound(error)) throw error;
    return undefined;
  });

/** The warnings about what the backup lacks of the data that is asked for. */
export function gapsIn(manifest: Manifest, spec: BackupRestore['spec']): string[] {
  const unsaved = (manifest.unsaved ?? []).filter(
    (one) => one.namespace === spec.namespace && spec.claim === undefined,
  );
  return [
    ...problemsOf(manifest, spec).map(restoreWarning),
    ...unsaved.map(({ what }) => `the backup does not hold ${what}`),
  ];
}

export class ObjectRestore {
  readonly claims: RestoredClaim[] = [];
  readonly warnings: string[] = [];
  /** How many objects this restore has made. */
  created = 0;
  filledPaths = 0;
  /** By the uid in the backup. */
  private readonly uids = new Map<string, string>();

  constructor(
    private readonly client: Client,
    private readonly restore: Stored<BackupRestore>,
  ) {}

  async run(target: OpenTarget, backup: StoredBackup): Promise<void> {
    const { spec, metadata } = this.restore;
    const { namespace = '', toNamespace = namespace } = spec;
    const manifest = await target.manifestOf(backup);
    const stored = await target.objectsOf(backup, (one) => concerns(one, namespace));
    const [original = { metadata: {} }] = objectsOf(stored, NAMESPACES);
    const wanted = placed(original, undefined, toNamespace);
    // On the original's shared networks, a copy would get a part of its requests and write to its database.
    const labels = Object.entries(wanted.metadata.labels ?? {}).filter(([key]) => !isNetworkLabel(key));
    if (toNamespace !== namespace) wanted.metadata.labels = Object.fromEntries(labels);
    const home = await this.ensure(NAMESPACES, wanted);
    if (home.object.metadata.deletionTimestamp)
      throw new BackupError(`the namespace ${toNamespace} is still being deleted`);
    if (home.isNew) await this.setMetadata(NAMESPACES, home.object, [], managersOf(original));
    const isReplacing = this.restore.status?.replaced !== undefined;
    const isWhole = spec.claim === undefined && !isReplacing;
    if (isWhole) await this.restoreImages(target, stored, manifest, home.object);
    const plan = planNamespace(stored, manifest, metadata.name, spec);
    // A path that was replaced is on its machine by now, and needs no claim.
    const paths = new Set(this.restore.status?.replaced?.loaded);
    const objects = isReplacing
      ? plan.objects.filter(({ volume }) => volume && !paths.has(volume.claim))
      : plan.objects;
    this.warnings.push(...gapsIn(manifest, spec), ...(isReplacing ? [] : plan.warnings));
    if (isWhole && toNamespace === namespace) {
      const { filled, warnings } = await fillPaths(this.client, target, manifest, namespace);
      this.filledPaths = filled;
      this.warnings.push(...warnings);
    }
    await this.createAll(objects);
  }

  /** Creates the claims that take the place of deleted ones, each on the node that has its data or the room for it. */
  async createClaims(successors: readonly Successor[]): Promise<void> {
    const { namespace = '' } = this.restore.spec;
    const objects = successors.flatMap(({ claim, object, managers = [], part, way, node = '' }): PlannedObject[] => {
      if (!object) return [];
      const annotations = {
        ...object.metadata.annotations,
        ...(way !== 'later' && { [ANNOTATION.selectedNode]: node }),
      };
      const selected = { ...object, metadata: { ...object.metadata, annotations } };
      const volume = { ...part, namespace, claim, node };
      return [{ resource: PERSISTENTVOLUMECLAIMS, object: selected, uid: '', owners: [], managers, volume }];
    });
    await this.createAll(objects);
  }

  private async createAll(objects: readonly PlannedObject[]): Promise<void> {
    const created: PlannedObject[] = [];
    for (const planned of objects) if (await this.create(planned)) created.push(planned);
    for (const { resource, object, owners, managers } of created)
      await this.setMetadata(resource, object, owners, managers);
  }

  private async restoreImages(
    target: OpenTarget,
    stored: readonly StoredObject[],
    { images }: Manifest,
    { metadata }: Stored,
  ): Promise<void> {
    const { name: namespace, uid } = metadata;
    const records = objectsOf<ConfigMap>(stored, CONFIGMAPS).flatMap((map) => recordOf(map) ?? []);
    const own = records.filter(({ repository }) => repository.namespace === this.restore.spec.namespace);
    if (own.length === 0 || !images) return;
    await target.loadImages(images, blobsOf(own));
    // A tag must not name a manifest that is not there yet.
    for (const record of own.sort((a, b) => Number(a.kind === 'tag') - Number(b.kind === 'tag'))) {
      const path = namespace + record.repository.path.slice(record.repository.namespace.length);
      await this.ensure(CONFIGMAPS, toConfigMap({ ...record, repository: { namespace, path } }, uid));
    }
  }

  /** False if it exists, or was refused. */
  private async create({ resource, object, uid, volume }: PlannedObject): Promise<boolean> {
    const { namespace = '', name = '' } = object.metadata;
    try {
      const { object: present, isNew } = await this.ensure(resource, object);
      this.uids.set(uid, present.metadata.uid);
      if (volume && this.awaitsThis(present as PersistentVolumeClaim)) {
        const { node, snapshot, file, bytes, sha256 } = volume;
        this.claims.push({
          namespace,
          name,
          uid: present.metadata.uid,
          node,
          part: { snapshot, file, bytes, sha256 },
        });
      } else if (resource.resource === 'serviceaccounts') {
        // A controller makes a blank one in every namespace, and may have been first.
        if (name === 'default' && (isNew || isBlank(present)))
          await this.client.patch(resource, namespace, name, 'merge', object);
      } else if (!isNew) {
        this.warnings.push(`${resource.kind} ${name} exists and was left as it is`);
      }
      return isNew;
    } catch (error) {
      // Without its claim, a StatefulSet would start on an empty one.
      if (volume || !isRefusal(error)) throw error;
      this.warnings.push(`${resource.kind} ${name} was not restored: ${errorText(error)}`);
      return false;
    }
  }

  private awaitsThis(claim: PersistentVolumeClaim): boolean {
    return isRestoredClaim(claim) && claim.spec?.dataSourceRef?.name === this.restore.metadata.name;
  }

  /** This takes a second write, because a create makes its client the owner of every field. */
  private async setMetadata(
    resource: ResourceRef,
    { metadata: { namespace = '', name = '' } }: KubeObject,
    owners: PlannedObject['owners'],
    managedFields: PlannedObject['managers'],
  ): Promise<void> {
    for (const metadata of laterMetadata(owners, managedFields, this.uids)) {
      await this.client.patch(resource, namespace, name, 'merge', { metadata }).catch((error: unknown) => {
        if (isNotFound(error)) return;
        if (!isRefusal(error)) throw error;
        this.warnings.push(
          `${resource.kind} ${name} was restored without its ${Object.keys(metadata).join()}: ${errorText(error)}`,
        );
      });
    }
  }

  private async ensure(resource: ResourceRef, object: KubeObject) {
    const result = await this.findOrCreate(resource, object);
    // An earlier attempt may have been interrupted before it set the owners.
    const since = this.restore.status?.objectsSince;
    const isNew = result.isNew || (since !== undefined && (result.object.metadata.creationTimestamp ?? '') >= since);
    this.created += Number(isNew);
    return { object: result.object, isNew };
  }

  private async findOrCreate(resource: ResourceRef, object: KubeObject) {
    const { namespace = '', name = '' } = object.metadata;
    // Asked first: a Service that exists would be refused for its node port, not for its name.
    const present = await find(this.client, resource, namespace, name);
    if (present) return { object: present, isNew: false };
    try {
      return { object: await this.client.create(resource, object), isNew: true };
    } catch (error) {
      if (!isAlreadyExists(error)) throw error;
      return { object: await this.client.get(resource, namespace, name), isNew: false };
    }
  }
}

const isBlank = ({ metadata, ...rest }: KubeObject) =>
  Object.keys({ ...metadata.labels, ...metadata.annotations }).length === 0 &&
  Object.keys(rest).every((key) => key === 'apiVersion' || key === 'kind');

/** Whether trying again would get the same answer. */
const isRefusal = (error: unknown) => error instanceof ApiError && error.code < 500 && error.code !== 429;

export function concerns(stored: StoredObject, namespace: string): boolean {
  const { metadata } = stored.object;
  if (isOf(stored, NAMESPACES)) return metadata.name === namespace;
  return (
    metadata.namespace === namespace || isOf(stored, PERSISTENTVOLUMES) || metadata.labels?.[RECORD_LABEL] === namespace
  );
}
