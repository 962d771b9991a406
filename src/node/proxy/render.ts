/**
 * The iptables rules for Services and host ports, in kube-proxy's chains. Pure.
 *
 * ```
 * PREROUTING, OUTPUT -> KUBE-SERVICES -> KUBE-SVC-x (cluster IP)   -> KUBE-SEP-x -> DNAT
 *                                     -> KUBE-EXT-x (external, LB) -> KUBE-SVC-x or KUBE-SVL-x (policy Local)
 *                                     -> KUBE-NODEPORTS            -> KUBE-EXT-x
 *                    -> KUBE-HOSTPORTS -> DNAT
 * POSTROUTING        -> KUBE-POSTROUTING: masquerade what KUBE-MARK-MASQ marked -> KUBE-STRANGERS
 * filter: INPUT, FORWARD, OUTPUT -> KUBE-PROXY-FIREWALL, KUBE-SERVICES, KUBE-EXTERNAL-SERVICES; FORWARD -> KUBE-FORWARD
 * ```
 *
 * A Service port's own chains are a {@link Block}.
 */
import { createHash } from 'node:crypto';
import { AGENT_DNS_PORT } from '../../api/skein/dns-settings.js';
import { hostNetwork, ipFamilyOf, requireNetwork, specialRangeOf, type IpAddress } from '../../base/ip-address.js';
import { atOnce, type Steps } from '../../base/steps.js';
import { ipt, iptablesComment as comment, type Iptables } from '../../platform/host/network-languages.js';
import {
  ANY_PORT,
  type EndpointState,
  type HostPortState,
  type Protocol,
  type ProxyState,
  type ServicePortState,
} from './model.js';
import { WHILE_AGENT_ALIVE } from './agent-heartbeat.js';
import { strangerRules } from './strangers.js';

export interface RenderOptions {
  /** The range of all pods; traffic to a cluster IP from elsewhere is masqueraded. If it is empty, none is. */
  readonly clusterCidr: string;
  /** The bit of the packet mark that asks for masquerading; 0x4000 is kube-proxy's. */
  readonly masqueradeMark: number;
  /** Masquerade all traffic to cluster IPs. */
  readonly masqueradeAll: boolean;
  /** NodePorts answer on 127.0.0.1 too (needs `route_localnet`). */
  readonly localhostNodePorts: boolean;
  /** Whether to render for ip6tables, where NodePorts never answer on loopback. IPv4 by default. */
  readonly ipv6?: boolean;
  /** The kernel knows whether this node's agent answers ({@link WHILE_AGENT_ALIVE}). */
  readonly fallbacks?: boolean;
}

/** The nat chains of one Service port: chain name to its rules. */
export type Block = ReadonlyMap<string, readonly Iptables[]>;

/** The rules of one Service port in each of the common chains. */
type Share = Readonly<Record<'services' | 'nodePorts' | 'refused' | 'refusedExternal' | 'firewall', Iptables[]>>;

/** Blocks are rendered when they are written, and not kept: as text, an endpoint takes over a kilobyte. */
export interface Rules {
  /** The Service ports by name and protocol. */
  readonly ports: ReadonlyMap<string, ServicePortState>;
  readonly options: RenderOptions;
  readonly shares: ReadonlyMap<ServicePortState, Share>;
  /** Common chains, by table. */
  readonly nat: ReadonlyMap<string, readonly Iptables[]>;
  readonly filter: ReadonlyMap<string, readonly Iptables[]>;
}

/** Chain names are at most 28 characters: a prefix and 16 of the hash, as kube-proxy makes them. */
export function chainName(prefix: string, ...parts: string[]): Iptables {
  const digest = createHash('sha256').update(parts.join('')).digest();
  return ipt.identifier(prefix + base32(digest, 0) + base32(digest, 5));
}

const BASE32 = 'ABCDEFGHIJKLMNOPQRSTUVWXYZ234567';

/** Eight characters for five bytes. */
function base32(bytes: Buffer, offset: number): string {
  const value = bytes.readUIntBE(offset, 5);
  let text = '';
  for (let shift = 35; shift >= 0; shift -= 5) text += BASE32[Math.floor(value / 2 ** shift) % 32];
  return text;
}

const portKey = ({ name, protocol }: ServicePortState) => `${name}/${protocol.toLowerCase()}`;
const PROTOCOLS: Readonly<Record<Protocol, Iptables>> = { TCP: ipt`tcp`, UDP: ipt`udp`, SCTP: ipt`sctp` };
const NOTHING = ipt``;
const socket = (ip: IpAddress, port: number) => (ipFamilyOf(ip) === 'IPv6' ? ipt`[${ip}]:${port}` : ipt`${ip}:${port}`);
const anyPort = (protocol: Protocol) => (protocol === 'TCP' ? ipt`-p tcp` : ipt`! -p tcp`);
const match = (protocol: Protocol, port: number) =>
  port === ANY_PORT ? anyPort(protocol) : ipt`-m ${PROTOCOLS[protocol]} -p ${PROTOCOLS[protocol]} --dport ${port}`;

interface ChainNames {
  readonly service: Iptables;
  readonly local: Iptables;
  readonly external: Iptables;
  readonly firewall: Iptables;
  endpoint(at: EndpointState): Iptables;
}

/** Hashing takes most of the time of a small change among many Services, and a port that stays is the same object. */
const namesOf = new WeakMap<ServicePortState, ChainNames>();

function names(port: ServicePortState): ChainNames {
  const known = namesOf.get(port);
  if (known) return known;
  const protocol = port.protocol.toLowerCase();
  const made = {
    service: chainName('KUBE-SVC-', port.name, protocol),
    local: chainName('KUBE-SVL-', port.name, protocol),
    external: chainName('KUBE-EXT-', port.name, protocol),
    firewall: chainName('KUBE-FW-', port.name, protocol),
    endpoint: (at: EndpointState) => chainName('KUBE-SEP-', port.name, protocol, `${at.ip}:${at.port}`),
  };
  namesOf.set(port, made);
  return made;
}

/**
 * All rules of a state. What a port adds to the common chains is taken from `before` if the port is the same object.
 */
export function* ruleSteps(state: ProxyState, options: RenderOptions, before?: Rules): Steps<Rules> {
  const shares = new Map<ServicePortState, Share>();
  for (const port of state.services) {
    const known = before?.shares.get(port);
    shares.set(port, known ?? shareOf(port));
    if (!known) yield;
  }
  const hostPorts: Iptables[] = [];
  for (const port of state.hostPorts) {
    hostPorts.push(...hostPortRules(port, options));
    yield;
  }
  return {
    ports: portsByKey(state),
    options,
    shares,
    ...renderCommon(state, [...shares.values()], hostPorts, options),
  };
}

export const renderRules = (state: ProxyState, options: RenderOptions): Rules => atOnce(ruleSteps(state, options));

/** The chains of one Service port; empty when nothing can answer. */
export function renderBlock(port: ServicePortState, options: RenderOptions): Block {
  const block = new Map<string, Iptables[]>();
  if (!port.anyEndpoint) return block;
  const chain = names(port);
  const external = hasExternal(port);
  if (usesClusterChain(port)) {
    const rules: Iptables[] = [];
    if (options.masqueradeAll) {
      rules.push(ipt`${clusterIpComment(port)} ${destination(port, port.clusterIp)} -j KUBE-MARK-MASQ`);
    } else if (options.clusterCidr) {
      rules.push(
        ipt`${clusterIpComment(port)} ${destination(port, port.clusterIp)} ! -s ${requireNetwork(options.clusterCidr)} -j KUBE-MARK-MASQ`,
      );
    }
    const own = options.fallbacks ? port.ownAgent : undefined;
    if (own) rules.push(lead(port, own, WHILE_AGENT_ALIVE));
    const others = own ? port.cluster.filter(({ ip }) => ip !== own.ip) : port.cluster;
    block.set(chain.service, [...rules, ...spread(port, others)]);
  }
  const fallbacks = options.fallbacks ? (port.fallbacks ?? []) : [];
  if (usesLocalChain(port)) {
    block.set(
      chain.local,
      fallbacks.length === 0
        ? spread(port, port.local)
        : [...port.local.map((at) => lead(port, at, WHILE_AGENT_ALIVE)), ...spread(port, fallbacks)],
    );
  }
  if (external) block.set(chain.external, externalRules(port, options));
  if (port.sourceRanges.length > 0 && port.loadBalancerIps.length > 0) {
    const note = comment(`${port.name} loadbalancer IP`);
    const rules = port.sourceRanges.map((range) => ipt`${note} -s ${range} -j ${chain.external}`);
    // A node that asks its own load balancer IP is seen with that IP as source, which no range would hold.
    for (const ip of port.loadBalancerIps) rules.push(ipt`${note} -s ${hostNetwork(ip)} -j ${chain.external}`);
    rules.push(ipt`${comment(`other traffic to ${port.name} will be dropped by KUBE-PROXY-FIREWALL`)}`);
    block.set(chain.firewall, rules);
  }
  for (const endpoint of [...usedEndpoints(port), ...fallbacks]) {
    block.set(chain.endpoint(endpoint), endpointRules(port, endpoint));
  }
  return block;
}

const hasExternal = (port: ServicePortState): boolean =>
  port.nodePort > 0 || port.externalIps.length > 0 || port.loadBalancerIps.length > 0;

const usesClusterChain = (port: ServicePortState): boolean =>
  port.cluster.length > 0 && (!port.internalLocal || hasExternal(port));

const usesLocalChain = (port: ServicePortState): boolean =>
  port.local.length > 0 && (port.internalLocal || (port.externalLocal && hasExternal(port)));

function usedEndpoints(port: ServicePortState): readonly EndpointState[] {
  const used = new Map<string, EndpointState>();
  if (usesClusterChain(port)) for (const at of port.cluster) used.set(`${at.ip}:${at.port}`, at);
  if (usesLocalChain(port)) for (const at of port.local) used.set(`${at.ip}:${at.port}`, at);
  return [...used.values()];
}

const clusterIpComment = (port: ServicePortState) => comment(`${port.name} cluster IP`);
const destination = (port: ServicePortState, ip: IpAddress) =>
  ipt`${match(port.protocol, port.port)} -d ${hostNetwork(ip)}`;

function externalRules(port: ServicePortState, options: RenderOptions): Iptables[] {
  const chain = names(port);
  const rules: Iptables[] = [];
  if (!port.externalLocal) {
    rules.push(ipt`${comment(`masquerade traffic for ${port.name} external destinations`)} -j KUBE-MARK-MASQ`);
    rules.push(ipt`-j ${chain.service}`);
    return rules;
  }
  // Policy Local is for traffic from outside. From pods and from this node every endpoint will do, as for a cluster IP.
  if (port.cluster.length > 0) {
    if (options.clusterCidr) {
      rules.push(
        ipt`${comment(`pod traffic for ${port.name} external destinations`)} -s ${requireNetwork(options.clusterCidr)} -j ${chain.service}`,
      );
    }
    const local = ipt`-m addrtype --src-type LOCAL`;
    rules.push(
      ipt`${comment(`masquerade LOCAL traffic for ${port.name} external destinations`)} ${local} -j KUBE-MARK-MASQ`,
    );
    rules.push(
      ipt`${comment(`route LOCAL traffic for ${port.name} external destinations`)} ${local} -j ${chain.service}`,
    );
  }
  if (port.local.length > 0) rules.push(ipt`-j ${chain.local}`);
  return rules;
}

const lead = (port: ServicePortState, at: EndpointState, condition: Iptables): Iptables =>
  ipt`${comment(`${port.name} -> ${at.ip}:${at.port}`)} ${condition} -j ${names(port).endpoint(at)}`;

/** Affinity first, then an even spread: the n-th rule of m is taken with probability 1/(m-n). */
function spread(port: ServicePortState, endpoints: readonly EndpointState[]): Iptables[] {
  const chain = names(port);
  const rules: Iptables[] = [];
  if (port.affinitySeconds > 0) {
    for (const at of endpoints) {
      const sep = chain.endpoint(at);
      rules.push(
        ipt`${comment(`${port.name} -> ${at.ip}:${at.port}`)} -m recent --name ${sep} --rcheck --seconds ${port.affinitySeconds} --reap -j ${sep}`,
      );
    }
  }
  endpoints.forEach((at, i) => {
    const left = endpoints.length - i;
    const chance =
      left > 1 ? ipt` -m statistic --mode random --probability ${ipt.identifier((1 / left).toFixed(10))}` : NOTHING;
    rules.push(ipt`${comment(`${port.name} -> ${at.ip}:${at.port}`)}${chance} -j ${chain.endpoint(at)}`);
  });
  return rules;
}

function endpointRules(port: ServicePortState, at: EndpointState): Iptables[] {
  const protocol = PROTOCOLS[port.protocol];
  const note = comment(port.name);
  const recent = port.affinitySeconds > 0 ? ipt` -m recent --name ${names(port).endpoint(at)} --set` : NOTHING;
  const target = at.ip === port.ownDns?.ip ? AGENT_DNS_PORT : at.port;
  return [
    // Hairpin: a pod that reaches itself must see another source than its own.
    ipt`${note} -s ${hostNetwork(at.ip)} -j KUBE-MARK-MASQ`,
    at.port === ANY_PORT
      ? ipt`${note} -j DNAT --to-destination ${at.ip}`
      : ipt`${note}${recent} -m ${protocol} -p ${protocol} -j DNAT --to-destination ${socket(at.ip, target)}`,
  ];
}

interface Common {
  readonly nat: Map<string, Iptables[]>;
  readonly filter: Map<string, Iptables[]>;
}

function shareOf(port: ServicePortState): Share {
  const share: Share = { services: [], nodePorts: [], refused: [], refusedExternal: [], firewall: [] };
  renderClusterIp(port, share.services, share.refused);
  if (port.ownDns) {
    // For the queries of other nodes. It comes before host ports, which match every address of the machine.
    const { ip } = port.ownDns;
    share.services.push(
      ipt`${comment(`${port.name} of this node`)} ${match(port.protocol, port.ownDns.port)} -d ${hostNetwork(ip)} -j DNAT --to-destination ${socket(ip, AGENT_DNS_PORT)}`,
    );
  }
  renderExternal(port, share.services, share.nodePorts, share.refusedExternal, share.firewall);
  return share;
}

function renderCommon(
  state: ProxyState,
  shares: readonly Share[],
  hostPorts: Iptables[],
  options: RenderOptions,
): Common {
  const mark = ipt.identifier(`0x${options.masqueradeMark.toString(16)}`);
  const all = (chain: keyof Share) => shares.flatMap((share) => share[chain]);
  const services = all('services');
  const refusedExternal = all('refusedExternal');
  for (const { service, port } of state.healthChecks ?? []) {
    const note = comment(`${service} health check node port`);
    refusedExternal.push(ipt`${note} -m addrtype --dst-type LOCAL ${match('TCP', port)} -j ACCEPT`);
  }
  const notLocalhost = options.ipv6
    ? ipt` ! -d ::1/128`
    : options.localhostNodePorts
      ? NOTHING
      : ipt` ! -d 127.0.0.0/8`;
  services.push(
    ipt`${comment('kubernetes service nodeports; NOTE: this must be the last rule in this chain')} -m addrtype --dst-type LOCAL${notLocalhost} -j KUBE-NODEPORTS`,
  );
  const { podRange } = state;
  const strangers = podRange && options.clusterCidr && strangerRules(requireNetwork(options.clusterCidr), podRange);
  const nat = new Map([
    ['KUBE-SERVICES', services],
    ['KUBE-NODEPORTS', all('nodePorts')],
    ['KUBE-HOSTPORTS', hostPorts],
    ['KUBE-MARK-MASQ', [ipt`-j MARK --or-mark ${mark}`]],
    [
      'KUBE-POSTROUTING',
      [
        ...(strangers ? [strangers.arriving] : []),
        ipt`-m mark ! --mark ${mark}/${mark} -j RETURN`,
        ipt`-j MARK --xor-mark ${mark}`,
        ...(strangers ? [strangers.forwarded] : []),
        ipt`${comment('kubernetes service traffic requiring SNAT')} -j MASQUERADE --random-fully`,
      ],
    ],
  ]);
  if (strangers) nat.set('KUBE-STRANGERS', strangers.chain);
  const filter = new Map([
    ['KUBE-SERVICES', all('refused')],
    ['KUBE-EXTERNAL-SERVICES', refusedExternal],
    ['KUBE-PROXY-FIREWALL', all('firewall')],
    ['KUBE-FORWARD', forwardRules(mark)],
    [
      'KUBE-FIREWALL',
      options.localhostNodePorts && !options.ipv6
        ? [
            // With route_localnet on, neighbours could otherwise reach what listens on loopback only (CVE-2020-8558).
            ipt`${comment('block incoming localnet connections')} ! -s 127.0.0.0/8 -d 127.0.0.0/8 -m conntrack ! --ctstate RELATED,ESTABLISHED,DNAT -j DROP`,
          ]
        : [],
    ],
  ]);
  return { nat, filter };
}

function forwardRules(mark: Iptables): Iptables[] {
  return [
    ipt`-m conntrack --ctstate INVALID -j DROP`,
    ipt`${comment('kubernetes forwarding rules')} -m mark --mark ${mark}/${mark} -j ACCEPT`,
    ipt`${comment('kubernetes forwarding conntrack rule')} -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT`,
    ipt`${comment('skein host ports')} -m conntrack --ctstate DNAT -j ACCEPT`,
  ];
}

/**
 * The kernel soon limits "unreachable" messages to one a second per client, and other connections wait for a retry;
 * resets are not limited.
 */
const refusal = ({ protocol }: ServicePortState) =>
  protocol === 'TCP' ? ipt`-j REJECT --reject-with tcp-reset` : ipt`-j REJECT`;

function renderClusterIp(port: ServicePortState, services: Iptables[], refused: Iptables[]): void {
  const chain = names(port);
  const usable = port.internalLocal ? port.local : port.cluster;
  if (usable.length > 0) {
    const target = port.internalLocal ? chain.local : chain.service;
    services.push(ipt`${clusterIpComment(port)} ${destination(port, port.clusterIp)} -j ${target}`);
    return;
  }
  // Nobody at all: refuse. Endpoints, but none here under policy Local: drop, so that clients try again.
  const [text, verdict] = port.anyEndpoint
    ? ['has no local endpoints', ipt`-j DROP`]
    : ['has no endpoints', refusal(port)];
  refused.push(ipt`${comment(`${port.name} ${text}`)} ${destination(port, port.clusterIp)} ${verdict}`);
}

function renderExternal(
  port: ServicePortState,
  services: Iptables[],
  nodePorts: Iptables[],
  refused: Iptables[],
  firewall: Iptables[],
): void {
  const chain = names(port);
  const dropped = port.externalLocal && port.anyEndpoint && port.local.length === 0;
  const [text, verdict] = dropped ? ['has no local endpoints', ipt`-j DROP`] : ['has no endpoints', refusal(port)];
  for (const [ips, label, guarded] of [
    [port.externalIps, 'external IP', false],
    [port.loadBalancerIps, 'loadbalancer IP', port.sourceRanges.length > 0],
  ] as const) {
    for (const ip of ips) {
      const to = destination(port, ip);
      if (port.anyEndpoint) {
        services.push(ipt`${comment(`${port.name} ${label}`)} ${to} -j ${guarded ? chain.firewall : chain.external}`);
        if (guarded)
          firewall.push(ipt`${comment(`${port.name} traffic not accepted by ${chain.firewall}`)} ${to} -j DROP`);
      }
      if (!port.anyEndpoint || dropped) refused.push(ipt`${comment(`${port.name} ${text}`)} ${to} ${verdict}`);
    }
  }
  if (port.nodePort === 0) return;
  const at = match(port.protocol, port.nodePort);
  if (port.anyEndpoint) nodePorts.push(ipt`${comment(port.name)} ${at} -j ${chain.external}`);
  if (!port.anyEndpoint || dropped) {
    refused.push(ipt`${comment(`${port.name} ${text}`)} -m addrtype --dst-type LOCAL ${at} ${verdict}`);
  }
}

/** Works like the `portmap` CNI plugin: DNAT, and masquerade for the pod itself and for this node's loopback. */
function hostPortRules(port: HostPortState, options: RenderOptions): Iptables[] {
  const note = comment(`${port.pod} hostport ${port.hostPort}`);
  const to = ipt`${match(port.protocol, port.hostPort)}${port.hostIp ? ipt` -d ${hostNetwork(port.hostIp)}` : NOTHING}`;
  // With route_localnet on, a neighbour can send packets to 127.0.0.1 too.
  const isLoopback = port.hostIp !== '' && specialRangeOf(port.hostIp) === 'loopback';
  const from = isLoopback ? ipt` -m addrtype --src-type LOCAL` : NOTHING;
  return [
    ipt`${note} ${to} -s ${hostNetwork(port.podIp)} -j KUBE-MARK-MASQ`,
    ...(options.localhostNodePorts && !options.ipv6 ? [ipt`${note} ${to} -s 127.0.0.1/32 -j KUBE-MARK-MASQ`] : []),
    ipt`${note} ${to}${from} -j DNAT --to-destination ${socket(port.podIp, port.containerPort)}`,
  ];
}

export function portsByKey(state: ProxyState): ReadonlyMap<string, ServicePortState> {
  return new Map(state.services.map((port) => [portKey(port), port]));
}
