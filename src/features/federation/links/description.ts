/** The description that a cluster sends to a linked one, and the validation of all its fields. Pure. */
import { X509Certificate } from 'node:crypto';
import { badRequest } from '../../../api/errors.js';
import { dns1123Label, dns1123Subdomain } from '../../../api/names.js';
import { isRecord } from '../../../base/is-record.js';
import { parseHostPort } from '../../../p2p/libp2p/address.js';
import type { Grants } from './link.js';
import { plainText } from './messages.js';

export const MAX_LINKS = 16;
export const MAX_NAMESPACES = 1000;
export const MAX_ADDRESSES = 32;
const MAX_PEERS = 256;
const MAX_AUTHORITIES = 4;
const MAX_BUNDLE_LENGTH = 8 * 1024;
const PEM_END = '-----END CERTIFICATE-----';

export interface Description extends Grants {
  readonly clusterId: string;
  readonly kind: 'cluster' | 'witness';
  /** PEM: its CA, or two during a key rotation. */
  readonly ca: string;
  /** `host:port` of its API. */
  readonly addresses: readonly string[];
  readonly peers: readonly string[];
  readonly version: string;
}

export const isLabel = (value: unknown): value is string =>
  typeof value === 'string' && dns1123Label(value).length === 0;

export const isNodeName = (value: unknown): value is string =>
  typeof value === 'string' && dns1123Subdomain(value).length === 0;

/** The system's namespaces hold the links themselves, and the cluster's other credentials. */
const isGrantable = (value: unknown): value is string => isLabel(value) && !value.startsWith('kube-');

export function isAddress(value: unknown): value is string {
  const target = typeof value === 'string' && value.length <= 260 ? parseHostPort(value) : undefined;
  return target !== undefined && target.port > 0 && /^[-a-z0-9.:]+$/i.test(target.host);
}

/** The valid items of a list, each once. */
export const validItems = (value: unknown, isValid: (item: unknown) => item is string, max: number): string[] =>
  Array.isArray(value) ? [...new Set(value.slice(0, max).filter(isValid))] : [];

/** Leaves out what cannot be granted. */
export const grantsIn = ({ offered, accepted }: Readonly<Record<string, unknown>>): Grants => ({
  offered: validItems(offered, isGrantable, MAX_NAMESPACES).sort(),
  accepted: validItems(accepted, isGrantable, MAX_NAMESPACES).sort(),
});

/** An administrator's list of namespaces. Throws a 400. */
export function requireNamespaces(value: unknown = []): string[] {
  if (!Array.isArray(value)) throw badRequest('namespaces must be a list');
  if (value.length > MAX_NAMESPACES) throw badRequest(`a link can have at most ${MAX_NAMESPACES} namespaces`);
  for (const name of value) {
    if (!isLabel(name)) throw badRequest(`"${plainText(name, 80)}" is not the name of a namespace`);
    if (name.startsWith('kube-')) throw badRequest(`the system namespace ${name} cannot be offered or accepted`);
  }
  return validItems(value, isGrantable, MAX_NAMESPACES).sort();
}

/** Empty unless the bundle consists of a few CA certificates. */
export function authoritiesIn(bundle: unknown): X509Certificate[] {
  if (typeof bundle !== 'string' || bundle.length > MAX_BUNDLE_LENGTH) return [];
  const parts = bundle.split(PEM_END).slice(0, -1);
  if (parts.length > MAX_AUTHORITIES) return [];
  try {
    const certificates = parts.map((part) => new X509Certificate(part.trimStart() + PEM_END));
    return certificates.every(({ ca }) => ca) ? certificates : [];
  } catch {
    return [];
  }
}

/** Undefined when the cluster's id or CA is unusable. */
export function parseDescription(value: unknown): Description | undefined {
  if (!isRecord(value)) return undefined;
  const { clusterId, kind, ca, addresses, peers, version } = value;
  const authorities = authoritiesIn(ca);
  if (!isLabel(clusterId) || authorities.length === 0) return undefined;
  return {
    clusterId,
    kind: kind === 'witness' ? 'witness' : 'cluster',
    ca: authorities
      .map((certificate) => certificate.toString())
      .sort()
      .join(''),
    addresses: validItems(addresses, isAddress, MAX_ADDRESSES),
    peers: validItems(peers, isNodeName, MAX_PEERS).sort(),
    version: plainText(version, 64),
    ...grantsIn(value),
  };
}

/**
 * What is known after `heard`. Earlier addresses stay while there is room: a peer that is down now may be the only one
 * later.
 */
export function updatedDescription(known: Description, heard: Description): Description {
  const hasNew = heard.addresses.some((address) => !known.addresses.includes(address));
  const addresses = hasNew
    ? [...new Set([...heard.addresses, ...known.addresses])].slice(0, MAX_ADDRESSES)
    : known.addresses;
  return { ...heard, clusterId: known.clusterId, kind: known.kind, addresses };
}
