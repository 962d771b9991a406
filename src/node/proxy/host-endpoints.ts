/** Endpoints of host-network pods carry their node's InternalIP, which for a node behind a NAT does not lead there. */
import type { Cancel } from '../../base/clock.js';
import type { EndpointSlice } from '../../api/types/discovery-v1.js';
import type { Lister } from '../../client/informer.js';

export interface EndpointHosts {
  /** Where to connect for that address on that node. */
  endpointHost(node: string, address: string): string;
  onChange(listener: () => void): Cancel;
}

function reachable(slice: EndpointSlice, hosts: EndpointHosts): EndpointSlice {
  const endpoints = (slice.endpoints ?? []).map((endpoint) => {
    const address = endpoint.addresses?.[0];
    const host = endpoint.nodeName && address ? hosts.endpointHost(endpoint.nodeName, address) : address;
    return host === undefined || host === address ? endpoint : { ...endpoint, addresses: [host] };
  });
  return endpoints.every((endpoint, i) => endpoint === slice.endpoints?.[i]) ? slice : { ...slice, endpoints };
}

/** The slices with the addresses at which this node reaches their endpoints. */
export function reachableSlices(
  slices: Lister<EndpointSlice>,
  hosts: EndpointHosts | undefined,
): Lister<EndpointSlice> {
  if (!hosts) return slices;
  const map = (slice: EndpointSlice) => reachable(slice, hosts);
  return {
    get: (namespace, name) => {
      const slice = slices.get(namespace, name);
      return slice && map(slice);
    },
    list: (namespace) => slices.list(namespace).map(map),
    byIndex: (index, value) => slices.byIndex(index, value).map(map),
  };
}
