/**
 * The inter-pod affinity terms of placed pods, which look at every pod that comes later. They are kept by the namespace
 * of the pods that carry them, so a decision looks only at its own namespace's terms and at those that reach beyond
 * theirs.
 *
 * The distinct terms of a namespace must fit in its budget. The scheduler places no pod whose terms do not. Pods that
 * got their node in another way still take their resources, but the terms of the newest are ignored.
 */
import type { Stored } from '../../api/object.js';
import { compareAge, Ledger, overBudgetText } from '../../api/skein/namespace-budget.js';
import type { Pod } from '../../api/types/core-v1.js';
import { BLAME_SHARE } from '../../client/shared-work.js';
import type { AffinityTerm, NamespaceLabels } from './affinity-term.js';
import { AFFINITY_BUDGET, TOO_MANY_RULES } from '../../api/placement/rules-size.js';
import type { NodeInfo } from './node-info.js';
import { PodCounter } from './pod-counter.js';
import type { PodInfo, Weighted } from './pod-info.js';

/** A term carried by pods that are placed already, with where they are. */
export interface CarriedTerm {
  readonly term: AffinityTerm;
  /** 0: required anti-affinity. Otherwise the weight of a preference (required affinity weighs 1). */
  readonly weight: number;
  readonly carriers: PodCounter;
}

export interface CarriedTermsHooks {
  /** Runs work that a placed pod has caused during the decision about another. */
  charge(pod: Pod, work: () => void): void;
  isQuarantined(pod: Pod): boolean;
  /** The pod's terms are ignored from now on. */
  onIgnored(pod: Stored<Pod>, why: string): void;
}

const NO_HOOKS: CarriedTermsHooks = {
  charge: (_, work) => work(),
  isQuarantined: () => false,
  onIgnored: () => undefined,
};

const OVER_BUDGET = overBudgetText(AFFINITY_BUDGET);

interface Carrier {
  readonly info: PodInfo;
  readonly node: NodeInfo;
  counted: boolean;
  reported: boolean;
}

class NamespaceTerms {
  readonly carriers = new Map<string, Carrier>();
  /** Terms that mean only pods of this namespace, and all others. */
  readonly local = new Map<string, CarriedTerm>();
  readonly reaching = new Map<string, CarriedTerm>();
  /** How many carriers are not counted. */
  ignored = 0;

  constructor(readonly name: string) {}

  of(term: AffinityTerm): Map<string, CarriedTerm> {
    return term.namespace === this.name ? this.local : this.reaching;
  }
}

interface PodTerm extends Weighted<AffinityTerm> {
  /** Equal for equal terms of equal weight. */
  readonly key: string;
  /** How often the pod has it. */
  readonly times: number;
}

const knownTerms = new WeakMap<PodInfo, readonly PodTerm[]>();

function policyOf(info: PodInfo): readonly PodTerm[] {
  const known = knownTerms.get(info);
  if (known) return known;
  const all = [
    ...info.antiAffinity.map((term) => ({ term, weight: 0 })),
    ...info.affinity.map((term) => ({ term, weight: 1 })),
    ...info.preferredPods,
  ];
  const distinct = new Map<string, PodTerm>();
  for (const { term, weight } of all) {
    const key = `${weight}${term.key}`;
    distinct.set(key, { key, term, weight, times: (distinct.get(key)?.times ?? 0) + 1 });
  }
  const terms = [...distinct.values()];
  knownTerms.set(info, terms);
  return terms;
}

const carriesTerms = ({ antiAffinity, affinity, preferredPods }: PodInfo) =>
  antiAffinity.length + affinity.length + preferredPods.length > 0;

export class CarriedTerms {
  private readonly namespaces = new Map<string, NamespaceTerms>();
  private readonly reaching = new Set<NamespaceTerms>();
  /** Namespaces over their budget, in which the pods that count are to be chosen again. */
  private readonly unsettled = new Set<NamespaceTerms>();
  private readonly ledger = new Ledger(AFFINITY_BUDGET);

  constructor(private readonly hooks: CarriedTermsHooks = NO_HOOKS) {}

  add(info: PodInfo, node: NodeInfo): void {
    const { affinity } = info.pod.spec ?? {};
    if (info.oversized && (affinity?.podAffinity ?? affinity?.podAntiAffinity))
      this.hooks.onIgnored(info.pod, TOO_MANY_RULES);
    if (!carriesTerms(info)) return;
    const terms = this.namespaces.get(info.namespace) ?? new NamespaceTerms(info.namespace);
    this.namespaces.set(terms.name, terms);
    const carrier = { info, node, counted: false, reported: false };
    terms.carriers.set(info.key, carrier);
    terms.ignored += 1;
    this.tryToCount(terms, carrier);
    if (terms.ignored > 0) this.unsettled.add(terms);
  }

  remove({ namespace, key }: PodInfo): void {
    const terms = this.namespaces.get(namespace);
    const carrier = terms?.carriers.get(key);
    if (!terms || !carrier) return;
    if (carrier.counted) this.count(terms, carrier, -1);
    terms.carriers.delete(key);
    terms.ignored -= 1;
    if (terms.ignored > 0) this.unsettled.add(terms);
    if (terms.carriers.size === 0) this.namespaces.delete(namespace);
  }

  /**
   * Keeps the oldest pods' terms in the namespaces that are over their budget, whatever the order in which the pods
   * were seen.
   */
  settle(): void {
    for (const terms of this.unsettled) {
      this.unsettled.delete(terms);
      this.charging(terms, () => this.choose(terms));
    }
  }

  /** Why the pending pod may not be placed, if so. */
  refusalOf(info: PodInfo): string | undefined {
    if (info.oversized) return TOO_MANY_RULES;
    if (!carriesTerms(info)) return undefined;
    const terms = this.namespaces.get(info.namespace);
    const left = this.ledger.leftTo(info.namespace);
    const cost = addedCost(info, left, (key, term) => terms?.of(term).has(key) ?? false);
    return cost > left ? `the pod has new affinity terms, and ${OVER_BUDGET}` : undefined;
  }

  isIgnored({ namespace, key }: PodInfo): boolean {
    return this.namespaces.get(namespace)?.carriers.get(key)?.counted === false;
  }

  /** The required anti-affinity terms that mean the pod, or else the preferences that do. */
  meaning(pod: PodInfo, required: boolean, namespaceLabels: NamespaceLabels): CarriedTerm[] {
    const found: CarriedTerm[] = [];
    const search = (all: ReadonlyMap<string, CarriedTerm> | undefined) => {
      for (const one of all?.values() ?? []) {
        if ((one.weight === 0) === required && one.term.matches(pod, namespaceLabels)) found.push(one);
      }
    };
    search(this.namespaces.get(pod.namespace)?.local);
    for (const terms of this.reaching) this.charging(terms, () => search(terms.reaching));
    return found;
  }

  /**
   * Work on a namespace that has spent much of its budget is charged to one of its pods, and not to the pod that is
   * being placed.
   */
  private charging(terms: NamespaceTerms, work: () => void): void {
    if (this.ledger.spentBy(terms.name) >= AFFINITY_BUDGET.limit * BLAME_SHARE) {
      for (const { counted, info } of terms.carriers.values()) if (counted) return this.hooks.charge(info.pod, work);
    }
    return work();
  }

  /** Only the pods whose verdict changes are counted again. */
  private choose(terms: NamespaceTerms): void {
    const trial = new Ledger(AFFINITY_BUDGET);
    const present = new Set<string>();
    const kept: Carrier[] = [];
    for (const carrier of [...terms.carriers.values()].sort((a, b) => compareAge(a.info.pod, b.info.pod))) {
      const { info } = carrier;
      const quarantined = this.hooks.isQuarantined(info.pod);
      if (
        !quarantined &&
        trial.charge(
          terms.name,
          addedCost(info, trial.leftTo(terms.name), (key) => present.has(key)),
        )
      ) {
        for (const { key } of policyOf(info)) present.add(key);
        kept.push(carrier);
        continue;
      }
      if (carrier.counted) this.count(terms, carrier, -1);
      if (!carrier.reported) this.hooks.onIgnored(info.pod, quarantined ? 'it is quarantined' : OVER_BUDGET);
      carrier.reported = true;
    }
    for (const carrier of kept) if (!carrier.counted) this.count(terms, carrier, 1);
  }

  private tryToCount(terms: NamespaceTerms, carrier: Carrier): void {
    if (this.refusalOf(carrier.info) === undefined && !this.hooks.isQuarantined(carrier.info.pod))
      this.count(terms, carrier, 1);
  }

  private count(terms: NamespaceTerms, carrier: Carrier, by: 1 | -1): void {
    carrier.counted = by > 0;
    terms.ignored -= by;
    for (const { key, term, weight, times } of policyOf(carrier.info)) {
      const all = terms.of(term);
      let carried = all.get(key);
      if (!carried) {
        all.set(key, (carried = { term, weight, carriers: new PodCounter() }));
        this.ledger.charge(terms.name, term.cost);
      }
      carried.carriers.add(carrier.node, by * times);
      if (!carried.carriers.empty) continue;
      all.delete(key);
      this.ledger.refund(terms.name, carried.term.cost);
    }
    if (terms.reaching.size > 0) this.reaching.add(terms);
    else this.reaching.delete(terms);
  }
}

/** Stops counting past `most`. */
function addedCost(info: PodInfo, most: number, isPresent: (key: string, term: AffinityTerm) => boolean): number {
  let cost = 0;
  for (const { key, term } of policyOf(info)) {
    if (!isPresent(key, term)) cost += term.cost;
    if (cost > most) break;
  }
  return cost;
}
