/**
 * When to order a certificate: once it is missing, lacks a host, has lived two thirds of its time or is due by the
 * server's renewal information (ARI), and never sooner than the server's rate limits allow. Pure.
 */
import { X509Certificate } from 'node:crypto';
import type { Secret } from '../../../../api/types/core-v1.js';
import type { RenewalWindow } from './issuer.js';
import type { WantedCertificate } from './wanted.js';

/** Names the issuer on Secrets that are written here. Other Secrets must not be replaced. */
export const ISSUER = 'skein.dev/acme-server';
/** When, on the same Secrets. */
export const ISSUED = 'skein.dev/acme-issued';

/** What is remembered of attempts that failed. */
export interface Attempt {
  readonly hosts: readonly string[];
  readonly server: string;
  /** See {@link providerVersions}. */
  readonly providers?: string;
  readonly failures: number;
  readonly next: string;
  readonly message: string;
}

export type Due =
  | { readonly act: 'ask' }
  | { readonly act: 'wait'; readonly ms: number }
  /** The Secret is not managed by this controller. */
  | { readonly act: 'leave' };

const MINUTE_MS = 60_000;
/** The usual limit is five failures an hour and host name. */
const DELAYS_MIN = [2, 10, 20, 30, 60, 120, 240, 480, 720] as const;
/** If a new certificate already looks old, a clock is wrong; this minimum prevents constant requests to the issuer. */
const MIN_LIFE_MS = 12 * 60 * MINUTE_MS;
/** The longest interval between checks, because a clock may have been changed. */
export const MAX_WAIT_MS = 6 * 60 * MINUTE_MS;
/** Let's Encrypt's longest limit lasts a week. */
const MAX_RETRY_AFTER_MS = 8 * 24 * 60 * MINUTE_MS;

export function due(
  wanted: WantedCertificate,
  server: string,
  secret: Secret | undefined,
  attempt: Attempt | undefined,
  nowMs: number,
  suggested?: RenewalWindow,
): Due {
  const issuer = secret?.metadata.annotations?.[ISSUER];
  if (secret && issuer === undefined) return { act: 'leave' };
  const renewMs = issuer === server ? renewalOf(secret, wanted.hosts, suggested) : undefined;
  const issuedMs = Date.parse(secret?.metadata.annotations?.[ISSUED] ?? '');
  const early = issuedMs <= nowMs && nowMs < issuedMs + MIN_LIFE_MS;
  if (renewMs !== undefined && (renewMs > nowMs || early)) {
    return wait(Math.max(renewMs, early ? issuedMs + MIN_LIFE_MS : 0) - nowMs);
  }
  const same =
    attempt?.server === server &&
    String(attempt.hosts) === String(wanted.hosts) &&
    (attempt.providers ?? '') === providerVersions(wanted);
  const nextMs = same ? Date.parse(attempt.next) : 0;
  // Further away than any delay: the clock was set back.
  return nextMs > nowMs && nextMs - nowMs <= MAX_RETRY_AFTER_MS ? wait(nextMs - nowMs) : { act: 'ask' };
}

/**
 * Changes when a DNS provider of the certificate is added, corrected or removed: then a failed order is tried again at
 * once.
 */
export const providerVersions = ({ byDns }: WantedCertificate): string =>
  [...new Set([...byDns.values()].map(({ secret }) => secret.metadata.resourceVersion))].toSorted().join(',');

const wait = (ms: number): Due => ({ act: 'wait', ms: Math.min(ms, MAX_WAIT_MS) });

export const delayMs = (failures: number) =>
  (DELAYS_MIN[Math.min(failures, DELAYS_MIN.length) - 1] ?? DELAYS_MIN[0]) * MINUTE_MS;

/** The delay that a `Retry-After` header asks for: seconds, or an HTTP date. */
export function retryAfterMs(header: string, nowMs: number): number {
  const ms = /^\d+$/.test(header) ? Number(header) * 1000 : Date.parse(header) - nowMs;
  return ms > 0 ? Math.min(ms, MAX_RETRY_AFTER_MS) : 0;
}

/** Undefined if the certificate is not valid for these hosts. */
function renewalOf(
  secret: Secret | undefined,
  hosts: readonly string[],
  suggested: RenewalWindow | undefined,
): number | undefined {
  try {
    const certificate = new X509Certificate(Buffer.from(secret?.data?.['tls.crt'] ?? '', 'base64'));
    if (hosts.some((host) => certificate.checkHost(host, { subject: 'never' }) === undefined)) return undefined;
    const [from, until] = [Date.parse(certificate.validFrom), Date.parse(certificate.validTo)];
    const byAge = from + ((until - from) * 2) / 3;
    if (!suggested) return byAge;
    // Serial numbers are random, so renewals spread over the window, and every peer picks the same moment.
    const position = Number.parseInt(certificate.serialNumber.slice(-2), 16) / 256;
    const moment = suggested.startMs + (suggested.endMs - suggested.startMs) * position;
    return moment < until ? moment : byAge;
  } catch {
    return undefined;
  }
}
