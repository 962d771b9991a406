/** A receiver of alerts, and its Secret. Pure. No error quotes a value, because any of them may be a secret. */
import { isIP } from 'node:net';
import { dns1123Label } from '../names.js';
import type { Stored } from '../object.js';
import type { Secret } from '../types/core-v1.js';
import { ALERTS_NAMESPACE, RECEIVER_PREFIX, RECEIVER_TYPE, receiverNameOf } from './objects.js';

export const RECEIVER_TYPES = ['webhook', 'slack', 'discord', 'ntfy', 'smtp', 'heartbeat'] as const;

/** The keys of the Secret. An empty value counts as absent. */
export interface ReceiverFields {
  readonly type?: string | undefined;
  readonly url?: string | undefined;
  /** The name of the cluster in messages. */
  readonly cluster?: string | undefined;
  /** PEM certificates, in place of the authorities that Node.js trusts. */
  readonly ca?: string | undefined;
  readonly from?: string | undefined;
  /** Mail addresses, separated by commas. */
  readonly to?: string | undefined;
  /** `true`: mail is sent without TLS. */
  readonly plaintext?: string | undefined;
}

export interface Receiver {
  readonly name: string;
  readonly type: (typeof RECEIVER_TYPES)[number];
  readonly url: URL;
  readonly cluster: string;
  readonly ca: string | undefined;
  readonly from: string;
  readonly to: readonly string[];
  readonly isPlaintext: boolean;
}

export class InvalidReceiver extends Error {
  readonly code = 'ERR_INVALID_RECEIVER';
}

export const MAX_URL_LENGTH = 2_048;
const MAX_CA_LENGTH = 65_536;
const MAX_RECIPIENTS = 20;

function check(holds: boolean, otherwise: string): asserts holds {
  if (!holds) throw new InvalidReceiver(otherwise);
}

/** Throws {@link InvalidReceiver}. */
export const checkReceiverName = (name: string): void =>
  check(dns1123Label(name).length === 0, 'the name must be at most 63 lower-case letters, digits and hyphens');

/** Throws {@link InvalidReceiver}. */
export function parseReceiver(name: string, fields: ReceiverFields): Receiver {
  checkReceiverName(name);
  const type = RECEIVER_TYPES.find((known) => known === fields.type);
  check(type !== undefined, `the type must be one of ${RECEIVER_TYPES.join(', ')}`);
  const url = parseUrl(fields.url?.trim() ?? '', type === 'smtp' ? ['smtp', 'smtps'] : ['https', 'http']);
  const [cluster, ca, from] = [fields.cluster || 'skein', fields.ca || undefined, fields.from ?? ''];
  const to = fields.to ? fields.to.split(',').map((address) => address.trim()) : [];
  const isPlaintext = fields.plaintext === 'true';
  check(/^[\w.-]{1,63}$/.test(cluster), 'the cluster name must be at most 63 letters, digits, dots and hyphens');
  check(
    ca === undefined || (ca.length <= MAX_CA_LENGTH && ca.includes('-----BEGIN CERTIFICATE-----')),
    'the CA must be PEM certificates of at most 64 KiB',
  );
  if (type === 'ntfy') check(/^[\w-]{1,64}$/.test(topicOf(url)), 'the URL must end in the ntfy topic');
  if (type !== 'smtp') check(!from && to.length === 0 && !isPlaintext, 'from, to and plaintext are only for smtp');
  else {
    check(isAddress(from), 'from must be a mail address such as skein@example.org');
    check(
      to.length > 0 && to.length <= MAX_RECIPIENTS && to.every(isAddress),
      `to must be 1 to ${MAX_RECIPIENTS} mail addresses such as ops@example.org`,
    );
    check(url.pathname.length <= 1 && !url.search && !url.hash, `the URL must end after the port. ${ESCAPES}`);
    check(!isPlaintext || (url.protocol === 'smtp:' && !url.username), 'plaintext allows no login and no smtps://');
  }
  return { name, type, url, cluster, ca, from, to, isPlaintext };
}

const ESCAPES = 'Percent-encode special characters in a user name or password';

function parseUrl(text: string, schemes: readonly string[]): URL {
  check(text.length <= MAX_URL_LENGTH, `the URL is longer than ${MAX_URL_LENGTH} characters`);
  // The parser would drop line breaks and so join two lines into one URL.
  check(!/[\s\p{Cc}]/u.test(text), 'the URL must be one line without spaces');
  const form = `the URL must begin with ${schemes.join(':// or ')}:// and a host`;
  check(URL.canParse(text), `${form}. ${ESCAPES}`);
  const url = new URL(text);
  check(schemes.includes(url.protocol.slice(0, -1)) && url.hostname !== '', form);
  try {
    loginOf(url);
  } catch {
    throw new InvalidReceiver(`the URL has an invalid % sequence. ${ESCAPES}`);
  }
  return url;
}

const isAddress = (text: string) => text.length <= 254 && /^[\w.+'=-]{1,64}@[a-z0-9.-]{1,189}$/i.test(text);

export const topicOf = ({ pathname }: URL): string => pathname.slice(pathname.lastIndexOf('/') + 1);

export const loginOf = ({ username, password }: URL) =>
  username || password ? { user: decodeURIComponent(username), pass: decodeURIComponent(password) } : undefined;

/** The host without the brackets of an IPv6 address. */
export const hostOf = ({ hostname }: URL): string => (hostname.startsWith('[') ? hostname.slice(1, -1) : hostname);

export function isLoopback(url: URL): boolean {
  const host = hostOf(url);
  return host === 'localhost' || host === '::1' || (isIP(host) === 4 && host.startsWith('127.'));
}

export const receiverSecret = (name: string, fields: ReceiverFields): Secret => ({
  apiVersion: 'v1',
  kind: 'Secret',
  metadata: { namespace: ALERTS_NAMESPACE, name: RECEIVER_PREFIX + name },
  type: RECEIVER_TYPE,
  data: Object.fromEntries(
    (Object.entries(fields) as [string, string | undefined][]).flatMap(([key, value]) =>
      value ? [[key, Buffer.from(value).toString('base64')]] : [],
    ),
  ),
});

/** Throws {@link InvalidReceiver}. */
export function receiverOf(secret: Stored<Secret>): Receiver {
  const fields = Object.entries(secret.data ?? {}).map(([key, value]) => [
    key,
    Buffer.from(value, 'base64').toString(),
  ]);
  return parseReceiver(receiverNameOf(secret), Object.fromEntries(fields) as ReceiverFields);
}
