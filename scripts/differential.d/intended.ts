/** Where skein answers differently from kube-apiserver 1.34 on purpose: by its own design, or as Kubernetes 1.36 does. */

export interface Intended {
  readonly why: string;
  /** Matches `GROUP: LABEL`. */
  readonly requests: RegExp;
  /** Either the paths at which two accepted objects may differ, */
  readonly paths?: RegExp;
  /** or the warnings that only skein gives, */
  readonly warnings?: RegExp;
  /** or what the answers are: the status code, then the message and the warnings. */
  readonly kubernetes?: RegExp;
  readonly skein?: RegExp;
}

export const INTENDED: readonly Intended[] = [
  {
    why: "CEL's `format` has no locale, a repeated key is an error, timestamps are shown in UTC, and `isInteger` goes by the value.",
    requests:
      /^scenario cel: evaluate ('%[efs]'\.format|\{'a': 1, 'a'|timestamp\('[^']*\+02:00'\)$|quantity\('1000m'\))/,
    kubernetes: /^422/,
    skein: /^422/,
  },
  {
    why: 'New expressions may use the list extensions of CEL since 1.35.',
    requests: /^scenario cel: .*\]\.(sort|sortBy|flatten|slice|reverse|distinct)\(|^scenario cel: .*lists\.range/,
    kubernetes: /^422/,
    skein: /^201/,
  },
  {
    why: 'CEL that earlier releases of skein accepted stays valid: `cel.bind`, `sign` as a method, and constants that fail when they are evaluated.',
    requests: /^scenario cel: compile (cel\.bind|quantity.*\.sign\(\)|u?int\(|string\(b|'%d'\.format)/,
    kubernetes: /^422/,
    skein: /^201/,
  },
  {
    why: 'Since 1.36, a restart rule may also have the action RestartAllContainers.',
    requests: /Pod\/restartrules/,
    kubernetes: /supported values: "Restart"/,
    skein: /supported values: "Restart", "RestartAllContainers"/,
  },
  {
    why: 'A resize never adds other resources than CPU and memory. Kubernetes overlooks that in a container without any.',
    requests: /^scenario resize: besteffort .*ephemeral-storage/,
    kubernetes: /^200/,
    skein: /only cpu and memory resources are mutable/,
  },
  {
    why: 'Since 1.36, init containers can be resized.',
    requests: /^scenario resize/,
    kubernetes: /resources for non-sidecar init containers are immutable/,
    skein: /./,
  },
  {
    why: "Empty pod-level resources leave the QoS class to the pod's containers.",
    requests: /spec\.resources = \{\}$/,
    paths: /^\.status\.qosClass$/,
  },
  {
    why: 'An empty list of claims in pod-level resources is the same as none.',
    requests: /spec\.resources\.claims = \[\]$/,
    kubernetes: /claims may not be set for Resources at pod-level/,
    skein: /./,
  },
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
  {
    why: 'In 1.36 a ResourceSlice has either devices or counters, and devices may consume counters of other slices.',
    requests: /ResourceSlice\/.*(sharedCounters|consumesCounters)/,
    skein: /^20|only one of `sharedCounters` or `devices`|consumesCounters/,
  },
  {
    why: 'In 1.36 a change of the spec of a ResourceClaim or its template is refused without validating the new spec.',
    requests: /^update ResourceClaim(Template)?\//,
    skein: /is invalid: spec: Invalid value/,
  },
  {
    why: 'In a ResourceClaim or its template, an empty list or object counts as absent.',
    requests: /^\w+ ResourceClaim(Template)?\/.*(capacity = \{\}|(finalizers|ownerReferences) = \[\])$/,
    skein: /^20/,
  },
  {
    why: 'In 1.36 a duplicate in a list of resource.k8s.io is reported at the item, not at its key.',
    requests: /^\w+ Resource(Claim|ClaimTemplate|Slice)\//,
    skein: /\]: Duplicate value/,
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
  {
    why: 'Kubernetes 1.35 and 1.36 deprecate PreferClose and externalIPs.',
    requests: /Service/,
    warnings: /"PreferClose\\" is deprecated|spec\.externalIPs is deprecated/,
  },
  {
    why: 'Kubernetes 1.35 and 1.36 add events.k8s.io and resourceclaims/binding to these roles.',
    requests: /^scenario roles: .*(system:(aggregate-to-(edit|view)|node|kube-scheduler)|resource-claim-controller)$/,
    paths: /^\.rules\.(events\.k8s\.io\/events|resource\.k8s\.io\/resourceclaims\/binding)$/,
  },
  {
    why: 'Addresses that nodes put into firewall rules or dial are checked.',
    requests: /hostIP = |^(create|status) Node\/|clientConfig\.url/,
    kubernetes: /^20/,
    skein: /(\.hostIP|\.address): Invalid value|url must be a valid URL: "[^"]*:99999"/,
  },
  {
    why: "A client's mistake is never a 500.",
    requests: /./,
    kubernetes: /^500 /,
    skein: /^4/,
  },
  {
    why: 'A dry run checks what the real request would. Kubernetes skips these two checks.',
    requests: /nodePort = -1$|"resourceVersion":"1"/,
    kubernetes: /^20/,
    skein: /not in the valid range|resourceVersion should not be set/,
  },
  {
    why: 'A patch that names another uid is a conflict, as an update is.',
    requests: /^scenario (apply|patches): .*uid/,
    kubernetes: /metadata\.uid: Invalid value/,
    skein: /^409 /,
  },
  {
    why: 'Released versions took these requests: a byte order mark, 1.0 as an integer, HEAD, application/*, more field selectors.',
    requests: /^scenario (bodies|requests): .*(\uFEFF|:1\.0\}|HEAD |application\/\* |fieldSelector=)/,
    kubernetes: /^40[056] /,
    skein: /^20/,
  },
  {
    why: 'These fields count as absent when they are empty.',
    requests: /\.(overhead|podAffinity|dependencies) = \{\}$|(Template\.metadata\.\w+|policies) = \[\]$/,
    kubernetes: /^4/,
    skein: /^20/,
  },
  {
    why: 'Released versions took times without microseconds.',
    requests: /(eventTime|renewTime) = "[^".]*"$/,
    kubernetes: /cannot parse "Z"/,
    skein: /^20/,
  },
  {
    why: 'Autoscalers may scale to zero, as with the gate HPAScaleToZero.',
    requests: /minReplicas = 0$/,
    kubernetes: /must be greater than or equal to 1/,
  },
  {
    why: 'Restart rules of init containers are always checked. 1.34 forbids them for sidecars, and ignores them without a policy.',
    requests: /initContainers\.\d\.restartPolicyRules = /,
    skein: /^422 .*restartPolicyRules\[0\]/,
  },
  { why: 'There is no etcd.', requests: /healthz\/etcd/, skein: /^404 / },
];
