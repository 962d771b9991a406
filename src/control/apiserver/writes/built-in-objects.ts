/**
 * skein creates objects that users install themselves on other clusters. These rules let such an installation replace
 * them, where Kubernetes' rules would report a conflict. No rule deletes an object.
 */
import { BEFORE_APPLY_MANAGER } from '../../../api/apply/managers.js';
import { asDefinition } from '../../../api/customresources/status.js';
import { GATEWAY_GROUP } from '../../../api/gateway/references.js';
import type { KubeObject } from '../../../api/object.js';
import { ALIAS_OF } from '../../../api/skein/class-aliases.js';
import { SKEIN_DRIVER } from '../../../api/storage/claims.js';
import type { StorageClass } from '../../../api/types/storage-v1.js';
import type { WriteContext } from './context.js';

const SNAPSHOT_GROUP = 'snapshot.storage.k8s.io';
const GROUPS: ReadonlySet<string> = new Set([GATEWAY_GROUP, SNAPSHOT_GROUP, 'multicluster.x-k8s.io']);
const OBJECTS: ReadonlySet<string> = new Set([
  'ingressclasses.networking.k8s.io/skein',
  'storageclasses.storage.k8s.io/skein-local',
  'storageclasses.storage.k8s.io/skein-replicated',
  'storageclasses.storage.k8s.io/skein-async',
  'storageclasses.storage.k8s.io/skein-directory',
  `gatewayclasses.${GATEWAY_GROUP}/skein`,
  `volumesnapshotclasses.${SNAPSHOT_GROUP}/skein`,
]);

const isListed = (group: string, resource: string, { metadata }: KubeObject) =>
  OBJECTS.has(`${resource}.${group}/${metadata.name}`);

const isOwnManager = (manager: string | undefined) => manager === BEFORE_APPLY_MANAGER || manager === 'skein';

/** skein's definitions were created without a field manager, and lack the descriptions that upstream's have. */
function isOwnDefinition({ info }: WriteContext, object: KubeObject): boolean {
  if (info.kind !== 'CustomResourceDefinition' || info.custom) return false;
  const { metadata, spec } = asDefinition(object);
  return (
    GROUPS.has(spec.group) &&
    (metadata.managedFields?.some(({ manager }) => isOwnManager(manager)) ?? true) &&
    spec.versions.every(({ schema }) => schema?.openAPIV3Schema?.description === undefined)
  );
}

function isUnusedDefinition(context: WriteContext, object: KubeObject): boolean {
  if (!isOwnDefinition(context, object)) return false;
  const { group, names } = asDefinition(object).spec;
  return context.transaction.list(group, names.plural).every((one) => isListed(group, names.plural, one));
}

const isAlias = ({ info }: WriteContext, object: KubeObject) =>
  info.kind === 'StorageClass' &&
  !info.custom &&
  (object as StorageClass).provisioner === SKEIN_DRIVER &&
  object.metadata.annotations?.[ALIAS_OF] !== undefined;

/** Whether server-side apply takes the fields of this manager without `force`. */
export function yieldsFields(context: WriteContext, live: KubeObject, manager: string | undefined): boolean {
  const { group, resource, kind, custom } = context.info;
  if (!isOwnManager(manager)) return false;
  if (kind === 'CustomResourceDefinition' && !custom) return GROUPS.has(asDefinition(live).spec.group);
  return isListed(group, resource, live) || isAlias(context, live);
}

/** Whether a user's `create` replaces the present object. Helm 3 and Flux skip a definition that already exists. */
export function yieldsToCreate(context: WriteContext, present: KubeObject, next: KubeObject): boolean {
  if (context.request.unowned || present.metadata.deletionTimestamp !== undefined) return false;
  if (isAlias(context, present)) return true;
  if (!isUnusedDefinition(context, present)) return false;
  const [ours, theirs] = [asDefinition(present).spec, asDefinition(next).spec];
  return ours.scope === theirs.scope && ours.names.kind === theirs.names.kind;
}

/** The present object without what would forbid the update to `next`: immutable fields and stored versions. */
export function yielding(context: WriteContext, present: KubeObject, next: KubeObject): KubeObject {
  if (isAlias(context, present)) return { ...next, metadata: present.metadata };
  if (!isUnusedDefinition(context, present)) return present;
  const { status } = asDefinition(present);
  // `next` is not validated yet.
  const { versions = [] } = (next.spec ?? {}) as { versions?: { name?: string }[] };
  const storedVersions = status?.storedVersions?.filter((stored) => versions.some(({ name }) => name === stored));
  return { ...present, status: { ...status, storedVersions } };
}
