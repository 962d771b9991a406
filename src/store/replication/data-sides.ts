/**
 * What was created together survives together. A database initializes its volume with a generated password, so of two
 * Secrets of one name a merge must keep the one from the side whose volume it keeps.
 *
 * An object follows the claims of the pods that use it. A Secret that no pod ties to a claim follows those of its
 * namespace. Only claims that were bound during the partition count, and only if they all come from one side.
 */
import type { KubeObject } from '../../api/object.js';
import { podReferences } from '../../api/pod-references.js';
import type { PersistentVolumeClaim } from '../../api/types/core-v1.js';
import type { OneSide } from '../crdt/conflicts.js';
import { parseKey } from '../object-store.js';
import type { ObjectTable } from '../object-table.js';
import type { ObjectRecord } from '../record.js';
import type { Stamp } from '../stamp.js';

const FOLLOWERS = ['/secrets/', '/configmaps/', 'apps/deployments/'];

/** Such records must be merged before any claim is. */
export const followsData = (key: string): boolean => FOLLOWERS.some((prefix) => key.startsWith(prefix));

interface Deps {
  readonly table: Pick<ObjectTable, 'list' | 'record'>;
  readonly offered: ReadonlyMap<string, ObjectRecord>;
  /** Until when the sides were in sync. */
  readonly since: Stamp;
  /** The record that the merge will keep. */
  readonly merged: (ours: ObjectRecord, theirs: ObjectRecord) => ObjectRecord;
}

/** The key under which {@link DataSides} notes all claims of a namespace. */
const WHOLE_NAMESPACE = '';

function bindingOf(record: ObjectRecord | undefined): string | undefined {
  const claim = record?.value as PersistentVolumeClaim | undefined;
  return claim?.spec?.volumeName ? `${claim.metadata.uid} ${claim.spec.volumeName}` : undefined;
}

export class DataSides {
  private readonly namespaces = new Map<string, Map<string, OneSide | 'both'>>();
  /** The keys of Secrets that a pod uses together with a claim, new or old. */
  private readonly besideClaims = new Set<string>();
  private readonly offered: ReadonlyMap<string, readonly ObjectRecord[]>;

  constructor(private readonly deps: Deps) {
    this.offered = Map.groupBy([...deps.offered.values()], ({ key }) => key.slice(0, key.lastIndexOf('/')));
  }

  /** The side whose volumes were made with the object of this key, if that is clear. */
  sideOf(key: string): OneSide | undefined {
    const { namespace, resource } = parseKey(key);
    const sides = this.namespaces.get(namespace) ?? this.survey(namespace);
    this.namespaces.set(namespace, sides);
    // Operators read Secrets through the API, and no pod names those.
    const side = sides.get(resource === 'secrets' && !this.besideClaims.has(key) ? WHOLE_NAMESPACE : key);
    return side === 'both' ? undefined : side;
  }

  private survey(namespace: string): Map<string, OneSide | 'both'> {
    const sides = new Map<string, OneSide | 'both'>();
    const tie = (key: string, side: OneSide) => sides.set(key, (sides.get(key) ?? side) === side ? side : 'both');
    const claims = new Map<string | undefined, OneSide>();
    for (const { metadata } of this.onEitherSide('', 'persistentvolumeclaims', namespace)) {
      const side = this.sideOfClaim(`/persistentvolumeclaims/${namespace}/${metadata.name}`);
      if (!side) continue;
      claims.set(metadata.name, side);
      tie(WHOLE_NAMESPACE, side);
    }
    if (claims.size === 0) return sides;
    const tiePod = (pod: KubeObject, workload?: string) => {
      const used = podReferences(pod);
      if (used.claims.size > 0) for (const name of used.secrets) this.besideClaims.add(`/secrets/${namespace}/${name}`);
      for (const side of new Set([...used.claims].flatMap((name) => claims.get(name) ?? []))) {
        for (const name of used.secrets) tie(`/secrets/${namespace}/${name}`, side);
        for (const name of used.configMaps) tie(`/configmaps/${namespace}/${name}`, side);
        if (workload) tie(workload, side);
      }
    };
    for (const pod of this.onEitherSide('', 'pods', namespace)) tiePod(pod);
    for (const { metadata, spec } of this.onEitherSide('apps', 'deployments', namespace)) {
      const { template } = (spec ?? {}) as { readonly template?: object };
      tiePod({ ...template, metadata }, `apps/deployments/${namespace}/${metadata.name}`);
    }
    return sides;
  }

  private onEitherSide(group: string, resource: string, namespace: string): KubeObject[] {
    const theirs = this.offered.get(`${group}/${resource}/${namespace}`) ?? [];
    return [...this.deps.table.list(group, resource, namespace), ...theirs.flatMap(({ value }) => value ?? [])];
  }

  private sideOfClaim(key: string): OneSide | undefined {
    const { table, offered, since, merged } = this.deps;
    const [ours, theirs] = [table.record(key), offered.get(key)];
    if (bindingOf(ours) === bindingOf(theirs)) return undefined;
    const kept = bindingOf(ours && theirs ? merged(ours, theirs) : (ours ?? theirs));
    const isNewIn = (record?: ObjectRecord) =>
      record && kept && bindingOf(record) === kept && record.parts.spec > since;
    return isNewIn(ours) ? 'ours' : isNewIn(theirs) ? 'theirs' : undefined;
  }
}
