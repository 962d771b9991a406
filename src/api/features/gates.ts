/**
 * Kubernetes' feature gates that decide what the API accepts. Each is on if the served release enables it by default;
 * none can be set by hand.
 */

/** The Kubernetes release that this build serves: 1.36. */
export const SERVED_MINOR = 36;

/** Only the generator of the API tables reads these, to report the gates that are in neither list. */
export const ENABLED_GATES: readonly string[] = [
  'CSIStorageCapacity',
  'SELinuxMountReadWriteOncePod',
  'ContainerRestartRules',
  'CSIServiceAccountTokenSecrets',
  'DeploymentReplicaSetTerminatingReplicas',
  'DRAAdminAccess',
  'DRAConsumableCapacity',
  'DRADeviceBindingConditions',
  'DRADeviceTaints',
  'DRAExtendedResource',
  'DRAPartitionableDevices',
  'DRAPrioritizedList',
  'DRAResourceClaimDeviceStatus',
  'DynamicResourceAllocation',
  'EnvFiles',
  'HostnameOverride',
  'HPAConfigurableTolerance',
  'ImageVolume',
  'InPlacePodLevelResourcesVerticalScaling',
  'InPlacePodVerticalScaling',
  'MultiCIDRServiceAllocator',
  'MutableCSINodeAllocatableCount',
  'MutatingAdmissionPolicy',
  'NodeDeclaredFeatures',
  'NodeSwap',
  'PodLevelResources',
  'PodObservedGenerationTracking',
  'PreferSameTrafficDistribution',
  'ProcMountType',
  'RelaxedServiceNameValidation',
  'ResourceHealthStatus',
  'ResourceHealthStatusMessage',
  'SELinuxChangePolicy',
  'StrictIPCIDRValidation',
  'SupplementalGroupsPolicy',
  'UserNamespacesSupport',
  'VolumeAttributesClass',
];

/** The fields that are dropped for each: `package.version.Type.field`, for types of `k8s.io/api`. */
export const DISABLED_GATES: Readonly<Record<string, readonly string[]>> = {
  ClusterTrustBundleProjection: ['core.v1.VolumeProjection.clusterTrustBundle'],
  ContainerStopSignals: ['core.v1.Lifecycle.stopSignal'],
  CoordinatedLeaderElection: ['coordination.v1.LeaseSpec.strategy', 'coordination.v1.LeaseSpec.preferredHolder'],
  /** The whole reference is dropped: see `strategy/claims.ts`. */
  CrossNamespaceVolumeDataSource: [],
  DRAListTypeAttributes: ['ints', 'bools', 'strings', 'versions'].map(
    (field) => `resource.v1.DeviceAttribute.${field}`,
  ),
  DRANodeAllocatableResources: [
    'core.v1.PodStatus.nodeAllocatableResourceClaimStatuses',
    'resource.v1.Device.nodeAllocatableResourceMappings',
  ],
  GenericWorkload: ['core.v1.PodSpec.schedulingGroup'],
  ImageVolumeWithDigest: ['core.v1.VolumeMountStatus.volumeStatus'],
  MaxUnavailableStatefulSet: ['apps.v1.RollingUpdateStatefulSetStrategy.maxUnavailable'],
  PodCertificateProjection: ['core.v1.VolumeProjection.podCertificate'],
  PodLogsQuerySplitStreams: [],
  ShardedListAndWatch: [],
  VolumeLimitScaling: ['storage.v1.CSIDriverSpec.preventPodSchedulingIfMissing'],
};
