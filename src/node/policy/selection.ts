/** Which addresses a rule's selectors stand for: the content of one set of the packet filter. Pure. */
import { createHash } from 'node:crypto';
import type { IpAddress } from '../../base/ip-address.js';
import { nft, type Nftables } from '../../platform/host/network-languages.js';
import type { DeepReadonly, LabelSelector, Stored } from '../../api/object.js';
import { formatLabelSelector } from '../../api/selectors/label.js';
import type { Namespace } from '../../api/types/core-v1.js';
import type { NetworkPolicyPeer } from '../../api/types/networking-v1.js';
import { isWithin } from './networks.js';
import { matcherOf, type NamedPort, type PodDirectory, type PolicyPod } from './pod-directory.js';
import { familyOf, type Family } from './table.js';

type Selector = DeepReadonly<LabelSelector>;
type Labels = Readonly<Record<string, string>>;

/** Pods by the name of their namespace or its labels, and by their own. */
export interface SelectedPods {
  readonly namespaces: string | Selector;
  readonly pods: Selector;
}

export interface Selection {
  readonly family: Family;
  readonly selected: readonly SelectedPods[];
  /** If set, each address is paired with the pod's own number for the port of this name. */
  readonly port?: Pick<NamedPort, 'protocol' | 'name'>;
  /** Selects only the pod addresses that are in one of these ranges. */
  readonly within?: readonly string[];
}

export interface Population {
  readonly namespaces: readonly Stored<Namespace>[];
  readonly pods: PodDirectory;
  /** Addresses by which other nodes' own programs reach pods here. */
  readonly nodeAddresses: readonly IpAddress[];
}

export const EVERY: Selector = Object.freeze({});

/**
 * The HTTP proxies for Ingresses run on the nodes themselves. So that a policy can allow them without naming every
 * node's address, they can be selected as if they were pods: in this namespace, and only by this label, because a
 * selector of all pods must not match nodes, through which external traffic arrives as well.
 */
export const INGRESS_PROXIES = {
  namespace: 'kube-system',
  label: 'app.kubernetes.io/name',
  value: 'skein-ingress',
} as const;

/** What a peer of a policy in `namespace` selects; not for one with an `ipBlock`. */
export function selectedPods({ podSelector, namespaceSelector }: NetworkPolicyPeer, namespace: string): SelectedPods {
  return { namespaces: namespaceSelector ?? namespace, pods: podSelector ?? EVERY };
}

/** `home`: the labels of the pod's namespace. */
export function selects({ namespaces, pods }: SelectedPods, pod: PolicyPod, home: Labels | undefined): boolean {
  const near = typeof namespaces === 'string' ? namespaces === pod.namespace : matcherOf(namespaces).matches(home);
  return near && matcherOf(pods).matches(pod.labels);
}

/** The same for the same selection, on every node and after every start. */
export function nameOf({ family, selected, port, within = [] }: Selection): string {
  const texts = selected.map(({ namespaces, pods }) =>
    JSON.stringify([
      typeof namespaces === 'string' ? namespaces : [formatLabelSelector(namespaces)],
      formatLabelSelector(pods),
    ]),
  );
  const text = [port ? `${port.protocol} ${port.name}` : '', ...texts.toSorted(), ...within].join('\n');
  return `${port ? 'ports' : 'pods'}${family}-${digest(text)}`;
}

export const digest = (text: string) => createHash('sha256').update(text).digest('hex').slice(0, 16);

export function elementsOf(selection: Selection, population: Population): ReadonlySet<Nftables> {
  const { family, selected, port, within } = selection;
  const elements = new Set<Nftables>();
  for (const pod of members(selected, population)) {
    for (const address of pod.addresses) {
      if (familyOf(address) !== family || (within && !isWithin(address, within))) continue;
      if (!port) elements.add(nft`${address}`);
      else for (const own of pod.ports) if (isSame(own, port)) elements.add(nft`${address} . ${own.port}`);
    }
  }
  if (!port && selected.some((one) => selectsProxies(one, population))) {
    for (const address of population.nodeAddresses) if (familyOf(address) === family) elements.add(nft`${address}`);
  }
  return elements;
}

const isSame = (port: NamedPort, { protocol, name }: Pick<NamedPort, 'protocol' | 'name'>) =>
  port.name === name && port.protocol === protocol;

export function namespacesOf({ namespaces: wanted }: SelectedPods, { namespaces }: Population): string[] {
  if (typeof wanted === 'string') return [wanted];
  const matcher = matcherOf(wanted);
  return namespaces.filter(({ metadata }) => matcher.matches(metadata.labels)).map(({ metadata }) => metadata.name);
}

function* members(selected: readonly SelectedPods[], population: Population): Iterable<PolicyPod> {
  for (const one of selected) {
    for (const namespace of namespacesOf(one, population)) yield* population.pods.select(namespace, one.pods);
  }
}

export const namesProxies = ({ pods }: SelectedPods) =>
  pods.matchLabels?.[INGRESS_PROXIES.label] === INGRESS_PROXIES.value;

function selectsProxies(selected: SelectedPods, { namespaces }: Population): boolean {
  const { namespace } = INGRESS_PROXIES;
  if (!namesProxies(selected)) return false;
  if (typeof selected.namespaces === 'string') return selected.namespaces === namespace;
  const home = namespaces.find(({ metadata }) => metadata.name === namespace);
  return matcherOf(selected.namespaces).matches(home?.metadata.labels);
}
