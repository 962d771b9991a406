/**
 * What depends on a pod's node: upstream's PodTopologyLabels, PodResizeValidator and NodeDeclaredFeatureValidator. Also
 * keeps pods off nodes with an old upstream kubelet, which would ignore fields instead of refusing the pod.
 */
import { forbidden } from '../../api/errors.js';
import { declares, isOldNode, missingFeature, neededFeatures } from '../../api/skein/node-features.js';
import { amountsOf } from '../../api/quota/amounts.js';
import { podRequests } from '../../api/quota/pod-resources.js';
import { semanticEqual } from '../../api/strategy/equality.js';
import type { Binding, Node, Pod } from '../../api/types/core-v1.js';
import { isPodCreation, type AdmissionAttributes, type AdmissionLookups, type AdmissionPlugin } from './admission.js';

const TOPOLOGY_LABELS = ['topology.kubernetes.io/zone', 'topology.kubernetes.io/region'];

const isBinding = ({ group, resource, subresource }: AdmissionAttributes) =>
  group === '' && (resource === 'bindings' || (resource === 'pods' && subresource === 'binding'));

export const isPodResize = ({ group, resource, subresource }: AdmissionAttributes): boolean =>
  group === '' && resource === 'pods' && subresource === 'resize';

function nodeOf(attributes: AdmissionAttributes, lookups: AdmissionLookups): Node | undefined {
  const { object } = attributes;
  const name = isBinding(attributes) ? (object as Binding | undefined)?.target?.name : (object as Pod).spec?.nodeName;
  return name ? (lookups.get('', 'nodes', '', name) as Node | undefined) : undefined;
}

function resizeProblem(pod: Pod, old: Pod, { metadata, status }: Node): string | undefined {
  const initOf = ({ spec }: Pod) =>
    spec?.initContainers?.filter((one) => one.restartPolicy !== 'Always').map((one) => one.resources);
  const missing = [
    ...(semanticEqual(pod.spec?.resources, old.spec?.resources) ? [] : ['InPlacePodLevelResourcesVerticalScaling']),
    ...(semanticEqual(initOf(pod), initOf(old)) ? [] : ['InPlacePodVerticalScalingInitContainers']),
  ].filter((name) => !declares(status, name));
  if (missing.length > 0) {
    return `pod update requires features ${missing.join(', ')} which are not available on node "${metadata.name}"`;
  }
  const [now, before, allocatable] = [podRequests(pod.spec), podRequests(old.spec), amountsOf(status?.allocatable)];
  const lacking = (['cpu', 'memory'] as const).flatMap((name) => {
    const [requested = 0, had = 0, most] = [now, before, allocatable].map(
      (amounts) => amounts.get(name)?.[name === 'cpu' ? 'milliValue' : 'value'],
    );
    return most !== undefined && requested > Math.max(most, had)
      ? [`${name}, requested: ${requested}, allocatable: ${most}`]
      : [];
  });
  return lacking.length === 0 ? undefined : `node didn't have enough allocatable resources: ${lacking.join('; ')}`;
}

function placementProblem(pod: Pod | undefined, { metadata, status }: Node): string | undefined {
  const missing = isOldNode(status) ? missingFeature(neededFeatures(pod?.spec), status) : undefined;
  return missing && `node "${metadata.name}" runs an older kubelet, which does not support ${missing.field}`;
}

export const podNode: AdmissionPlugin = {
  name: 'PodNode',

  handles: (attributes) => isPodCreation(attributes) || isBinding(attributes) || isPodResize(attributes),

  admit(attributes, lookups) {
    const metadata = attributes.object?.metadata;
    const labels = isPodResize(attributes) ? undefined : nodeOf(attributes, lookups)?.metadata.labels;
    for (const key of TOPOLOGY_LABELS) {
      if (metadata && labels?.[key] !== undefined) metadata.labels = { ...metadata.labels, [key]: labels[key] };
    }
  },

  validate(attributes, lookups) {
    const { namespace, name, object, oldObject } = attributes;
    const node = nodeOf(attributes, lookups);
    if (!node) return;
    const pod = (isBinding(attributes) ? lookups.get('', 'pods', namespace, name) : object) as Pod | undefined;
    const problem = pod && oldObject ? resizeProblem(pod, oldObject as Pod, node) : placementProblem(pod, node);
    if (problem !== undefined) throw forbidden({ group: '', resource: 'pods' }, name, problem);
  },
};
