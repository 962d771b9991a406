/**
 * Whether a pod may run on a node, judged by these two objects alone. What depends on other pods (room, host ports,
 * inter-pod affinity) changes by the second and by preemption, so only the scheduler and the kubelet judge it. Pure.
 */
import { missingFeature, neededFeatures } from '../skein/node-features.js';
import { suitsOperatingSystem } from '../skein/node-kinds.js';
import { compileNodeTerm, type NodePredicate, type SelectableNode } from '../selectors/node.js';
import type { Node, Pod, PodSpec } from '../types/core-v1.js';
import { lackingOn, needsOf } from './node-size.js';
import { MAX_RULES_SIZE, rulesSize } from './rules-size.js';
import { toleratesCordon, untoleratedTaint } from './taints.js';

export const selectable = ({ metadata: { name = '', labels = {} } }: Node): SelectableNode => ({ name, labels });

/** The node selector and the required node affinity together; undefined when the pod has neither. */
export function selectsNodes(spec: PodSpec | undefined): NodePredicate | undefined {
  const selector = Object.entries(spec?.nodeSelector ?? {});
  const required = spec?.affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution;
  const terms = required?.nodeSelectorTerms.map(compileNodeTerm);
  if (selector.length === 0 && !terms) return undefined;
  return (node) =>
    selector.every(([key, value]) => node.labels[key] === value) && (!terms || terms.some((matches) => matches(node)));
}

/**
 * Whether the scheduler would consider a node for a pod like this one: cordon, taints, selectors, operating system and
 * features. Compiled once for all nodes. `spec.nodeName` is ignored, because it also says where a pod is now.
 */
export function mayRunOn(pod: Pod): (node: Node) => boolean {
  if (rulesSize(pod) > MAX_RULES_SIZE) return () => false;
  const { spec } = pod;
  const tolerations = spec?.tolerations ?? [];
  const selects = selectsNodes(spec);
  const features = neededFeatures(spec);
  const passesCordon = toleratesCordon(tolerations);
  return (node) =>
    (passesCordon || !node.spec?.unschedulable) &&
    !untoleratedTaint(tolerations, node.spec?.taints ?? []) &&
    (selects?.(selectable(node)) ?? true) &&
    suitsOperatingSystem(spec, node.metadata.labels ?? {}) &&
    !missingFeature(features, node.status);
}

/** Like {@link mayRunOn}, but the node must also be large enough for the pod's requests. */
export function mayEverRunOn(pod: Pod): (node: Node) => boolean {
  const mayRun = mayRunOn(pod);
  const needs = needsOf(pod);
  return (node) => mayRun(node) && lackingOn(node, needs).length === 0;
}
