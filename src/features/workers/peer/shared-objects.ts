/**
 * The objects that all workers get: what routing, Services, DNS and NetworkPolicies need, reduced to the fields that
 * they read. Each is encoded once for all workers.
 */
import { KUBE_DNS } from '../../../api/skein/dns-settings.js';
import { selectorSize } from '../../../api/selectors/size.js';
import { ADDRESS_HOLDERS } from '../../../api/skein/address-holders.js';
import { IPV6_NAME, IPV6_NAMESPACE } from '../../../api/skein/cluster-ipv6.js';
import { DESCRIPTION } from '../../../api/skein/compose-networks.js';
import { isOfProject } from '../../../api/skein/compose-replicas.js';
import { FENCED, FENCING_NAMESPACE } from '../../../api/federation/fencing.js';
import type { KubeObject } from '../../../api/object.js';
import { isShuttingDown } from '../../../api/skein/maintenance.js';
import { readyCondition } from '../../../api/readiness.js';
import {
  CONFIGMAPS,
  CSIDRIVERS,
  ENDPOINTSLICES,
  groupResourceOf,
  LEASES,
  NAMESPACES,
  NETWORKPOLICIES,
  NODES,
  PODS,
  SERVICES,
  STORAGECLASSES,
} from '../../../api/resource.js';
import { LEVEL_NAME, LEVEL_NAMESPACE } from '../../../api/skein/cluster-level.js';
import { labelMatcher } from '../../../api/selectors/label.js';
import type { Node, Pod } from '../../../api/types/core-v1.js';
import type { EndpointSlice } from '../../../api/types/discovery-v1.js';
import { endpointChanges } from '../../../api/workers/endpoint-changes.js';
import {
  BUCKETS,
  bucketOf,
  combine,
  feedKey,
  hashOf,
  without,
  type FeedMessage,
} from '../../../api/workers/protocol.js';
import { stringifyJson } from '../../../base/json.js';
import { sameJson } from '../../../base/same-json.js';
import { sealed, type TenantWork } from '../../../client/tenant-work.js';
import type { ObjectReader } from '../../../store/object-store.js';
import type { ObservedResource } from '../../../store/resource-observer.js';
import { takesVolumeCopies } from '../../../api/workers/nodes.js';

type Resource = Pick<ObservedResource, 'group' | 'resource'>;
/** Undefined: workers do not get it. */
type Reduce = (object: KubeObject) => object | undefined;

const RUNTIME_CLASSES = { group: 'node.k8s.io', resource: 'runtimeclasses' };
const LAST_APPLIED = 'kubectl.kubernetes.io/last-applied-configuration';
/** What the namespace selectors of one namespace's policies may cost. */
const MAX_COMPARISONS = 1_000_000;
const MAX_ANNOTATION_LENGTH = 4_096;

const filtered = (map: Readonly<Record<string, string>> = {}, keeps: (key: string, value: string) => boolean) =>
  Object.fromEntries(Object.entries(map).filter(([key, value]) => keeps(key, value)));

function withoutBookkeeping(object: KubeObject): object {
  const { managedFields: _, annotations, ...metadata } = object.metadata;
  return { ...object, metadata: { ...metadata, annotations: filtered(annotations, (key) => key !== LAST_APPLIED) } };
}

/** The resourceVersion is left out, so that a change of other fields is not sent. */
const named = ({ metadata: { namespace, name, uid, labels } }: KubeObject) => ({ namespace, name, uid, labels });

function reduceNode(object: KubeObject): object {
  const { metadata, spec, status } = object as Node;
  const ready = readyCondition(object as Node);
  const leaving = isShuttingDown(object as Node) ? { message: ready?.message } : {};
  // A worker sends copies to nodes where its pods may run.
  const refuge = takesVolumeCopies(object) ? { spec, status } : {};
  const isRead = (key: string, value: string) => key.includes('skein.dev/') && value.length <= MAX_ANNOTATION_LENGTH;
  return {
    apiVersion: 'v1',
    kind: NODES.kind,
    metadata: {
      ...named(object),
      creationTimestamp: metadata.creationTimestamp,
      annotations: filtered(metadata.annotations, isRead),
    },
    spec: {
      podCIDR: spec?.podCIDR,
      podCIDRs: spec?.podCIDRs,
      unschedulable: spec?.unschedulable,
      taints: refuge.spec?.taints,
    },
    status: {
      features: refuge.status?.features,
      declaredFeatures: refuge.status?.declaredFeatures,
      runtimeHandlers: refuge.status?.runtimeHandlers,
      addresses: status?.addresses,
      daemonEndpoints: status?.daemonEndpoints,
      nodeInfo: { kubeletVersion: status?.nodeInfo?.kubeletVersion },
      conditions: ready && [
        { type: ready.type, status: ready.status, lastTransitionTime: ready.lastTransitionTime, ...leaving },
      ],
    },
  };
}

/** A worker may also get the whole Service, and informers tell the two apart by their versions. */
function reduceService(object: KubeObject): object {
  if (object.metadata.annotations?.[DESCRIPTION] === undefined) return withoutBookkeeping(object);
  const { resourceVersion: _, ...metadata } = object.metadata;
  const annotations = filtered(metadata.annotations, (key) => key !== DESCRIPTION);
  return withoutBookkeeping({ ...object, metadata: { ...metadata, annotations } });
}

function reduceSlice(object: KubeObject): object {
  const { endpoints, metadata, ...slice } = object as EndpointSlice;
  // The pods of a Compose project are resolved by their names.
  const keepsNames = isOfProject(object);
  const reduced = (endpoints ?? []).map(({ targetRef, ...endpoint }) =>
    targetRef?.uid
      ? { ...endpoint, targetRef: { uid: targetRef.uid, ...(keepsNames && { name: targetRef.name }) } }
      : endpoint,
  );
  const annotations = filtered(metadata.annotations, (key) => key !== LAST_APPLIED);
  return { ...slice, metadata: { ...named(object), annotations }, endpoints: reduced };
}

/** What a NetworkPolicy selects by. Nothing of what the pod runs, or its environment. */
function reducePod(object: KubeObject): object | undefined {
  const { spec, status } = object as Pod;
  if (!spec?.nodeName || spec.hostNetwork || status?.phase === 'Succeeded' || status?.phase === 'Failed')
    return undefined;
  const withPorts = (containers: typeof spec.containers = []) =>
    containers.flatMap(({ ports = [], restartPolicy }) =>
      ports.some(({ name }) => name) ? [{ ports: ports.filter(({ name }) => name), restartPolicy }] : [],
    );
  const initContainers = withPorts(spec.initContainers);
  return {
    metadata: named(object),
    spec: {
      nodeName: spec.nodeName,
      containers: withPorts(spec.containers),
      ...(initContainers.length > 0 ? { initContainers } : {}),
    },
    status: { podIPs: status?.podIPs },
  };
}

const isSharedMap = ({ metadata: { namespace, name } }: KubeObject) =>
  (namespace === KUBE_DNS.namespace && name === KUBE_DNS.name) ||
  (namespace === LEVEL_NAMESPACE && name === LEVEL_NAME) ||
  (namespace === IPV6_NAMESPACE && name === IPV6_NAME) ||
  (namespace === ADDRESS_HOLDERS.namespace && name === ADDRESS_HOLDERS.name);

const isFence = ({ metadata: { namespace, labels } }: KubeObject) =>
  namespace === FENCING_NAMESPACE && labels?.[FENCED] !== undefined;

/**
 * The namespaces whose pods some policy selects or lets through. The policies of a namespace that is skipped still
 * isolate its pods.
 */
function policyNamespaces(reader: Pick<ObjectReader, 'list'>, tenants: TenantWork): Set<string> {
  const lists = { policies: sealed(reader.list(NETWORKPOLICIES)) };
  const namespaces = reader.list(NAMESPACES);
  const evaluated = new Set<string>();
  const { results, skipped } = tenants.scan(lists, ({ policies }, own) => {
    const selectors = policies
      .flatMap(({ spec }) => [
        ...(spec?.ingress ?? []).map(({ from }) => from),
        ...(spec?.egress ?? []).map(({ to }) => to),
      ])
      .flatMap((peers = []) => peers.flatMap(({ namespaceSelector }) => namespaceSelector ?? []));
    const fresh = [...new Map(selectors.map((one) => [JSON.stringify(one), one]))].filter(
      ([text]) => !evaluated.has(text),
    );
    if (fresh.length === 0) return [own];
    const matchers = fresh.map(([, selector]) => labelMatcher(selector));
    // Selecting all is always correct, and any policy can do that with an empty selector.
    const isCostly = fresh.reduce((sum, [, one]) => sum + selectorSize(one), 0) * namespaces.length > MAX_COMPARISONS;
    const selected = namespaces.filter(
      ({ metadata }) => isCostly || matchers.some((one) => one.matches(metadata.labels)),
    );
    for (const [text] of fresh) evaluated.add(text);
    return [own, ...selected.map(({ metadata }) => metadata.name)];
  });
  return new Set([...results, ...skipped]);
}

interface Entry {
  readonly hash: number;
  readonly line: string;
}

export const lineOf = (message: FeedMessage): string => `${stringifyJson(message)}\n`;

function partsOfSlice({ line }: Entry) {
  const { endpoints, metadata, ...fields } = (JSON.parse(line) as { object: EndpointSlice }).object;
  const { annotations = {}, ...identity } = metadata;
  return { endpoints: endpoints ?? [], annotations, rest: [fields, identity] };
}

/** The line that takes a worker from one state of an object to another. */
function changeOf(key: string, before: Entry | undefined, now: Entry | undefined): string {
  if (before?.hash === now?.hash) return '';
  if (!now) return lineOf({ type: 'delete', key, layer: 'shared' });
  if (!before || !key.startsWith(`${groupResourceOf(ENDPOINTSLICES)}/`)) return now.line;
  const [old, next] = [partsOfSlice(before), partsOfSlice(now)];
  if (!sameJson(old.rest, next.rest)) return now.line;
  const changes = endpointChanges(old.endpoints, next.endpoints);
  return lineOf({ type: 'endpoints', key, from: before.hash, hash: now.hash, annotations: next.annotations, changes });
}

export class SharedObjects {
  private readonly buckets = Array.from({ length: BUCKETS }, () => new Map<string, Entry>());
  private readonly digests = Array.from({ length: BUCKETS }, () => 0);
  private readonly encoded = Array.from<Buffer | undefined>({ length: BUCKETS });
  private namespaces: ReadonlySet<string> = new Set();
  private hasNewPolicies = true;
  /** What has changed since the last {@link takeChanges}, as it was then. */
  private readonly taken = new Map<string, Entry | undefined>();

  constructor(
    private readonly reader: Pick<ObjectReader, 'list'>,
    private readonly tenants: TenantWork,
    private readonly onChange: (key: string) => void,
  ) {}

  get followed(): ObservedResource[] {
    const reductions: [Resource, Reduce][] = [
      [NODES, reduceNode],
      [NAMESPACES, (object) => ({ metadata: named(object) })],
      [SERVICES, reduceService],
      [ENDPOINTSLICES, reduceSlice],
      [NETWORKPOLICIES, withoutBookkeeping],
      [STORAGECLASSES, withoutBookkeeping],
      [CSIDRIVERS, withoutBookkeeping],
      [RUNTIME_CLASSES, withoutBookkeeping],
      [CONFIGMAPS, (object) => (isSharedMap(object) ? withoutBookkeeping(object) : undefined)],
      [LEASES, (object) => (isFence(object) ? { metadata: named(object) } : undefined)],
      [PODS, this.reducePod],
    ];
    return reductions.map(([of, reduce]) => {
      const touch = () => void (this.hasNewPolicies ||= of === NETWORKPOLICIES || of === NAMESPACES);
      return {
        group: of.group,
        resource: of.resource,
        reset: (objects) => {
          this.replace(of, objects, reduce);
          touch();
        },
        changed: ({ type, object }) => {
          this.set(keyIn(of, object), type === 'DELETED' ? undefined : reduce(object));
          touch();
        },
      };
    });
  }

  /** Adds and removes pods after policies or namespaces have changed. To be called before lines are sent. */
  settle(): void {
    if (!this.hasNewPolicies) return;
    this.hasNewPolicies = false;
    const [before, now] = [this.namespaces, policyNamespaces(this.reader, this.tenants)];
    this.namespaces = now;
    for (const namespace of new Set([...before, ...now])) {
      if (before.has(namespace) === now.has(namespace)) continue;
      for (const pod of this.reader.list(PODS, namespace)) {
        this.set(keyIn(PODS, pod), this.reducePod(pod));
      }
    }
  }

  get hasChanges(): boolean {
    return this.taken.size > 0;
  }

  /** The lines for a worker that is as of the last call: one for each object, however often it has changed. */
  takeChanges(): string {
    const lines = Array.from(this.taken, ([key, before]) =>
      changeOf(key, before, this.buckets[bucketOf(key)]?.get(key)),
    );
    this.taken.clear();
    return lines.join('');
  }

  /** The buckets in which a worker with these digests differs. */
  differing(digests: readonly unknown[]): number[] {
    return this.digests.flatMap((digest, bucket) => (digest === digests[bucket] ? [] : [bucket]));
  }

  /**
   * The lines of a bucket. They are the same bytes until it changes: hundreds of workers may ask together, and
   * megabytes allocated for each would keep the garbage collector busy for seconds.
   */
  bytesOf(bucket: number): Buffer {
    const lines = () => Array.from(this.buckets[bucket]?.values() ?? [], ({ line }) => line).join('');
    return (this.encoded[bucket] ??= Buffer.from(lines()));
  }

  private readonly reducePod: Reduce = (pod) =>
    this.namespaces.has(pod.metadata.namespace ?? '') ? reducePod(pod) : undefined;

  private replace(of: Resource, objects: readonly KubeObject[], reduce: Reduce): void {
    const present = new Set(objects.map((object) => keyIn(of, object)));
    const prefix = `${groupResourceOf(of)}/`;
    for (const bucket of this.buckets) {
      for (const key of bucket.keys()) if (key.startsWith(prefix) && !present.has(key)) this.set(key, undefined);
    }
    for (const object of objects) this.set(keyIn(of, object), reduce(object));
  }

  private set(key: string, object: object | undefined): void {
    const bucket = bucketOf(key);
    const entries = this.buckets[bucket] as Map<string, Entry>;
    const before = entries.get(key);
    const fields = object && `"key":${JSON.stringify(key)},"object":${stringifyJson(object)}`;
    const hash = fields === undefined ? undefined : hashOf(fields);
    if (hash === before?.hash) return;
    this.digests[bucket] = combine(without(this.digests[bucket] ?? 0, before?.hash ?? 0), hash ?? 0);
    this.encoded[bucket] = undefined;
    if (hash === undefined) entries.delete(key);
    else entries.set(key, { hash, line: `{"type":"put","hash":${hash},${fields}}\n` });
    if (!this.taken.has(key)) this.taken.set(key, before);
    this.onChange(key);
  }
}

export const keyIn = (of: Resource, { metadata }: KubeObject): string =>
  feedKey(groupResourceOf(of), metadata.namespace, metadata.name);
