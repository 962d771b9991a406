/** A zone at Cloudflare, through its API with a token that may read the zone and edit its DNS records. */
import type { Clock } from '../base/clock.js';
import { httpsFetch } from '../base/https-fetch.js';
import { parseAddress } from '../base/ip-address.js';
import { isRecord } from '../base/is-record.js';
import type { CloudflareAccess, DnsProvider } from './settings.js';
import { aliasError, DnsProviderError, REQUEST_TIMEOUT_MS, type DnsZone, type RecordChange } from './zone.js';

const MAX_ANSWER_BYTES = 1024 * 1024;
const RECORDS_PER_NAME = 500;
/** The TTL that Cloudflare requires of proxied records. */
const AUTOMATIC_TTL = 1;

interface StoredRecord {
  readonly id: string;
  readonly name: string;
  readonly type: string;
  readonly value: string;
  readonly proxied: boolean;
}

export function cloudflareZone(
  clock: Clock,
  { zone, ttlSeconds }: DnsProvider,
  { url, token, ca }: CloudflareAccess,
): DnsZone {
  const fetch = httpsFetch(clock, { ca, timeoutMs: REQUEST_TIMEOUT_MS, maxBytes: MAX_ANSWER_BYTES });
  const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json' };
  let zoneId: string | undefined;

  async function call(path: string, body?: object): Promise<Record<string, unknown>[]> {
    const response = await fetch(
      url + path,
      body ? { method: 'POST', headers, body: JSON.stringify(body) } : { headers },
    );
    const parsed: unknown = await response.json().catch(() => undefined);
    const { success, result, errors } = isRecord(parsed) ? parsed : ({} as Record<string, unknown>);
    if (response.ok && success === true) return recordsIn(result);
    const messages = recordsIn(errors).map(({ message }) => textOf(message));
    throw new DnsProviderError(`Cloudflare: ${messages.join('; ').slice(0, 300) || `HTTP ${response.status}`}`);
  }

  async function recordsPath(): Promise<string> {
    zoneId ||= textOf((await call(`/zones?name=${zone}`)).find(({ name }) => name === zone)?.id);
    if (!zoneId) throw new DnsProviderError(`Cloudflare: the token has no access to a zone ${zone}`);
    return `/zones/${encodeURIComponent(zoneId)}/dns_records`;
  }

  async function list(name: string): Promise<StoredRecord[]> {
    const query = new URLSearchParams({ 'name.exact': name, per_page: String(RECORDS_PER_NAME) });
    return (await call(`${await recordsPath()}?${query.toString()}`))
      .filter((one) => one.name === name)
      .map(({ id, type, content, proxied }) => ({
        id: textOf(id),
        name,
        type: textOf(type),
        value: parseAddress(textOf(content)) ?? textOf(content).replace(/^"|"$/g, ''),
        proxied: proxied === true,
      }));
  }

  return {
    read: async (name, type) => (await list(name)).filter((one) => one.type === type).map(({ value }) => value),
    async apply(changes) {
      const stored: StoredRecord[] = [];
      for (const name of new Set(changes.map((change) => change.name))) stored.push(...(await list(name)));
      const alias = stored.find(({ type }) => type === 'CNAME');
      if (alias) throw aliasError([alias.name]);
      const batches = changes.map((change) => batchOf(change, stored, ttlSeconds));
      const [deletes, posts] = [batches.flatMap((one) => one.deletes), batches.flatMap((one) => one.posts)];
      if (deletes.length + posts.length > 0) await call(`${await recordsPath()}/batch`, { deletes, posts });
    },
  };
}

function batchOf({ action, name, type, values }: RecordChange, stored: readonly StoredRecord[], ttl: number) {
  const present = stored.filter((one) => one.name === name && one.type === type);
  const goes = ({ value }: StoredRecord) => action !== 'add' && values.includes(value) === (action === 'remove');
  const missing = action === 'remove' ? [] : values.filter((value) => !present.some((one) => one.value === value));
  // A host behind Cloudflare's proxy stays behind it: otherwise a move would publish the cluster's addresses.
  const proxied = type !== 'TXT' && stored.some((one) => one.name === name && one.proxied);
  return {
    deletes: present.filter(goes).map(({ id }) => ({ id })),
    posts: missing.map((value) => ({
      type,
      name,
      content: type === 'TXT' ? `"${value}"` : value,
      ttl: proxied ? AUTOMATIC_TTL : ttl,
      proxied,
    })),
  };
}

const recordsIn = (value: unknown) => (Array.isArray(value) ? value.filter(isRecord) : []);
const textOf = (value: unknown) => (typeof value === 'string' ? value : '');
