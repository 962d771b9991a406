/** The MTUs of this node's devices. Pure. */
import { IPV6_MIN_MTU, VXLAN_OVERHEAD_BYTES, type NetworkSettings, type ObservedInterface } from './model.js';

/** Over IPv6: 40 + 8 + 32. */
const WIREGUARD_OVERHEAD_BYTES = 80;
/** The internet carries no more, whatever the uplink does. */
const INTERNET_MTU = 1500;

export interface Mtus {
  readonly pod: number;
  readonly vxlan: number;
  /** The largest packet that fits the uplink once it is encrypted. */
  readonly wireguard: number;
}

/**
 * Linux turns IPv6 off on a device below 1280 bytes. With IPv6, pods and VXLAN stay at that size and the outer packets
 * are fragmented.
 */
export function mtusOf(settings: NetworkSettings, uplink: ObservedInterface | undefined, withIpv6: boolean): Mtus {
  const link = uplink?.mtu ?? INTERNET_MTU;
  const least = withIpv6 ? IPV6_MIN_MTU : 0;
  const inVxlan = Math.max(least, link - VXLAN_OVERHEAD_BYTES);
  const pod = settings.mtu > 0 ? settings.mtu : settings.mode === 'direct' ? link : inVxlan;
  const wanted = settings.mtu > 0 ? settings.mtu : INTERNET_MTU - WIREGUARD_OVERHEAD_BYTES;
  return { pod, vxlan: Math.min(pod, inVxlan), wireguard: Math.min(wanted, link - WIREGUARD_OVERHEAD_BYTES) };
}
