/**
 * The Lease by which Kubernetes clients see that a node is alive. It is created once for each Node, and again if it is
 * deleted. It is not renewed here: the peer that serves it sets `renewTime` to when the node was last heard from.
 */
import { rfc3339Micro, type Clock } from '../../base/clock.js';
import type { Stored } from '../../api/object.js';
import { isAlreadyExists, isNotFound } from '../../api/errors.js';
import { LEASES } from '../../api/resource.js';
import type { Node } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';

const NAMESPACE = 'kube-node-lease';
/** The duration that the Kubernetes kubelet requests. */
const LEASE_SECONDS = 40;

/** Whether it is there; false while its namespace is still to be made. Rejects when the API does. */
export async function ensureNodeLease(client: Client, clock: Clock, node: Stored<Node>): Promise<boolean> {
  const { name, uid } = node.metadata;
  try {
    await client.get(LEASES, NAMESPACE, name);
    return true;
  } catch (error) {
    if (!isNotFound(error)) throw error;
  }
  const ownerReferences = [{ apiVersion: 'v1', kind: 'Node', name, uid }];
  const renewTime = rfc3339Micro(clock.nowMs());
  try {
    await client.create(LEASES, {
      metadata: { name, namespace: NAMESPACE, ownerReferences },
      spec: { holderIdentity: name, leaseDurationSeconds: LEASE_SECONDS, renewTime },
    });
    return true;
  } catch (error) {
    if (isAlreadyExists(error)) return true;
    if (isNotFound(error)) return false;
    throw error;
  }
}
