/** Which claims are of use only at one instant, because a pod writes to all of them. Pure. */
import { keyOf, type Stored } from '../object.js';
import type { PersistentVolumeClaim, Pod } from '../types/core-v1.js';
import { claimNamesOf } from './claims.js';
import { MAX_GROUP } from './lease-notes.js';

/** Joins the sets that overlap, unless that exceeds {@link MAX_GROUP}. The result gives a volume's group, sorted. */
export function joined(sets: Iterable<readonly string[]>): (volume: string) => readonly string[] {
  const groups = new Map<string, readonly string[]>();
  const of = (volume: string) => groups.get(volume) ?? [volume];
  for (const set of sets) {
    const group = [...new Set(set.flatMap(of))].sort();
    if (group.length <= MAX_GROUP) for (const volume of group) groups.set(volume, group);
  }
  return of;
}

export interface ClaimGroup {
  readonly claims: readonly Stored<PersistentVolumeClaim>[];
  /** Where pods use several of them. */
  readonly nodes: readonly string[];
}

/** Every claim is in exactly one group. */
export function claimGroups(claims: readonly Stored<PersistentVolumeClaim>[], pods: readonly Pod[]): ClaimGroup[] {
  const wanted = new Set(claims.map(keyOf));
  const uses = pods.flatMap((pod) => {
    const keys = claimNamesOf(pod)
      .map((name) => `${pod.metadata.namespace}/${name}`)
      .filter((key) => wanted.has(key));
    const hasEnded = pod.status?.phase === 'Succeeded' || pod.status?.phase === 'Failed';
    return pod.spec?.nodeName && keys.length > 1 && !hasEnded ? [{ node: pod.spec.nodeName, keys }] : [];
  });
  const groupOf = joined(uses.map(({ keys }) => keys));
  const usesOf = Map.groupBy(uses, ({ keys: [key = ''] }) => groupOf(key).join());
  return [...Map.groupBy(claims, (claim) => groupOf(keyOf(claim)).join())].map(([group, members]) => ({
    claims: members,
    nodes: [...new Set(usesOf.get(group)?.map(({ node }) => node))],
  }));
}
