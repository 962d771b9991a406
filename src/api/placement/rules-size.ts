/** What a pod's scheduling rules cost, estimated before they are compiled. Pure. */
import type { Budget } from '../skein/namespace-budget.js';
import { listSize, selectorSize } from '../selectors/size.js';
import type { NodeSelectorTerm, Pod, PodAffinityTerm } from '../types/core-v1.js';

/**
 * The budget for the distinct inter-pod affinity terms of a namespace's placed pods, which decisions about other pods
 * have to evaluate.
 */
export const AFFINITY_BUDGET: Budget = { name: 'inter-pod affinity terms', limit: 50_000 };

/** The greatest total size of one pod's affinity terms, spread constraints, node selector and tolerations together. */
export const MAX_RULES_SIZE = 2_000;

export const TOO_MANY_RULES = `the pod's affinity terms, spread constraints and tolerations exceed ${MAX_RULES_SIZE} units`;

/** What a term or constraint counts for besides its selectors: the pods that it means are counted for it. */
const TERM_COST = 4;

export const termSize = (term: PodAffinityTerm): number =>
  TERM_COST +
  selectorSize(term.labelSelector) +
  (term.namespaceSelector ? selectorSize(term.namespaceSelector) : 0) +
  (term.namespaces ? listSize(term.namespaces) : 0) +
  (term.matchLabelKeys?.length ?? 0) +
  (term.mismatchLabelKeys?.length ?? 0);

function nodeTermSize({ matchExpressions = [], matchFields = [] }: NodeSelectorTerm = {}): number {
  return [...matchExpressions, ...matchFields].reduce((sum, { values }) => sum + listSize(values), 0) || 1;
}

export function rulesSize({ spec }: Pod): number {
  const { nodeAffinity, podAffinity, podAntiAffinity } = spec?.affinity ?? {};
  let size = (spec?.tolerations?.length ?? 0) + Object.keys(spec?.nodeSelector ?? {}).length;
  for (const terms of [podAffinity, podAntiAffinity]) {
    for (const term of terms?.requiredDuringSchedulingIgnoredDuringExecution ?? []) size += termSize(term);
    for (const { podAffinityTerm } of terms?.preferredDuringSchedulingIgnoredDuringExecution ?? []) {
      size += termSize(podAffinityTerm);
    }
  }
  for (const term of nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution?.nodeSelectorTerms ?? []) {
    size += nodeTermSize(term);
  }
  for (const { preference } of nodeAffinity?.preferredDuringSchedulingIgnoredDuringExecution ?? []) {
    size += nodeTermSize(preference);
  }
  for (const { labelSelector, matchLabelKeys = [] } of spec?.topologySpreadConstraints ?? []) {
    size += TERM_COST + selectorSize(labelSelector) + matchLabelKeys.length;
  }
  return size;
}
