/** What a namespace holds, and which of it travels. */
import { compareText } from '../../../../base/text-order.js';
import { isNotFound } from '../../../../api/errors.js';
import type { Overrides } from '../../../../api/federation/protection.js';
import { IMPORTED_LABEL } from '../../../../api/multicluster.js';
import { controllerOf, type KubeObject, type Stored } from '../../../../api/object.js';
import * as kinds from '../../../../api/resource.js';
import { groupResourceOf, type ResourceRef } from '../../../../api/resource.js';
import type { CustomResourceDefinition } from '../../../../api/types/apiextensions-v1.js';
import type { Job } from '../../../../api/types/batch-v1.js';
import type { Pod, Secret, Service } from '../../../../api/types/core-v1.js';
import type { Role } from '../../../../api/types/rbac-v1.js';
import type { Client } from '../../../../client/client.js';
import type { AddressBook, Addresses } from './addresses.js';
import {
  BUILT_IN,
  CLUSTERROLES,
  displayName,
  isOfKind,
  isOwnKind,
  isWorkload,
  kindOfDefinition,
  objectKey,
  ROLES,
} from './kinds.js';
import { revertOverrides } from './overrides.js';
import { portable } from './portable.js';
import { byName, rbacRefusal, type RoleLookup } from './rbac.js';

/** Label of an object that stays in its cluster. Workloads cannot have it: nothing may run in a standby. */
export const LOCAL = 'federation.skein.dev/local';

export interface Item<T extends KubeObject = KubeObject> {
  readonly kind: ResourceRef;
  readonly object: T;
}

export interface Inventory extends RoleLookup {
  readonly namespace: string;
  readonly kinds: readonly ResourceRef[];
  readonly definitions: ReadonlyMap<string, CustomResourceDefinition>;
  readonly items: readonly Item<Stored>[];
}

/** Lists from this peer's memory. To get the newest state, make a consistent read first. */
export async function listAll<T extends KubeObject>(
  client: Client,
  kind: ResourceRef<T>,
  namespace?: string,
): Promise<readonly Stored<T>[]> {
  try {
    return (await client.list<T>(kind, { resourceVersion: '0', ...(namespace ? { namespace } : {}) })).items;
  } catch (error) {
    // The cluster does not serve this kind.
    if (isNotFound(error)) return [];
    throw error;
  }
}

export async function takeInventory(client: Client, namespace: string): Promise<Inventory> {
  const { items: definitions } = await client.list(kinds.CUSTOMRESOURCEDEFINITIONS);
  const all = [...definitions.flatMap((one) => kindOfDefinition(one) ?? []), ...BUILT_IN];
  const items: Item<Stored>[] = [];
  for (const kind of all) for (const object of await listAll(client, kind, namespace)) items.push({ kind, object });
  return {
    namespace,
    kinds: all,
    definitions: byName(definitions),
    items,
    roles: byName(items.filter(({ kind }) => kind === ROLES).map(({ object }) => object as Role)),
    clusterRoles: byName(await listAll<Role>(client, CLUSTERROLES)),
  };
}

/** Whether a controller makes the object again from its owner, wherever that is. */
export function isDerived({ kind, object }: Item, inventory: Inventory): boolean {
  const owner = controllerOf(object);
  if (!owner) return false;
  if (kind === kinds.PODS) return true;
  // These hold data, such as a generated password, unless they live only as long as a pod.
  if ([kinds.PERSISTENTVOLUMECLAIMS, kinds.SECRETS, kinds.CONFIGMAPS].includes(kind))
    return isOfKind(owner, kinds.PODS);
  return inventory.kinds.some((one) => isOfKind(owner, one));
}

export function isFinished({ kind, object }: Item): boolean {
  if (kind === kinds.PODS) return ['Succeeded', 'Failed'].includes((object as Pod).status?.phase ?? '');
  const conditions = kind === kinds.JOBS ? ((object as Job).status?.conditions ?? []) : [];
  return conditions.some(({ type, status }) => (type === 'Complete' || type === 'Failed') && status === 'True');
}

/** Signed, published or imported by one cluster. */
export function isClusterBound({ kind, object }: Item): boolean {
  if (kind === kinds.SERVICES && object.metadata.labels?.[IMPORTED_LABEL] === 'true') return true;
  if (kind === kinds.SECRETS) return (object as Secret).type === 'kubernetes.io/service-account-token';
  if (kind === kinds.SERVICES) return object.metadata.namespace === 'default' && object.metadata.name === 'kubernetes';
  return kind === kinds.CONFIGMAPS && object.metadata.name === 'kube-root-ca.crt';
}

export const isLocal = ({ kind, object }: Item): boolean =>
  !isWorkload(kind) && object.metadata.labels?.[LOCAL] === 'true';

export const portableDefinition = ({ metadata, spec }: CustomResourceDefinition): KubeObject => {
  const approval = metadata.annotations?.['api-approved.kubernetes.io'];
  return {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: kinds.CUSTOMRESOURCEDEFINITIONS.kind,
    metadata: {
      name: metadata.name ?? '',
      ...(approval ? { annotations: { 'api-approved.kubernetes.io': approval } } : {}),
    },
    spec,
  };
};

export interface Selection {
  /** Portable, in a fixed order, with the definitions of custom resources. */
  readonly objects: readonly KubeObject[];
  /** What a user might expect to travel, with the reason why it does not. */
  readonly leftBehind: readonly string[];
  /** What the objects ask for in this cluster. It is not sent. */
  readonly addresses: AddressBook;
}

/**
 * @param overrides undefined in the cluster that created the protection.
 * @param refused objects that came from the other cluster and could not be created here: they must not get lost on the
 * way back.
 */
export function select(
  inventory: Inventory,
  overrides: Overrides | undefined,
  refused: readonly KubeObject[],
): Selection {
  const objects = new Map(refused.map((object) => [objectKey(object), object]));
  const leftBehind: string[] = [];
  const addresses = new Map<string, Addresses>();
  for (const item of inventory.items) {
    const { kind, object } = item;
    const isGoing = object.metadata.deletionTimestamp !== undefined;
    if (isGoing || isDerived(item, inventory) || isFinished(item) || isClusterBound(item) || isLocal(item)) continue;
    const { object: copy, addresses: own } = portable(kind, object, inventory.namespace);
    const refusal = rbacRefusal(kind, object, inventory);
    if (refusal) {
      leftBehind.push(`${displayName(copy)} ${refusal}`);
      continue;
    }
    if (kind === kinds.SERVICES) {
      const { spec } = object as Service;
      if (!spec?.selector && spec?.type !== 'ExternalName')
        leftBehind.push(`the endpoints of ${displayName(copy)}, which has no selector`);
    }
    if (own) addresses.set(objectKey(copy), own);
    if (overrides) revertOverrides(copy, overrides);
    objects.set(objectKey(copy), copy);
    const definition = isOwnKind(kind) ? undefined : inventory.definitions.get(groupResourceOf(kind));
    const sent = definition && portableDefinition(definition);
    if (sent) objects.set(objectKey(sent), sent);
  }
  return {
    objects: [...objects].sort(([a], [b]) => compareText(a, b)).map(([, object]) => object),
    leftBehind,
    addresses,
  };
}
