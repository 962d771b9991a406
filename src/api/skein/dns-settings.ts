/**
 * The settings of cluster DNS, in the ConfigMap `kube-system/kube-dns`. `stubDomains` and `upstreamNameservers` have
 * the format of Kubernetes' kube-dns. Pure.
 */
import { isPort, parseAddress, quoted } from '../../base/ip-address.js';
import { isRecord } from '../../base/is-record.js';
import { dns1123Subdomain } from '../names.js';
import type { DeepReadonly } from '../object.js';
import type { ConfigMap } from '../types/core-v1.js';

/** The name of the ConfigMap, and of the Service. */
export const KUBE_DNS = Object.freeze({ namespace: 'kube-system', name: 'kube-dns' });
export const DNS_PORT = 53;
/** Where the agent listens if the proxy redirects port 53 to it, so that the machine's own port 53 stays free. */
export const AGENT_DNS_PORT = 10_053;

const MAX_SERVERS = 3;
const MAX_NAMES = 1_000;

export interface Nameserver {
  readonly ip: string;
  readonly port: number;
}

export interface DnsSettings {
  /** Empty for the machine's resolvers. */
  readonly upstreams: readonly Nameserver[];
  readonly stubDomains: ReadonlyMap<string, readonly Nameserver[]>;
  /** From a name or `*.DOMAIN` to another name or an address. */
  readonly rewrites: ReadonlyMap<string, string>;
  /** What was left out, and why. */
  readonly problems: readonly string[];
}

export const isKubeDns = ({ namespace, name }: { namespace?: string; name?: string }): boolean =>
  namespace === KUBE_DNS.namespace && name === KUBE_DNS.name;

function nameOf(value: unknown): string {
  const name = typeof value === 'string' ? value.toLowerCase().replace(/\.$/, '') : '';
  if (dns1123Subdomain(name).length > 0 || name.split('.').some((label) => label.length > 63))
    throw new SyntaxError(`${quoted(name)} is not a DNS name`);
  return name;
}

function serverOf(value: unknown): Nameserver {
  const text = typeof value === 'string' ? value : '';
  const [, six, four, port = DNS_PORT] = /^(?:\[([^\]]+)\]|([\d.]+)):(\d{1,5})$/.exec(text) ?? [];
  const ip = parseAddress(six ?? four ?? text);
  if (ip === undefined || !isPort(Number(port))) throw new SyntaxError(`${quoted(text)} is not IP or IP:PORT`);
  return { ip, port: Number(port) };
}

function serversOf(value: unknown): Nameserver[] {
  if (Array.isArray(value) && value.length > 0 && value.length <= MAX_SERVERS) return value.map(serverOf);
  throw new SyntaxError(`expected a list of 1 to ${MAX_SERVERS} servers`);
}

function entriesOf(value: unknown): [string, unknown][] {
  if (isRecord(value) && Object.keys(value).length <= MAX_NAMES) return Object.entries(value);
  throw new SyntaxError(`expected an object with at most ${MAX_NAMES} names`);
}

/** A faulty entry is left out, and the others apply. */
export function parseDnsSettings(data: Readonly<Record<string, string>> = {}): DnsSettings {
  const problems: string[] = [];
  const attempt = <T>(place: string, read: () => T[]): T[] => {
    try {
      return read();
    } catch (error) {
      problems.push(`${place} is ignored: ${(error as Error).message}`);
      return [];
    }
  };
  const field = <T>(key: string, read: (value: unknown) => T[]) =>
    attempt(`data.${key}`, () => (data[key] === undefined ? [] : read(JSON.parse(data[key]))));
  const table = <T>(key: string, read: (name: string, value: unknown) => [string, T]) =>
    new Map(
      field(key, entriesOf).flatMap(([name, value]) =>
        attempt(`data.${key}[${quoted(name)}]`, () => [read(name, value)]),
      ),
    );
  return {
    upstreams: field('upstreamNameservers', serversOf),
    stubDomains: table('stubDomains', (name, servers) => [nameOf(name), serversOf(servers)]),
    rewrites: table('rewrites', (name, target) => [
      name.startsWith('*.') ? `*.${nameOf(name.slice(2))}` : nameOf(name),
      parseAddress(target as string) ?? nameOf(target),
    ]),
    problems,
  };
}

/** The name and the domains above it, the longest first. */
function* domainsOf(name: string): Generator<string> {
  for (let rest = name.toLowerCase(); rest; rest = rest.slice(rest.indexOf('.') + 1 || rest.length)) yield rest;
}

/** The servers for a name outside the cluster; none for the machine's resolvers. */
export function serversFor(name: string, { stubDomains, upstreams }: DnsSettings): readonly Nameserver[] {
  for (const domain of domainsOf(name)) {
    const servers = stubDomains.get(domain);
    if (servers) return servers;
  }
  return upstreams;
}

export function rewriteOf(name: string, { rewrites }: DnsSettings): string | undefined {
  for (const domain of domainsOf(name)) {
    const target = rewrites.get(domain.length === name.length ? domain : `*.${domain}`);
    // A wildcard often covers its own target.
    if (target !== undefined) return target === name.toLowerCase() ? undefined : target;
  }
  return undefined;
}

export function dnsWarnings({ metadata, data }: DeepReadonly<ConfigMap>): readonly string[] {
  if (isKubeDns(metadata)) return parseDnsSettings(data).problems.slice(0, 10);
  if (metadata.namespace !== KUBE_DNS.namespace || !['coredns', 'coredns-custom'].includes(metadata.name ?? ''))
    return [];
  return [
    "skein's cluster DNS reads no Corefile: set stubDomains, upstreamNameservers or rewrites in the ConfigMap kube-system/kube-dns",
  ];
}
