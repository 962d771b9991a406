/** The label of the ConfigMaps in `kube-system` that record a quarantine. */
export const QUARANTINE_LABEL = 'skein.dev/quarantine';
