/**
 * History, merge conflicts and logs outlive their namespace, and its name can be reused. A role in a namespace must not
 * reveal what an earlier namespace of the same name held, so such callers see the past only from the creation of the
 * present one.
 */
import type { Target } from '../control/apiserver/http/access.js';
import type { ObjectChange } from '../store/object-change.js';
import type { ObjectPast } from '../store/object-history.js';
import type { ObjectKey, Revision } from '../store/object-store.js';

export interface NamespaceStart {
  /** Everything of an earlier namespace happened before this time. */
  readonly atMs: number;
  /** The revision that created the namespace, while this peer remembers it. */
  readonly revision?: Revision;
}

interface Deps {
  past(key: ObjectKey): ObjectPast;
  fresh(): Promise<unknown>;
}

/** `creationTimestamp` is rounded down to seconds. */
export const TIMESTAMP_PRECISION_MS = 1000;
const NOW = { revision: Number.MAX_SAFE_INTEGER };

/**
 * Undefined when nothing is to be hidden: the caller is authorized in all namespaces, or the namespace does not exist
 * now.
 */
export async function namespaceStart(
  deps: Deps,
  { path, verb }: Target,
  isAllowed: (target: Target) => boolean,
): Promise<NamespaceStart | undefined> {
  const isNamespace = path.group === '' && path.resource === 'namespaces';
  const name = isNamespace ? path.name : path.namespace;
  const everywhere = { ...path, namespace: '', ...(isNamespace ? { name: '' } : {}) };
  if (name === '' || isAllowed({ verb, path: everywhere })) return undefined;
  await deps.fresh();
  const past = deps.past({ group: '', resource: 'namespaces', namespace: '', name });
  const namespace = past.at(NOW);
  if (!namespace) return undefined;
  const created = past.changes.findLast(({ kind }) => kind === 'created');
  if (created) return { atMs: created.atMs, revision: created.revision };
  return { atMs: Date.parse(namespace.metadata.creationTimestamp ?? '') + TIMESTAMP_PRECISION_MS };
}

/** An object's past without the objects of the same name that were deleted before `start`. */
export function pastSince(past: ObjectPast, start: NamespaceStart): ObjectPast {
  const isEarlier = ({ revision, atMs }: ObjectChange) =>
    start.revision === undefined ? atMs < start.atMs : revision < start.revision;
  const hidden = past.changes.findLastIndex((change) => change.kind === 'deleted' && isEarlier(change)) + 1;
  if (hidden === 0) return past;
  const changes = past.changes.slice(hidden);
  const [first] = changes;
  if (!first) return { changes, reach: undefined, at: () => undefined };
  return {
    changes,
    reach: { revision: first.revision, atMs: first.atMs },
    at(moment) {
      const isBefore = 'revision' in moment ? moment.revision < first.revision : moment.atMs < first.atMs;
      return isBefore ? undefined : past.at(moment);
    },
  };
}
