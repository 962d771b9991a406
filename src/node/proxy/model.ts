/**
 * From Services, EndpointSlices and Pods to what a proxier needs: one {@link ServicePortState} per Service port with
 * its endpoints already chosen by the traffic policies. Pure.
 *
 * Every value is parsed here, whatever the API has checked: stores hold objects from before a rule. What does not parse
 * is left out and reported.
 */
import { isKubeDns } from '../../api/skein/dns-settings.js';
import {
  ipFamilyOf,
  isPort,
  parseAddress,
  parseNetwork,
  quoted,
  specialRangeOf,
  type IpAddress,
  type IpFamily,
  type IpNetwork,
} from '../../base/ip-address.js';
import { ALL_PORTS, LOCALHOST_PORTS, PUBLISHED_PORTS } from '../../api/skein/docker-annotations.js';
import { keyOf } from '../../api/object.js';
import { sourceRangesOf } from '../../api/source-ranges.js';
import type { EndpointSlice } from '../../api/types/discovery-v1.js';
import type { Pod, Service, ServicePort } from '../../api/types/core-v1.js';
import {
  candidatesOf,
  choose,
  chooseAny,
  isNodeLoopback,
  nearest,
  type Candidate,
  type EndpointState,
  type Report,
} from './endpoints.js';
import { SERVED_BY_AGENTS } from './agent-heartbeat.js';

export type { EndpointState };
export type Protocol = 'TCP' | 'UDP' | 'SCTP';

/** The object that a rule is written for. */
export type Owner = `${'Service' | 'Pod'} ${string}`;

export interface ServicePortState {
  /** `namespace/name:port`, or `namespace/name` for a port without a name. */
  readonly name: string;
  readonly protocol: Protocol;
  readonly clusterIp: IpAddress;
  /**
   * {@link ANY_PORT} for the ports that the Service does not list; its endpoints have it too, and UDP then stands for
   * all but TCP.
   */
  readonly port: number;
  /** 0 without. */
  readonly nodePort: number;
  readonly externalIps: readonly IpAddress[];
  readonly loadBalancerIps: readonly IpAddress[];
  readonly sourceRanges: readonly IpNetwork[];
  /** Stickiness in seconds; 0 for none. */
  readonly affinitySeconds: number;
  readonly externalLocal: boolean;
  readonly internalLocal: boolean;
  /** Endpoints of the Cluster policy: the nearest ones where they have hints. */
  readonly cluster: readonly EndpointState[];
  /** Endpoints of the Local policy: those on this node. Empty unless a policy is Local. */
  readonly local: readonly EndpointState[];
  /** The Service has usable endpoints somewhere, whatever the policy. */
  readonly anyEndpoint: boolean;
  /** Where the local endpoint is this node's agent: agents elsewhere, for while it does not answer. */
  readonly fallbacks?: readonly EndpointState[];
  /** The endpoint that is this node's DNS server, which listens on another port than it publishes. */
  readonly ownDns?: EndpointState;
  /** The one of `cluster` that is this node's agent. It gets every connection while it answers, and none otherwise. */
  readonly ownAgent?: EndpointState;
  /** The Service asks for this port at 127.0.0.1, and has an endpoint on this node. */
  readonly isOnLocalhost?: true;
  /** The load balancer has addresses, but this node is outside the scope of its ports. */
  readonly isElsewhere?: true;
}

export interface HostPortState {
  readonly pod: string;
  readonly podIp: IpAddress;
  readonly protocol: Protocol;
  /** Empty for all addresses of the node. */
  readonly hostIp: IpAddress | '';
  readonly hostPort: number;
  readonly containerPort: number;
}

/** The `healthCheckNodePort` of a Service. */
export interface HealthCheck {
  /** `namespace/name` */
  readonly service: string;
  readonly port: number;
  /** Ready endpoints on this node. */
  readonly localEndpoints: number;
}

export interface ProxyState {
  readonly services: readonly ServicePortState[];
  readonly hostPorts: readonly HostPortState[];
  readonly healthChecks?: readonly HealthCheck[];
  /** The range of this node's pods, once it is known. */
  readonly podRange?: IpNetwork | undefined;
}

export const ANY_PORT = 0;

const MANAGED_BY = 'endpointslice.kubernetes.io/managed-by';
const FALLBACKS = 3;
const SERVICE_PROXY_NAME = 'service.kubernetes.io/service-proxy-name';
const HEADLESS = 'service.kubernetes.io/headless';
const DEFAULT_AFFINITY_SECONDS = 10_800;
const MAX_AFFINITY_SECONDS = 86_400;
/**
 * Rules grow with a Service's ports times its addresses, source ranges and endpoints; an object of a few kilobytes can
 * ask for millions.
 */
export const MAX_SERVICE_SIZE = 100_000;

const ignore: Report = () => undefined;
const isProtocol = (text: string): text is Protocol => text === 'TCP' || text === 'UDP' || text === 'SCTP';
const isForProxy = ({ metadata: { labels } }: Service | EndpointSlice) =>
  labels?.[SERVICE_PROXY_NAME] === undefined && labels?.[HEADLESS] === undefined;

export const serviceKeyOfPort = ({ name }: ServicePortState): string => name.split(':', 1)[0] ?? name;

/** The distinct addresses of one family. */
function addressesOf(
  texts: readonly (string | undefined)[],
  family: IpFamily,
  what: string,
  report: Report,
): IpAddress[] {
  const found = new Set<IpAddress>();
  for (const text of texts) {
    const ip = parseAddress(text);
    if (ip === undefined && text) report(`the ${what} ${quoted(text)} is not a valid IP address and is ignored`);
    if (ip !== undefined && ipFamilyOf(ip) === family) found.add(ip);
  }
  return [...found];
}

function clusterIpOf(service: Service, family: IpFamily, report: Report): IpAddress | undefined {
  const { clusterIP, clusterIPs = [], type } = service.spec ?? {};
  if (!clusterIP || clusterIP === 'None' || type === 'ExternalName' || !isForProxy(service)) return undefined;
  return addressesOf([...clusterIPs, clusterIP], family, 'cluster IP', report)[0];
}

/**
 * False for headless and ExternalName Services, those without an address of that family, and those another proxy
 * serves.
 */
export const isProxied = (service: Service, family: IpFamily = 'IPv4'): boolean =>
  clusterIpOf(service, family, ignore) !== undefined;

/** An invalid source range never opens a load balancer: without a valid one its addresses are not served. */
function loadBalancerOf(
  service: Service,
  family: IpFamily,
  report: Report,
): Pick<ServicePortState, 'loadBalancerIps' | 'sourceRanges'> {
  if (service.spec?.type !== 'LoadBalancer') return { loadBalancerIps: [], sourceRanges: [] };
  const texts = sourceRangesOf(service);
  const parsed = texts.map(parseNetwork);
  const invalid = parsed.indexOf(undefined);
  if (invalid >= 0) report(`the source range ${quoted(texts[invalid])} is not a valid CIDR and admits no client`);
  const sourceRanges = parsed.flatMap((range) => (range && ipFamilyOf(range) === family ? [range] : []));
  if (invalid >= 0 && sourceRanges.length === 0) return { loadBalancerIps: [], sourceRanges };
  // ipMode Proxy: the load balancer must see the traffic, so nodes do not short-cut it.
  const ips = (service.status?.loadBalancer?.ingress ?? []).flatMap(({ ip, ipMode }) =>
    ipMode === 'Proxy' ? [] : [ip],
  );
  return { loadBalancerIps: addressesOf(ips, family, 'load balancer IP', report), sourceRanges };
}

function affinitySecondsOf({ spec }: Service, report: Report): number {
  if (spec?.sessionAffinity !== 'ClientIP') return 0;
  const seconds = spec.sessionAffinityConfig?.clientIP?.timeoutSeconds ?? DEFAULT_AFFINITY_SECONDS;
  if (Number.isInteger(seconds) && seconds > 0 && seconds <= MAX_AFFINITY_SECONDS) return seconds;
  report(`the session affinity timeout ${quoted(seconds)} is invalid; the default is used`);
  return DEFAULT_AFFINITY_SECONDS;
}

function usablePorts({ spec }: Service, report: Report): ServicePort[] {
  const seen = new Set<string>();
  return (spec?.ports ?? []).filter(({ name = '', protocol = 'TCP', port, nodePort }) => {
    const key = `${protocol} ${name}`;
    const usable = isProtocol(protocol) && isPort(port) && (!nodePort || isPort(nodePort)) && !seen.has(key);
    if (usable) seen.add(key);
    else report(`the port ${quoted(`${port}/${protocol}`)} is invalid and is ignored`);
    return usable;
  });
}

/** What the rules of a Service grow with. */
export interface ServiceDimensions {
  readonly ports: number;
  /** The number of the Service's cluster IP, external IPs and load balancer IPs. */
  readonly addresses: number;
  readonly sourceRanges: number;
  readonly endpoints: number;
}

export const sizeOf = ({ ports, addresses, sourceRanges, endpoints }: ServiceDimensions): number =>
  ports * (addresses + sourceRanges + endpoints);

/**
 * Takes time linear in the size of the Service and in the number of its slices. A Service that is not proxied has no
 * ports.
 */
export function dimensionsOf(service: Service, slices: readonly EndpointSlice[], family: IpFamily): ServiceDimensions {
  const externalIps = addressesOf(service.spec?.externalIPs ?? [], family, 'external IP', ignore);
  const { loadBalancerIps, sourceRanges } = loadBalancerOf(service, family, ignore);
  return {
    ports: isProxied(service, family) ? usablePorts(service, ignore).length : 0,
    addresses: 1 + externalIps.length + loadBalancerIps.length,
    sourceRanges: sourceRanges.length,
    endpoints: slices
      .filter((slice) => slice.addressType === family && isForProxy(slice))
      .reduce((sum, slice) => sum + (slice.endpoints?.length || 1), 0),
  };
}

/** All ports of one Service in one address family, in the order of its spec; empty when it is not proxied. */
export function servicePorts(
  service: Service,
  allSlices: readonly EndpointSlice[],
  nodeName: string,
  family: IpFamily = 'IPv4',
  report: Report = ignore,
  zone?: string,
): readonly ServicePortState[] {
  const clusterIp = clusterIpOf(service, family, report);
  if (clusterIp === undefined) return [];
  const spec = service.spec ?? {};
  const slices = allSlices.filter((slice) => slice.addressType === family && isForProxy(slice));
  const external = spec.type === 'NodePort' || spec.type === 'LoadBalancer';
  const name = keyOf(service);
  const internalLocal = spec.internalTrafficPolicy === 'Local';
  const externalLocal = (external || (spec.externalIPs ?? []).length > 0) && spec.externalTrafficPolicy === 'Local';
  const isPublished = service.metadata.annotations?.[PUBLISHED_PORTS] === 'true';
  const wantsLocalhost = isPublished && service.metadata.annotations?.[LOCALHOST_PORTS] === 'true';
  const byAgents = internalLocal && slices.some(isOfAgent);
  const externalIps = addressesOf(spec.externalIPs ?? [], family, 'external IP', report);
  const { loadBalancerIps, sourceRanges } = loadBalancerOf(service, family, report);
  const affinitySeconds = affinitySecondsOf(service, report);
  const ports = usablePorts(service, report);
  if (sizeOf(dimensionsOf(service, slices, family)) > MAX_SERVICE_SIZE) {
    report(
      `the Service is not served: its ports times its addresses, source ranges and endpoints exceed ${MAX_SERVICE_SIZE}`,
    );
    return [];
  }
  const candidatesFor = (port: ServicePort) =>
    candidatesOf(port, slices, nodeName, family, report).filter(({ ip }) => {
      if (isNodeLoopback(ip)) report(`the endpoint ${ip} is a loopback address and is ignored`);
      return !isNodeLoopback(ip);
    });
  const listed = ports.map((port): ServicePortState => {
    const candidates = candidatesFor(port);
    const cluster = isPublished ? chooseAny(candidates) : choose(nearest(candidates, nodeName, zone));
    const here = candidates.filter((endpoint) => endpoint.local);
    const local =
      internalLocal || externalLocal ? choose(here) : isPublished ? cluster.filter((endpoint) => endpoint.local) : [];
    const ownDns = isKubeDns(service.metadata)
      ? candidatesOf(port, slices.filter(isOfAgent), nodeName, family, report).find((endpoint) => endpoint.local)
      : undefined;
    return {
      name: port.name ? `${name}:${port.name}` : name,
      protocol: port.protocol ?? 'TCP',
      clusterIp,
      port: port.port,
      nodePort: external ? port.nodePort || 0 : 0,
      externalIps,
      loadBalancerIps,
      sourceRanges,
      affinitySeconds,
      externalLocal: externalLocal || (isPublished && !internalLocal && local.length > 0),
      internalLocal,
      cluster,
      local,
      anyEndpoint: cluster.length > 0 || local.length > 0,
      ...(wantsLocalhost && local.length > 0 ? { isOnLocalhost: true } : {}),
      ...(ownDns ? { ownDns } : {}),
      ...(byAgents && local.length > 0 && cluster.length > local.length ? { fallbacks: neighbours(cluster) } : {}),
    };
  });
  const [first] = ports;
  if (!first || internalLocal || service.metadata.annotations?.[ALL_PORTS] !== 'true') return listed;
  return [...listed, ...otherPorts(name, clusterIp, candidatesFor(first))];
}

const isOfAgent = ({ metadata }: EndpointSlice) => metadata.labels?.[MANAGED_BY] === SERVED_BY_AGENTS;

/**
 * The rules for unlisted ports follow those of the listed ports, so they also take what these cannot serve while no pod
 * is ready.
 */
function otherPorts(service: string, clusterIp: IpAddress, candidates: readonly Candidate[]): ServicePortState[] {
  const chosen = chooseAny(candidates);
  const cluster = [...new Map(chosen.map(({ ip, local }) => [ip, { ip, port: ANY_PORT, local }])).values()];
  return (['TCP', 'UDP'] as const).map((protocol) => ({
    // No port's name has a dot.
    name: `${service}:any.port`,
    protocol,
    clusterIp,
    port: ANY_PORT,
    nodePort: 0,
    externalIps: [],
    loadBalancerIps: [],
    sourceRanges: [],
    affinitySeconds: 0,
    externalLocal: false,
    internalLocal: false,
    cluster,
    local: [],
    anyEndpoint: cluster.length > 0,
  }));
}

/** Terminating endpoints do not count, so that a load balancer stops sending while they still serve. */
export function healthCheckOf(
  service: Service,
  slices: readonly EndpointSlice[],
  nodeName: string,
  family: IpFamily,
): HealthCheck | undefined {
  const { type, externalTrafficPolicy, healthCheckNodePort: port } = service.spec ?? {};
  if (type !== 'LoadBalancer' || externalTrafficPolicy !== 'Local' || !isPort(port)) return undefined;
  const ready = slices
    .filter((slice) => slice.addressType === family && isForProxy(slice))
    .flatMap(({ endpoints }) => endpoints ?? [])
    .filter((endpoint) => endpoint.nodeName === nodeName && endpoint.conditions?.ready !== false)
    .flatMap(({ addresses }) => parseAddress(addresses?.[0]) ?? []);
  return { service: keyOf(service), port, localEndpoints: new Set(ready).size };
}

/** The next few endpoints after this node's, so that every node is the fallback for equally many others. */
function neighbours(cluster: readonly EndpointState[]): EndpointState[] {
  const here = cluster.findIndex(({ local }) => local);
  return [...cluster.slice(here + 1), ...cluster.slice(0, here)].filter(({ local }) => !local).slice(0, FALLBACKS);
}

/** Pods use the API of their own machine, so that the loss of another machine breaks none of their watches. */
export function withOwnApi(port: ServicePortState, isOwn: (ip: IpAddress) => boolean): ServicePortState {
  if (serviceKeyOfPort(port) !== 'default/kubernetes' || port.cluster.length < 2) return port;
  const [ownAgent, another] = port.cluster.filter(({ ip }) => isOwn(ip));
  // Agents that share an address cannot be told apart.
  return ownAgent && !another ? { ...port, ownAgent } : port;
}

/** Where others reach this machine, and the address that it has itself: two where one is mapped to the other (NAT). */
export interface MappedAddress {
  readonly current: string;
  readonly own: string;
}

/** What is sent to this machine's mapped address arrives at its own. */
export function atOwnAddress(port: ServicePortState, place: MappedAddress): ServicePortState {
  const [current, own] = [parseAddress(place.current), parseAddress(place.own)];
  if (!current || !own || current === own) return port;
  const also = (ips: readonly IpAddress[]) => (ips.includes(current) && !ips.includes(own) ? [...ips, own] : ips);
  return { ...port, externalIps: also(port.externalIps), loadBalancerIps: also(port.loadBalancerIps) };
}

/**
 * Leaves out this machine's addresses unless it `opens` the port. A machine at another site may have the same address
 * as one that does. While the scope is undecided, only what names its addresses is served.
 */
export function withinScope(
  port: ServicePortState,
  opens: boolean | undefined,
  isOwn: (ip: IpAddress) => boolean,
): ServicePortState {
  if (opens !== false) return opens ? port : { ...port, nodePort: 0 };
  return {
    ...port,
    nodePort: 0,
    externalIps: port.externalIps.filter((ip) => !isOwn(ip)),
    loadBalancerIps: port.loadBalancerIps.filter((ip) => !isOwn(ip)),
    ...(port.loadBalancerIps.length > 0 && { isElsewhere: true }),
  };
}

/**
 * Where requests for a port may go, wherever it is: ready endpoints, else those that serve while they end. By IPv4
 * where they have it.
 */
export function usableEndpoints(
  port: ServicePort,
  slices: readonly EndpointSlice[],
  nodeName: string,
): readonly EndpointState[] {
  const found = choose(candidatesOf(port, slices, nodeName, 'IPv4'));
  return found.length > 0 ? found : choose(candidatesOf(port, slices, nodeName, 'IPv6'));
}

/** Host ports of a pod on this node; none for host-network pods and pods that ended or have no address yet. */
export function hostPorts(pod: Pod, family: IpFamily = 'IPv4', report: Report = ignore): readonly HostPortState[] {
  const { phase, podIP, podIPs = [] } = pod.status ?? {};
  if (pod.spec?.hostNetwork || phase === 'Succeeded' || phase === 'Failed') return [];
  const ports = [
    ...(pod.spec?.initContainers ?? []).filter((container) => container.restartPolicy === 'Always'),
    ...(pod.spec?.containers ?? []),
  ].flatMap((container) => (container.ports ?? []).filter(({ hostPort }) => hostPort));
  if (ports.length === 0) return [];
  const [podIp] = addressesOf([podIP, ...podIPs.map(({ ip }) => ip)], family, 'pod IP', report);
  if (!podIp) return [];
  return ports.flatMap(({ hostPort, containerPort, protocol = 'TCP', hostIP }): HostPortState[] => {
    const ip = hostIP ? parseAddress(hostIP) : '';
    if (!isPort(hostPort) || !isPort(containerPort) || !isProtocol(protocol) || ip === undefined) {
      report(`the host port ${quoted(`${hostIP ?? ''}:${hostPort}/${protocol}`)} is invalid and is ignored`);
      return [];
    }
    if (ip !== '' && ipFamilyOf(ip) !== family) return [];
    const hostIp = ip === '' || specialRangeOf(ip) === 'unspecified' ? '' : ip;
    return [{ pod: keyOf(pod), podIp, protocol, hostIp, hostPort, containerPort }];
  });
}
