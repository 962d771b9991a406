/**
 * Node Leases, shown with the time of the node's last heartbeat. Heartbeats travel between peers and are never written,
 * because a cluster of many nodes would write little else. So the time advances without a new `resourceVersion`, and a
 * watch does not report it. Workers write their renewals while a client watches them.
 */
import { rfc3339Micro, type Cancel } from '../../../base/clock.js';
import type { KubeObject } from '../../../api/object.js';
import type { ResourceRef } from '../../../api/resource.js';
import type { Lease } from '../../../api/types/coordination-v1.js';

/** What the mesh knows of nodes. */
export interface NodeHeartbeats {
  /**
   * When the node was last known to be alive, in milliseconds of wall-clock time; undefined if it was never heard from.
   */
  heardMs(node: string): number | undefined;
  /** The renewals that workers did not write. */
  readonly renewals?: {
    renewedMs(node: string): number | undefined;
    requireWrites(): Cancel;
  };
}

const NAMESPACE = 'kube-node-lease';

export const isLease = ({ group, resource }: Pick<ResourceRef, 'group' | 'resource'>): boolean =>
  resource === 'leases' && group === 'coordination.k8s.io';

/** `namespace` is undefined for all namespaces. */
export const includesNodeLeases = (resource: ResourceRef, namespace: string | undefined): boolean =>
  isLease(resource) && (namespace ?? NAMESPACE) === NAMESPACE;

/** Never modifies its argument; an object that is not a node's Lease is returned unchanged. */
export function renewed(object: KubeObject, heartbeats: NodeHeartbeats): KubeObject {
  const { metadata, spec } = object as Lease;
  if (metadata.namespace !== NAMESPACE) return object;
  const { name = '' } = metadata;
  const relayedMs = heartbeats.renewals?.renewedMs(name);
  const isNewer = relayedMs !== undefined && !(Date.parse(spec?.renewTime ?? '') >= relayedMs);
  const heardMs = heartbeats.heardMs(name) ?? (isNewer ? relayedMs : undefined);
  if (heardMs === undefined) return object;
  return { ...object, spec: { ...spec, renewTime: rfc3339Micro(heardMs) } } as KubeObject;
}
