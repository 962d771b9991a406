/**
 * Decides which nodes open the published ports of a Compose service. Pure.
 *
 * One machine is chosen once, and the others of its network follow it. Where the pods run later, and which machines
 * join elsewhere, changes nothing. If that machine leaves, another recorded one takes its place. If all have left, the
 * record stays, and no node opens the ports. Only a restore onto new machines lets them be chosen again.
 */
import { internalIps } from '../../../api/cloud-nodes.js';
import type { Stored } from '../../../api/object.js';
import { selectable, selectsNodes } from '../../../api/placement/node-rules.js';
import { isUpstreamKubelet } from '../../../api/skein/node-kinds.js';
import { hasPublicAddress, networkOf } from '../../../api/skein/node-lans.js';
import {
  entryOf,
  isSameMachine,
  opensPorts,
  PUBLISHED_FROM,
  scopeConditionOf,
  scopeOf,
} from '../../../api/skein/port-scope.js';
import type { Node, Pod, Service } from '../../../api/types/core-v1.js';
import { compareText } from '../../../base/text-order.js';

/** So many fit into a condition's message, whatever their names. */
const MAX_NODES = 120;

export interface Scope {
  /** A choice is provisional until a pod shows where the service may run. So is `Private`, among private nodes. */
  readonly reason: 'Recorded' | 'Provisional' | 'Private';
  readonly entries: readonly string[];
}

const ageOf = ({ metadata }: Stored<Node>) => `${metadata.creationTimestamp} ${metadata.name}`;

const preferredBy = ({ spec }: Pod) =>
  (spec?.affinity?.nodeAffinity?.preferredDuringSchedulingIgnoredDuringExecution ?? [])
    .flatMap(({ preference }) => preference.matchExpressions ?? [])
    .flatMap(({ values }) => values ?? []);

/** A DaemonSet ties each pod to its node, which says nothing about the service. */
function fits({ spec }: Pod, node: Node): boolean {
  const required = spec?.affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution;
  const isTied = required?.nodeSelectorTerms.some(({ matchFields }) => matchFields?.length);
  return (isTied ? undefined : selectsNodes(spec))?.(selectable(node)) ?? true;
}

const isServed = ({ status }: Service) => Boolean(status?.loadBalancer?.ingress?.length);

/** Each criterion narrows the candidates, unless none meets it. The oldest of the rest wins. */
function choose(service: Service, nodes: readonly Stored<Node>[], pods: readonly Pod[]): Stored<Node> | undefined {
  const { metadata, spec } = service;
  const [pod] = pods;
  const runsPod = (node: Stored<Node>) => pods.some((one) => one.spec?.nodeName === node.metadata.name);
  // Such a Service is open everywhere so far, and its pods remember where `up` ran.
  const isInUse = isServed(service) && scopeOf(service) === undefined;
  const criteria: ((node: Stored<Node>) => boolean | undefined)[] = [
    (node) => internalIps(node).some((address) => spec?.externalIPs?.includes(address)),
    (node) => pod && fits(pod, node),
    (node) => node.metadata.name === metadata.annotations?.[PUBLISHED_FROM],
    (node) => isInUse && pod && preferredBy(pod).includes(node.metadata.name),
    (node) => !node.spec?.unschedulable,
    (node) => !hasPublicAddress(node),
    (node) => spec?.externalTrafficPolicy === 'Local' && runsPod(node),
  ];
  const agents = nodes.filter((node) => internalIps(node).length > 0 && !isUpstreamKubelet(node.metadata.labels));
  return criteria.reduce((left, isMet) => (left.some(isMet) ? left.filter(isMet) : left), agents)[0];
}

function recordedIn(service: Service, nodes: readonly Stored<Node>[]): Stored<Node> | undefined {
  for (const entry of scopeOf(service) ?? []) {
    const node = nodes.find((one) => isSameMachine(entry, entryOf(one)));
    if (node) return node;
  }
  return undefined;
}

/** Undefined leaves the Service as it is. `pods` are those that it selects. */
export function planScope(service: Service, all: readonly Stored<Node>[], pods: readonly Pod[]): Scope | undefined {
  const nodes = all.toSorted((a, b) => compareText(ageOf(a), ageOf(b)));
  const reason = scopeConditionOf(service)?.reason;
  if (reason === undefined && isServed(service) && pods.length === 0) return undefined;
  const isPrivate = reason === 'Private';
  const allowed = nodes.filter((node) => !isPrivate || !hasPublicAddress(node));
  const first = reason === 'Recorded' ? recordedIn(service, nodes) : choose(service, allowed, pods);
  if (!first) return undefined;
  const network = networkOf(first);
  const others = allowed.filter((node) => node !== first && network !== undefined && networkOf(node) === network);
  return {
    reason: reason === 'Recorded' || pods.length > 0 ? 'Recorded' : isPrivate ? 'Private' : 'Provisional',
    entries: [first, ...others].slice(0, MAX_NODES).map(entryOf),
  };
}

/** The Service for a cluster in which the `former` nodes are gone. Ports that no public address had do not get one. */
export function withScopeReopened(service: Service, former: readonly Node[]): Service {
  const present = scopeConditionOf(service);
  if (!present) return service;
  const wasPublic = former.some((node) => hasPublicAddress(node) && opensPorts(service, entryOf(node)));
  const reason: Scope['reason'] = wasPublic ? 'Provisional' : 'Private';
  const conditions = (service.status?.conditions ?? []).map((one) => (one === present ? { ...one, reason } : one));
  return { ...service, status: { ...service.status, conditions } };
}
