/**
 * Keeps the proxy's rules off the ports on which programs of this machine listen. Pure.
 *
 * A rule needs no socket, so the kernel refuses neither side, and the rule would win.
 */
import { portText, type BlockedPort } from '../../api/skein/blocked-ports.js';
import { ipFamilyOf, parseAddress, type IpAddress, type IpFamily } from '../../base/ip-address.js';
import { narrowed } from './claims.js';
import { serviceKeyOfPort, type Protocol, type ProxyState, type ServicePortState } from './model.js';

export interface Listener {
  /** As in `53/udp`. */
  readonly port: string;
  /** Undefined for all addresses. */
  readonly address: IpAddress | undefined;
  /** Undefined for both. */
  readonly family: IpFamily | undefined;
  readonly uid: number;
}

/** Reads the output of `ss -Hlntue`. */
export function parseListeners(text: string): Listener[] {
  return text.split('\n').flatMap((line) => {
    const [protocol = '', , , , local = ''] = line.split(/\s+/);
    const colon = local.lastIndexOf(':');
    const port = Number(local.slice(colon + 1));
    if (colon < 0 || !Number.isInteger(port)) return [];
    const [host = ''] = local.slice(0, colon).replace('[::ffff:', '').replace('[', '').split(/[\]%]/, 1);
    const address = parseAddress(host);
    return {
      port: portText({ port, protocol }),
      address: address === '0.0.0.0' || address === '::' ? undefined : address,
      family: address && ipFamilyOf(address),
      uid: Number(/ uid:(\d{1,10})/.exec(line)?.[1] ?? 0),
    };
  });
}

/** A port that a rule would take, at one address or at all of this machine. */
export interface Wish extends BlockedPort {
  readonly kind: 'Service' | 'Pod';
  readonly family: IpFamily;
  readonly address: IpAddress | undefined;
}

/** A program on all addresses does not claim a Service's own address, such as one of a pool. */
export function collides(listener: Listener, wish: Wish, isOfMachine: (ip: IpAddress) => boolean): boolean {
  if (listener.port !== portText(wish) || (listener.family ?? wish.family) !== wish.family) return false;
  if (wish.address === undefined) return true;
  return listener.address === undefined ? isOfMachine(wish.address) : listener.address === wish.address;
}

/** Keeps the ports and addresses that `mayHave` allows. A port that loses nothing stays the same object. */
export function restricted<T extends ProxyState>(state: T, mayHave: (wish: Wish) => boolean): T {
  const wishOf = (kind: Wish['kind'], owner: string, protocol: Protocol, ip: IpAddress) => ({
    kind,
    owner,
    protocol: protocol.toLowerCase(),
    family: ipFamilyOf(ip),
  });
  function restrict(service: ServicePortState): ServicePortState {
    const { port, nodePort, externalIps, loadBalancerIps } = service;
    if (nodePort + externalIps.length + loadBalancerIps.length === 0) return service;
    const wish = wishOf('Service', serviceKeyOfPort(service), service.protocol, service.clusterIp);
    const isKept = (address: IpAddress) => mayHave({ ...wish, port, address });
    const kept = {
      nodePort: nodePort > 0 && mayHave({ ...wish, port: nodePort, address: undefined }) ? nodePort : 0,
      externalIps: externalIps.filter(isKept),
      loadBalancerIps: loadBalancerIps.filter(isKept),
    };
    const isWhole =
      kept.nodePort === nodePort &&
      kept.externalIps.length + kept.loadBalancerIps.length === externalIps.length + loadBalancerIps.length;
    return isWhole ? service : narrowed(service, { ...service, ...kept });
  }
  return {
    ...state,
    services: state.services.map(restrict),
    hostPorts: state.hostPorts.filter(({ pod, protocol, podIp, hostPort, hostIp }) =>
      mayHave({ ...wishOf('Pod', pod, protocol, podIp), port: hostPort, address: hostIp || undefined }),
    ),
  };
}
