/** Names of the Multi-Cluster Services API (KEP-1645) that both its controllers and the nodes' DNS need. */

export const CLUSTERSET_DOMAIN = 'clusterset.local';
/** On the Service and the EndpointSlices behind a ServiceImport: the name of the import. */
export const IMPORT_NAME_LABEL = 'multicluster.kubernetes.io/service-name';
export const SOURCE_CLUSTER_LABEL = 'multicluster.kubernetes.io/source-cluster';
/** On the objects that skein makes for an import. Those of another implementation are left alone. */
export const IMPORTED_LABEL = 'skein.dev/imported';
