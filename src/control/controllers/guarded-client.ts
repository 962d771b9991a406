/**
 * The clients through which controllers delete. They enforce in one place that a minority never destroys: unless a kind
 * is listed here as safe, a majority must confirm what the controller has seen before the deletion is sent. Otherwise
 * the call rejects with {@link NoMajorityError}, and the controller decides again later, on the merged state. Pods that
 * a minority creates are marked, so that they are the ones to go if a merge leaves too many.
 */
import {
  APISERVICES,
  ENDPOINTS,
  ENDPOINTSLICES,
  EVENTS,
  groupResourceOf,
  IPADDRESSES,
  JOBS,
  PODS,
  VOLUMEATTACHMENTS,
  type ResourceRef,
} from '../../api/resource.js';
import type { KubeObject } from '../../api/object.js';
import { SALVAGE_NOTE } from '../../api/skein/salvage.js';
import type { Client } from '../../client/client.js';
import type { Informer } from '../../client/informer.js';
import { NoMajorityError } from '../../client/no-majority.js';
import type { Majority } from './majority.js';
import { markedAsStandIn } from './presumed-lost.js';

/** What a minority must delete to keep serving. Controllers create these again, or a merge restores them. */
const REPLACEABLE = new Set(
  [PODS, ENDPOINTS, ENDPOINTSLICES, IPADDRESSES, EVENTS, APISERVICES, VOLUMEATTACHMENTS].map(groupResourceOf),
);

const DATA = new Set([
  'persistentvolumeclaims',
  'persistentvolumes',
  'volumesnapshots.snapshot.storage.k8s.io',
  'volumesnapshotcontents.snapshot.storage.k8s.io',
]);

/** Whether deleting such an object releases volume data. */
export const holdsData = (resource: ResourceRef): boolean => DATA.has(groupResourceOf(resource));

/** The default: a controller's own judgement deletes only what is replaceable. */
export const pruningClient = (client: Client, majority: Majority): Client =>
  guarded(client, majority, (resource) => !REPLACEABLE.has(groupResourceOf(resource)));

/**
 * A client for controllers that carry out a user's request, such as the deletion of an owner: only volume data waits
 * for a majority.
 */
export const cascadingClient = (client: Client, majority: Majority): Client => guarded(client, majority, holdsData);

export async function requireMajority(majority: Majority, what: string): Promise<void> {
  if (!(await majority.confirm())) throw new NoMajorityError(what);
}

/**
 * A client that deletes nothing while the state is salvaged and not confirmed, apart from the `exempt` kinds. By
 * default those are the ones that workloads must replace to keep running.
 */
export function salvageGuard(
  client: Client,
  configMaps: Pick<Informer<KubeObject>, 'hasSynced' | 'get'>,
  exempt: ReadonlySet<string> = new Set([...REPLACEABLE, groupResourceOf(JOBS)]),
): Client {
  const isInDoubt = () => !configMaps.hasSynced || configMaps.get(SALVAGE_NOTE.namespace, SALVAGE_NOTE.name);
  return overriding(client, (inner) => ({
    delete: (resource, ...rest) =>
      !exempt.has(groupResourceOf(resource)) && isInDoubt()
        ? Promise.reject(new NoMajorityError(`deleting ${groupResourceOf(resource)}`, '`skein store confirm`'))
        : inner.delete(resource, ...rest),
  }));
}

function guarded(client: Client, majority: Majority, needsMajority: (resource: ResourceRef) => boolean): Client {
  return overriding(client, (inner) => ({
    create(resource, object, options) {
      const isInDoubt = groupResourceOf(resource) === groupResourceOf(PODS) && !majority.held();
      return inner.create(resource, isInDoubt ? markedAsStandIn(object) : object, options);
    },
    async delete(resource, namespace, name, options) {
      if (needsMajority(resource)) await requireMajority(majority, `deleting ${groupResourceOf(resource)} "${name}"`);
      return inner.delete(resource, namespace, name, options);
    },
  }));
}

function overriding(client: Client, overrides: (inner: Client) => Partial<Pick<Client, 'create' | 'delete'>>): Client {
  return {
    actingAs: (identity) => overriding(client.actingAs?.(identity) ?? client, overrides),
    get: (...args) => client.get(...args),
    list: (...args) => client.list(...args),
    watch: (...args) => client.watch(...args),
    create: (...args) => client.create(...args),
    update: (...args) => client.update(...args),
    updateStatus: (...args) => client.updateStatus(...args),
    patch: (...args) => client.patch(...args),
    createSubresource: (...args) => client.createSubresource(...args),
    delete: (...args) => client.delete(...args),
    ...overrides(client),
  };
}
