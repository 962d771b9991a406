/** Reads the owners that a pod's annotation names for paths in its volumes. */
import { OWNERS } from '../../api/skein/docker-annotations.js';
import type { Pod } from '../../api/types/core-v1.js';
import { isRecord } from '../../base/is-record.js';

const MALFORMED = `${OWNERS} must be JSON such as {"data/": "1000:1000"}`;

/** A pod may have many mounts, and its annotation is parsed once. */
const parsed = new WeakMap<Pod, unknown>();

/** `path` is `VOLUME/PATH`. Throws what `refuse` makes if the annotation is malformed. */
export function namedOwner(
  pod: Pod,
  path: string,
  refuse: (text: string) => Error,
): [uid: number, gid: number] | undefined {
  const text = pod.metadata.annotations?.[OWNERS];
  if (text === undefined) return undefined;
  try {
    if (!parsed.has(pod)) parsed.set(pod, JSON.parse(text));
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    throw refuse(MALFORMED);
  }
  const owners = parsed.get(pod);
  const owner = isRecord(owners) ? owners[path] : '';
  if (owner === undefined) return undefined;
  const [, uid, gid] = /^(\d{1,10}):(\d{1,10})$/.exec(typeof owner === 'string' ? owner : '') ?? [];
  if (![uid, gid].every((id) => Number(id) < 2 ** 32)) throw refuse(MALFORMED);
  return [Number(uid), Number(gid)];
}
