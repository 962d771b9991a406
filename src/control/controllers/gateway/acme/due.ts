/**
 * When to order a certificate: once it is missing, lacks a host, has lived two thirds of its time or is due by the
 * server's renewal information (ARI), and never sooner than the server's rate limits allow. Pure.
 */
import { X509Certificate } from 'node:crypto';
import type { Secret } from '../../../../api/types/core-v1.js';
import type { RenewalWindow } from './issuer.js';
import type { WantedCertificate } from './wanted.js';
import { type Attempt } from '../../../../api/gateway/acme-attempts.js';
import { ISSUER } from '../../../../api/gateway/certificate-requests.js';

export { ISSUER };
/** On the Secrets that are written here: when. */
export const ISSUED = 'skein.dev/acme-issued';

export type { Attempt };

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

/**
 * Whether to get a certificate for the `good` hosts although the `failed` ones cannot be in it. A failure may pass, so
 * a name that the present certificate has is given up only for a new name, or in the last sixth of its life.
 */
export function isWorthOrdering(
  secret: Secret | undefined,
  server: string,
  hosts: { readonly good: readonly string[]; readonly failed: readonly string[] },
  nowMs: number,
): boolean {
  if (hosts.good.length === 0) return false;
  const renewMs =
    secret?.metadata.annotations?.[ISSUER] === server ? renewalOf(secret, hosts.good, undefined) : undefined;
  if (renewMs === undefined) return true;
  const losesNames = hosts.failed.some((host) => renewalOf(secret, [host], undefined) !== undefined);
  const untilMs = Date.parse(new X509Certificate(Buffer.from(secret?.data?.['tls.crt'] ?? '', 'base64')).validTo);
  const issuedMs = Date.parse(secret?.metadata.annotations?.[ISSUED] ?? '');
  return nowMs >= (losesNames ? (renewMs + untilMs) / 2 : renewMs) && !(Math.abs(nowMs - issuedMs) < MIN_LIFE_MS);
}

/** A name often fails only until its DNS record exists, and its user waits for that. */
export const MAX_NAMES_DELAY_MS = 60 * MINUTE_MS;
