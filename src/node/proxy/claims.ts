/**
 * Decides who gets an address and port that several objects ask for, and keeps Services and host ports away from the
 * cluster's own addresses and ports. Pure.
 *
 * Between namespaces: node ports come first, then assigned load balancer addresses, then host ports, then external IPs;
 * among equals the older Service wins.
 */
import { isDeepStrictEqual } from 'node:util';
import { inNetwork, specialRangeOf, type IpAddress, type IpNetwork } from '../../base/ip-address.js';
import type { Steps } from '../../base/steps.js';
import { serviceKeyOfPort, type HostPortState, type ServicePortState } from './model.js';

export interface Reservations {
  /** The ranges of pods and cluster IPs. */
  readonly networks: readonly IpNetwork[];
  readonly nodeAddresses: ReadonlySet<IpAddress>;
  /**
   * The ports of the agent and of ssh, in the form `6443/TCP`: no host port takes them, and no Service at a node's
   * address.
   */
  readonly machinePorts: ReadonlySet<string>;
  /** Ports of the nodes at which Ingresses and Gateways are served: no external IP takes them. */
  readonly ingressPorts: ReadonlySet<string>;
  /** Ports at which peers talk. No external IP takes them at any address, since a witness has no Node. */
  readonly peerPorts: ReadonlySet<string>;
}

export const NO_RESERVATIONS: Reservations = {
  networks: [],
  nodeAddresses: new Set(),
  machinePorts: new Set(),
  ingressPorts: new Set(),
  peerPorts: new Set(),
};

const namespaceOf = (name: string) => name.slice(0, name.indexOf('/'));
export const portName = (port: number, protocol: string): string => `${port}/${protocol}`;

/** The namespace that holds each claim. */
class Claims {
  private readonly holders = new Map<string, string>();

  isForeign(claim: string, name: string): boolean {
    const holder = this.holders.get(claim);
    return holder !== undefined && holder !== namespaceOf(name);
  }

  /** False when another namespace holds it. */
  take(claim: string, name: string): boolean {
    if (this.isForeign(claim, name)) return false;
    this.holders.set(claim, namespaceOf(name));
    return true;
  }
}

const TAKEN = 'another namespace uses it';

/**
 * The ports without the addresses that they may not have; an unchanged port stays the same object.
 * @param ports those of older Services first.
 */
export function* settleClaims(
  ports: readonly ServicePortState[],
  hostPorts: readonly HostPortState[],
  reserved: Reservations,
  report: (serviceKey: string, message: string) => void,
): Steps<readonly ServicePortState[]> {
  const claims = new Claims();
  const served = ports.filter((port) => {
    if (claims.take(port.clusterIp, port.name)) return true;
    report(serviceKeyOfPort(port), `the cluster IP ${port.clusterIp} is not served: ${TAKEN}`);
    return false;
  });
  for (const { nodePort, protocol, name } of served)
    if (nodePort > 0) claims.take(`node ${portName(nodePort, protocol)}`, name);
  for (const { hostPort, protocol, pod } of hostPorts) claims.take(`host ${portName(hostPort, protocol)}`, pod);

  // The cluster IPs of added ServiceCIDRs are outside the reserved networks.
  const clusterIps = new Set(served.map(({ clusterIp }) => clusterIp));
  const whyUnusable = (ip: IpAddress) => {
    const special = specialRangeOf(ip);
    if (special) return `the address is ${special}`;
    const isInternal = clusterIps.has(ip) || reserved.networks.some((network) => inNetwork(ip, network));
    return isInternal ? 'the address is in the range of pods or Services' : undefined;
  };
  const unusable = new Map<IpAddress, string | undefined>();
  const refusal = (port: ServicePortState, ip: IpAddress, assigned: boolean): string | undefined => {
    const at = portName(port.port, port.protocol);
    if (!assigned && reserved.peerPorts.has(at)) return 'the port is reserved for the agents';
    if (reserved.nodeAddresses.has(ip)) {
      if (reserved.machinePorts.has(at)) return 'the port is reserved on nodes';
      if (!assigned && reserved.ingressPorts.has(at)) return 'the port serves Ingresses and Gateways';
      if (claims.isForeign(`node ${at}`, port.name) || (!assigned && claims.isForeign(`host ${at}`, port.name)))
        return TAKEN;
    } else {
      if (!unusable.has(ip)) unusable.set(ip, whyUnusable(ip));
      const why = unusable.get(ip);
      if (why) return why;
    }
    return claims.take(`${ip} ${at}`, port.name) ? undefined : TAKEN;
  };
  for (const field of ['loadBalancerIps', 'externalIps'] as const) {
    for (const [index, port] of served.entries()) {
      if (port[field].length === 0) continue;
      const kept = port[field].filter((ip) => {
        const why = refusal(port, ip, field === 'loadBalancerIps');
        if (why)
          report(serviceKeyOfPort(port), `port ${portName(port.port, port.protocol)} of ${ip} is not served: ${why}`);
        return why === undefined;
      });
      if (kept.length < port[field].length) served[index] = narrowed(port, { ...port, [field]: kept });
      yield;
    }
  }
  return served;
}

const lastNarrowed = new WeakMap<ServicePortState, ServicePortState>();

/**
 * The same object as the last time if it has lost the same addresses, so that a lasting conflict is not rendered at
 * every sync.
 */
export function narrowed(port: ServicePortState, next: ServicePortState): ServicePortState {
  const last = lastNarrowed.get(port);
  if (last && isDeepStrictEqual(last, next)) return last;
  lastNarrowed.set(port, next);
  return next;
}
