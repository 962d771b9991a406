/** A cluster's name follows from its id, so all peers agree on it, and it outlives a rotation of the keys. */
export const clusterNameOf = (clusterId: string): string => `skein-${clusterId.slice(0, 8)}`;

/** The ConfigMap whose key `name` is what people call the cluster. Two clusters may be called the same. */
export const GIVEN_NAME = { namespace: 'kube-system', name: 'skein-cluster' } as const;

export const isClusterName = (name: string): boolean => /^skein-[0-9a-f]{8}$/.test(name);

/** Up to 0.4.0, the kubeconfig of every cluster had these names. Scripts still ask for the context. */
export const SHARED_NAMES = { cluster: 'skein', user: 'kubernetes-admin', context: 'kubernetes-admin@skein' } as const;
