/**
 * Refuses a program's consistent read of a lock or a marked object in a partition without a majority, as Kubernetes
 * does. Programs take a successful read as proof that they still lead. Administrators and nodes read what there is.
 */
import { ApiError } from '../api/errors.js';
import type { KubeObject } from '../api/object.js';
import type { ConsistentRead } from '../control/apiserver/reads/consistent-read.js';
import type { Replica } from '../store/replication/replica.js';
import { RETRY_AFTER_SECONDS } from './majority.js';
import { majorityState, withoutMajority } from './majority-state.js';
import { isLockOrMarked } from './partitions.js';

/** Throws a 503. */
export function checkLockRead(replica: Pick<Replica, 'registry' | 'view' | 'get'>, read: ConsistentRead): void {
  const state = majorityState(replica.registry, replica.view?.voters ?? []);
  if (state.held || read.isPrivileged()) return;
  const { key } = read;
  const isGuarded = (object: KubeObject) => {
    const { namespace = key.namespace, name = key.name } = object.metadata;
    return isLockOrMarked({ ...key, namespace, name }, object, (other) => replica.get(other));
  };
  const objects = read.objects();
  // That a lock does not exist may be stale too.
  if (!(objects.length > 0 ? objects : [{ metadata: {} }]).some(isGuarded)) return;
  const what = key.name === '' ? key.resource : `${key.resource} "${key.name}"`;
  const message = `cannot read ${what}: ${withoutMajority(state)}; resourceVersion=0 returns the last known state`;
  throw new ApiError(503, 'ServiceUnavailable', message, { retryAfterSeconds: RETRY_AFTER_SECONDS });
}
