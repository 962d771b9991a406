/**
 * What may be created from another cluster's objects. Pure. This is the boundary of trust: the objects are written with
 * the controller's own rights, so only namespaced kinds from a fixed list, accepted custom resources and their
 * definitions pass, all into the one namespace.
 */
import type { Overrides } from '../../../../api/federation/protection.js';
import type { KubeObject } from '../../../../api/object.js';
import { CUSTOMRESOURCEDEFINITIONS, groupResourceOf, type ResourceRef } from '../../../../api/resource.js';
import type { CustomResourceDefinition } from '../../../../api/types/apiextensions-v1.js';
import type { Role } from '../../../../api/types/rbac-v1.js';
import { restoreAddresses, type AddressBook } from './addresses.js';
import { isClusterBound, portableDefinition, type Inventory, type Item } from './inventory.js';
import {
  BUILT_IN,
  builtInKindOf,
  displayName,
  groupOf,
  isOfKind,
  isOwnKind,
  isWorkload,
  kindOfDefinition,
  objectKey,
  ROLES,
} from './kinds.js';
import { applyOverrides } from './overrides.js';
import { portable } from './portable.js';
import { byName, rbacRefusal } from './rbac.js';

export interface Destination {
  /** The addresses come from this cluster's own record, never from the other cluster. */
  readonly addresses: AddressBook;
  /** Undefined in the cluster that created the protection. */
  readonly overrides: Overrides | undefined;
  /** Names of CustomResourceDefinitions. */
  readonly acceptedKinds: readonly string[];
}

export interface Arrival extends Item {
  /** The object as it was sent. */
  readonly source: KubeObject;
}

export interface Refusal {
  readonly source: KubeObject;
  readonly why: string;
}

export interface Arrivals {
  /** The accepted objects in creation order, with missing definitions first. */
  readonly accepted: readonly Arrival[];
  readonly refused: readonly Refusal[];
  /** About accepted objects. */
  readonly warnings: readonly string[];
}

export const refusalText = ({ source, why }: Refusal): string => `${displayName(source)}: ${why}`;

const FIRST_WORKLOAD = BUILT_IN.findIndex(isWorkload);

/** Custom resources come after what they may refer to, and before the pods that may read them. */
function rankOf(kind: ResourceRef): number {
  if (kind === CUSTOMRESOURCEDEFINITIONS) return -1;
  return BUILT_IN.includes(kind) ? BUILT_IN.indexOf(kind) : FIRST_WORKLOAD - 0.5;
}

export const isDefinition = (object: KubeObject): boolean => isOfKind(object, CUSTOMRESOURCEDEFINITIONS);

export function admit(objects: readonly KubeObject[], here: Inventory, destination: Destination): Arrivals {
  const accepted: Arrival[] = [];
  const refused: Refusal[] = [];
  const warnings: string[] = [];
  const custom = new Map(
    here.kinds.filter((kind) => !BUILT_IN.includes(kind)).map((kind) => [`${kind.group}/${kind.kind}`, kind]),
  );
  const sentRoles = byName(objects.filter((object) => builtInKindOf(object) === ROLES) as Role[]);
  // A Role that exists here is not replaced, so it is the one that a binding gets.
  const lookup = { clusterRoles: here.clusterRoles, roles: new Map([...sentRoles, ...here.roles]) };
  const unaccepted = (name: string) =>
    destination.acceptedKinds.includes(name)
      ? undefined
      : `its kind is not accepted in the standby: run "skein protect ${here.namespace} --accept-crd ${name}" there`;

  function admitDefinition(source: KubeObject): Item | string | undefined {
    const name = source.metadata.name ?? '';
    if (here.definitions.has(name)) return undefined;
    const definition = source as CustomResourceDefinition;
    const kind = kindOfDefinition(definition);
    if (!kind || groupResourceOf(kind) !== name || isOwnKind(kind))
      return 'it cannot be installed from another cluster';
    if (definition.spec.conversion?.strategy === 'Webhook')
      return 'it needs a conversion webhook: install it in the standby';
    const refusal = unaccepted(name);
    if (refusal) return refusal;
    const key = `${kind.group}/${kind.kind}`;
    custom.set(key, custom.get(key) ?? kind);
    return { kind: CUSTOMRESOURCEDEFINITIONS, object: portableDefinition(definition) };
  }

  function customKindOf({ apiVersion = '', kind }: KubeObject): ResourceRef | string {
    const known = custom.get(`${groupOf(apiVersion)}/${kind}`);
    if (!known) return 'objects of this kind are not accepted from another cluster';
    const refusal = isOwnKind(known) ? undefined : unaccepted(groupResourceOf(known));
    return refusal ?? { ...known, version: apiVersion.slice(known.group.length + 1) };
  }

  function admitObject(source: KubeObject): Item | string {
    const kind = builtInKindOf(source) ?? customKindOf(source);
    if (typeof kind === 'string') return kind;
    const { object } = portable(kind, source, here.namespace);
    if (isClusterBound({ kind, object })) return 'it is valid in one cluster only';
    const addresses = destination.addresses.get(objectKey(object));
    const warning = addresses && restoreAddresses(object, addresses);
    if (warning) warnings.push(`${displayName(object)} ${warning}`);
    if (destination.overrides) applyOverrides(object, destination.overrides);
    return rbacRefusal(kind, object, lookup) ?? { kind, object };
  }

  for (const source of [...objects.filter(isDefinition), ...objects.filter((object) => !isDefinition(object))]) {
    try {
      const result = isDefinition(source) ? admitDefinition(source) : admitObject(source);
      if (typeof result === 'string') refused.push({ source, why: result });
      else if (result) accepted.push({ ...result, source });
    } catch (error) {
      // Only the API server validates an object; until then any field may have any type.
      if (!(error instanceof TypeError || error instanceof RangeError)) throw error;
      refused.push({ source, why: 'it is malformed' });
    }
  }
  return { accepted: accepted.sort((a, b) => rankOf(a.kind) - rankOf(b.kind)), refused, warnings };
}
