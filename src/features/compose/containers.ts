/** The containers that a pod sees through `docker.sock`: those on its networks, and those that it may observe. Pure. */
import { createHash } from 'node:crypto';
import { keyOf, type KubeObject } from '../../api/object.js';
import { SERVICE_LABEL } from '../../api/skein/compose-labels.js';
import {
  DESCRIPTION,
  descriptionOf,
  DETAILS_KEY,
  detailsIn,
  isSameProject,
  mayObserve,
  MEMBER,
  memberOf,
  sharedNetworks,
  type Description,
  type JoinedNetwork,
  type NamespaceLookup,
} from '../../api/skein/compose-networks.js';
import type { Replica } from '../../api/skein/compose-replicas.js';
import type { Pod, Secret } from '../../api/types/core-v1.js';

export interface Container extends Description, Replica {
  readonly id: string;
  readonly name: string;
  /** Its place among the replicas, from 1. The replicas share their `labels`, which therefore lack it. */
  readonly number: number;
  /** When its service was created. */
  readonly created: string;
  /** Only those that the viewer is on. */
  readonly networks: readonly JoinedNetwork[];
  /** Is known only for the viewer itself. */
  readonly hostname?: string | undefined;
  /** `SERVICE.NAMESPACE`, if the viewer may read its logs and statistics. */
  readonly observed?: string | undefined;
}

export interface Viewer {
  readonly pod: Pod;
  readonly container: string;
  /** The runtime's id, which proxies read from `/proc` to find themselves. */
  readonly id: string | undefined;
  readonly address: string | undefined;
  /** Its Service, which says what it observes. The world may hold only the Services of another namespace. */
  readonly service?: KubeObject | undefined;
}

export interface World {
  readonly services: readonly KubeObject[];
  readonly namespaceOf: NamespaceLookup;
  readonly secretOf?: (namespace: string, name: string) => Secret | undefined;
  readonly replicasOf: (service: KubeObject) => readonly Replica[];
}

/** What one namespace may add to a view. Past that, all of it is left out: the rest might lack a password. */
export const NAMESPACE_LIMITS = { containers: 500, characters: 2 ** 20 };

/** nginx-proxy takes the container with this label for itself. On cgroup v2 it may find no id in `/proc`. */
const NGINX_LABEL = 'com.github.nginx-proxy.nginx-proxy.nginx';

/** Labels the viewer, unless a container has the label already. */
function withNginxLabel(containers: Container[]): Container[] {
  const viewer = containers.find(({ hostname }) => hostname !== undefined);
  if (!viewer || containers.some(({ labels }) => Object.hasOwn(labels, NGINX_LABEL))) return containers;
  return containers.map((one) => (one === viewer ? { ...one, labels: { ...one.labels, [NGINX_LABEL]: '' } } : one));
}

export const idOf = (...parts: unknown[]): string => createHash('sha256').update(JSON.stringify(parts)).digest('hex');

/** Undefined for a service that the pod does not see. One with the host's network meets all of its own project. */
function meeting(pod: Pod, joined: ReadonlySet<string>, service: KubeObject, { namespaceOf }: World) {
  const all = memberOf(service)?.networks ?? [];
  const isOwn = isSameProject(pod, service);
  if (isOwn && pod.spec?.hostNetwork) return all;
  const networks = isOwn ? all.filter(({ name }) => joined.has(name)) : sharedNetworks(pod, service, namespaceOf);
  return networks.length > 0 ? networks : undefined;
}

/** Undefined while the description's Secret is missing. `characters` counts what is in that. */
function describe(service: KubeObject, { secretOf }: World) {
  const description = descriptionOf(service);
  if (description?.secret === undefined) return description && { description, characters: 0 };
  const secret = secretOf?.(service.metadata.namespace ?? '', description.secret);
  const details = secret && detailsIn(secret);
  if (!details) return undefined;
  const characters = Buffer.byteLength(secret.data?.[DETAILS_KEY] ?? '', 'base64');
  return { description: { ...description, labels: details.labels, env: details.env }, characters };
}

export function containersFor(viewer: Viewer, world: World): { containers: Container[]; oversized: string[] } {
  const { pod, address } = viewer;
  const self = world.services.find(
    (one) => isSameProject(pod, one) && one.metadata.labels?.[SERVICE_LABEL] === viewer.container && memberOf(one),
  );
  const joined = new Set((self && memberOf(self))?.networks.map(({ name }) => name));
  const groups = new Map<string, { count: number; characters: number; readonly containers: Container[] }>();
  const oversized = new Set<string>();
  for (const service of world.services) {
    const { namespace = '', annotations = {}, creationTimestamp } = service.metadata;
    if (oversized.has(namespace)) continue;
    const isObserved = viewer.service !== undefined && mayObserve(viewer.service, service);
    const networks = meeting(pod, joined, service, world) ?? (isObserved ? [] : undefined);
    const described = networks && describe(service, world);
    if (!networks || !described) continue;
    const { description, characters } = described;
    const replicas = [...world.replicasOf(service)];
    if (service === self && address && !replicas.some((one) => one.address === address))
      replicas.push({ address, isReady: true, pod: pod.metadata.name, node: pod.spec?.nodeName });
    const group = groups.get(namespace) ?? { count: 0, characters: 0, containers: [] };
    groups.set(namespace, group);
    group.count += replicas.length;
    group.characters += replicas.length * (characters + `${annotations[DESCRIPTION]}${annotations[MEMBER]}`.length);
    if (group.count > NAMESPACE_LIMITS.containers || group.characters > NAMESPACE_LIMITS.characters) {
      oversized.add(namespace);
      groups.delete(namespace);
      continue;
    }
    const { 'com.docker.compose.project': project, 'com.docker.compose.service': key } = description.labels;
    for (const [index, replica] of replicas.entries()) {
      const isViewer = service === self && replica.address === address;
      group.containers.push({
        ...description,
        id: (isViewer && viewer.id) || idOf(keyOf(service), replica.address, annotations[DESCRIPTION]),
        name: description.name ?? `${project}-${key}-${index + 1}`,
        number: index + 1,
        address: replica.address,
        // A proxy skips unhealthy containers, and its own labels often define the passwords of all others.
        isReady: isViewer || replica.isReady,
        created: creationTimestamp ?? '',
        networks,
        ...(isObserved && { observed: `${service.metadata.name}.${namespace}`, pod: replica.pod, node: replica.node }),
        hostname: isViewer ? (pod.spec?.hostnameOverride ?? pod.metadata.name) : undefined,
      });
    }
  }
  const containers = withNginxLabel([...groups.values()].flatMap((group) => group.containers));
  return { containers, oversized: [...oversized] };
}
