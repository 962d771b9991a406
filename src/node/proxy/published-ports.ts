/** The ports at which the proxy's rules take connections from other machines. Pure. */
import { specialRangeOf } from '../../base/ip-address.js';
import type { PublishedPort } from '../firewall/policy.js';
import { serviceKeyOfPort, type ProxyState } from './model.js';

/** A load balancer's port counts before it has an address, so that `skein up` can warn when its pods are ready. */
export function publishedPorts(state: ProxyState, loadBalancers: ReadonlySet<string>): PublishedPort[] {
  const ports: PublishedPort[] = [];
  for (const service of state.services) {
    const { port, nodePort, externalIps, loadBalancerIps } = service;
    const [owner, protocol] = [serviceKeyOfPort(service), service.protocol.toLowerCase()];
    if (service.isElsewhere) continue;
    if (externalIps.length + loadBalancerIps.length > 0 || (port > 0 && loadBalancers.has(owner)))
      ports.push({ owner, protocol, port, addresses: [...externalIps, ...loadBalancerIps] });
    if (nodePort > 0) ports.push({ owner, protocol, port: nodePort, isIncidental: loadBalancers.has(owner) });
  }
  for (const { pod, protocol, hostIp, hostPort } of state.hostPorts) {
    if (hostIp !== '' && specialRangeOf(hostIp) === 'loopback') continue;
    ports.push({
      owner: pod,
      protocol: protocol.toLowerCase(),
      port: hostPort,
      ...(hostIp && { addresses: [hostIp] }),
    });
  }
  return ports;
}
