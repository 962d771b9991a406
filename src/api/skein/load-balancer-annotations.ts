/** Annotations of LoadBalancer Services and of Gateways: skein's own, then MetalLB's. */

export const ADDRESS = ['skein.dev/addresses', 'metallb.io/loadBalancerIPs', 'metallb.universe.tf/loadBalancerIPs'];
export const POOL = ['skein.dev/address-pool', 'metallb.io/address-pool', 'metallb.universe.tf/address-pool'];
export const SHARED = [
  'skein.dev/allow-shared-ip',
  'metallb.io/allow-shared-ip',
  'metallb.universe.tf/allow-shared-ip',
];
