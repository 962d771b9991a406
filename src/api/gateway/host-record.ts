/**
 * Which namespace a host name belongs to (docs/network/ingress.md). A name stays with its first user until that
 * namespace is deleted or an administrator moves the name, whatever happens to the objects. Pure.
 */
import { isRecord } from '../../base/is-record.js';
import type { ConfigMap } from '../types/core-v1.js';

/** The ConfigMap has one key for each site, so the two sides of a network partition merge site by site. */
export const HOST_RECORD = { namespace: 'kube-system', name: 'skein-hosts' } as const;

export interface HostOwner {
  readonly namespace: string;
  /** The other namespaces that may add paths; `*` is all. */
  readonly sharedWith: readonly string[];
  /** Those of `sharedWith` served the name before there was a record, and the owner has not been asked. */
  readonly isInherited?: boolean;
}

/** By site: a host name, followed by `:PORT` for a Gateway's port other than 80 and 443. */
export type HostOwners = ReadonlyMap<string, HostOwner>;

export const siteOf = (host: string, port?: number): string =>
  port === undefined || port === 80 || port === 443 ? host : `${host}:${port}`;

export const isSite = (text: string): boolean =>
  text.length <= 245 && /^(\*\.)?[a-z0-9][a-z0-9.-]*(:\d{1,5})?$/.test(text) && !text.includes('..');

export const recordKeyOf = (site: string): string => site.replace('*', () => '_').replace(':', '__');

function ownerIn(text: string): HostOwner | undefined {
  try {
    const value: unknown = JSON.parse(text);
    const isValid = isRecord(value) && typeof value['namespace'] === 'string' && Array.isArray(value['sharedWith']);
    return isValid ? (value as unknown as HostOwner) : undefined;
  } catch {
    return undefined;
  }
}

const parsed = new WeakMap<ConfigMap, HostOwners>();

/** Undefined while there is no record. */
export function recordedOwners(map: ConfigMap | undefined): HostOwners | undefined {
  if (!map) return undefined;
  const entries = () =>
    Object.entries(map.data ?? {}).flatMap(([key, text]) => {
      const owner = ownerIn(text);
      return owner ? [[key.replace(/^_/, '*').replace('__', ':'), owner] as const] : [];
    });
  const owners = parsed.get(map) ?? new Map(entries());
  parsed.set(map, owners);
  return owners;
}

/** `a.b.c`, `*.b.c`, `*.c`. */
export function namesCovering(site: string): string[] {
  const labels = site.split('.');
  return [site, ...labels.slice(1).map((_, i) => ['*', ...labels.slice(i + 1)].join('.'))];
}

/** The owner of the site, or else of the closest wildcard above it. */
export const ownerOf = (owners: HostOwners, site: string): HostOwner | undefined =>
  namesCovering(site)
    .map((one) => owners.get(one))
    .find((one) => one !== undefined);

export interface HostUser {
  readonly namespace: string;
  /** The namespace of the Gateway that admits a route. */
  readonly through?: string | undefined;
}

/** A Gateway shares its namespace's names with the routes that it admits. */
export const admits = (owner: HostOwner | undefined, { namespace, through }: HostUser): boolean =>
  owner === undefined ||
  [namespace, through].includes(owner.namespace) ||
  owner.sharedWith.some((one) => one === namespace || one === '*');
