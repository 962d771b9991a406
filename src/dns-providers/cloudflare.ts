/**
 * A zone at Cloudflare, through its API with a token that may read the zone and edit its DNS records.
 *
 * Cloudflare allows 1,200 calls in five minutes and then blocks all calls, also those of a failover. So records are
 * read once for all types, a caller that asks for many names gets them from one listing of the zone, and a 429 pauses
 * the provider.
 */
import { domainToASCII } from 'node:url';
import type { Clock } from '../base/clock.js';
import { httpsFetch } from '../platform/net/https-fetch.js';
import { parseAddress } from '../base/ip-address.js';
import { isRecord } from '../base/is-record.js';
import type { CloudflareAccess, DnsProvider } from './settings.js';
import { aliasError, DnsProviderError, REQUEST_TIMEOUT_MS, type DnsZone, type RecordChange } from './zone.js';

const MAX_ANSWER_BYTES = 4 * 1024 * 1024;
const RECORDS_PER_NAME = 500;
/** A larger zone is read name by name. */
const RECORDS_PER_LISTING = 3_000;
/** Names that are read one by one before the zone is listed. */
const NAMES_BEFORE_LISTING = 2;
/** How long what was read stays in use. A former home decides by it whether it may still write a host. */
const FRESH_MS = 10_000;
const DEFAULT_PAUSE_MS = 300_000;
const MAX_PAUSE_MS = 3_600_000;
/** The TTL that Cloudflare requires of proxied records. */
const AUTOMATIC_TTL = 1;

interface StoredRecord {
  readonly id: string;
  readonly name: string;
  readonly type: string;
  readonly value: string;
  readonly proxied: boolean;
}

/** What all users of one provider share. */
export interface CloudflareState {
  zoneId?: string;
  /** The end of the pause, on the monotonic clock. */
  pausedUntilMs?: number;
}

type Call = (path: string, body?: object) => Promise<Record<string, unknown>[]>;

function caller(clock: Clock, { url, token, ca }: CloudflareAccess, state: CloudflareState): Call {
  const fetch = httpsFetch(clock, { ca, timeoutMs: REQUEST_TIMEOUT_MS, maxBytes: MAX_ANSWER_BYTES });
  const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json' };
  const paused = () => new DnsProviderError("Cloudflare: too many calls; none are made until the API's limit ends");
  return async (path, body) => {
    if (clock.monotonicMs() < (state.pausedUntilMs ?? -Infinity)) throw paused();
    const response = await fetch(
      url + path,
      body ? { method: 'POST', headers, body: JSON.stringify(body) } : { headers },
    );
    if (response.status === 429) {
      const askedMs = Number(response.headers.get('retry-after')) * 1000;
      state.pausedUntilMs = clock.monotonicMs() + (askedMs > 0 ? Math.min(askedMs, MAX_PAUSE_MS) : DEFAULT_PAUSE_MS);
      throw paused();
    }
    const parsed: unknown = await response.json().catch(() => undefined);
    const { success, result, errors } = isRecord(parsed) ? parsed : ({} as Record<string, unknown>);
    if (response.ok && success === true) return recordsIn(result);
    // The zone may have been deleted and added again.
    if (response.status === 403 || response.status === 404) state.zoneId = '';
    const messages = recordsIn(errors).map(({ message }) => textOf(message));
    throw new DnsProviderError(`Cloudflare: ${messages.join('; ').slice(0, 300) || `HTTP ${response.status}`}`);
  };
}

/** Creates a zone for one round of work, whose calls do not overlap. */
export function cloudflareZone(
  clock: Clock,
  { zone, ttlSeconds }: DnsProvider,
  access: CloudflareAccess,
  state: CloudflareState,
): DnsZone {
  const call = caller(clock, access, state);
  /** Undefined for a name that has been changed since it was read. */
  const byName = new Map<string, readonly StoredRecord[] | undefined>();
  let listing: readonly StoredRecord[] | undefined;
  let isTooLarge = false;
  let readMs = -Infinity;

  async function recordsPath(): Promise<string> {
    state.zoneId ||= textOf((await call(`/zones?name=${zone}`)).find(({ name }) => nameOf(name) === zone)?.id);
    if (!state.zoneId) throw new DnsProviderError(`Cloudflare: the token has no access to a zone ${zone}`);
    return `/zones/${encodeURIComponent(state.zoneId)}/dns_records`;
  }

  const find = async (query: Record<string, string>) =>
    (await call(`${await recordsPath()}?${new URLSearchParams(query).toString()}`)).map(storedRecord);

  async function list(name: string): Promise<readonly StoredRecord[]> {
    if (clock.monotonicMs() - readMs >= FRESH_MS) {
      byName.clear();
      [listing, readMs] = [undefined, clock.monotonicMs()];
    }
    const known = byName.get(name);
    if (known) return known;
    if (!listing && !isTooLarge && byName.size >= NAMES_BEFORE_LISTING) {
      const all = await find({ per_page: String(RECORDS_PER_LISTING) });
      isTooLarge = all.length >= RECORDS_PER_LISTING;
      listing = isTooLarge ? undefined : all;
    }
    const listed = byName.has(name) ? undefined : listing;
    const found = listed ?? (await find({ 'name.exact': name, per_page: String(RECORDS_PER_NAME) }));
    const own = found.filter((one) => one.name === name);
    byName.set(name, own);
    return own;
  }

  return {
    read: async (name, type) => (await list(name)).filter((one) => one.type === type).map(({ value }) => value),
    wildcardFor: () => Promise.resolve([]),
    async apply(changes) {
      const names = new Set(changes.map((change) => change.name));
      const stored: StoredRecord[] = [];
      for (const name of names) stored.push(...(await list(name)));
      const alias = stored.find(({ type }) => type === 'CNAME');
      if (alias) throw aliasError([alias.name]);
      const batches = changes.map((change) => batchOf(change, stored, ttlSeconds));
      const [deletes, posts] = [batches.flatMap((one) => one.deletes), batches.flatMap((one) => one.posts)];
      if (deletes.length + posts.length === 0) return;
      for (const name of names) byName.set(name, undefined);
      await call(`${await recordsPath()}/batch`, { deletes, posts });
    },
  };
}

/** International names come back in Unicode. */
const nameOf = (value: unknown) => domainToASCII(textOf(value)) || textOf(value);

const storedRecord = ({ id, name, type, content, proxied }: Record<string, unknown>): StoredRecord => ({
  id: textOf(id),
  name: nameOf(name),
  type: textOf(type),
  value: parseAddress(textOf(content)) ?? textOf(content).replace(/^"|"$/g, ''),
  proxied: proxied === true,
});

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
