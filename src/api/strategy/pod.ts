/** What the server decides about pods beyond the rules for all kinds. */
import type { Container, Pod, PodAffinityTerm, PodSpec } from '../types/core-v1.js';
import type { LabelSelector } from '../types/meta-v1.js';

type Labels = Readonly<Record<string, string>>;

function narrow(selector: LabelSelector | undefined, labels: Labels, keys: readonly string[] = [], operator = 'In') {
  for (const key of selector ? keys : []) {
    const value = Object.hasOwn(labels, key) ? labels[key] : undefined;
    if (selector && value !== undefined) (selector.matchExpressions ??= []).push({ key, operator, values: [value] });
  }
}

function affinityTerms({ affinity }: PodSpec): PodAffinityTerm[] {
  return [affinity?.podAffinity, affinity?.podAntiAffinity].flatMap((rules) => [
    ...(rules?.requiredDuringSchedulingIgnoredDuringExecution ?? []),
    ...(rules?.preferredDuringSchedulingIgnoredDuringExecution ?? []).flatMap((one) => one.podAffinityTerm ?? []),
  ]);
}

/** Merges a new pod's own values of `matchLabelKeys` and `mismatchLabelKeys` into the selectors, in place. */
export function mergeLabelKeys({ metadata: { labels = {} }, spec }: Pod): void {
  for (const { labelSelector, matchLabelKeys, mismatchLabelKeys } of spec ? affinityTerms(spec) : []) {
    narrow(labelSelector, labels, matchLabelKeys);
    narrow(labelSelector, labels, mismatchLabelKeys, 'NotIn');
  }
  for (const { labelSelector, matchLabelKeys } of spec?.topologySpreadConstraints ?? []) {
    narrow(labelSelector, labels, matchLabelKeys);
  }
}

/** Lists that differ in their names are taken as sent, so that validation refuses them. */
function resized(sent: Container[] = [], old: Container[] = []): Container[] {
  if (sent.length !== old.length || sent.some(({ name }, index) => name !== old[index]?.name)) return sent;
  return old.map(({ resources: _resources, resizePolicy: _policy, ...kept }, index) => {
    const { resources, resizePolicy } = sent[index] ?? {};
    return { ...kept, ...(resources ? { resources } : {}), ...(resizePolicy ? { resizePolicy } : {}) };
  });
}

/**
 * Through `pods/resize` only resources change. Resize policies are taken as sent too, so that validation refuses a
 * change.
 */
export function prepareResize({ metadata: { resourceVersion, managedFields }, spec: sent }: Pod, old: Pod): Pod {
  const { resources: _resources, initContainers: oldInit, ...kept } = old.spec ?? { containers: [] };
  const initContainers = resized(sent?.initContainers, oldInit);
  const spec = {
    ...kept,
    containers: resized(sent?.containers, kept.containers),
    ...(initContainers.length > 0 ? { initContainers } : {}),
    ...(sent?.resources ? { resources: sent.resources } : {}),
  };
  const own = { ...(resourceVersion ? { resourceVersion } : {}), ...(managedFields ? { managedFields } : {}) };
  return { ...old, metadata: { ...old.metadata, ...own }, spec };
}
