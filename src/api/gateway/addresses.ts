/**
 * The pool addresses that are dedicated to Gateways. The allocator writes them here; the components that serve and
 * report them read them. Pure.
 */
import type { ConfigMap } from '../types/core-v1.js';
import type { Gateway } from '../types/gateway-v1.js';

/** The ConfigMap has one key per Gateway: its uid. */
export const GATEWAY_ADDRESSES = { namespace: 'kube-system', name: 'skein-gateway-addresses' } as const;

/** The value of a Gateway that is reached at the addresses of the nodes. */
export const ON_NODES = 'nodes';

/** Returns {@link ON_NODES} or an address; undefined until that is decided. */
export const placeOf = (map: ConfigMap | undefined, { metadata }: Gateway): string | undefined =>
  metadata.uid === undefined ? undefined : map?.data?.[metadata.uid];

export function ownAddress(map: ConfigMap | undefined, gateway: Gateway): string | undefined {
  const place = placeOf(map, gateway);
  return place === ON_NODES ? undefined : place;
}
