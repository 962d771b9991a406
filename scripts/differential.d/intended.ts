/** Where skein answers differently from kube-apiserver 1.34 on purpose: by its own design, or as Kubernetes 1.36 does. */

export interface Intended {
  readonly why: string;
  /** Matches `GROUP: LABEL`. */
  readonly requests: RegExp;
  /** Either the paths at which two accepted objects may differ, */
  readonly paths?: RegExp;
  /** or what the answers are: the status code, then the message and the warnings. */
  readonly kubernetes?: RegExp;
  readonly skein?: RegExp;
}

export const INTENDED: readonly Intended[] = [
  {
    why: 'Items of a list have their apiVersion and kind.',
    requests: /^scenario /,
    paths: /^\.items\[\d+\]\.(apiVersion|kind)$/,
  },
  {
    why: 'An empty list stays one. Kubernetes turns it into null when it stores it, and counts the step from null as a change.',
    requests: /= (\[\]|"")$/,
    paths: /\.(rules|endpoints|ports|limits|drivers|topologyKeys|requests|generation)$|managedFields/,
  },
  {
    why: 'Reviews are not stored, so their fields have no managers.',
    requests: /^create \w+Review\//,
    paths: /managedFields/,
  },
  {
    why: 'A CustomResourceDefinition is established by the write that creates it.',
    requests: /^scenario /,
    paths: /^\.status\.(conditions$|acceptedNames\.)/,
  },
  { why: 'The obsolete selfLink is never stored.', requests: /selfLink/, paths: /selfLink$/ },
  {
    why: 'A limit applies to lists at resourceVersion 0 too.',
    requests: /resourceVersion=0&limit/,
    paths: /^\.(items|metadata)/,
  },
  {
    why: 'Of a key that a JSON object has twice, the last value counts; Go merges maps.',
    requests: /^scenario bodies: body /,
    paths: /^\.data\.a$/,
  },
  {
    why: 'CSIStorageCapacity has columns of its own.',
    requests: /^scenario tables: CSIStorageCapacity/,
    paths: /^\.(columnDefinitions|rows)/,
  },
  {
    why: 'The two servers are asked by different users, and only Kubernetes runs the controller of FlowSchemas.',
    requests: /CertificateSigningRequest|FlowSchema/,
    paths: /^\.spec\.username$|^\.status\.conditions$|f:conditions\.\.$|^\.rows/,
  },
];
