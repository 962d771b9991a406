/** What a pod sees of names: its hostname, `/etc/hosts` and resolver settings, as the kubelet makes them. */
import { parseAddress, quoted } from '../../base/ip-address.js';
import { hostsEntry, isNameserver, isResolverOption, isResolverWord } from '../../platform/host/resolver-files.js';
import type { Stored } from '../../api/object.js';
import { annotatedList, dnsAliasesOf, MAX_DNS_ALIASES, NODE_ALIASES } from '../../api/skein/docker-annotations.js';
import type { Pod } from '../../api/types/core-v1.js';

export interface DnsSettings {
  readonly servers: readonly string[];
  readonly searches: readonly string[];
  readonly options: readonly string[];
}

export interface ClusterDns {
  /** Addresses of the cluster's DNS service. */
  readonly servers: readonly string[];
  /** `cluster.local` */
  readonly domain: string;
}

/** resolv.conf(5) as the kernel's resolver and Kubernetes limit it. */
const MAX_SERVERS = 3;
const MAX_SEARCHES = 32;
const MAX_HOSTNAME = 63;
/** uname(2) */
const MAX_KERNEL_HOSTNAME = 64;

export function hostnameOf(pod: Stored<Pod>, nodeName: string): string {
  if (pod.spec?.hostNetwork) return nodeName;
  if (pod.spec?.hostnameOverride) return pod.spec.hostnameOverride;
  return (pod.spec?.hostname ?? pod.metadata.name).slice(0, MAX_HOSTNAME).replace(/(?<![-.])[-.]+$/, '');
}

export function domainOf(pod: Pod, clusterDomain: string): string {
  const subdomain = pod.spec?.subdomain;
  return subdomain && !pod.spec?.hostnameOverride ? `${subdomain}.${pod.metadata.namespace}.svc.${clusterDomain}` : '';
}

/**
 * What hostname(1) prints: with `setHostnameAsFQDN`, the fully qualified name. Throws if the kernel could not hold it.
 */
export function kernelHostnameOf(pod: Stored<Pod>, nodeName: string, clusterDomain: string): string {
  const hostname = hostnameOf(pod, nodeName);
  const domain = domainOf(pod, clusterDomain);
  if (pod.spec?.setHostnameAsFQDN !== true || pod.spec.hostNetwork || domain === '') return hostname;
  const name = `${hostname}.${domain}`;
  if (name.length <= MAX_KERNEL_HOSTNAME) return name;
  throw new Error(
    `failed to construct FQDN from pod hostname and cluster domain, FQDN ${name} is too long ` +
      `(${MAX_KERNEL_HOSTNAME} is the max characters allowed)`,
  );
}

export function dnsOf(pod: Stored<Pod>, cluster: ClusterDns, host: DnsSettings): DnsSettings {
  const policy = pod.spec?.dnsPolicy ?? 'ClusterFirst';
  const namespace = pod.metadata.namespace;
  const clustered = policy === 'ClusterFirstWithHostNet' || (policy === 'ClusterFirst' && !pod.spec?.hostNetwork);
  const base: DnsSettings =
    policy === 'None'
      ? { servers: [], searches: [], options: [] }
      : clustered && cluster.servers.length > 0
        ? {
            servers: cluster.servers,
            searches: [`${namespace}.svc.${cluster.domain}`, `svc.${cluster.domain}`, cluster.domain, ...host.searches],
            options: ['ndots:5'],
          }
        : host;
  const { nameservers = [], searches = [], options = [] } = pod.spec?.dnsConfig ?? {};
  const named = new Map(base.options.map((option) => [option.split(':')[0] ?? option, option]));
  for (const { name = '', value } of options) named.set(name, value ? `${name}:${value}` : name);
  return {
    servers: [...new Set([...base.servers, ...nameservers])].slice(0, MAX_SERVERS),
    searches: [...new Set([...base.searches, ...searches])].slice(0, MAX_SEARCHES),
    options: [...named.values()],
  };
}

/** The first of a pod's values that its hosts file or resolv.conf leaves out, as a sentence. */
export function nameSettingsProblem({ spec }: Pod): string | undefined {
  const { nameservers = [], searches = [], options = [] } = spec?.dnsConfig ?? {};
  const aliases = spec?.hostAliases ?? [];
  const [invalid] = [
    ...aliases.map(({ ip }) => ip).filter((ip) => parseAddress(ip) === undefined),
    ...[...aliases.flatMap(({ hostnames = [] }) => hostnames), ...searches].filter((name) => !isResolverWord(name)),
    ...nameservers.filter((server) => !isNameserver(server)),
    ...options.map(({ name = '', value = '' }) => name + value).filter((option) => !isResolverOption(option)),
  ];
  return invalid === undefined ? undefined : `${quoted(invalid)} in hostAliases or dnsConfig is invalid and is ignored`;
}

export function hostsFile(
  pod: Pod,
  ips: readonly string[],
  hostname: string,
  domain: string,
  nodeHosts: string,
  nodeAddress?: string,
): string {
  const names = [...(domain ? [`${hostname}.${domain}`] : []), hostname, ...dnsAliasesOf(pod.metadata)];
  const lines = pod.spec?.hostNetwork
    ? ['# Kubernetes-managed hosts file (host network).', nodeHosts.trimEnd()]
    : [
        '# Kubernetes-managed hosts file.',
        '127.0.0.1\tlocalhost',
        '::1\tlocalhost ip6-localhost ip6-loopback',
        'fe00::0\tip6-localnet',
        'fe00::0\tip6-mcastprefix',
        'fe00::1\tip6-allnodes',
        'fe00::2\tip6-allrouters',
        ...ips.flatMap((ip) => hostsEntry(ip, names)),
      ];
  const ofNode = annotatedList(pod.metadata, NODE_ALIASES).slice(0, MAX_DNS_ALIASES);
  const node = nodeAddress !== undefined && ofNode.length > 0 ? [{ ip: nodeAddress, hostnames: ofNode }] : [];
  const aliases = [...(pod.spec?.hostAliases ?? []), ...node];
  if (aliases.length > 0) {
    lines.push('', '# Entries added by HostAliases.');
    for (const { ip, hostnames = [] } of aliases) lines.push(...hostsEntry(ip, hostnames));
  }
  return `${lines.join('\n')}\n`;
}
