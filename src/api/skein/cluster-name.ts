/** A cluster's name follows from its id, so all peers agree on it, and it outlives a rotation of the keys. */
export const clusterNameOf = (clusterId: string): string => `skein-${clusterId.slice(0, 8)}`;

/** The ConfigMap whose key `name` is what people call the cluster. Two clusters may be called the same. */
export const GIVEN_NAME = { namespace: 'kube-system', name: 'skein-cluster' } as const;

export const isClusterName = (name: string): boolean => /^skein-[0-9a-f]{8}$/.test(name);

/** The entries of a stored kubeconfig may have these names, which do not tell one cluster from another. */
export const SHARED_NAMES = { cluster: 'skein', user: 'kubernetes-admin' } as const;
