/**
 * `GET /skein/v1/conflicts`: what merges overrode, with both values. With the path of an object or of a resource behind
 * it, that of those objects; `namespace=`, `since=` and `fieldSelector=metadata.name=` narrow it down. Whoever may get
 * (or list) the objects may ask for theirs; all of it, which may show Secrets, takes the right to the path itself.
 */
import { CONFLICTS_PATH } from '../api/skein/conflicts.js';
import { badRequest, notFoundPath } from '../api/errors.js';
import type { KubeObject } from '../api/object.js';
import type { KindRegistry } from '../api/schema/registry.js';
import { rfc3339 } from '../base/clock.js';
import { requirementsOf, selectedName, type Target } from '../control/apiserver/http/access.js';
import { parseResourcePath } from '../control/apiserver/http/request-info.js';
import type { ConflictValue } from '../store/crdt/conflicts.js';
import { parseKey } from '../store/object-store.js';
import type { MergeConflict } from '../store/replication/conflict-log.js';
import { TIMESTAMP_PRECISION_MS, type NamespaceStart } from './namespace-start.js';

/** The objects whose conflicts a path asks for; undefined when it asks for all, or for something else. */
export function conflictsTarget({ pathname, searchParams }: URL): Target | undefined {
  if (!pathname.startsWith(`${CONFLICTS_PATH}/`)) return undefined;
  const path = parseResourcePath(pathname.slice(CONFLICTS_PATH.length));
  if (!path || path.subresource !== '') return undefined;
  if (path.name !== '') return { path, verb: 'get' };
  const name = selectedName(requirementsOf(searchParams.get('fieldSelector') ?? '') ?? []);
  return { path: { ...path, name }, verb: 'list' };
}

export interface ConflictsDeps {
  readonly registry: KindRegistry;
  /** The oldest first. */
  conflicts(): readonly MergeConflict[];
  /** Resolves once every write that was acknowledged before the request is applied here. */
  fresh(): Promise<unknown>;
}

/** The answer's body, the newest first. */
export async function answerConflicts(deps: ConflictsDeps, url: URL, start?: NamespaceStart): Promise<unknown> {
  const { pathname, searchParams } = url;
  const path = conflictsTarget(url)?.path;
  if (!path && pathname !== CONFLICTS_PATH) throw notFoundPath();
  const since = searchParams.get('since');
  const sinceMs = since === null ? 0 : Date.parse(since);
  if (Number.isNaN(sinceMs)) throw badRequest(`"${since}" is no time such as 2026-01-31T12:00:00Z`);
  const namespace = path ? path.namespace : (searchParams.get('namespace') ?? '');
  await deps.fresh();
  const kinds = new Map(deps.registry.all().map((info) => [`${info.group}/${info.resource}`, info]));
  const items = deps.conflicts().flatMap((one) => {
    const key = parseKey(one.object);
    if (one.mergedAtMs < sinceMs || (namespace !== '' && key.namespace !== namespace)) return [];
    if (start && isFromBefore(one, start)) return [];
    if (path && (path.group !== key.group || path.resource !== key.resource)) return [];
    if (path && path.name !== '' && path.name !== key.name) return [];
    return [{ ...key, kind: kinds.get(`${key.group}/${key.resource}`)?.kind ?? '', ...shown(one) }];
  });
  return { items: items.toReversed() };
}

/** A peer that returns late brings values of an earlier namespace, and may have changed its objects since. */
function isFromBefore({ mergedAtMs, conflict: { path, dropped } }: MergeConflict, start: NamespaceStart): boolean {
  const isEarlier = ({ value, atMs = mergedAtMs }: ConflictValue) => {
    const created = path === '' ? (value as Partial<KubeObject> | undefined)?.metadata?.creationTimestamp : undefined;
    return atMs < start.atMs || Date.parse(created ?? '') + TIMESTAMP_PRECISION_MS < start.atMs;
  };
  return mergedAtMs < start.atMs || dropped.some(isEarlier);
}

function shown({ mergedAtMs, parts, conflict, setAside }: MergeConflict) {
  const value = ({ side, atMs, ...rest }: ConflictValue) => ({
    ...rest,
    ...(atMs === undefined ? {} : { time: rfc3339(atMs) }),
    // Written before the split: both parts had it.
    part: side === 'both' ? [] : parts[side],
  });
  const { path, kept, dropped } = conflict;
  return {
    field: path,
    kept: value(kept),
    dropped: dropped.map(value),
    merged: rfc3339(mergedAtMs),
    ...(setAside && { setAside }),
  };
}
