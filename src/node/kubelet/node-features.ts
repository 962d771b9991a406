/** The features that this node declares to the cluster, and the rejection of pods that need more. */
import { missingFeature, neededFeatures } from '../../api/skein/node-features.js';
import type { NodeStatus, Pod } from '../../api/types/core-v1.js';
import type { Runtime, RuntimeFeatures } from '../runtime/runtime.js';
import type { Verdict } from './plan.js';

export function featureStatus(
  runtime: RuntimeFeatures,
): Required<Pick<NodeStatus, 'features' | 'runtimeHandlers' | 'declaredFeatures'>> {
  const { userNamespaces, recursiveReadOnly: recursiveReadOnlyMounts, resize, podLimits, handlers = [] } = runtime;
  const declared = {
    ExtendWebSocketsToKubelet: true,
    ImageVolume: runtime.imageVolumes,
    InPlacePodLevelResourcesVerticalScaling: resize && podLimits,
    InPlacePodVerticalScalingInitContainers: resize,
    PodLevelResources: podLimits,
    RestartAllContainersOnContainerExits: true,
  };
  return {
    features: { supplementalGroupsPolicy: runtime.strictGroups },
    runtimeHandlers: ['', ...handlers].map((name) => ({ name, features: { recursiveReadOnlyMounts, userNamespaces } })),
    declaredFeatures: Object.entries(declared).flatMap(([name, has]) => (has ? [name] : [])),
  };
}

/** Undefined when the runtime can do all that the pod asks for. */
export function unsupportedFeature(pod: Pod, runtime: Pick<Runtime, 'name' | 'features'>): Verdict | undefined {
  const needed = neededFeatures(pod.spec);
  if (needed.length === 0) return undefined;
  const nodeInfo = { kubeletVersion: 'skein' } as NonNullable<NodeStatus['nodeInfo']>;
  const missing = missingFeature(needed, { ...featureStatus(runtime.features()), nodeInfo });
  if (!missing) return undefined;
  return {
    reason:
      missing.name === 'SupplementalGroupsPolicy' ? 'SupplementalGroupsPolicyNotSupported' : 'PodFeatureUnsupported',
    message: `Pod was rejected: ${runtime.name} on this node does not support ${missing.field}`,
    rejected: true,
  };
}
