/**
 * The names that Docker's resolver gives to a container of a Compose project: services without a search domain,
 * `PROJECT-SERVICE-N`, and the members of its shared networks. A name of the client's own project always wins, and
 * other clients get none of them.
 */
import { keyOf, type KubeObject, type Stored } from '../../api/object.js';
import { PROJECT_ANNOTATION, PROJECT_LABEL } from '../../api/skein/compose-labels.js';
import {
  isNetworkLabel,
  isSameProject,
  memberOf,
  networkLabel,
  sharedNetworks,
} from '../../api/skein/compose-networks.js';
import { composeServiceKeys, replicasOf } from '../../api/skein/compose-replicas.js';
import { ALL_PORTS, dnsAliasesOf } from '../../api/skein/docker-annotations.js';
import type { Service } from '../../api/types/core-v1.js';
import type { EndpointSlice } from '../../api/types/discovery-v1.js';
import { groupBy } from '../../base/group-by.js';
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

/** `shop-api-#` stands for the names of all replicas. The first alias may be the service's name as written. */
const patternsOf = (service: Stored<Service>) =>
  namesOf(service)
    .slice(0, 2)
    .map((name) => `${service.metadata.annotations?.[PROJECT_ANNOTATION] ?? service.metadata.namespace}-${name}-#`);

export const SERVICE_INDEXES = {
  names: (service: Stored<Service>): string[] =>
    service.metadata.labels?.[PROJECT_LABEL] !== undefined && service.metadata.annotations?.[ALL_PORTS] === 'true'
      ? [...namesOf(service), ...patternsOf(service)]
      : [],
};

export const SLICE_INDEXES = {
  service: composeServiceKeys,
  address: (slice: EndpointSlice): string[] =>
    composeServiceKeys(slice).length > 0
      ? (slice.endpoints ?? []).flatMap(({ addresses }) => addresses?.[0] ?? [])
      : [],
};

/** A pod of another node asks here while its own agent is down. Its Service then stands in for it. */
function remoteClient(address: string, { services, slices }: NameSources): KubeObject | undefined {
  const owners = slices
    .byIndex('address', address)
    .flatMap(composeServiceKeys)
    .flatMap((key) => services.get('', key) ?? []);
  const service = owners.find((one) => memberOf(one)?.networks.length);
  if (!service || !owners.every((one) => isSameProject(one, service))) return undefined;
  const shared = memberOf(service)?.networks.filter(({ isShared }) => isShared) ?? [];
  const labels = Object.fromEntries(shared.map(({ name }) => [networkLabel(name), '']));
  return { metadata: { ...service.metadata, labels: { ...service.metadata.labels, ...labels } } };
}

function addressesOf(service: Service, number: number | undefined, isBare: boolean, { slices }: NameSources): string[] {
  const stable = (service.spec?.clusterIPs ?? []).flatMap((ip) => parseAddress(ip) ?? []);
  const mode = memberOf(service)?.replicas;
  const replicas = () => replicasOf(slices.byIndex('service', keyOf(service)));
  if (number !== undefined) return number === 1 && !mode ? stable : [replicas()[number - 1]?.address ?? []].flat();
  const ready = mode === 'all' || (mode && isBare) ? replicas().filter(({ isReady }) => isReady) : [];
  return ready.length > 0 ? ready.map(({ address }) => address) : stable;
}

/** Leaves out the namespaces that are on none of the client's networks, without reading their Services' annotations. */
function withinReach<T extends { service: Service }>(client: KubeObject, all: readonly T[], sources: NameSources): T[] {
  const joined = Object.keys(client.metadata.labels ?? {}).filter(isNetworkLabel);
  if (joined.length === 0) return [];
  return [...groupBy(all, ({ service }) => service.metadata.namespace ?? '')].flatMap(([namespace, own]) => {
    const labels = sources.namespaces.get('', namespace)?.metadata.labels;
    const isOn = namespace === client.metadata.namespace || joined.some((label) => labels?.[label] !== undefined);
    return isOn ? own.slice(0, MAX_SHARING_A_NAME) : [];
  });
}

/** Returns no addresses for a query that is left to the zone or the upstream servers. */
export function containerAddresses(query: string, from: string, domain: string, sources: NameSources): string[] {
  const suffix = `.svc.${domain}`;
  const isBare = !`.${query}`.endsWith(`.${domain}`);
  if (query.includes('#') || (!isBare && !query.endsWith(suffix))) return [];
  const labels = (isBare ? query : query.slice(0, -suffix.length)).split('.');
  const namespace = isBare ? undefined : labels.pop();
  const name = labels.join('.');
  const [digits] = /(?<=-)[1-9]\d{0,3}$/.exec(name) ?? [];
  const find = (key: string, number?: number) =>
    sources.services.byIndex('names', key).map((service) => ({ service, number }));
  const candidates = [...find(name), ...(digits ? find(`${name.slice(0, -digits.length)}#`, Number(digits)) : [])];
  if (candidates.length === 0) return [];

  const client = sources.podAt(from) ?? remoteClient(from, sources);
  const home = client?.metadata.namespace;
  if (!client || (namespace ?? home) !== home) return [];
  const own = candidates.filter(({ service }) => isSameProject(client, service));
  // Another project must not take a name that the client's search list would find in the cluster.
  const isTaken = () => [`.${home}${suffix}`, suffix, `.${domain}`, ''].some((end) => sources.isInZone(name + end));
  const isMet = ({ service, number }: (typeof candidates)[number]) =>
    sharedNetworks(client, service, (one) => sources.namespaces.get('', one)).some(
      ({ aliases }) => number !== undefined || aliases.includes(name),
    );
  // As in the zone, a Service's own name hides the aliases of others.
  const named = own.filter(({ service }) => service.metadata.name === name);
  const found =
    named.length > 0
      ? named
      : own.length > 0 || isTaken()
        ? own
        : withinReach(client, candidates, sources).filter(isMet);
  return [...new Set(found.flatMap(({ service, number }) => addressesOf(service, number, isBare, sources)))];
}
