/** Where skein answers differently from kube-apiserver 1.34 on purpose. Each reason lists the cases that it explains. */

export interface Intended {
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

/** skein follows Kubernetes 1.36. */
const NEWER_KUBERNETES: readonly Intended[] = [
  // New expressions may use the list extensions of CEL.
  {
    requests: /^scenario cel: .*\]\.(sort|sortBy|flatten|slice|reverse|distinct)\(|^scenario cel: .*lists\.range/,
    kubernetes: /^422/,
    skein: /^201/,
  },
  // A restart rule may have the action RestartAllContainers, and sidecars may have rules.
  {
    requests: /Pod\/restartrules/,
    kubernetes: /supported values: "Restart"/,
    skein: /supported values: "Restart", "RestartAllContainers"/,
  },
  { requests: /initContainers\.\d\.restartPolicyRules = /, skein: /^422 .*restartPolicyRules\[0\]/ },
  // Init containers can be resized.
  { requests: /^scenario resize/, kubernetes: /resources for non-sidecar init containers are immutable/ },
  // A ResourceSlice has either devices or counters, and leaves out an empty list of devices.
  {
    requests: /ResourceSlice\/.*(sharedCounters|consumesCounters)/,
    skein: /^20|only one of `sharedCounters` or `devices`|consumesCounters/,
  },
  { requests: /ResourceSlice\/.*: spec\.devices (left out|= \[\])$/, paths: /(\.spec\.|f:spec\.f:)devices$/ },
  // The changed spec of a ResourceClaim or its template is refused without being validated.
  { requests: /^update ResourceClaim(Template)?\//, skein: /is invalid: spec: Invalid value/ },
  // A duplicate in a list of resource.k8s.io is reported at the item, not at its key.
  { requests: /^\w+ Resource(Claim|ClaimTemplate|Slice)\//, skein: /\]: Duplicate value/ },
  // PreferClose and externalIPs are deprecated.
  { requests: /Service/, warnings: /"PreferClose\\" is deprecated|spec\.externalIPs is deprecated/ },
  // These roles have rules for events.k8s.io and resourceclaims/binding.
  {
    requests: /^scenario roles: .*(system:(aggregate-to-(edit|view)|node|kube-scheduler)|resource-claim-controller)$/,
    paths: /^\.rules\.(events\.k8s\.io\/events|resource\.k8s\.io\/resourceclaims\/binding)$/,
  },
];

/** Released versions of skein accepted these, and clients and stored workloads may rely on that. */
const STILL_ACCEPTED: readonly Intended[] = [
  // `cel.bind`, `sign` as a method, and constants that fail when they are evaluated.
  {
    requests: /^scenario cel: compile (cel\.bind|quantity.*\.sign\(\)|u?int\(|string\(b|'%d'\.format)/,
    kubernetes: /^422/,
    skein: /^201/,
  },
  // A byte order mark, 1.0 as an integer, HEAD, application/*, and more field selectors.
  {
    requests: /^scenario (bodies|requests): .*(\uFEFF|:1\.0\}|HEAD |application\/\* |fieldSelector=)/,
    kubernetes: /^40[056] /,
    skein: /^20/,
  },
  // Times without microseconds.
  { requests: /(eventTime|renewTime|lastObservedTime) = "[^".]*"$/, kubernetes: /cannot parse "Z"/, skein: /^20/ },
  // A custom resource without `kind`.
  { requests: /^scenario resources: \{\}$/, kubernetes: /Object 'Kind' is missing/, skein: /^201/ },
  // `$patch: merge` in a list, and `$patch: replace` for a map that is absent, which Kubernetes drops.
  { requests: /^scenario patches: .*"\$patch":"merge"/, kubernetes: /merging lists cannot yet/, skein: /^200/ },
  {
    requests: /^scenario patches: strategic .*"annotations":\{"\$patch":"replace"/,
    paths: /^\.metadata\.annotations$|f:metadata\.f:annotations$/,
  },
  // A key of `matchLabelKeys` that the pod's selector has twice. The error would be in no template, only in its pods.
  { requests: /matchLabelKeys = /, kubernetes: /exists in both matchLabelKeys and labelSelector/, skein: /^201/ },
  // Autoscalers that scale to zero, as with the gate HPAScaleToZero.
  { requests: /minReplicas = 0$/, kubernetes: /must be greater than or equal to 1/ },
];

/** skein checks what Kubernetes overlooks. */
const STRICTER: readonly Intended[] = [
  // Addresses that nodes put into firewall rules or dial.
  {
    requests: /hostIP = |^(create|status) Node\/|clientConfig\.url/,
    kubernetes: /^20/,
    skein: /(\.hostIP|\.address): Invalid value|url must be a valid URL: "[^"]*:99999"/,
  },
  // A resize adds only CPU and memory, also to a container without resources.
  {
    requests: /^scenario resize: besteffort .*ephemeral-storage/,
    kubernetes: /^200/,
    skein: /only cpu and memory resources are mutable/,
  },
  // A dry run checks and drops what the real request would.
  {
    requests: /nodePort = -1$|"resourceVersion":"1"/,
    kubernetes: /^20/,
    skein: /not in the valid range|resourceVersion should not be set/,
  },
  { requests: /^scenario bodies: body .*"resourceVersion":"0"/, paths: /^\.metadata\.resourceVersion$/ },
  // A token that starts with a space is invalid; Kubernetes authenticates it as the anonymous user.
  { requests: /^create TokenReview\/.*: spec\.token = " x"$/, paths: /^\.status\./ },
  // A suffix alone is no quantity.
  { requests: /^scenario cel: evaluate isQuantity\('Mi'\)$/, kubernetes: /: true/, skein: /: false/ },
];

/** Faults and accidents of Kubernetes that skein does not copy. */
const NOT_COPIED: readonly Intended[] = [
  // A client's mistake is never a 500, and a patch that names another uid is a conflict, as an update is.
  { requests: /./, kubernetes: /^500 /, skein: /^4/ },
  { requests: /^scenario (apply|patches): .*uid/, kubernetes: /metadata\.uid: Invalid value/, skein: /^409 / },
  // Reviews are not stored, so their fields have no managers.
  { requests: /^create \w+Review\//, paths: /managedFields/ },
  // The obsolete selfLink is never stored.
  { requests: /selfLink/, paths: /selfLink$/ },
  // A limit applies to lists at resourceVersion 0 too.
  { requests: /resourceVersion=0&limit/, paths: /^\.(items|metadata)/ },
  // CSIStorageCapacity has columns of its own, and the row of an IPAddress has no cell without a column.
  { requests: /^scenario tables: CSIStorageCapacity/, paths: /^\.(columnDefinitions|rows)/ },
  { requests: /^scenario tables: IPAddress/, paths: /^\.rows\[0\]\.cells\[2\]$/ },
];

/** skein keeps objects as JSON, without Go's types and libraries. */
const NOT_GO: readonly Intended[] = [
  // Kubernetes numbers the volumes of claim templates in the random order of a map.
  {
    requests: /^create StatefulSet\/rich: spec\.volumeClaimTemplates = .*,null\]$/,
    kubernetes: /^422 .*volumes\[0\]\.name: Required/,
    skein: /^422 .*volumes\[1\]\.name: Required/,
  },
  // Items of a list have their apiVersion and kind.
  { requests: /^scenario /, paths: /^\.items\[\d+\]\.(apiVersion|kind)$/ },
  // An empty list stays one. Kubernetes turns it into null when it stores it, and counts the step from null as a change.
  {
    requests: /= (\[\]|"")$/,
    paths: /\.(rules|endpoints|ports|limits|drivers|topologyKeys|requests|generation)$|managedFields/,
  },
  { requests: /(projected\.sources|devices\.0\.conditions) = \[\]$/, paths: /\.(sources|conditions)$/ },
  // These fields count as absent when they are empty.
  { requests: /spec\.resources = \{\}$/, paths: /^\.status\.qosClass$/ },
  { requests: /spec\.resources\.claims = \[\]$/, kubernetes: /claims may not be set for Resources at pod-level/ },
  { requests: /^\w+ ResourceClaim(Template)?\/.*(capacity = \{\}|(finalizers|ownerReferences) = \[\])$/, skein: /^20/ },
  {
    requests: /\.(overhead|podAffinity|dependencies) = \{\}$|(Template\.metadata\.\w+|policies) = \[\]$/,
    kubernetes: /^4/,
    skein: /^20/,
  },
  // Of a key that a JSON object has twice, the last value counts; Go merges maps.
  { requests: /^scenario bodies: body /, paths: /^\.data\.a$|f:data\.f:a$/ },
  // CEL's `format` has no locale, a repeated key is an error, timestamps are shown in UTC, and `isInteger` goes by the value.
  {
    requests:
      /^scenario cel: evaluate ('%[efs]'\.format|\{'a': 1, 'a'|timestamp\('[^']*\+02:00'\)$|quantity\('1000m'\))/,
    kubernetes: /^422/,
    skein: /^422/,
  },
];

/** The two servers do not run alike. */
const OTHER_SETUP: readonly Intended[] = [
  // There is no etcd, and no watch cache that lags behind it.
  { requests: /healthz\/etcd/, skein: /^404 / },
  { requests: /^scenario requests: watch=\w+&timeoutSeconds=1&fieldSelector=/, paths: /^\.(type|object\.)/ },
  // A CustomResourceDefinition is established by the write that creates it.
  { requests: /^scenario /, paths: /^\.status\.(conditions$|acceptedNames\.)/ },
  // They are asked by different users, and only Kubernetes runs the controller of FlowSchemas.
  {
    requests: /CertificateSigningRequest|FlowSchema/,
    paths: /^\.spec\.username$|^\.status\.conditions$|f:conditions\.\.$|^\.rows/,
  },
];

export const INTENDED: readonly Intended[] = [
  NEWER_KUBERNETES,
  STILL_ACCEPTED,
  STRICTER,
  NOT_COPIED,
  NOT_GO,
  OTHER_SETUP,
].flat();
