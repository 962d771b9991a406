/** The users that Kubernetes' components have, for the parts of skein that do their work. */
export interface Identity {
  readonly user: string;
  /**
   * Whether the component keeps the cluster running, as opposed to carrying out what a user's object asks for. If
   * admission refuses it a write, it tries again as `system:skein`.
   */
  readonly isUpkeep: boolean;
}

export const SCHEDULER_IDENTITY: Identity = { user: 'system:kube-scheduler', isUpkeep: true };

export const nodeIdentity = (name: string): Identity => ({ user: `system:node:${name}`, isUpkeep: true });

/** These create, change or delete objects on a user's behalf, so a policy must not take them for administrators. */
const DEPUTIES: ReadonlySet<string> = new Set([
  'cronjob-controller',
  'daemon-set-controller',
  'deployment-controller',
  'ephemeral-volume-controller',
  'generic-garbage-collector',
  'horizontal-pod-autoscaler',
  'job-controller',
  'namespace-controller',
  'replicaset-controller',
  'replication-controller',
  'resource-claim-controller',
  'statefulset-controller',
  'ttl-after-finished-controller',
]);

export const controllerIdentity = (account: string): Identity => ({
  user: `system:serviceaccount:kube-system:${account}`,
  isUpkeep: !DEPUTIES.has(account),
});

/** For every pod that is created from a ReplicaSet's template, which policies about pods have not seen. */
export const REPLICA_SET_IDENTITY = controllerIdentity('replicaset-controller');
