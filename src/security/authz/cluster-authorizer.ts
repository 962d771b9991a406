/**
 * The cluster's authorizer chain: administrators, then workers and other nodes, then roles. Each peer decides
 * independently from its own replica. Another authorizer (a webhook, for example) is one more entry in the chain.
 */
import { workerOf } from '../../api/workers/nodes.js';
import {
  authorizerChain,
  groupAuthorizer,
  MASTERS_GROUP,
  NO_OPINION,
  publicPathsAuthorizer,
  type Authorizer,
} from './authorizer.js';
import type { FollowedObjects, ObjectLookup } from './followed.js';
import { NodeAuthorizer } from './node/node-authorizer.js';
import { NodePods } from './node/node-pods.js';
import { GrantIndex } from './rbac/grant-index.js';
import { RbacAuthorizer } from './rbac/rbac-authorizer.js';

/** This authorizer runs before those of nodes and roles, and must allow or deny every request of a worker. */
export interface WorkerAuthorization extends Authorizer {
  readonly followed: readonly FollowedObjects[];
}

export type CreateWorkerAuthorizer = (lookup: ObjectLookup, pods: NodePods) => WorkerAuthorization;

export const WORKERS_REFUSED = 'this server does not serve workers';

export const refuseWorkers: CreateWorkerAuthorizer = () => ({
  followed: [],
  authorize: ({ user }) => (workerOf(user) ? { decision: 'deny', reason: WORKERS_REFUSED } : NO_OPINION),
});

export interface ClusterAuthorization {
  readonly authorizer: Authorizer;
  /** What decisions depend on, to be followed before the first one. */
  readonly followed: readonly FollowedObjects[];
  readonly workers: WorkerAuthorization;
}

/** The authorizers in `more` run last. */
export function createClusterAuthorization(
  lookup: ObjectLookup,
  forWorkers = refuseWorkers,
  more: readonly Authorizer[] = [],
): ClusterAuthorization {
  const grants = new GrantIndex();
  const pods = new NodePods(lookup);
  const workers = forWorkers(lookup, pods);
  // A load balancer must be able to check a peer's health before the first sequencer has written the roles that allow
  // it, and while a joining machine has not received them yet. From then on the roles alone decide.
  const beforePolicy: Authorizer = {
    authorize: (attributes) => (grants.isEmpty ? publicPathsAuthorizer.authorize(attributes) : NO_OPINION),
  };
  return {
    authorizer: authorizerChain([
      groupAuthorizer([MASTERS_GROUP]),
      workers,
      new NodeAuthorizer(pods),
      new RbacAuthorizer(grants),
      beforePolicy,
      ...more,
    ]),
    followed: [...grants.followed, pods.followed, ...workers.followed],
    workers,
  };
}
