/** DNS providers are Secrets of the type `skein.dev/dns-provider` in `kube-system`, one for each zone. Pure. */
import { isHttpsUrl } from '../platform/net/https-fetch.js';
import { isPort, parseAddress, quoted, type IpAddress } from '../base/ip-address.js';
import { errorText } from '../base/log.js';
import type { Stored } from '../api/object.js';
import type { Secret } from '../api/types/core-v1.js';

const SECRET_TYPE = 'skein.dev/dns-provider';
const NAMESPACE = 'kube-system';
const CLOUDFLARE_API = 'https://api.cloudflare.com/client/v4';
const DEFAULT_TTL_S = { rfc2136: 10, cloudflare: 60 } as const;
const PURPOSES = ['certificates', 'records'] as const;
const TSIG_HASHES = ['sha256', 'sha384', 'sha512'] as const;
const COMMON_KEYS = ['provider', 'zone', 'namespaces', 'domains', 'use', 'ttl', 'addresses', 'nameServers'];
const OWN_KEYS = {
  rfc2136: ['server', 'tsigKeyName', 'tsigSecret', 'tsigAlgorithm'],
  cloudflare: ['apiToken', 'url', 'ca'],
} as const;

export type Purpose = (typeof PURPOSES)[number];

export interface ServerAddress {
  readonly host: string;
  readonly port: number;
}

export interface TsigKey {
  readonly name: string;
  readonly hash: (typeof TSIG_HASHES)[number];
  readonly secret: Buffer;
}

export interface Rfc2136Access {
  readonly provider: 'rfc2136';
  readonly server: ServerAddress;
  readonly key: TsigKey;
}

export interface CloudflareAccess {
  readonly provider: 'cloudflare';
  readonly url: string;
  readonly token: string;
  readonly ca: string | undefined;
}

export interface DnsProvider {
  readonly secret: Stored<Secret>;
  readonly zone: string;
  /** The names that may be changed, with their subdomains. */
  readonly domains: readonly string[];
  /** The namespaces whose hosts may be changed; `*` means all namespaces. */
  readonly namespaces: readonly string[];
  readonly purposes: readonly Purpose[];
  readonly ttlSeconds: number;
  /** What address records point to instead of the addresses of the nodes. */
  readonly addresses: readonly IpAddress[];
  /** Where to check that a record is published instead of the zone's NS records. */
  readonly nameServers: readonly ServerAddress[];
  readonly access: Rfc2136Access | CloudflareAccess;
}

export interface DnsProviders {
  readonly valid: readonly DnsProvider[];
  readonly problems: readonly { readonly object: Secret; readonly message: string }[];
}

export const isProviderSecret = (secret: Secret) =>
  secret.type === SECRET_TYPE && secret.metadata.namespace === NAMESPACE;

export function readProviders(secrets: readonly Stored<Secret>[]): DnsProviders {
  const valid: DnsProvider[] = [];
  const problems: { object: Secret; message: string }[] = [];
  for (const secret of secrets.filter(isProviderSecret)) {
    try {
      valid.push(readProvider(secret));
    } catch (error) {
      problems.push({ object: secret, message: `Secret ${NAMESPACE}/${secret.metadata.name}: ${errorText(error)}` });
    }
  }
  return { valid, problems };
}

/** The provider with the longest zone that lets this namespace use this host. */
export function providerFor(
  providers: readonly DnsProvider[],
  purpose: Purpose,
  namespace: string,
  host: string,
): DnsProvider | undefined {
  const nameOf = (provider: DnsProvider) => provider.secret.metadata.name;
  return providers
    .filter(({ purposes }) => purposes.includes(purpose))
    .filter(({ namespaces }) => namespaces.includes('*') || namespaces.includes(namespace))
    .filter(({ domains }) => domains.some((domain) => isWithin(host, domain)))
    .toSorted((a, b) => b.zone.length - a.zone.length || (nameOf(a) < nameOf(b) ? -1 : 1))[0];
}

export const isWithin = (name: string, domain: string) => name === domain || name.endsWith(`.${domain}`);

export const isDnsName = (name: string) =>
  name.length <= 253 && name.split('.').every((label) => /^[\w-]{1,63}$/.test(label));

type Values = ReadonlyMap<string, string>;

function readProvider(secret: Stored<Secret>): DnsProvider {
  const values: Values = new Map(
    Object.entries(secret.data ?? {}).map(([key, value]) => [key, Buffer.from(value, 'base64').toString().trim()]),
  );
  const provider = oneOf('provider', required(values, 'provider'), ['rfc2136', 'cloudflare']);
  // A misspelled `domains` would open the whole zone.
  for (const key of values.keys()) oneOf('a key', key, [...COMMON_KEYS, ...OWN_KEYS[provider]]);
  const zone = dnsName('zone', required(values, 'zone'));
  const domains = listOf(values.get('domains') ?? zone).map((domain) => dnsName('domains', domain));
  const outside = domains.find((domain) => !isWithin(domain, zone));
  if (outside !== undefined) throw new Error(`domains: ${outside} is not in the zone ${zone}`);
  const ttl = values.get('ttl') ?? String(DEFAULT_TTL_S[provider]);
  if (!/^[1-9]\d{0,4}$/.test(ttl)) throw new Error('ttl must be a number of seconds from 1 to 99999');
  if (provider === 'cloudflare' && ttl !== '1' && (Number(ttl) < 30 || Number(ttl) > 86_400))
    throw new Error('ttl at Cloudflare must be from 60 (30 in Enterprise zones) to 86400, or 1 for automatic');
  return {
    secret,
    zone,
    domains,
    namespaces: listOf(required(values, 'namespaces')),
    purposes: listOf(values.get('use') ?? PURPOSES.join(',')).map((purpose) => oneOf('use', purpose, PURPOSES)),
    ttlSeconds: Number(ttl),
    addresses: listOf(values.get('addresses') ?? '').map(ipAddress),
    nameServers: listOf(values.get('nameServers') ?? '').map((server) => serverAddress('nameServers', server)),
    access: provider === 'rfc2136' ? rfc2136Access(values) : cloudflareAccess(values),
  };
}

function rfc2136Access(values: Values): Rfc2136Access {
  const secret = required(values, 'tsigSecret');
  if (!/^[A-Za-z0-9+/]+={0,2}$/.test(secret)) throw new Error('tsigSecret must be base64, as in the key file');
  const algorithm = values.get('tsigAlgorithm')?.toLowerCase() ?? 'hmac-sha256';
  const hash = TSIG_HASHES.find((one) => algorithm === `hmac-${one}`);
  if (!hash) throw new Error('tsigAlgorithm must be hmac-sha256, hmac-sha384 or hmac-sha512');
  return {
    provider: 'rfc2136',
    server: serverAddress('server', required(values, 'server')),
    key: { name: dnsName('tsigKeyName', required(values, 'tsigKeyName')), hash, secret: Buffer.from(secret, 'base64') },
  };
}

function cloudflareAccess(values: Values): CloudflareAccess {
  const url = values.get('url') ?? CLOUDFLARE_API;
  if (!isHttpsUrl(url)) throw new Error('url must be an https URL');
  const token = required(values, 'apiToken');
  if (!/^[!-~]+$/.test(token)) throw new Error('apiToken has characters that no token has');
  return { provider: 'cloudflare', url: url.replace(/\/$/, ''), token, ca: values.get('ca') };
}

function required(values: Values, key: string): string {
  const value = values.get(key);
  if (!value) throw new Error(`${key} is missing`);
  return value;
}

function oneOf<const T extends string>(key: string, value: string, allowed: readonly T[]): T {
  const found = allowed.find((one) => one === value);
  if (found === undefined) throw new Error(`${key} must be one of ${allowed.join(', ')}, not ${quoted(value)}`);
  return found;
}

const listOf = (text: string) => text.split(/[\s,]/).filter(Boolean);

function dnsName(key: string, text: string): string {
  const name = text.toLowerCase().replace(/\.$/, '');
  if (!isDnsName(name)) throw new Error(`${key}: ${quoted(text)} is not a DNS name`);
  return name;
}

function ipAddress(text: string): IpAddress {
  const address = parseAddress(text);
  if (!address) throw new Error(`addresses: ${quoted(text)} is not an IP address`);
  return address;
}

function serverAddress(key: string, text: string): ServerAddress {
  const bare = parseAddress(text);
  if (bare) return { host: bare, port: 53 };
  const [, ipv6, name, port = '53'] = /^(?:\[([\da-fA-F:]+)\]|([^:[\]]+))(?::(\d+))?$/.exec(text) ?? [];
  const host = parseAddress(ipv6) ?? (name !== undefined && isDnsName(name) ? name : undefined);
  if (host === undefined || !isPort(Number(port))) throw new Error(`${key}: ${quoted(text)} is not HOST or HOST:PORT`);
  return { host, port: Number(port) };
}
