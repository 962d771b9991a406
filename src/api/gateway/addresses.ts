/**
 * Addresses of pools that Gateways have for themselves: who gives them out writes them here, who serves and tells reads
 * them. Pure.
 */
import type { ConfigMap } from '../types/core-v1.js';
import type { Gateway } from '../types/gateway-v1.js';

/** One key a Gateway, its uid. */
export const GATEWAY_ADDRESSES = { namespace: 'kube-system', name: 'skein-gateway-addresses' } as const;

/** The value of a Gateway that is reached at the addresses of the nodes. */
export const ON_NODES = 'nodes';

/** Undefined as long as nobody has decided; {@link ON_NODES} or an address. */
export const placeOf = (map: ConfigMap | undefined, { metadata }: Gateway): string | undefined =>
  map?.data?.[metadata.uid ?? ''];

export function ownAddress(map: ConfigMap | undefined, gateway: Gateway): string | undefined {
  const place = placeOf(map, gateway);
  return place === ON_NODES ? undefined : place;
}
