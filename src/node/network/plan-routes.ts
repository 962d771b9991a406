/** The routes of the main table, in either address family. Pure. */
import type { IpAddress, IpNetwork } from '../../base/ip-address.js';
import { iproute, type Iproute } from '../../platform/host/network-languages.js';
import { observedValue, ROUTE_PROTOCOL, type ObservedRoute, type Peer } from './model.js';

export interface WantedRoute {
  readonly dst: IpNetwork;
  /** With neither gateway nor device, the destination is unreachable. */
  readonly gateway?: IpAddress | undefined;
  readonly dev?: string | undefined;
  readonly mtu?: number | undefined;
  readonly peer?: Peer;
}

function isInPlace({ gateway, dev, mtu }: WantedRoute, route: ObservedRoute | undefined, vxlanDevice: string): boolean {
  if (!route || route.gateway !== gateway || route.mtu !== mtu) return false;
  if (dev !== undefined) return route.dev === dev;
  return gateway === undefined ? route.type === 'unreachable' : route.dev !== vxlanDevice;
}

function lineOf({ dst, gateway, dev, mtu }: WantedRoute): Iproute {
  if (gateway === undefined && dev === undefined)
    return iproute`route replace unreachable ${dst} proto ${ROUTE_PROTOCOL}`;
  const via = gateway === undefined ? iproute`` : iproute` via ${gateway}`;
  const onlink = gateway === undefined ? iproute`` : iproute` onlink`;
  const device = dev === undefined ? iproute`` : iproute` dev ${iproute.identifier(dev)}${onlink}`;
  // Older kernels forward IPv6 by a route's MTU only if it is locked.
  const lock = dst.includes(':') ? iproute` lock` : iproute``;
  const limit = mtu === undefined ? iproute`` : iproute` mtu${lock} ${mtu}`;
  // With `route_localnet`, a route of scope link would take a tunnel's probe address as its source, which no relay
  // forwards.
  const scope = gateway === undefined && !dst.includes(':') ? iproute` scope global` : iproute``;
  return iproute`route replace ${dst}${via}${device}${limit} proto ${ROUTE_PROTOCOL}${scope}`;
}

/** Lines that add or change routes, each with the node that it is for. */
export function planReplacements(
  wanted: readonly WantedRoute[],
  observed: readonly ObservedRoute[],
  vxlanDevice: string,
): { readonly line: Iproute; readonly peer: Peer | undefined }[] {
  const present = new Map(observed.map((route) => [route.dst, route]));
  return [...new Map(wanted.map((route) => [route.dst, route])).values()]
    .filter((route) => !isInPlace(route, present.get(route.dst), vxlanDevice))
    .map((route) => ({ line: lineOf(route), peer: route.peer }));
}

export function planRemovals(wanted: readonly WantedRoute[], observed: readonly ObservedRoute[]): Iproute[] {
  const kept = new Set<string>(wanted.map(({ dst }) => dst));
  return [...new Set(observed.map(({ dst }) => dst))]
    .filter((dst) => !kept.has(dst))
    .map((dst) => iproute`route del ${observedValue(dst)} proto ${ROUTE_PROTOCOL}`);
}
