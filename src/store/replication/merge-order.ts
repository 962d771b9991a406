/**
 * The order in which a peer's records are merged. Controllers act on every state in between, so none of these may show
 * an object without its namespace or owner: the garbage collector would delete it. Pure.
 */
import type { KindPolicies } from '../kind-policy.js';
import { parseKey } from '../object-store.js';
import type { ObjectRecord } from '../record.js';
import { followsData } from './data-sides.js';

/** Each stage must be complete before the next begins. */
export function mergeStages(
  offered: readonly ObjectRecord[],
  policies: KindPolicies,
  ours: (key: string) => ObjectRecord | undefined,
): ObjectRecord[][] {
  const [first, others, ofPods]: [ObjectRecord[], ObjectRecord[], ObjectRecord[]] = [[], [], []];
  for (const record of offered) {
    const { key, value, birth } = record;
    const { group, resource } = parseKey(key);
    const rival = followsData(key) ? ours(key) : undefined;
    // Pods come after the Lease of their node, or a restored pod would be evicted again at once.
    const isPod = policies.policyOf(group, resource).isEvictable !== undefined;
    if (value && rival?.value && rival.birth !== birth) first.push(record);
    else if (isPod || value?.metadata.ownerReferences?.some(({ kind }) => kind === 'Pod')) ofPods.push(record);
    else others.push(record);
  }
  const place = withParents(offered);
  return [first, [...others, ...ofPods]].map((stage) => stage.flatMap(place)).filter((stage) => stage.length > 0);
}

/** Returns a function that finds a record's namespace and owners among the offered ones. */
export function parentsAmong(offered: readonly ObjectRecord[]): (record: ObjectRecord) => ObjectRecord[] {
  const parents = new Map<string | undefined, ObjectRecord>();
  for (const record of offered) {
    if (record.value) parents.set(record.value.metadata.uid, record);
    if (record.key.startsWith('/namespaces/')) parents.set(record.key, record);
  }
  return ({ value }) => {
    const { namespace = '', ownerReferences } = value?.metadata ?? {};
    const names = [`/namespaces//${namespace}`, ...(ownerReferences ?? []).map(({ uid }) => uid)];
    return names.flatMap((name) => parents.get(name) ?? []);
  };
}

/** Returns a function that gives a record after its namespace and owners, without those that it has given before. */
function withParents(offered: readonly ObjectRecord[]): (record: ObjectRecord) => ObjectRecord[] {
  const parentsOf = parentsAmong(offered);
  const seen = new Set<ObjectRecord>();
  return (start) => {
    const ordered: ObjectRecord[] = [];
    // Not recursive, because users decide how long a chain of owners is.
    const stack = [{ record: start, isReady: false }];
    for (let top = stack.pop(); top; top = stack.pop()) {
      const { record, isReady } = top;
      if (isReady) ordered.push(record);
      if (seen.has(record)) continue;
      seen.add(record);
      stack.push({ record, isReady: true });
      for (const parent of parentsOf(record)) stack.push({ record: parent, isReady: false });
    }
    return ordered;
  };
}
