/** Orders a certificate from an ACME server, answers its challenges, and stores the certificate or the failure. */
import { pollUntil } from '../../../../base/poll.js';
import { isAlreadyExists } from '../../../../api/errors.js';
import { SECRETS, NODES, CONFIGMAPS } from '../../../../api/resource.js';
import { rfc3339 } from '../../../../base/clock.js';
import { errorText } from '../../../../base/log.js';
import type { ReconcileResult } from '../../../../client/controller.js';
import type { DnsNetwork } from '../../../../dns-providers/network.js';
import type { SharedDeps } from '../../deps.js';
import { stateOf } from '../../loadbalancer/nodes.js';
import { attemptKey, ATTEMPTS_NAME } from '../../../../api/gateway/acme-attempts.js';
import { dnsChallenges, chooseDnsHosts } from './dns-challenges.js';
import {
  providerVersions,
  delayMs,
  retryAfterMs,
  ISSUER,
  ISSUED,
  type Attempt,
  isWorthOrdering,
  MAX_NAMES_DELAY_MS,
} from './due.js';
import { RateLimitedError, type AcmeIssuer, type Issued, NamesError } from './issuer.js';
import { ACME_NAME, ACME_NAMESPACE, type readSettings } from './settings.js';
import type { WantedCertificate } from './wanted.js';

/** Known to the nodes' proxies by the same name. */
export const CHALLENGES_NAME = 'skein-acme-challenges';

export interface AcmeOptions {
  readonly issuer: AcmeIssuer;
  /** What a node answers to an issuer; undefined when nothing came. */
  readonly probe: (address: string, token: string) => Promise<string | undefined>;
  readonly dns: DnsNetwork;
}

/** A node that does not answer by then is left to itself: the host may not lead to it. */
const PUBLISH_MS = 10_000;
const PUBLISH_POLL_MS = 50;
/** After this delay the new certificate is in the cache, and determines when the next one is due. */
const RENEWAL_CHECK_MS = 60_000;

/** All failed orders share one ConfigMap. */
const MAX_REASONS = 10;
const MAX_REASON_LENGTH = 300;

/** An order names in `replaced` the certificate that it renews, if the server has given that one a renewal window. */
export function certificateOrders(deps: SharedDeps, options: AcmeOptions) {
  const { clock } = deps;
  const events = deps.events('certificate-controller');
  let account: Promise<string> | undefined;
  return async function order(
    certificate: WantedCertificate,
    settings: ReturnType<typeof readSettings>,
    before: Attempt | undefined,
    replaced: string | undefined,
    signal: AbortSignal,
  ): Promise<ReconcileResult> {
    const { namespace, secretName, hosts, byDns, owners } = certificate;
    const key = attemptKey(`${namespace}/${secretName}`);
    const tell = (type: 'Normal' | 'Warning', reason: string, message: string) =>
      owners.forEach((owner) => events.event(owner, type, reason, message));
    const tokens: string[] = [];
    const failedBefore = before && String(before.hosts) === String(hosts) ? before.failures : 0;
    const records = dnsChallenges(deps, options.dns, byDns, signal);
    const reasons = new Map<string, string>();
    async function issue(names: readonly string[]): Promise<void> {
      const accountKey = settings.accountKey ?? (await (account ??= makeAccount(deps, options)));
      const issued = await options.issuer.issue(
        { ...settings, accountKey, byDns: await chooseDnsHosts(options.dns, byDns, failedBefore) },
        names,
        async (http, dns) => {
          tokens.push(...http.keys());
          if (http.size > 0) await publish(deps, options, http);
          await records.publish(dns).catch((error: unknown) => {
            if (signal.aborted || dns.size === names.length) throw error;
            throw new NamesError(new Map(dns.keys().map((host) => [host, errorText(error)])));
          });
        },
        replaced,
      );
      await putSecret(deps, certificate, settings.server, issued);
      tell('Normal', 'CertificateIssued', `Secret ${secretName} holds a certificate for ${names.join(', ')}`);
    }
    /** No name keeps the others from their certificate. */
    async function issueWithoutFailures(names: readonly string[]): Promise<void> {
      try {
        await issue(names);
      } catch (error) {
        if (!(error instanceof NamesError)) throw error;
        for (const [host, why] of error.reasons) reasons.set(host, why.slice(0, MAX_REASON_LENGTH));
        const good = names.filter((host) => !reasons.has(host));
        const secret = deps.informers.of(SECRETS).get(namespace, secretName);
        if (
          good.length < names.length &&
          isWorthOrdering(secret, settings.server, { good, failed: [...reasons.keys()] }, clock.nowMs())
        )
          await issueWithoutFailures(good);
        throw new NamesError(reasons);
      }
    }
    try {
      await issueWithoutFailures(hosts);
      if (before) await putData(deps, ATTEMPTS_NAME, { [key]: null });
      return { requeueAfterMs: RENEWAL_CHECK_MS };
    } catch (error) {
      signal.throwIfAborted();
      account = undefined;
      const failures = failedBefore + 1;
      const requestedMs = error instanceof RateLimitedError ? retryAfterMs(error.retryAfter, clock.nowMs()) : 0;
      const waitMs = Math.max(
        Math.min(delayMs(failures), error instanceof NamesError ? MAX_NAMES_DELAY_MS : Infinity),
        requestedMs,
      );
      const next = rfc3339(clock.nowMs() + waitMs);
      const message = errorText(error).slice(0, 4 * MAX_REASON_LENGTH);
      const failed: Attempt = {
        hosts,
        server: settings.server,
        providers: providerVersions(certificate),
        failures,
        next,
        message,
        ...(reasons.size > 0 && { reasons: Object.fromEntries(reasons.entries().take(MAX_REASONS)) }),
      };
      await putData(deps, ATTEMPTS_NAME, { [key]: JSON.stringify(failed) });
      tell('Warning', 'CertificateNotIssued', `${message} (next attempt at ${next})`);
      return { requeueAfterMs: waitMs };
    } finally {
      await records.clear();
      if (tokens.length > 0)
        await putData(deps, CHALLENGES_NAME, Object.fromEntries(tokens.map((token) => [token, null])));
    }
  };
}

async function publish(deps: SharedDeps, options: AcmeOptions, answers: ReadonlyMap<string, string>) {
  const { clock } = deps;
  await putData(deps, CHALLENGES_NAME, Object.fromEntries(answers));
  const addresses = deps.informers
    .of(NODES)
    .list()
    .map(stateOf)
    .filter(({ usable, withoutIngresses }) => usable && !withoutIngresses)
    .map(({ address }) => address);
  await Promise.all(
    addresses.flatMap((address) =>
      [...answers].map(([token, answer]) =>
        pollUntil(clock, PUBLISH_POLL_MS, PUBLISH_MS, async () => (await options.probe(address, token)) === answer),
      ),
    ),
  );
}

async function makeAccount({ client, informers }: SharedDeps, options: AcmeOptions): Promise<string> {
  const key = await options.issuer.newAccountKey();
  const metadata = { namespace: ACME_NAMESPACE, name: ACME_NAME };
  const data = { key: Buffer.from(key).toString('base64') };
  const present = informers.of(SECRETS).get(ACME_NAMESPACE, ACME_NAME);
  if (present) await client.patch(SECRETS, ACME_NAMESPACE, ACME_NAME, 'merge', { data });
  else await client.create(SECRETS, { apiVersion: 'v1', kind: 'Secret', metadata, type: 'Opaque', data });
  return key;
}

async function putSecret(
  { client, clock, informers }: SharedDeps,
  { namespace, secretName }: WantedCertificate,
  server: string,
  issued: Issued,
) {
  const encoded = (text: string) => Buffer.from(text).toString('base64');
  const data = { 'tls.crt': encoded(issued.certificate), 'tls.key': encoded(issued.key) };
  const annotations = { [ISSUER]: server, [ISSUED]: rfc3339(clock.nowMs()) };
  if (informers.of(SECRETS).get(namespace, secretName)) {
    await client.patch(SECRETS, namespace, secretName, 'merge', { metadata: { annotations }, data });
    return;
  }
  await client.create(SECRETS, {
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: { namespace, name: secretName, annotations },
    type: 'kubernetes.io/tls',
    data,
  });
}

/** Each worker changes keys of its own. */
async function putData(
  { client, informers }: SharedDeps,
  name: string,
  data: Record<string, string | null>,
): Promise<void> {
  if (!informers.of(CONFIGMAPS).get(ACME_NAMESPACE, name)) {
    try {
      const metadata = { namespace: ACME_NAMESPACE, name };
      await client.create(CONFIGMAPS, { apiVersion: 'v1', kind: 'ConfigMap', metadata });
    } catch (error) {
      if (!isAlreadyExists(error)) throw error;
    }
  }
  await client.patch(CONFIGMAPS, ACME_NAMESPACE, name, 'merge', { data });
}
