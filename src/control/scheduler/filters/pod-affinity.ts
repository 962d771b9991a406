/**
 * Required inter-pod affinity and anti-affinity, in both directions: what the incoming pod demands of the pods that are
 * there, and what those demand of it.
 */
import type { AffinityTerm } from '../affinity-term.js';
import type { ClusterState } from '../cluster-state.js';
import { addCounts } from '../pod-counter.js';
import type { PodInfo } from '../pod-info.js';
import { OK, refuse, type Filter } from './filter.js';

const AFFINITY = refuse("node(s) didn't match pod affinity rules", false);
const ANTI_AFFINITY = refuse("node(s) didn't match pod anti-affinity rules", true);
const EXISTING = refuse("node(s) didn't satisfy existing pods anti-affinity rules", true);

export const podAffinity: Filter = {
  name: 'InterPodAffinity',
  helpedBy: ['node-changed', 'pod-removed', 'pod-placed'],
  prepare(pod, state) {
    const existing = refusedByExisting(pod, state);
    const anti = pod.antiAffinity.flatMap((term) => domainsOf([term], pod, state));
    const wanted = domainsOf(pod.affinity, pod, state);
    // Nominated pods may bring terms that no placed one has.
    if (existing.size + anti.length + wanted.length + state.nominations.size === 0) return undefined;
    const meansItself = pod.affinity.every((term) => term.matches(pod, state.namespaceLabels));
    return {
      check({ labels }) {
        // The first pod of a group that wants to be together may go anywhere, provided it means itself.
        const alone = meansItself && wanted.every((domains) => domains.isEmpty());
        for (const domains of wanted) {
          const value = labels[domains.topologyKey];
          if (value === undefined || (!alone && !domains.has(value))) return AFFINITY;
        }
        if (anti.some((domains) => domains.has(labels[domains.topologyKey]))) return ANTI_AFFINITY;
        for (const domains of existing.values()) if (domains.has(labels[domains.topologyKey])) return EXISTING;
        return OK;
      },
      shift(other, { labels }, by) {
        for (const domains of [...wanted, ...anti]) if (domains.means(other)) domains.shift(labels, by);
        for (const term of state.terms.isIgnored(other) ? [] : other.antiAffinity) {
          if (!term.matches(pod, state.namespaceLabels)) continue;
          let domains = existing.get(term.topologyKey);
          if (!domains)
            existing.set(term.topologyKey, (domains = new Domains(term.topologyKey, NO_COUNTS, () => true)));
          domains.shift(labels, by);
        }
      },
    };
  },
};

const NO_COUNTS: ReadonlyMap<string, number> = new Map();

/** How many pods of some set there are by topology domain, and what would be otherwise if some came or went. */
class Domains {
  private readonly shifts = new Map<string, number>();

  constructor(
    readonly topologyKey: string,
    private readonly counts: ReadonlyMap<string, number>,
    readonly means: (pod: PodInfo) => boolean,
  ) {}

  has(value: string | undefined): boolean {
    if (value === undefined) return false;
    const shift = this.shifts.size === 0 ? 0 : (this.shifts.get(value) ?? 0);
    return (this.counts.get(value) ?? 0) + shift > 0;
  }

  isEmpty(): boolean {
    if (this.shifts.size === 0) return this.counts.size === 0;
    for (const value of [...this.counts.keys(), ...this.shifts.keys()]) if (this.has(value)) return false;
    return true;
  }

  shift(labels: Readonly<Record<string, string>>, by: 1 | -1): void {
    const value = labels[this.topologyKey];
    if (value === undefined) return;
    const sum = (this.shifts.get(value) ?? 0) + by;
    if (sum === 0) this.shifts.delete(value);
    else this.shifts.set(value, sum);
  }
}

/** Topology domains with pods that match all of `terms`, by the topology of each term. */
function domainsOf(terms: readonly AffinityTerm[], pod: PodInfo, state: ClusterState): Domains[] {
  const [first] = terms;
  if (!first) return [];
  const namespace = terms.every((each) => each.namespace === first.namespace) ? first.namespace : undefined;
  const key = `terms:${terms.map((each) => each.key).join('\n')}`;
  const means = (other: PodInfo) => terms.every((each) => each.matches(other, state.namespaceLabels));
  const counter = state.matching(namespace, key, means, true, pod.namespace);
  return [...new Set(terms.map(({ topologyKey }) => topologyKey))].map(
    (topologyKey) => new Domains(topologyKey, counter.inDomains(topologyKey, state.topologyVersion), means),
  );
}

/**
 * The result is grouped by topology key: terms with the same key are summed, so the work for each node does not grow
 * with their number.
 */
function refusedByExisting(pod: PodInfo, state: ClusterState): Map<string, Domains> {
  const sums = new Map<string, Map<string, number>>();
  for (const { term, carriers } of state.terms.meaning(pod, true, state.namespaceLabels)) {
    addCounts(sums, term.topologyKey, carriers.inDomains(term.topologyKey, state.topologyVersion), 1);
  }
  return new Map([...sums].map(([topologyKey, counts]) => [topologyKey, new Domains(topologyKey, counts, () => true)]));
}
