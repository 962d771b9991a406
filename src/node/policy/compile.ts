/**
 * From NetworkPolicies and this node's pods to the rules of its packet filter, and which sets of addresses they need. Pure.
 *
 * Policies of a pod's own namespace isolate it, each in the directions of its `policyTypes`; what any of them allows is allowed. Only
 * this node's pods are enforced here, so only policies that select one of them cost anything.
 */
import type { IpAddress } from '../../base/ip-address.js';
import type { NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort } from '../../api/types/networking-v1.js';
import { rangesOf } from './networks.js';
import { matcherOf, type NamedPort, type PodDirectory, type PolicyPod } from './pod-directory.js';
import { portsOf, resolvePorts } from './ports.js';
import { digest, EVERY, nameOf, selectedPods, type Selection } from './selection.js';
import { familyOf, type AllowRule, type Chain, type Direction, type Family, type Peer } from './table.js';

export interface PolicyRules {
  readonly chains: ReadonlyMap<string, Chain>;
  /** The chain of each isolated pod's address. */
  readonly ingress: ReadonlyMap<IpAddress, string>;
  readonly egress: ReadonlyMap<IpAddress, string>;
  /** The sets that the chains name. */
  readonly selections: ReadonlyMap<string, Selection>;
}

export const DIRECTIONS = ['ingress', 'egress'] as const;

export function compileRules(
  node: string,
  policies: readonly NetworkPolicy[],
  pods: Pick<PodDirectory, 'ofNode'>,
): PolicyRules {
  const byNamespace = new Map<string, NetworkPolicy[]>();
  for (const policy of policies) {
    const namespace = policy.metadata.namespace ?? '';
    const present = byNamespace.get(namespace);
    if (present) present.push(policy);
    else byNamespace.set(namespace, [policy]);
  }
  const verdicts = { ingress: new Map<IpAddress, string>(), egress: new Map<IpAddress, string>() };
  const chains = new Map<string, Chain>();
  const selections = new Map<string, Selection>();
  const known = new Map<string, string>();
  /** Pods of one template have the same chains. */
  const chainOf = (pod: PolicyPod, direction: Direction, family: Family): string => {
    const key = JSON.stringify([direction, family, pod.namespace, pod.labels, pod.ports]);
    let name = known.get(key);
    if (name !== undefined) return name;
    const isolating = (byNamespace.get(pod.namespace) ?? []).filter(
      (policy) => isolates(policy, direction) && matcherOf(policy.spec?.podSelector ?? EVERY).matches(pod.labels),
    );
    name = '';
    if (isolating.length > 0) {
      const parts = isolating.map((policy) => partOf(policy, direction, family, pod.ports));
      const allowances = new Map(parts.flatMap((part) => [...part.allowances]));
      const texts = [...allowances.keys()].toSorted();
      name = `${direction === 'ingress' ? 'in' : 'out'}${family}-${digest(texts.join('\n'))}`;
      chains.set(name, { family, direction, allowances: texts.map((text) => allowances.get(text) as AllowRule) });
      for (const part of parts) for (const [set, selection] of part.selections) selections.set(set, selection);
    }
    known.set(key, name);
    return name;
  };
  for (const pod of pods.ofNode(node)) {
    for (const address of pod.addresses) {
      for (const direction of DIRECTIONS) {
        const chain = chainOf(pod, direction, familyOf(address));
        if (chain) verdicts[direction].set(address, chain);
      }
    }
  }
  return { chains, selections, ...verdicts };
}

export function isolates({ spec }: NetworkPolicy, direction: Direction): boolean {
  const types = spec?.policyTypes ?? [];
  // As upstream's default: egress only when the policy has rules for it.
  if (types.length === 0) return direction === 'ingress' || (spec?.egress ?? []).length > 0;
  return types.includes(direction === 'ingress' ? 'Ingress' : 'Egress');
}

interface Rule {
  readonly peers: readonly NetworkPolicyPeer[];
  readonly ports: readonly NetworkPolicyPort[] | undefined;
}

export function rulesOf({ spec }: NetworkPolicy, direction: Direction): readonly Rule[] {
  return direction === 'ingress'
    ? (spec?.ingress ?? []).map(({ from, ports }) => ({ peers: from ?? [], ports }))
    : (spec?.egress ?? []).map(({ to, ports }) => ({ peers: to ?? [], ports }));
}

/** What one policy adds to a chain. */
interface Part {
  /** By their text: rules that say the same are one. */
  readonly allowances: ReadonlyMap<string, AllowRule>;
  readonly selections: ReadonlyMap<string, Selection>;
}

/** Objects of the API are frozen and shared: a policy that has not changed is not compiled again. */
const partsOf = new WeakMap<NetworkPolicy, Map<string, Part>>();

function partOf(policy: NetworkPolicy, direction: Direction, family: Family, own: readonly NamedPort[]): Part {
  let parts = partsOf.get(policy);
  if (!parts) partsOf.set(policy, (parts = new Map()));
  const key = `${direction} ${family} ${direction === 'ingress' && hasNamedIngress(policy) ? JSON.stringify(own) : ''}`;
  let part = parts.get(key);
  if (!part) parts.set(key, (part = compilePart(policy, direction, family, own)));
  return part;
}

const hasNamedIngress = ({ spec }: NetworkPolicy) =>
  (spec?.ingress ?? []).some(({ ports }) => ports?.some(({ port }) => typeof port === 'string'));

function compilePart(policy: NetworkPolicy, direction: Direction, family: Family, own: readonly NamedPort[]): Part {
  const selections = new Map<string, Selection>();
  const setOf = (selection: Selection) => {
    const name = nameOf(selection);
    selections.set(name, selection);
    return name;
  };
  const allowances = rulesOf(policy, direction).flatMap(({ peers, ports }): readonly AllowRule[] => {
    const selected = peers
      .filter(({ ipBlock }) => !ipBlock)
      .map((peer) => selectedPods(peer, policy.metadata.namespace ?? ''));
    const ranges = rangesOf(
      peers.flatMap(({ ipBlock }) => (ipBlock ? [ipBlock] : [])),
      family,
    );
    const ends: Peer[] = ranges.length > 0 ? [{ ranges }] : [];
    if (peers.length === 0) ends.push({ anywhere: true });
    if (selected.length > 0) ends.push({ set: setOf({ family, selected }) });
    const wanted = portsOf(ports);
    if (!wanted) return ends.map((peer) => ({ peer }));
    const numbers = direction === 'ingress' ? resolvePorts(wanted, own) : wanted.ranges;
    const numbered = ends.flatMap((peer) => [...numbers].map(([protocol, list]) => ({ peer, protocol, ports: list })));
    if (direction === 'ingress') return numbered;
    // Where ports are named, every pod at the other end has its own numbers of them.
    const everybody = [{ namespaces: EVERY, pods: EVERY }];
    const targets: Pick<Selection, 'selected' | 'within'>[] = [
      ...(ranges.length > 0 ? [{ selected: everybody, within: ranges }] : []),
      ...(peers.length === 0 ? [{ selected: everybody }] : []),
      ...(selected.length > 0 ? [{ selected }] : []),
    ];
    const named = wanted.named.flatMap((port) =>
      targets.map((target) => ({ endpoints: setOf({ family, ...target, port }), protocol: port.protocol })),
    );
    return [...numbered, ...named];
  });
  return { allowances: new Map(allowances.map((one) => [JSON.stringify(one), one])), selections };
}
