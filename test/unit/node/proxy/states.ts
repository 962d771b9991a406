/** Small makers of what proxiers are given. */
import { requireAddress } from '../../../../src/base/ip-address.js';
import type { EndpointState, ProxyState, ServicePortState } from '../../../../src/node/proxy/model.js';

/** With string literals for addresses. */
export type Plain<T> = T extends { readonly parsed: string }
  ? string
  : T extends object
    ? { readonly [K in keyof T]: Plain<T[K]> }
    : T;

export function servicePort(plain: Partial<Plain<ServicePortState>> = {}): ServicePortState {
  const more = plain as Partial<ServicePortState>;
  const cluster = more.cluster ?? [];
  return {
    name: 'default/web:http',
    protocol: 'TCP',
    clusterIp: requireAddress('10.96.0.10'),
    port: 80,
    nodePort: 0,
    externalIps: [],
    loadBalancerIps: [],
    sourceRanges: [],
    affinitySeconds: 0,
    externalLocal: false,
    internalLocal: false,
    cluster,
    local: cluster.filter(({ local }) => local),
    anyEndpoint: cluster.length > 0,
    ...more,
  };
}

export const endpoint = (ip: string, port: number, local = false): EndpointState => ({
  ip: requireAddress(ip),
  port,
  local,
});
export const stateOf = (...services: ServicePortState[]): ProxyState => ({ services, hostPorts: [] });
