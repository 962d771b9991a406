/**
 * From NetworkPolicies and this node's pods to the rules of its packet filter, and which sets of addresses they need.
 * Pure.
 *
 * Policies of a pod's own namespace isolate it, each in the directions of its `policyTypes`; what any of them allows is
 * allowed. Only this node's pods are enforced here, so only policies that select one of them cost anything.
 */
import type { IpAddress } from '../../base/ip-address.js';
import { forgetOldest } from '../../base/oldest-first.js';
import type { Stored } from '../../api/object.js';
import { NETWORKPOLICIES } from '../../api/resource.js';
import type { NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort } from '../../api/types/networking-v1.js';
import type { ObjectSteps } from '../../client/shared-work.js';
import type { Subject } from '../../client/supervisor.js';
import { rangesOf } from './networks.js';
import { matcherOf, type NamedPort, type PolicyPod } from './pod-directory.js';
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

/** `policies` and `pods` are those of one namespace. The work on its chains is charged to `costliest`. */
export function* compileRules(
  policies: readonly Stored<NetworkPolicy>[],
  pods: readonly PolicyPod[],
  costliest: Subject | undefined,
): ObjectSteps<PolicyRules> {
  const verdicts = { ingress: new Map<IpAddress, string>(), egress: new Map<IpAddress, string>() };
  const chains = new Map<string, Chain>();
  const selections = new Map<string, Selection>();
  const known = new Map<string, string>();
  const parts = new Map<string, Part>();
  /** Pods to which the same rules apply share a chain, however else they differ. */
  function* chainOf(
    pod: PolicyPod,
    allowing: readonly Numbered[],
    direction: Direction,
    family: Family,
  ): ObjectSteps<string> {
    const variants = allowing.map(({ policy, index }) => {
      const ports = direction === 'ingress' && hasNamedIngress(policy) ? portsKey(pod.ports) : '';
      return { policy, ports, key: `${direction} ${family} ${index} ${ports}` };
    });
    const key = [direction, family, ...variants.map((one) => one.key)].join();
    const present = known.get(key);
    if (present !== undefined) return present;
    const allowances = new Map<string, AllowRule>();
    for (const { policy, ports, key: partKey } of variants) {
      yield { resource: NETWORKPOLICIES, object: policy };
      const part = parts.get(partKey) ?? partOf(policy, direction, family, pod.ports, ports);
      parts.set(partKey, part);
      for (const [text, allowance] of part.allowances) allowances.set(text, allowance);
      for (const [set, selection] of part.selections) selections.set(set, selection);
    }
    yield costliest;
    const texts = [...allowances.keys()].toSorted();
    const name = `${direction === 'ingress' ? 'in' : 'out'}${family}-${digest(texts.join('\n'))}`;
    chains.set(name, { family, direction, allowances: texts.map((text) => allowances.get(text) as AllowRule) });
    known.set(key, name);
    return name;
  }
  const numbered = policies.map((policy, index) => ({ policy, index }));
  for (const pod of pods) {
    yield costliest;
    const selecting = numbered.filter(({ policy }) => matcherOf(policy.spec?.podSelector ?? EVERY).matches(pod.labels));
    for (const direction of DIRECTIONS) {
      const isolating = selecting.filter(({ policy }) => isolates(policy, direction));
      if (isolating.length === 0) continue;
      const allowing = isolating.filter(({ policy }) => (policy.spec?.[direction]?.length ?? 0) > 0);
      for (const address of pod.addresses) {
        verdicts[direction].set(address, yield* chainOf(pod, allowing, direction, familyOf(address)));
      }
    }
  }
  return { chains, selections, ...verdicts };
}

interface Numbered {
  readonly policy: Stored<NetworkPolicy>;
  readonly index: number;
}

const portKeys = new WeakMap<readonly NamedPort[], string>();

/** Equal for pods with the same named ports. */
export function portsKey(ports: readonly NamedPort[]): string {
  let key = portKeys.get(ports);
  if (key === undefined) portKeys.set(ports, (key = digest(JSON.stringify(ports))));
  return key;
}

export function isolates({ spec }: NetworkPolicy, direction: Direction): boolean {
  const types = spec?.policyTypes ?? [];
  // This is upstream's default: egress applies only when the policy has rules for it.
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
  /** The rules by their text, so that identical ones are merged. */
  readonly allowances: ReadonlyMap<string, AllowRule>;
  readonly selections: ReadonlyMap<string, Selection>;
}

/** Objects of the API are frozen and shared: a policy that has not changed is not compiled again. */
const partsOf = new WeakMap<NetworkPolicy, Map<string, Part>>();

/** Pods with ever new named ports would otherwise add parts for as long as the policy exists. */
const MAX_PARTS_PER_POLICY = 8;

/** `variant` distinguishes the lists of ports that give different parts. */
function partOf(
  policy: Stored<NetworkPolicy>,
  direction: Direction,
  family: Family,
  own: readonly NamedPort[],
  variant: string,
): Part {
  let parts = partsOf.get(policy);
  if (!parts) partsOf.set(policy, (parts = new Map()));
  const key = `${direction} ${family} ${variant}`;
  let part = parts.get(key);
  if (!part) parts.set(key, (part = compilePart(policy, direction, family, own)));
  forgetOldest(parts, MAX_PARTS_PER_POLICY);
  return part;
}

const namedIngress = new WeakMap<NetworkPolicy, boolean>();

function hasNamedIngress(policy: NetworkPolicy): boolean {
  const has =
    namedIngress.get(policy) ??
    (policy.spec?.ingress ?? []).some(({ ports }) => ports?.some(({ port }) => typeof port === 'string'));
  namedIngress.set(policy, has);
  return has;
}

function compilePart(
  policy: Stored<NetworkPolicy>,
  direction: Direction,
  family: Family,
  own: readonly NamedPort[],
): Part {
  const selections = new Map<string, Selection>();
  const setOf = (selection: Selection) => {
    const name = nameOf(selection);
    selections.set(name, selection);
    return name;
  };
  const allowances = rulesOf(policy, direction).flatMap(({ peers, ports }): readonly AllowRule[] => {
    const selected = peers
      .filter(({ ipBlock }) => !ipBlock)
      .map((peer) => selectedPods(peer, policy.metadata.namespace));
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
