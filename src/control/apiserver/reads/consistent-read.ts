/** Describes a get, list or watch that asks for the newest state, so that the cluster's policy can refuse it. */
import type { KubeObject } from '../../../api/object.js';
import type { ResourceRef } from '../../../api/resource.js';
import { NODES_GROUP } from '../../../security/authn/user.js';
import type { Authorizer, Subject } from '../../../security/authz/authorizer.js';
import type { ObjectKey, ObjectReader } from '../../../store/object-store.js';
import type { Selection } from './selection.js';
import { viewOf } from './view.js';

export interface ConsistentRead {
  /** Its namespace and name are empty unless the request is limited to one. */
  readonly key: ObjectKey;
  /** The selected objects, as stored. */
  objects(): readonly KubeObject[];
  /** The reader is a node or a cluster administrator. A service account is neither, whatever its roles. */
  isPrivileged(): boolean;
}

const EVERYTHING = { verb: '*', group: '*', version: '*', resource: '*', subresource: '', namespace: '', name: '' };

export function consistentRead(
  { store, authorizer }: { readonly store: ObjectReader; readonly authorizer: Authorizer },
  user: Subject,
  target: ResourceRef,
  selection: Pick<Selection, 'namespace' | 'name' | 'matches'>,
): ConsistentRead {
  const { group, resource } = viewOf(target)?.storage ?? target;
  const namespace = target.namespaced ? selection.namespace : '';
  const key = { group, resource, namespace: namespace ?? '', name: selection.name ?? '' };
  return {
    key,
    objects() {
      if (key.name !== '' && namespace !== undefined) return [store.get(key) ?? []].flat();
      return store.list({ group, resource }, selection.namespace).filter((object) => selection.matches(object));
    },
    isPrivileged: () =>
      !user.name.startsWith('system:serviceaccount:') &&
      (user.groups.includes(NODES_GROUP) || authorizer.authorize({ ...EVERYTHING, user }).decision === 'allow'),
  };
}
