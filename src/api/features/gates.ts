/**
 * Kubernetes' feature gates that decide what the API accepts. Each is on from the first served release in which
 * upstream enables it by default; none can be set by hand.
 */

/** The newest Kubernetes release that this build serves: 1.36. */
export const NEWEST_MINOR = 36;
/** What is served while a peer has an older build. Builds that announce no release have this one. */
export const OLDEST_MINOR = 32;

export interface FeatureGate {
  /** The served release from which it is on. */
  readonly since: number;
  /** What is dropped while it is off: `package.version.Type.field`, for types of `k8s.io/api`. */
  readonly fields: readonly string[];
}

const on = (since: number, ...fields: string[]): FeatureGate => ({ since, fields });
const off = (...fields: string[]): FeatureGate => ({ since: Infinity, fields });
const inContainers = (field: string) => [`core.v1.Container.${field}`, `core.v1.EphemeralContainer.${field}`];

export const FEATURE_GATES = {
  CSIStorageCapacity: on(32),
  SELinuxMountReadWriteOncePod: on(32),

  ContainerRestartRules: on(36, ...inContainers('restartPolicyRules')),
  CSIServiceAccountTokenSecrets: on(36, 'storage.v1.CSIDriverSpec.serviceAccountTokenInSecrets'),
  DeploymentReplicaSetTerminatingReplicas: on(
    36,
    'apps.v1.DeploymentStatus.terminatingReplicas',
    'apps.v1.ReplicaSetStatus.terminatingReplicas',
  ),
  DRAAdminAccess: on(36),
  DRAConsumableCapacity: on(36),
  DRADeviceBindingConditions: on(36),
  DRADeviceTaints: on(36),
  DRAExtendedResource: on(36, 'core.v1.PodStatus.extendedResourceClaimStatus'),
  DRAPartitionableDevices: on(36),
  DRAPrioritizedList: on(36),
  DRAResourceClaimDeviceStatus: on(36),
  DynamicResourceAllocation: on(36, 'core.v1.PodSpec.resourceClaims', 'core.v1.ResourceRequirements.claims'),
  EnvFiles: on(36, 'core.v1.EnvVarSource.fileKeyRef'),
  HostnameOverride: on(36, 'core.v1.PodSpec.hostnameOverride'),
  HPAConfigurableTolerance: on(36, 'autoscaling.v2.HPAScalingRules.tolerance'),
  /** Its volumes are dropped with their mounts. */
  ImageVolume: on(36),
  InPlacePodLevelResourcesVerticalScaling: on(
    36,
    'core.v1.PodStatus.allocatedResources',
    'core.v1.PodStatus.resources',
  ),
  InPlacePodVerticalScaling: on(36, ...inContainers('resizePolicy')),
  MultiCIDRServiceAllocator: on(36),
  MutableCSINodeAllocatableCount: on(
    36,
    'storage.v1.CSIDriverSpec.nodeAllocatableUpdatePeriodSeconds',
    'storage.v1.VolumeError.errorCode',
  ),
  MutatingAdmissionPolicy: on(36),
  NodeDeclaredFeatures: on(36, 'core.v1.NodeStatus.declaredFeatures'),
  NodeSwap: on(36, 'core.v1.NodeSystemInfo.swap'),
  PodLevelResources: on(36, 'core.v1.PodSpec.resources'),
  PodObservedGenerationTracking: on(
    36,
    'core.v1.PodStatus.observedGeneration',
    'core.v1.PodCondition.observedGeneration',
  ),
  PreferSameTrafficDistribution: on(36, 'discovery.v1.EndpointHints.forNodes'),
  /** `Unmasked` becomes `Default`. */
  ProcMountType: on(36),
  RelaxedServiceNameValidation: on(36),
  ResourceHealthStatus: on(36),
  ResourceHealthStatusMessage: on(36, 'core.v1.ResourceHealth.message'),
  SELinuxChangePolicy: on(36, 'core.v1.PodSecurityContext.seLinuxChangePolicy'),
  StrictIPCIDRValidation: on(36),
  SupplementalGroupsPolicy: on(36, 'core.v1.PodSecurityContext.supplementalGroupsPolicy'),
  UserNamespacesSupport: on(36, 'core.v1.PodSpec.hostUsers'),
  VolumeAttributesClass: on(
    36,
    'core.v1.PersistentVolumeClaimSpec.volumeAttributesClassName',
    'core.v1.PersistentVolumeSpec.volumeAttributesClassName',
  ),

  ClusterTrustBundleProjection: off('core.v1.VolumeProjection.clusterTrustBundle'),
  ContainerStopSignals: off('core.v1.Lifecycle.stopSignal'),
  CoordinatedLeaderElection: off('coordination.v1.LeaseSpec.strategy', 'coordination.v1.LeaseSpec.preferredHolder'),
  /** The whole reference is dropped: see `strategy/claims.ts`. */
  CrossNamespaceVolumeDataSource: off(),
  DRAListTypeAttributes: off(
    ...['ints', 'bools', 'strings', 'versions'].map((field) => `resource.v1.DeviceAttribute.${field}`),
  ),
  DRANodeAllocatableResources: off(
    'core.v1.PodStatus.nodeAllocatableResourceClaimStatuses',
    'resource.v1.Device.nodeAllocatableResourceMappings',
  ),
  GenericWorkload: off('core.v1.PodSpec.schedulingGroup'),
  ImageVolumeWithDigest: off('core.v1.VolumeMountStatus.volumeStatus'),
  MaxUnavailableStatefulSet: off('apps.v1.RollingUpdateStatefulSetStrategy.maxUnavailable'),
  PodCertificateProjection: off('core.v1.VolumeProjection.podCertificate'),
  PodLogsQuerySplitStreams: off(),
  ShardedListAndWatch: off(),
  VolumeLimitScaling: off('storage.v1.CSIDriverSpec.preventPodSchedulingIfMissing'),
} as const satisfies Record<string, FeatureGate>;

export type FeatureName = keyof typeof FEATURE_GATES;

/** The Kubernetes release that the cluster serves now. It changes at run time: ask each time. */
export interface Features {
  /** 32 or 36. */
  readonly minor: number;
  has(feature: FeatureName): boolean;
}

export class ServedRelease implements Features {
  constructor(public minor: number = NEWEST_MINOR) {}

  has(feature: FeatureName): boolean {
    return FEATURE_GATES[feature].since <= this.minor;
  }
}
