/**
 * The names that Docker's resolver gives to a container of a Compose project: services without a search domain,
 * `PROJECT-SERVICE-N`, host names, reverse names, and the members of its shared networks (ADR 75). A name of the
 * client's own project always wins, and other clients get none of them.
 */
import { keyOf, type KubeObject, type Stored } from '../../api/object.js';
import { policySelecting } from '../../api/policy-selection.js';
import { PROJECT_ANNOTATION, SERVICE_LABEL } from '../../api/skein/compose-labels.js';
import {
  isNetworkLabel,
  isSameProject,
  memberOf,
  networkLabel,
  sharedNetworks,
  type JoinedNetwork,
} from '../../api/skein/compose-networks.js';
import { composeServiceKeys, isOfProject, replicasOf } from '../../api/skein/compose-replicas.js';
import { ALL_PORTS, dnsAliasesOf, isDnsAlias } from '../../api/skein/docker-annotations.js';
import type { Service } from '../../api/types/core-v1.js';
import type { EndpointSlice } from '../../api/types/discovery-v1.js';
import type { NetworkPolicy } from '../../api/types/networking-v1.js';
import { parseAddress } from '../../base/ip-address.js';
import type { Lister } from '../../client/informer.js';

export interface NameSources {
  /** Both have the indexes below. */
  readonly services: Lister<Service>;
  readonly slices: Lister<EndpointSlice>;
  readonly namespaces: Lister<KubeObject>;
  /** Finds a pod of this node, even before the API shows its address. */
  readonly podAt: (address: string) => KubeObject | undefined;
  /** Whether the cluster's zone has this fully qualified name. */
  readonly isInZone: (name: string) => boolean;
}

/** The Services of one namespace that can answer for one name on shared networks. */
export const MAX_SHARING_A_NAME = 64;

const namesOf = ({ metadata }: Stored<Service>) => [metadata.name, ...dnsAliasesOf(metadata)];

const projectOf = ({ metadata }: Service) => metadata.annotations?.[PROJECT_ANNOTATION] ?? metadata.namespace;

/** `shop-api-#` stands for the names of all replicas. The first alias may be the service's name as written. */
const patternsOf = (service: Stored<Service>) =>
  namesOf(service)
    .slice(0, 2)
    .map((name) => `${projectOf(service)}-${name}-#`);

/** False for the Services of published ports. */
const hasNames = (service: Service) => isOfProject(service) && service.metadata.annotations?.[ALL_PORTS] === 'true';

export const SERVICE_INDEXES = {
  names: (service: Stored<Service>): string[] =>
    hasNames(service) ? [...namesOf(service), ...patternsOf(service)] : [],
};

const endpointsOf = (slice: EndpointSlice) => (isOfProject(slice) ? (slice.endpoints ?? []) : []);

export const SLICE_INDEXES = {
  service: composeServiceKeys,
  address: (slice: EndpointSlice): string[] => endpointsOf(slice).flatMap(({ addresses }) => addresses?.[0] ?? []),
  pod: (slice: EndpointSlice): string[] => endpointsOf(slice).flatMap(({ targetRef }) => targetRef?.name ?? []),
};

const servicesWith = (index: 'address' | 'pod', value: string, { services, slices }: NameSources) =>
  [...new Set(slices.byIndex(index, value).flatMap(composeServiceKeys))].flatMap((key) => services.get('', key) ?? []);

const replicasBehind = (service: Service, { slices }: NameSources) =>
  replicasOf(slices.byIndex('service', keyOf(service)));

/** A pod of another node asks here while its own agent is down. Its Service then stands in for it. */
function remoteClient(address: string, sources: NameSources): KubeObject | undefined {
  const owners = servicesWith('address', address, sources);
  const service = owners.find((one) => memberOf(one)?.networks.length);
  if (!service || !owners.every((one) => isSameProject(one, service))) return undefined;
  const shared = memberOf(service)?.networks.filter(({ isShared }) => isShared) ?? [];
  const labels = Object.fromEntries(shared.map(({ name }) => [networkLabel(name), '']));
  return { metadata: { ...service.metadata, labels: { ...service.metadata.labels, ...labels } } };
}

/** Compose gives a service an Egress policy exactly if all its networks are `internal`. */
export function isInternalClient(
  address: string,
  sources: NameSources,
  policies: Lister<Stored<NetworkPolicy>>,
): boolean {
  const client = sources.podAt(address) ?? remoteClient(address, sources);
  if (!client) return false;
  const closing = policies.list(client.metadata.namespace).filter(({ spec }) => spec?.policyTypes?.includes('Egress'));
  return policySelecting({ metadata: client.metadata }, closing) !== undefined;
}

/** A service that a name may mean. With `number` or `pod`, the name is that of one of its containers. */
interface Candidate {
  readonly service: Service;
  readonly number?: number;
  readonly pod?: string;
  /** The network that follows the container's name, as in the answer to a reverse query. */
  readonly network?: string | undefined;
}

function candidatesFor(name: string, sources: NameSources): Candidate[] {
  const find = (key: string) => sources.services.byIndex('names', key);
  const numbered = [...name.matchAll(/-([1-9]\d{0,3})(?:\.|$)/g)].flatMap(({ 0: { length }, 1: digits, index }) => {
    const network = name.slice(index + length) || undefined;
    return find(`${name.slice(0, index)}-#`).map((service) => ({ service, number: Number(digits), network }));
  });
  const hosts = servicesWith('pod', name, sources).filter(hasNames);
  return [
    ...find(name).map((service) => ({ service })),
    ...numbered,
    ...hosts.map((service) => ({ service, pod: name })),
  ];
}

interface Asker {
  readonly client: KubeObject;
  readonly address: string;
  /** Whether the query has no search domain. */
  readonly isBare: boolean;
}

function addressesOf({ service, number, pod, network }: Candidate, asker: Asker, sources: NameSources): string[] {
  const stable = (service.spec?.clusterIPs ?? []).flatMap((ip) => parseAddress(ip) ?? []);
  const { replicas: mode, isDirect } = memberOf(service) ?? {};
  if (!mode && !isDirect && !pod && !network && (number ?? 1) === 1) return stable;
  const replicas = replicasBehind(service, sources);
  const all = replicas.map(({ address }) => address);
  if (pod) return all.filter((_, index) => replicas[index]?.pod === pod);
  if (number) return all.slice(number - 1, number);
  if (!isDirect && mode !== 'all' && !asker.isBare) return stable;
  // Replicas may have to meet before any is ready, and one may ask before its own address is published.
  const { client, address } = asker;
  if (isSameProject(client, service) && client.metadata.labels?.[SERVICE_LABEL] === service.metadata.name)
    return [...all, address];
  if (isDirect) return all;
  const ready = all.filter((_, index) => replicas[index]?.isReady);
  return [ready, all].find(({ length }) => length > 0) ?? stable;
}

/** The networks of a service on which the client finds it. In its own project, those that both have come first. */
function networksFor(client: KubeObject, service: Service, { services, namespaces }: NameSources): JoinedNetwork[] {
  if (!isSameProject(client, service)) return sharedNetworks(client, service, (one) => namespaces.get('', one));
  const own = services.get(client.metadata.namespace ?? '', client.metadata.labels?.[SERVICE_LABEL] ?? '');
  const joined = new Set((own && memberOf(own))?.networks.map(({ name }) => name));
  return (memberOf(service)?.networks ?? []).toSorted(
    (a, b) => Number(joined.has(b.name)) - Number(joined.has(a.name)),
  );
}

/** Leaves out the namespaces that are on none of the client's networks, without reading their Services' annotations. */
function withinReach<T extends { service: Service }>(client: KubeObject, all: readonly T[], sources: NameSources): T[] {
  const joined = Object.keys(client.metadata.labels ?? {}).filter(isNetworkLabel);
  if (joined.length === 0) return [];
  return [...Map.groupBy(all, ({ service }) => service.metadata.namespace ?? '')].flatMap(([namespace, own]) => {
    const labels = sources.namespaces.get('', namespace)?.metadata.labels;
    const isOn = namespace === client.metadata.namespace || joined.some((label) => labels?.[label] !== undefined);
    return isOn ? own.slice(0, MAX_SHARING_A_NAME) : [];
  });
}

/** Returns undefined for a query that is left to the zone or the upstream servers, and no addresses for NXDOMAIN. */
export function containerAddresses(
  query: string,
  from: string,
  domain: string,
  sources: NameSources,
): string[] | undefined {
  const suffix = `.svc.${domain}`;
  const isBare = !`.${query}`.endsWith(`.${domain}`);
  if (query.includes('#') || (!isBare && !query.endsWith(suffix))) return undefined;
  const labels = (isBare ? query : query.slice(0, -suffix.length)).split('.');
  const namespace = isBare ? undefined : labels.pop();
  const name = labels.join('.');
  const candidates = candidatesFor(name, sources);
  if (candidates.length === 0) return undefined;

  const client = sources.podAt(from) ?? remoteClient(from, sources);
  const home = client?.metadata.namespace;
  if (!client || (namespace ?? home) !== home) return undefined;
  const isMet = ({ service, number, pod, network }: Candidate) =>
    networksFor(client, service, sources).some((one) =>
      network ? one.name.toLowerCase() === network : Boolean(number ?? pod) || one.aliases.includes(name),
    );
  // Neither another project nor a host name may take a name that the client's search list would find in the cluster.
  const isTaken = () => [`.${home}${suffix}`, suffix, `.${domain}`, ''].some((end) => sources.isInZone(name + end));
  const mayUseHost = candidates.some(({ pod }) => pod) && !isTaken();
  const own = candidates.filter(
    (one) => isSameProject(client, one.service) && (one.pod ? mayUseHost : !one.network || isMet(one)),
  );
  const met = own.length > 0 || isTaken() ? own : withinReach(client, candidates, sources).filter(isMet);
  // As in the zone, a Service's own name hides the aliases of others. Both hide host names.
  const ranks = [own.filter(({ service }) => service.metadata.name === name), met.filter(({ pod }) => !pod)];
  const found = ranks.find(({ length }) => length > 0) ?? met.slice(0, MAX_SHARING_A_NAME);
  const addresses = new Set(found.flatMap((one) => addressesOf(one, { client, address: from, isBare }, sources)));
  return addresses.size > 0 || found.some(({ service }) => memberOf(service)?.isDirect) ? [...addresses] : undefined;
}

/** The reverse name of a container that the client meets, `PROJECT-SERVICE-N.NETWORK`. It resolves to that address. */
export function containerName(address: string, from: string, sources: NameSources): string | undefined {
  const owners = servicesWith('address', address, sources).filter(hasNames).slice(0, MAX_SHARING_A_NAME);
  const client = owners.length > 0 ? (sources.podAt(from) ?? remoteClient(from, sources)) : undefined;
  if (!client) return undefined;
  for (const service of owners) {
    const [network] = networksFor(client, service, sources);
    // A service that only shares the network of another has no alias.
    const key = network?.aliases[0];
    if (!network || !key) continue;
    const number = replicasBehind(service, sources).findIndex((one) => one.address === address) + 1;
    const name = `${projectOf(service)}-${key}-${number}.${network.name}`.toLowerCase();
    return number > 0 && isDnsAlias(name) ? name : undefined;
  }
  return undefined;
}
