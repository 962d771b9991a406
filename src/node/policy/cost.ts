/**
 * What the NetworkPolicies of one namespace cost a node, estimated before they are compiled, and which of them fit in
 * its budgets. Pure.
 *
 * A policy that does not fit fails closed: it still isolates its pods, and allows nothing. If even its pod selector is
 * too costly to evaluate, it isolates all pods of the namespace.
 */
import type { Stored } from '../../api/object.js';
import { compareAge, Ledger, namespaceOf, type Budget } from '../../api/skein/namespace-budget.js';
import { NETWORKPOLICIES } from '../../api/resource.js';
import { selectorSize } from '../../api/selectors/size.js';
import type { NetworkPolicy } from '../../api/types/networking-v1.js';
import type { Problem } from '../../client/problem-reporter.js';
import {
  Admission,
  overBudget,
  QUARANTINED,
  type IsQuarantined,
  type ObjectSteps,
  type Refusal,
  type Suspect,
} from '../../client/shared-work.js';
import type { Subject } from '../../client/supervisor.js';
import { DIRECTIONS, isolates, portsKey, rulesOf } from './compile.js';
import { withoutRules } from './faulty-policies.js';
import { matcherOf, type PolicyPod } from './pod-directory.js';
import { digest, EVERY, namespacesOf, selectedPods, type Population, type SelectedPods } from './selection.js';

export const POLICY_BUDGET: Budget = { name: 'NetworkPolicy rules on a node', limit: 200_000 };
/** One unit is one requirement of a selector, compared with one pod or namespace. */
export const SELECTOR_BUDGET: Budget = { name: 'NetworkPolicy selectors on a node', limit: 5_000_000 };

/** A set in the kernel, without its elements. */
const SET_COST = 20;
/**
 * The most that the pods of the whole cluster count for, so that a budget that was enough stays enough when the cluster
 * grows.
 */
const CLUSTER_COST = 2_000;
/** This many requirements of a selector take as long as adding a pod to a set. */
const TERMS_PER_ELEMENT = 20;
/** Writing compiled rules into a chain takes this share of compiling them. */
const COPY_SHARE = 1 / 4;

/** A set of addresses that rules refer to. Equal ones are shared. */
interface PodSet {
  readonly key: string;
  readonly selected: readonly { readonly pods: SelectedPods; readonly size: number }[];
  /** The requirements that are compared with every namespace. */
  readonly namespaceTerms: number;
}

/** The size of a policy, as far as it is known without reading any pod. */
export interface PolicySize {
  readonly selector: number;
  /** The number of rules, ports, CIDRs and requirements; those of a rule count once more for each named egress port. */
  readonly rules: number;
  /** Ingress rules with a named port, which are compiled for each distinct list of ports that its pods have. */
  readonly namedRules: number;
  readonly sets: readonly PodSet[];
}

const sizes = new WeakMap<NetworkPolicy, PolicySize>();

export function sizeOf(policy: NetworkPolicy): PolicySize {
  let size = sizes.get(policy);
  if (!size) sizes.set(policy, (size = measure(policy)));
  return size;
}

function setOf(all: readonly SelectedPods[], within: unknown = null): PodSet {
  const selected = all.map((pods) => ({ pods, size: selectorSize(pods.pods) }));
  const namespaceTerms = selected.reduce(
    (sum, { pods: { namespaces }, size }) =>
      typeof namespaces === 'string' ? sum : sum + selectorSize(namespaces) + size,
    0,
  );
  return { key: digest(JSON.stringify([all, within])), selected, namespaceTerms };
}

function measure(policy: NetworkPolicy): PolicySize {
  let [rules, namedRules] = [0, 0];
  const sets: PodSet[] = [];
  for (const direction of DIRECTIONS.filter((one) => isolates(policy, one))) {
    for (const { peers, ports = [] } of rulesOf(policy, direction)) {
      const blocks = peers.flatMap(({ ipBlock }) => ipBlock ?? []);
      const selected = peers.filter(({ ipBlock }) => !ipBlock).map((peer) => selectedPods(peer, namespaceOf(policy)));
      const own = selected.length > 0 ? [setOf(selected)] : [];
      const named = ports.filter(({ port }) => typeof port === 'string');
      let size = 1 + (own[0]?.namespaceTerms ?? 0);
      for (const { except = [] } of blocks) size += 1 + except.length;
      for (const one of own[0]?.selected ?? []) size += one.size;
      rules += ports.length + size * (direction === 'egress' ? 1 + named.length : 1);
      sets.push(...own);
      if (named.length === 0) continue;
      if (direction === 'ingress') namedRules += 1;
      else {
        const everybody =
          peers.length === 0 || blocks.length > 0 ? [setOf([{ namespaces: EVERY, pods: EVERY }], blocks)] : [];
        for (const { protocol, port } of named) {
          sets.push(...[...own, ...everybody].map((set) => ({ ...set, key: `${set.key} ${protocol} ${port}` })));
        }
      }
    }
  }
  return { selector: selectorSize(policy.spec?.podSelector), rules, namedRules, sets };
}

/** Pods to which the same rules apply, and which therefore share a chain. */
interface Chain {
  pods: number;
  readonly size: number;
}

/** The chains and sets of the policies that were admitted so far. A policy pays for what it adds to them. */
class Estimate {
  private readonly chains = new Map<PolicyPod, Chain>();
  private readonly sets = new Set<string>();

  constructor(
    pods: readonly PolicyPod[],
    private readonly population: Population,
  ) {
    const open = { pods: pods.length, size: 0 };
    for (const pod of pods) this.chains.set(pod, open);
  }

  newSets({ sets }: PolicySize): PodSet[] {
    return [...new Map(sets.map((set) => [set.key, set])).values()].filter(({ key }) => !this.sets.has(key));
  }

  /**
   * A policy that selects only some pods of a chain splits it, and each part has a copy of the older policies' rules.
   */
  plan(size: PolicySize, selected: readonly PolicyPod[]): { readonly cost: number; commit(): void } {
    const variants = Map.groupBy(selected, ({ ports }) => (size.namedRules > 0 ? portsKey(ports) : ''));
    const moves: { from: Chain; to: Chain; pods: PolicyPod[] }[] = [];
    const moved = new Map<Chain, number>();
    let [compiled, copied] = [0, 0];
    for (const variant of variants.values()) {
      const own = size.rules + size.namedRules * (variant[0]?.ports.length ?? 0);
      compiled += own;
      for (const [from, pods] of Map.groupBy(variant, (pod) => this.chains.get(pod) as Chain)) {
        moves.push({ from, pods, to: { pods: pods.length, size: from.size + own } });
        moved.set(from, (moved.get(from) ?? 0) + pods.length);
        copied += from.size + own;
      }
    }
    for (const [from, pods] of moved) if (pods === from.pods) copied -= from.size;
    const sets = this.newSets(size);
    return {
      cost: Math.ceil(compiled + copied * COPY_SHARE + sets.reduce((sum, set) => sum + this.costOf(set), 0)),
      commit: () => {
        for (const { key } of sets) this.sets.add(key);
        for (const { from, to, pods } of moves) {
          from.pods -= pods.length;
          for (const pod of pods) this.chains.set(pod, to);
        }
      },
    };
  }

  private costOf({ selected }: PodSet): number {
    const { pods: directory } = this.population;
    let candidates = 0;
    for (const { pods, size } of selected) {
      for (const namespace of namespacesOf(pods, this.population)) {
        candidates += directory.countCandidates(namespace, pods.pods) * (1 + Math.floor(size / TERMS_PER_ELEMENT));
      }
    }
    return SET_COST + candidates * Math.min(1, CLUSTER_COST / directory.size);
  }
}

export interface AdmittedPolicies {
  /** The policies that select a pod on this node, or what is enforced in their place. */
  readonly enforced: readonly Stored<NetworkPolicy>[];
  readonly problems: readonly Problem[];
  /** The subject that the work on this namespace is charged to. */
  readonly costliest: Subject | undefined;
  readonly suspect: Suspect | undefined;
}

export const subjectOf = (object: NetworkPolicy): Subject => ({ resource: NETWORKPOLICIES, object });

/** `policies` and `pods` are those of one namespace, and the pods are this node's. */
export function* admitPolicies(
  policies: readonly Stored<NetworkPolicy>[],
  pods: readonly PolicyPod[],
  population: Population,
  isQuarantined: IsQuarantined,
): ObjectSteps<AdmittedPolicies> {
  const admission = new Admission(POLICY_BUDGET);
  const selectors = new Ledger(SELECTOR_BUDGET);
  const estimate = new Estimate(pods, population);
  const enforced: Stored<NetworkPolicy>[] = [];
  const problems: Problem[] = [];
  /** The policies by their policy types: one of each is enough. */
  const isolatingAll = new Map<string, Stored<NetworkPolicy>>();
  const refusalOf = (policy: NetworkPolicy, selected: readonly PolicyPod[]): Refusal | undefined => {
    const size = sizeOf(policy);
    if (size.rules === 0) return undefined;
    if (size.rules > admission.leftFor(policy)) return overBudget(POLICY_BUDGET);
    const terms = estimate.newSets(size).reduce((sum, set) => sum + set.namespaceTerms, 0);
    if (!selectors.charge(namespaceOf(policy), terms * population.namespaces.length))
      return overBudget(SELECTOR_BUDGET);
    const plan = estimate.plan(size, selected);
    if (!admission.admit(subjectOf(policy), plan.cost)) return overBudget(POLICY_BUDGET);
    plan.commit();
    return undefined;
  };
  for (const policy of policies.toSorted(compareAge)) {
    yield subjectOf(policy);
    const { podSelector = EVERY } = policy.spec ?? {};
    if (!selectors.charge(namespaceOf(policy), selectorSize(podSelector) * pods.length)) {
      const { reason, why } = overBudget(SELECTOR_BUDGET);
      const { policyTypes = [] } = withoutRules(policy, reason, why).enforced.spec ?? {};
      isolatingAll.set(policyTypes.join(), { ...policy, spec: { podSelector: {}, policyTypes } });
      const message = `the policy isolates all pods of its namespace and allows nothing: ${why}`;
      problems.push({ object: policy, reason, message });
      continue;
    }
    const selected = pods.filter(({ labels }) => matcherOf(podSelector).matches(labels));
    if (selected.length === 0) continue;
    const refusal = isQuarantined(subjectOf(policy)) ? QUARANTINED : refusalOf(policy, selected);
    const verdict = refusal && withoutRules(policy, refusal.reason, refusal.why);
    enforced.push(verdict?.enforced ?? policy);
    if (verdict) problems.push({ object: policy, ...verdict.problem });
  }
  const [costliest] = admission.largest;
  return {
    enforced: [...enforced, ...isolatingAll.values()],
    problems,
    costliest: costliest?.subject,
    suspect: admission.suspect,
  };
}
