/** One inter-pod affinity term, compiled: which pods it selects and in which topology. */
import type { PodAffinityTerm } from '../../api/types/core-v1.js';
import { termSize } from '../../api/placement/rules-size.js';
import { compileLabelSelector, narrowSelector, type LabelMap } from './selectors.js';

/** The fields of the other pod that a term examines. */
export interface SelectablePod {
  readonly namespace: string;
  readonly labels: LabelMap;
}
/** Labels of a namespace, for `namespaceSelector`. */
export type NamespaceLabels = (namespace: string) => LabelMap;

export interface AffinityTerm {
  /** Equal terms of pods in one namespace have equal keys. */
  readonly key: string;
  readonly topologyKey: string;
  /** The only namespace that can match, when there is only one. */
  readonly namespace: string | undefined;
  /** The cost in units of the namespace's budget; equal for equal keys. */
  readonly cost: number;
  matches(pod: SelectablePod, namespaceLabels: NamespaceLabels): boolean;
}

/** The weight of a term that may select pods of other namespaces, whose scheduling decisions have to evaluate it. */
const REACHING_WEIGHT = 2;

/** `owner` is the pod that carries the term: its namespace is the default, its labels feed `matchLabelKeys`. */
export function compileAffinityTerm(term: PodAffinityTerm, owner: SelectablePod): AffinityTerm {
  const own = narrowSelector(term.labelSelector, owner.labels, term.matchLabelKeys, 'In');
  const selector = narrowSelector(own, owner.labels, term.mismatchLabelKeys, 'NotIn');
  const labels = compileLabelSelector(selector);
  const explicit = term.namespaces ?? [];
  const namespaces = new Set(explicit.length === 0 && !term.namespaceSelector ? [owner.namespace] : explicit);
  const byLabels = term.namespaceSelector ? compileLabelSelector(term.namespaceSelector) : undefined;
  const single = !byLabels && namespaces.size === 1 ? [...namespaces][0] : undefined;
  const size = termSize({
    topologyKey: term.topologyKey,
    namespaces: [...namespaces],
    ...(selector && { labelSelector: selector }),
    ...(term.namespaceSelector && { namespaceSelector: term.namespaceSelector }),
  });
  return {
    cost: size * (single === owner.namespace ? 1 : REACHING_WEIGHT),
    key: JSON.stringify([term.topologyKey, [...namespaces].sort(), term.namespaceSelector ?? null, selector ?? null]),
    topologyKey: term.topologyKey,
    namespace: single,
    matches: (pod, namespaceLabels) =>
      (namespaces.has(pod.namespace) || byLabels?.(namespaceLabels(pod.namespace)) === true) && labels(pod.labels),
  };
}
