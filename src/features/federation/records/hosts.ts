/** The host names of a namespace, and the addresses at which this cluster serves them. Pure. */
import { parseAddress, type IpAddress } from '../../../base/ip-address.js';
import { hostOwners } from '../../../api/gateway/host-owners.js';
import type { HostOwners } from '../../../api/gateway/host-record.js';
import type { KubeObject } from '../../../api/object.js';
import type { Node, Service } from '../../../api/types/core-v1.js';
import type { AnyRoute, Gateway } from '../../../api/types/gateway-v1.js';
import type { Ingress } from '../../../api/types/networking-v1.js';
import { isDnsName } from '../../../dns-providers/settings.js';
import { publishedAddresses } from './published-addresses.js';

/** How Services name their hosts, as for external-dns. */
const HOSTNAMES = 'external-dns.alpha.kubernetes.io/hostname';

/** The exposed hosts of all namespaces. */
export interface Exposed {
  readonly ingresses: readonly Ingress[];
  readonly gateways: readonly Gateway[];
  readonly routes: readonly AnyRoute[];
  readonly services: readonly Service[];
  readonly nodes: readonly Node[];
  readonly owners?: HostOwners | undefined;
}

/** Returns only hosts that already have an address and belong to no other namespace. */
export function hostsOf(namespace: string, exposed: Exposed): Map<string, IpAddress[]> {
  const { ingresses, gateways, routes, services, nodes } = exposed;
  const mayUse = hostOwners(ingresses, gateways, routes, exposed.owners);
  const published = publishedAddresses(nodes);
  const hosts = new Map<string, IpAddress[]>();
  const add = (names: readonly (string | undefined)[], given: readonly (string | undefined)[]) => {
    const addresses = published(given.flatMap((text) => parseAddress(text) ?? []));
    for (const name of names) {
      if (!name || addresses.length === 0 || !isDnsName(name.replace(/^\*\./, '')) || !mayUse(namespace, name))
        continue;
      hosts.set(name, [...new Set([...(hosts.get(name) ?? []), ...addresses])].toSorted());
    }
  };
  const isOwn = ({ metadata }: KubeObject) => metadata.namespace === namespace;
  const balancedAt = ({ status }: Ingress | Service) => (status?.loadBalancer?.ingress ?? []).map(({ ip }) => ip);
  const addressesOf = ({ status }: Gateway) => (status?.addresses ?? []).map(({ value }) => value);

  for (const ingress of ingresses.filter(isOwn))
    add(
      (ingress.spec?.rules ?? []).map(({ host }) => host),
      balancedAt(ingress),
    );
  for (const gateway of gateways.filter(isOwn))
    add(
      gateway.spec.listeners.map(({ hostname }) => hostname),
      addressesOf(gateway),
    );
  for (const { spec } of routes.filter(isOwn)) {
    const isParent = ({ metadata }: Gateway) =>
      spec.parentRefs?.some(
        (parent) => parent.name === metadata.name && (parent.namespace ?? namespace) === metadata.namespace,
      );
    add(spec.hostnames ?? [], gateways.filter(isParent).flatMap(addressesOf));
  }
  for (const service of services.filter(isOwn)) {
    const names = service.metadata.annotations?.[HOSTNAMES]?.split(',') ?? [];
    add(
      names.map((name) => name.trim().toLowerCase().replace(/\.$/, '')),
      balancedAt(service),
    );
  }
  return hosts;
}
