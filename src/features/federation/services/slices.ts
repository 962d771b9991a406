/** The EndpointSlices behind an import, and the writes that bring them about. */
import { isAlreadyExists, isConflict, isNamespaceTerminating, isNotFound } from '../../../api/errors.js';
import { IMPORT_NAME_LABEL, IMPORTED_LABEL, SOURCE_CLUSTER_LABEL } from '../../../api/multicluster.js';
import type { OwnerReference, Stored } from '../../../api/object.js';
import { apiVersionOf, ENDPOINTSLICES, type ResourceRef } from '../../../api/resource.js';
import type { EndpointSlice } from '../../../api/types/discovery-v1.js';
import { sameJson } from '../../../base/same-json.js';
import type { Client } from '../../../client/client.js';
import { derivedName, digestOf, SERVICE_NAME_LABEL, SERVICEIMPORTS, type ServiceImport } from './resources.js';

/**
 * Slices of this cluster's own endpoints are written by the elected peer, and those that lead to a gateway by that
 * gateway's peer.
 */
const MANAGED_BY = 'endpointslice.kubernetes.io/managed-by';
const [CONTROLLER, GATEWAY] = ['imports.skein.dev', 'gateways.skein.dev'];

/** The peer that a slice leads to, if it is a gateway's. */
export const proxyNodeOf = ({ metadata, endpoints }: EndpointSlice): string | undefined =>
  metadata.labels?.[MANAGED_BY] === GATEWAY ? (endpoints?.[0]?.nodeName ?? '') : undefined;

export const ownedBy = ({ metadata: { name, uid } }: Stored<ServiceImport>): OwnerReference[] => [
  { apiVersion: apiVersionOf(SERVICEIMPORTS), kind: SERVICEIMPORTS.kind, name, uid, controller: true },
];

/** `origin` distinguishes the slices of one import and cluster. */
export function importedSlice(
  owner: Stored<ServiceImport>,
  {
    clusterId,
    origin,
    isProxied,
  }: { readonly clusterId: string; readonly origin: string; readonly isProxied: boolean },
  content: Pick<EndpointSlice, 'endpoints' | 'ports'>,
): EndpointSlice {
  const { name, namespace } = owner.metadata;
  const labels = {
    [IMPORTED_LABEL]: 'true',
    [IMPORT_NAME_LABEL]: name,
    [SOURCE_CLUSTER_LABEL]: clusterId,
    [SERVICE_NAME_LABEL]: derivedName(name),
    [MANAGED_BY]: isProxied ? GATEWAY : CONTROLLER,
  };
  const own = `${derivedName(name)}-${digestOf(clusterId, origin).toString('hex', 0, 6)}`;
  return {
    metadata: { name: own, namespace, labels, ownerReferences: ownedBy(owner) },
    addressType: 'IPv4',
    ...content,
  };
}

/** Resolves with undefined when the cache was behind: its next event brings another reconcile. */
export async function unlessStale<T>(write: Promise<T>): Promise<T | undefined> {
  try {
    return await write;
  } catch (error) {
    if (isConflict(error) || isAlreadyExists(error) || isNotFound(error) || isNamespaceTerminating(error))
      return undefined;
    throw error;
  }
}

export async function remove(client: Client, resource: ResourceRef, { metadata }: Stored): Promise<void> {
  const { namespace = '', name, uid, deletionTimestamp } = metadata;
  if (!deletionTimestamp) await unlessStale(client.delete(resource, namespace, name, { preconditions: { uid } }));
}

const contentOf = ({ metadata: { labels, ownerReferences }, endpoints, ports }: EndpointSlice) => [
  labels,
  ownerReferences,
  endpoints ?? [],
  ports ?? [],
];

export async function syncSlices(
  client: Client,
  present: readonly Stored<EndpointSlice>[],
  wanted: readonly EndpointSlice[],
): Promise<void> {
  const left = new Map<string | undefined, Stored<EndpointSlice>>(present.map((slice) => [slice.metadata.name, slice]));
  for (const slice of wanted) {
    const before = left.get(slice.metadata.name);
    left.delete(slice.metadata.name);
    if (!before) await unlessStale(client.create(ENDPOINTSLICES, slice));
    else if (!sameJson(contentOf(before), contentOf(slice))) {
      await unlessStale(
        client.update(ENDPOINTSLICES, { ...slice, metadata: { ...before.metadata, ...slice.metadata } }),
      );
    }
  }
  for (const slice of left.values()) await remove(client, ENDPOINTSLICES, slice);
}
