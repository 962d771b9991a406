/**
 * Preferred inter-pod affinity and anti-affinity, in both directions; a required affinity of a pod that is there counts
 * as a preference of weight 1 for those it means.
 */
import type { AffinityTerm } from '../affinity-term.js';
import { addCounts, type PodCounter } from '../pod-counter.js';
import type { PodInfo } from '../pod-info.js';
import { MAX_SCORE, type Score } from './score.js';

export const preferredPods: Score = {
  name: 'InterPodAffinity',
  weight: 2,
  score(pod, nodes, { state }) {
    const weights = new Map<string, Map<string, number>>();
    const add = ({ topologyKey }: AffinityTerm, counter: PodCounter, weight: number) =>
      addCounts(weights, topologyKey, counter.inDomains(topologyKey, state.topologyVersion), weight);
    for (const { term, weight } of pod.preferredPods) {
      const means = (other: PodInfo) => term.matches(other, state.namespaceLabels);
      add(term, state.matching(term.namespace, `term:${term.key}`, means, true, pod.namespace), weight);
    }
    for (const { term, weight, carriers } of state.terms.meaning(pod, false, state.namespaceLabels)) {
      add(term, carriers, weight);
    }
    if (weights.size === 0) return undefined;
    const parts = [...weights];
    const sums = Float64Array.from(nodes, ({ labels }) =>
      parts.reduce((sum, [topologyKey, values]) => sum + (values.get(labels[topologyKey] ?? '') ?? 0), 0),
    );
    return stretched(sums);
  },
};

/** Maps the range from the lowest to the highest sum onto 0 to 100; sums may be negative. */
function stretched(sums: Float64Array): Float64Array {
  let min = Infinity;
  let max = -Infinity;
  for (const sum of sums) {
    min = Math.min(min, sum);
    max = Math.max(max, sum);
  }
  return sums.map((sum) => (max === min ? 0 : Math.floor((MAX_SCORE * (sum - min)) / (max - min))));
}
