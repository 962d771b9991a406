/**
 * The pods that NetworkPolicies speak of, found by namespace and label, with their addresses. A pod's address is known
 * as soon as its sandbox has it ({@link PodDirectory.claim}), which is before the API shows it.
 *
 * Pods on the host's network and pods that are over are left out: the former are seen as their node, the latter send
 * nothing.
 */
import { isPort, parseAddress, type IpAddress } from '../../base/ip-address.js';
import { sameJson } from '../../base/same-json.js';
import type { DeepReadonly, LabelSelector, Stored } from '../../api/object.js';
import { labelMatcher, type LabelMatcher } from '../../api/selectors/label.js';
import type { Pod } from '../../api/types/core-v1.js';

export type Protocol = 'TCP' | 'UDP' | 'SCTP';

export interface NamedPort {
  readonly name: string;
  readonly port: number;
  readonly protocol: Protocol;
}

export interface PolicyPod {
  readonly uid: string;
  readonly namespace: string;
  readonly node: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly addresses: readonly IpAddress[];
  readonly ports: readonly NamedPort[];
}

interface Entry extends PolicyPod {
  /** The addresses that the pod was given; other pods may have got some of them since. */
  readonly shown: readonly IpAddress[];
}

type Selector = DeepReadonly<LabelSelector>;

const matchers = new WeakMap<Selector, LabelMatcher>();

/** Objects of the API are frozen and shared: each selector is compiled once. */
export function matcherOf(selector: Selector): LabelMatcher {
  let matcher = matchers.get(selector);
  if (!matcher) matchers.set(selector, (matcher = labelMatcher(selector)));
  return matcher;
}

class Index {
  private readonly buckets = new Map<string, Map<string, PolicyPod>>();

  get(key: string): ReadonlyMap<string, PolicyPod> | undefined {
    return this.buckets.get(key);
  }

  put(key: string, pod: PolicyPod): void {
    let bucket = this.buckets.get(key);
    if (!bucket) this.buckets.set(key, (bucket = new Map()));
    bucket.set(pod.uid, pod);
  }

  remove(key: string, uid: string): void {
    const bucket = this.buckets.get(key);
    bucket?.delete(uid);
    if (bucket?.size === 0) this.buckets.delete(key);
  }
}

const NONE: ReadonlyMap<string, PolicyPod> = new Map();

type Buckets = readonly ReadonlyMap<string, PolicyPod>[];

const countOf = (buckets: Buckets) => buckets.reduce((sum, { size }) => sum + size, 0);

export class PodDirectory {
  private readonly pods = new Map<string, Entry>();
  private readonly claims = new Map<string, readonly IpAddress[]>();
  private readonly owners = new Map<string, string>();
  private readonly byNamespace = new Index();
  private readonly byLabel = new Index();
  private readonly byNode = new Index();
  private readonly changes = new Set<PolicyPod>();

  /** Returns false when nothing changed that policies depend on. */
  upsert(pod: Stored<Pod>): boolean {
    const uid = pod.metadata.uid;
    const over = pod.status?.phase === 'Succeeded' || pod.status?.phase === 'Failed';
    if (over || pod.spec?.hostNetwork) return this.remove(uid);
    const shown = usableAddresses(pod.status?.podIPs?.map(({ ip }) => ip) ?? []);
    if (shown.length > 0) this.claims.delete(uid);
    const present = this.pods.get(uid);
    const next = {
      uid,
      namespace: pod.metadata.namespace,
      node: pod.spec?.nodeName ?? '',
      labels: pod.metadata.labels ?? {},
      // A pod that is shown without its addresses for a moment has them still.
      shown: shown.length > 0 ? shown : (this.claims.get(uid) ?? present?.shown ?? []),
      ports: namedPorts(pod),
    };
    const { addresses: _, ...before } = present ?? { addresses: [] };
    if (sameJson(before, next)) return false;
    this.put(next);
    return true;
  }

  /** False when it was not here. */
  remove(uid: string): boolean {
    const pod = this.pods.get(uid);
    this.claims.delete(uid);
    if (!pod) return false;
    this.forget(pod);
    for (const address of pod.addresses) this.owners.delete(address);
    return true;
  }

  /** The addresses of a pod that the API does not show yet. */
  claim(uid: string, addresses: readonly string[]): void {
    const shown = usableAddresses(addresses);
    const pod = this.pods.get(uid);
    this.claims.set(uid, shown);
    if (pod) this.put({ ...pod, shown });
  }

  /** Drops the claim of a pod that never appeared. */
  disclaim(uid: string): void {
    if (!this.pods.has(uid)) this.claims.delete(uid);
  }

  /** Pods as they were and as they are, of all that changed since this was called last. */
  takeChanges(): readonly PolicyPod[] {
    const taken = [...this.changes];
    this.changes.clear();
    return taken;
  }

  get(uid: string): PolicyPod | undefined {
    return this.pods.get(uid);
  }

  ofNode(node: string): Iterable<PolicyPod> {
    return (this.byNode.get(node) ?? NONE).values();
  }

  get size(): number {
    return this.pods.size;
  }

  /** Yields the pods of one namespace that a selector matches. */
  *select(namespace: string, selector: Selector): Iterable<PolicyPod> {
    const matcher = matcherOf(selector);
    for (const bucket of this.candidates(namespace, selector)) {
      for (const pod of bucket.values()) if (matcher.empty || matcher.matches(pod.labels)) yield pod;
    }
  }

  /** How many pods {@link select} would examine. */
  countCandidates(namespace: string, selector: Selector): number {
    return countOf(this.candidates(namespace, selector));
  }

  /** The fewest pods that an index shows to include all matches. */
  private candidates(namespace: string, { matchLabels = {}, matchExpressions = [] }: Selector): Buckets {
    let fewest: Buckets = [this.byNamespace.get(namespace) ?? NONE];
    let count = countOf(fewest);
    const consider = (key: string, values: Iterable<string>) => {
      const labelled = Array.from(values, (value) => this.byLabel.get(labelKey(namespace, key, value)) ?? NONE);
      if (countOf(labelled) < count) [fewest, count] = [labelled, countOf(labelled)];
    };
    if (count === 0) return fewest;
    for (const [key, value] of Object.entries(matchLabels)) consider(key, [value]);
    for (const { key, operator, values } of matchExpressions) if (operator === 'In') consider(key, new Set(values));
    return fewest;
  }

  /** An address belongs to the pod that got it last: its former owner may be shown with it for a moment longer. */
  private put(pod: Omit<PolicyPod, 'addresses'> & { readonly shown: readonly IpAddress[] }): void {
    const { uid, shown } = pod;
    const before = this.pods.get(uid);
    if (before) this.forget(before);
    for (const address of before?.shown ?? []) {
      if (!shown.includes(address) && this.owners.get(address) === uid) this.owners.delete(address);
    }
    for (const address of shown) {
      if (before?.shown.includes(address)) continue;
      const former = this.pods.get(this.owners.get(address) ?? '');
      this.owners.set(address, uid);
      if (former) this.enter({ ...former, addresses: former.addresses.filter((one) => one !== address) });
    }
    this.enter({ ...pod, addresses: shown.filter((address) => this.owners.get(address) === uid) });
  }

  private enter(pod: Entry): void {
    this.changes.add(pod);
    this.pods.set(pod.uid, pod);
    this.byNamespace.put(pod.namespace, pod);
    this.byNode.put(pod.node, pod);
    for (const [key, value] of Object.entries(pod.labels)) this.byLabel.put(labelKey(pod.namespace, key, value), pod);
  }

  private forget(pod: Entry): void {
    this.changes.add(pod);
    this.pods.delete(pod.uid);
    this.byNamespace.remove(pod.namespace, pod.uid);
    this.byNode.remove(pod.node, pod.uid);
    for (const [key, value] of Object.entries(pod.labels)) {
      this.byLabel.remove(labelKey(pod.namespace, key, value), pod.uid);
    }
  }
}

/** The result becomes part of an nft script, so it contains only addresses, each once and in canonical form. */
export const usableAddresses = (addresses: readonly string[]): IpAddress[] => [
  ...new Set(addresses.flatMap((address) => parseAddress(address) ?? [])),
];

export const isProtocol = (text: string): text is Protocol => text === 'TCP' || text === 'UDP' || text === 'SCTP';

const labelKey = (namespace: string, key: string, value: string) => `${namespace}/${key}=${value}`;

function namedPorts({ spec }: Pod): NamedPort[] {
  const sidecars = (spec?.initContainers ?? []).filter(({ restartPolicy }) => restartPolicy === 'Always');
  return [...(spec?.containers ?? []), ...sidecars].flatMap(({ ports = [] }) =>
    ports.flatMap(({ name, containerPort, protocol = 'TCP' }) =>
      name && isPort(containerPort) && isProtocol(protocol) ? [{ name, port: containerPort, protocol }] : [],
    ),
  );
}
