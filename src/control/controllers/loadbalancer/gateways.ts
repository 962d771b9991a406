/**
 * Where there are address pools, a Gateway gets an address as a Service does: it takes part in the plan as one. One
 * that lives on the nodes' addresses stays there, and so does one for which no address is free. Pure.
 */
import { ON_NODES, placeOf } from '../../../api/gateway/addresses.js';
import { GATEWAY_CONTROLLER } from '../../../api/gateway/attachment.js';
import { keyOf, type Stored } from '../../../api/object.js';
import type { ConfigMap, Service } from '../../../api/types/core-v1.js';
import type { Gateway } from '../../../api/types/gateway-v1.js';
import type { HttpObjects } from './http-ports.js';
import { GATEWAY_SUFFIX, type AddressPlan } from './plan.js';
import { familyOf, poolOf, type Pool } from './pools.js';

export function ownGateways({
  gateways,
  gatewayClasses,
}: Pick<HttpObjects, 'gateways' | 'gatewayClasses'>): Stored<Gateway>[] {
  const own = gatewayClasses.filter(({ spec }) => spec.controllerName === GATEWAY_CONTROLLER);
  const names = new Set(own.map(({ metadata }) => metadata.name));
  return gateways.filter(
    ({ metadata, spec }) => names.has(spec.gatewayClassName) && metadata.deletionTimestamp === undefined,
  );
}

/** Returns the Gateways that need an address from a pool, represented as Services. */
export function standIns(
  gateways: readonly Stored<Gateway>[],
  places: ConfigMap | undefined,
  pools: readonly Pool[],
): ReadonlyMap<Gateway, Stored<Service>> {
  const found = new Map<Gateway, Stored<Service>>();
  for (const gateway of pools.length > 0 ? gateways : []) {
    const { metadata, spec, status } = gateway;
    const asked = spec.addresses?.find(({ value }) => value !== undefined && value !== '')?.value;
    const before = placeOf(places, gateway) ?? ((status?.addresses ?? []).length > 0 ? ON_NODES : undefined);
    if (asked === undefined ? before === ON_NODES : !poolOf(pools, asked)) continue;
    found.set(gateway, {
      metadata: { ...metadata, name: `${metadata.name}${GATEWAY_SUFFIX}` },
      spec: {
        type: 'LoadBalancer',
        ports: spec.listeners.map(({ port }) => ({ port })),
        ...(asked === undefined ? {} : { loadBalancerIP: asked, ipFamilies: [familyOf(asked)] }),
      },
      ...(before === undefined || before === ON_NODES
        ? {}
        : { status: { loadBalancer: { ingress: [{ ip: before }] } } }),
    });
  }
  return found;
}

/** Returns the outcome for every Gateway, by uid. Without pools there is nothing to publish. */
export function placesOf(
  gateways: readonly Stored<Gateway>[],
  asking: ReadonlyMap<Gateway, Service>,
  { assignments }: AddressPlan,
  pools: readonly Pool[],
): Record<string, string> {
  if (pools.length === 0) return {};
  return Object.fromEntries(
    gateways.map((gateway) => {
      const service = asking.get(gateway);
      const [ip] = (service && assignments.get(keyOf(service))?.ips) ?? [];
      return [gateway.metadata.uid, ip !== undefined && poolOf(pools, ip) ? ip : ON_NODES];
    }),
  );
}
