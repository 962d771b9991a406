/**
 * Zones of endpoints, and the hints by which proxies prefer near ones: `spec.trafficDistribution`, or the topology mode
 * `Auto`. Pure.
 */
import { parseQuantity } from '../../../api/quantity.js';
import { zoneOf } from '../../../api/topology.js';
import type { Node, Service } from '../../../api/types/core-v1.js';
import type { Endpoint } from '../../../api/types/discovery-v1.js';
import { compareText } from '../../../base/text-order.js';
import type { EndpointGroup } from './plan.js';

export interface Topology {
  node(name: string): Node | undefined;
  nodes(): readonly Node[];
}

/** The fraction of its share by which an endpoint may be overloaded before hints are dropped (KEP-2433). */
const OVERLOAD = 0.2;

export function isTopologyAuto({ metadata: { annotations = {} } }: Service): boolean {
  const mode =
    annotations['service.kubernetes.io/topology-aware-hints'] ?? annotations['service.kubernetes.io/topology-mode'];
  return mode === 'Auto' || mode === 'auto';
}

/** A node's share of the traffic in the mode `Auto`: its CPU, while it is ready. */
export const weightOf = ({ status }: Node): number =>
  status?.conditions?.some((condition) => condition.type === 'Ready' && condition.status === 'True')
    ? Number(parseQuantity(status.allocatable?.['cpu'] ?? '0').nano)
    : 0;

const isReady = ({ conditions }: Endpoint) => conditions?.ready === true;

export function withTopology(service: Service, group: EndpointGroup, topology: Topology): EndpointGroup {
  const endpoints = group.endpoints.map((endpoint) => {
    const zone = zoneOf(topology.node(endpoint.nodeName ?? ''));
    return zone === undefined ? endpoint : { ...endpoint, zone };
  });
  const preference = service.spec?.trafficDistribution;
  if (isTopologyAuto(service)) return { ...group, endpoints: byCapacity(endpoints, topology.nodes()) };
  if (!['PreferClose', 'PreferSameZone', 'PreferSameNode'].includes(preference ?? '')) return { ...group, endpoints };
  const byNode = preference === 'PreferSameNode';
  const hinted = endpoints.map((endpoint) => {
    const { zone, nodeName } = endpoint;
    const hints = {
      ...(zone ? { forZones: [{ name: zone }] } : {}),
      ...(byNode && nodeName ? { forNodes: [{ name: nodeName }] } : {}),
    };
    return isReady(endpoint) && Object.keys(hints).length > 0 ? { ...endpoint, hints } : endpoint;
  });
  return { ...group, endpoints: hinted };
}

/** Returns how many of `count` endpoints each zone gets; undefined if that would overload one. */
function quotasOf(count: number, nodes: readonly Node[]): Map<string, number> | undefined {
  const weights = new Map<string, number>();
  for (const node of nodes) {
    const [zone, weight] = [zoneOf(node), weightOf(node)];
    if (weight <= 0) continue;
    if (zone === undefined) return undefined;
    weights.set(zone, (weights.get(zone) ?? 0) + weight);
  }
  const total = [...weights.values()].reduce((sum, weight) => sum + weight, 0);
  const zones = [...weights]
    .toSorted(([a], [b]) => compareText(a, b))
    .map(([zone, weight]) => {
      const share = (count * weight) / total;
      return { zone, share, quota: Math.ceil(share / (1 + OVERLOAD)) };
    });
  let spare = count - zones.reduce((sum, { quota }) => sum + quota, 0);
  if (zones.length < 2 || spare < 0) return undefined;
  for (; spare > 0; spare--) zones.reduce((a, b) => (b.share - b.quota > a.share - a.quota ? b : a)).quota++;
  return new Map(zones.map(({ zone, quota }) => [zone, quota]));
}

/** Each endpoint serves its own zone until that has its quota; the rest serve zones that lack some. */
function byCapacity(endpoints: readonly Endpoint[], nodes: readonly Node[]): readonly Endpoint[] {
  const ready = endpoints.filter(isReady).toSorted((a, b) => compareText(a.addresses[0], b.addresses[0]));
  const quotas = ready.every(({ zone }) => zone) ? quotasOf(ready.length, nodes) : undefined;
  if (quotas === undefined) return endpoints;
  const served = new Map<Endpoint, string>();
  const give = (endpoint: Endpoint, zone = '') => {
    const left = quotas.get(zone) ?? 0;
    if (left === 0 || served.has(endpoint)) return;
    quotas.set(zone, left - 1);
    served.set(endpoint, zone);
  };
  for (const endpoint of ready) give(endpoint, endpoint.zone);
  for (const zone of quotas.keys()) for (const endpoint of ready) give(endpoint, zone);
  return endpoints.map((endpoint) => {
    const name = served.get(endpoint);
    return name === undefined ? endpoint : { ...endpoint, hints: { forZones: [{ name }] } };
  });
}
