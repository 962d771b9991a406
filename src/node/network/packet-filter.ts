/**
 * What the pod network needs of iptables and, for IPv6, of ip6tables, and the transaction that leads there from what
 * `iptables-save` shows. Pure.
 *
 * Docker and firewalls refuse what they do not know. Traffic of pods is forwarded (FORWARD); what they ask of this
 * machine itself, DNS above all, is delivered (INPUT).
 */
import { AGENT_DNS_PORT, DNS_PORT } from '../../api/skein/dns-settings.js';
import {
  hostNetwork,
  parseAddress,
  prefixLength,
  requireNetwork,
  type IpAddress,
  type IpNetwork,
} from '../../base/ip-address.js';
import { ipt, iptablesComment, type Iptables } from '../../platform/host/network-languages.js';
import { PROBE_PORTS, TUNNEL_PREFIX, type NetworkSettings } from './model.js';

interface OwnChain {
  readonly table: 'filter' | 'nat' | 'mangle';
  readonly chain: string;
  /** The built-in chain that leads into it, unless one of ours does. */
  readonly hook?: string;
  /** The rules in the format of `iptables-save`, so that existing ones can be compared as text. */
  readonly rules: readonly Iptables[];
}

/** A node on this link: its own address, and that of its gateway in the pod network. */
export interface Neighbour {
  readonly address: IpAddress;
  readonly gateway: IpAddress;
}

export interface FilterSettings extends Pick<
  NetworkSettings,
  'clusterCidr' | 'bridge' | 'hostPorts' | 'unmasqueradedPorts' | 'agentPorts'
> {
  /** While there is a VXLAN device: the only addresses that may send to it. */
  readonly vxlan?: { readonly port: number; readonly nodes: readonly IpAddress[] } | undefined;
  /** While there is a tunnel: the nodes for which this one may relay into it. */
  readonly neighbours?: readonly Neighbour[] | undefined;
  /** Some route has a lower MTU than the pods. Only then do forwarded packets pass the mangle table. */
  readonly clampsPods?: boolean;
}

/** Fits a path MTU of 1280. */
const AGENT_MSS = 1240;
const LOCAL_NETWORKS = ['10.0.0.0/8', '127.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16'].map(requireNetwork);

/**
 * Between sites, a link may drop large packets without ICMP, and TCP then hangs after its handshake. Both directions
 * are clamped, so the rules of one machine also serve a machine that is only joining, or a witness.
 */
function agentMssChains(ports: readonly number[]): OwnChain[] {
  if (ports.length === 0) return [];
  const clamp = ipt`-p tcp -m multiport --ports ${ipt.list(ports, ',')} -m tcp --tcp-flags SYN,RST SYN -j TCPMSS --set-mss ${AGENT_MSS}`;
  const inbound = LOCAL_NETWORKS.map((network) => ipt`-A SKEIN-MSSIN -s ${network} -j RETURN`);
  const outbound = LOCAL_NETWORKS.map((network) => ipt`-A SKEIN-MSSOUT -d ${network} -j RETURN`);
  return [
    { table: 'mangle', chain: 'SKEIN-MSSIN', hook: 'INPUT', rules: [...inbound, ipt`-A SKEIN-MSSIN ${clamp}`] },
    { table: 'mangle', chain: 'SKEIN-MSSOUT', hook: 'OUTPUT', rules: [...outbound, ipt`-A SKEIN-MSSOUT ${clamp}`] },
  ];
}

function podMssChain(clusterCidr: IpNetwork): OwnChain {
  const clamp = ipt`-A SKEIN-MSS -d ${clusterCidr} -p tcp -m tcp --tcp-flags SYN,RST SYN -j TCPMSS --clamp-mss-to-pmtu`;
  return { table: 'mangle', chain: 'SKEIN-MSS', hook: 'FORWARD', rules: [clamp] };
}

const VXLAN_CHAINS = ['SKEIN-VXLANIN', 'SKEIN-VXLANOUT'] as const;

/** VXLAN has no authentication. Pods must not send to it either: masqueraded, they would pass for their node. */
function vxlanChains(nodes: readonly IpAddress[]): OwnChain[] {
  const hosts = [...new Set(nodes)].toSorted().map(hostNetwork);
  const fromNodes = hosts.map((host) => ipt`-A SKEIN-VXLANIN -s ${host} -j RETURN`);
  return [
    { table: 'filter', chain: VXLAN_CHAINS[0], rules: [...fromNodes, ipt`-A SKEIN-VXLANIN -j DROP`] },
    { table: 'filter', chain: VXLAN_CHAINS[1], rules: hosts.map((host) => ipt`-A SKEIN-VXLANOUT -d ${host} -j DROP`) },
  ];
}

/**
 * What a neighbour sends itself or masquerades has its address on the link, and the other end of a tunnel accepts only
 * addresses of the pod network. So its relay gives such a connection the source that it would have had in the
 * neighbour's own tunnel.
 */
const relayRule = ({ address, gateway }: Neighbour): Iptables =>
  ipt`-A SKEIN-POSTROUTING -s ${hostNetwork(address)} -o ${ipt.identifier(TUNNEL_PREFIX)}+ -j SNAT --to-source ${gateway}`;

/** Returns the neighbours that have a rule in the output of `iptables-save`. */
export function neighboursIn(saved: string): Neighbour[] {
  const rules = saved.matchAll(/^-A SKEIN-POSTROUTING -s ([\d.]+)\/32 -o \S+ -j SNAT --to-source ([\d.]+)$/gm);
  return [...rules].flatMap(([, from = '', to = '']) => {
    const [address, gateway] = [parseAddress(from), parseAddress(to)];
    return address && gateway ? [{ address, gateway }] : [];
  });
}

function chains(settings: FilterSettings, pods: string): readonly OwnChain[] {
  const [clusterCidr, podCidr] = [requireNetwork(settings.clusterCidr), requireNetwork(pods)];
  const bridge = ipt.identifier(settings.bridge);
  const asked = ipt.list([DNS_PORT, ...settings.hostPorts], ',');
  const note = iptablesComment('skein services for pods');
  const isIpv6 = podCidr.includes(':');
  const { vxlan } = settings;
  const probes = ipt`${PROBE_PORTS.direct}:${PROBE_PORTS.stream}`;
  return [
    ...(vxlan ? vxlanChains(vxlan.nodes) : []),
    {
      table: 'filter',
      chain: 'SKEIN-INPUT',
      hook: 'INPUT',
      rules: [
        ipt`-A SKEIN-INPUT -i ${bridge} -p udp -m udp --dport ${DNS_PORT} ${note} -j ACCEPT`,
        ipt`-A SKEIN-INPUT -i ${bridge} -p tcp -m multiport --dports ${asked} ${note} -j ACCEPT`,
        // Pods of nodes whose agent does not answer ask here.
        ...[ipt`udp`, ipt`tcp`].map(
          (protocol) =>
            ipt`-A SKEIN-INPUT -s ${clusterCidr} -p ${protocol} -m multiport --dports ${DNS_PORT},${AGENT_DNS_PORT} ${note} -j ACCEPT`,
        ),
        // Other nodes reach this one's servers through the tunnels.
        ipt`-A SKEIN-INPUT -i ${ipt.identifier(TUNNEL_PREFIX)}+ -p tcp -m multiport --dports ${asked} ${note} -j ACCEPT`,
        ...(isIpv6
          ? []
          : [
              ipt`-A SKEIN-INPUT -s ${clusterCidr} -p udp -m udp --dport ${probes} ${iptablesComment('skein probes')} -j ACCEPT`,
            ]),
        ...(vxlan ? [ipt`-A SKEIN-INPUT -p udp -m udp --dport ${vxlan.port} -j SKEIN-VXLANIN`] : []),
        // Pods find their gateway by ICMP (RFC 4861).
        ...(isIpv6 ? [ipt`-A SKEIN-INPUT -i ${bridge} -p ipv6-icmp ${note} -j ACCEPT`] : []),
      ],
    },
    {
      table: 'filter',
      chain: 'SKEIN-FORWARD',
      hook: 'FORWARD',
      rules: [
        ...(vxlan ? [ipt`-A SKEIN-FORWARD -i ${bridge} -p udp -m udp --dport ${vxlan.port} -j SKEIN-VXLANOUT`] : []),
        ipt`-A SKEIN-FORWARD -s ${clusterCidr} -m comment --comment "skein pods" -j ACCEPT`,
        ipt`-A SKEIN-FORWARD -d ${clusterCidr} -m comment --comment "skein pods" -j ACCEPT`,
      ],
    },
    {
      table: 'nat',
      chain: 'SKEIN-POSTROUTING',
      hook: 'POSTROUTING',
      rules: [
        ...(settings.neighbours ?? []).map(relayRule).toSorted(),
        ipt`-A SKEIN-POSTROUTING -d ${clusterCidr} -m comment --comment "pods reach pods without NAT" -j RETURN`,
        ipt`-A SKEIN-POSTROUTING -d ${isIpv6 ? ipt`ff00::/8` : ipt`224.0.0.0/4`} -m comment --comment "no NAT for multicast" -j RETURN`,
        ...(settings.unmasqueradedPorts ?? []).map(
          (port) =>
            ipt`-A SKEIN-POSTROUTING -s ${podCidr} -p tcp -m tcp --dport ${port} -m comment --comment "pods do not pass for nodes" -j RETURN`,
        ),
        ipt`-A SKEIN-POSTROUTING -s ${podCidr} -m comment --comment "pods leaving the cluster" -j MASQUERADE --random-fully`,
      ],
    },
    ...(settings.clampsPods ? [podMssChain(clusterCidr)] : []),
    ...(isIpv6 ? [] : agentMssChains(settings.agentPorts ?? [])),
  ];
}

/** Who may send packets that are addressed to pods and cluster IPs, in one address family. */
export interface Senders {
  /** The ranges of pods and Services. */
  readonly ranges: readonly IpNetwork[];
  readonly gateway: IpAddress;
  /** Devices that only this machine, its containers and other nodes send on. */
  readonly devices: readonly string[];
  /** Sources that are admitted on any device. */
  readonly sources: readonly IpNetwork[];
}

/**
 * A machine on the same link can send this one packets for any address. They are dropped before Services are
 * translated, so published ports and the replies to masqueraded connections, which name this machine, are not affected.
 */
export function planSenders({ ranges, gateway, devices, sources }: Senders, saved: string): string {
  const admit = (match: Iptables) => ipt`-A SKEIN-SENDERS ${match} -j RETURN`;
  const senders = [
    ...devices.map((device) => admit(ipt`-i ${ipt.identifier(device)}`)),
    admit(ipt`-i ${ipt.identifier(TUNNEL_PREFIX)}+`),
    ...[...new Set(sources)].toSorted().map((source) => admit(ipt`-s ${source}`)),
    // A machine whose own network collides with a range must stay reachable.
    admit(ipt`! -d ${hostNetwork(gateway)} -m addrtype --dst-type LOCAL`),
    ipt`-A SKEIN-SENDERS -j DROP`,
  ];
  const inbound = ranges.map((range) => ipt`-A SKEIN-PREROUTING -d ${range} -j SKEIN-SENDERS`);
  // A rule for every source is listed without its match, so it would never compare as equal.
  const isOpen = sources.some((source) => prefixLength(source) === 0);
  const own: OwnChain[] = [
    { table: 'mangle', chain: 'SKEIN-SENDERS', rules: isOpen ? [ipt`-A SKEIN-SENDERS -j RETURN`] : senders },
    { table: 'mangle', chain: 'SKEIN-PREROUTING', hook: 'PREROUTING', rules: inbound },
  ];
  const there = section(saved.split('\n'), 'mangle');
  return transaction('mangle', changesOf(own, there));
}

export function planIptables(
  settings: FilterSettings,
  podCidr: string,
  saved: string,
  tables: readonly OwnChain['table'][] = ['filter', 'nat'],
): string {
  const lines = saved.split('\n');
  let text = '';
  for (const table of tables) {
    const there = section(lines, table);
    const own = chains(settings, podCidr).filter((one) => one.table === table);
    const parts = changesOf(own, there);
    const unused = settings.vxlan
      ? []
      : VXLAN_CHAINS.filter((chain) => there.some((line) => line.startsWith(`:${chain} `)));
    parts.push(...unused.map((chain) => ({ declared: `:${chain} - [0:0]`, rules: [`-X ${chain}`] })));
    text += transaction(table, parts);
  }
  return text;
}

interface ChainChange {
  readonly declared: string;
  readonly rules: readonly string[];
}

const changesOf = (own: readonly OwnChain[], there: readonly string[]): ChainChange[] =>
  own.map((one) => planChain(one, there)).filter(({ rules }) => rules.length > 0);

function transaction(table: OwnChain['table'], parts: readonly ChainChange[]): string {
  if (parts.length === 0) return '';
  const all = [parts.map(({ declared }) => declared), parts.flatMap(({ rules }) => rules)].flat();
  return [`*${table}`, ...all, 'COMMIT', ''].join('\n');
}

function planChain({ chain, hook, rules }: OwnChain, there: readonly string[]) {
  const jump = `-A ${hook} -m comment --comment "skein network" -j ${chain}`;
  const inHook = there.filter((line) => line.startsWith(`-A ${hook} `));
  const present = there.filter((line) => line.startsWith(`-A ${chain} `));
  const others = inHook.filter((line) => line !== jump);
  // Behind the proxy's own jumps: its REJECT rules for Services without endpoints come before our ACCEPT.
  const position = others.findLastIndex((line) => / -j KUBE-/.test(line)) + 1;
  const placed = hook === undefined || (inHook.indexOf(jump) >= position && inHook.length === others.length + 1);
  const declared = `:${chain} - [0:0]`;
  if (placed && present.join('\n') === rules.join('\n')) return { declared, rules: [] };
  const surplus = placed ? [] : inHook.filter((line) => line === jump).map((line) => line.replace('-A', '-D'));
  const insert = placed ? [] : [jump.replace(`-A ${hook}`, `-I ${hook} ${position + 1}`)];
  return { declared, rules: [...rules, ...surplus, ...insert] };
}

function section(lines: readonly string[], table: string): readonly string[] {
  const begin = lines.indexOf(`*${table}`);
  return begin < 0 ? [] : lines.slice(begin + 1, lines.indexOf('COMMIT', begin));
}

/** The transaction that removes our chains, given what `iptables-save` shows. */
export function planIptablesRemoval(saved: string): string {
  const lines = saved.split('\n');
  let text = '';
  for (const table of ['filter', 'nat', 'mangle']) {
    const there = section(lines, table);
    const own = there.flatMap((line) => /^:(SKEIN-[A-Z]+) /.exec(line)?.[1] ?? []);
    if (own.length === 0) continue;
    const jumps = there
      .filter((line) => !line.startsWith('-A SKEIN-') && own.some((chain) => line.endsWith(` -j ${chain}`)))
      .map((line) => line.replace('-A', '-D'));
    const declared = own.map((chain) => `:${chain} - [0:0]`);
    text += [`*${table}`, ...declared, ...jumps, ...own.map((chain) => `-X ${chain}`), 'COMMIT', ''].join('\n');
  }
  return text;
}
