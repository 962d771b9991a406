/**
 * Keeps the Secrets of Ingresses and Gateways that ask for certificates of an ACME issuer. Answers to HTTP-01 challenges are in the ConfigMap
 * `kube-system/skein-acme-challenges`: every node serves them, so it does not matter which one a host name leads to.
 */
import { rfc3339 } from '../../../../base/clock.js';
import { errorText } from '../../../../base/log.js';
import { isAlreadyExists, isNotFound } from '../../../../api/errors.js';
import { GATEWAYCLASSES, GATEWAYS, GRPCROUTES, HTTPROUTES, TLSROUTES } from '../../../../api/gateway/resources.js';
import { isServed } from '../../../../api/ingress-class.js';
import { keyOf, type KubeObject } from '../../../../api/object.js';
import { CONFIGMAPS, INGRESSCLASSES, INGRESSES, NODES, SECRETS } from '../../../../api/resource.js';
import type { ConfigMap, Node, Secret } from '../../../../api/types/core-v1.js';
import type { AnyRoute, Gateway, GatewayClass } from '../../../../api/types/gateway-v1.js';
import type { Ingress, IngressClass } from '../../../../api/types/networking-v1.js';
import { Controller, type ReconcileResult } from '../../../../client/controller.js';
import type { SharedDeps } from '../../deps.js';
import { stateOf } from '../../loadbalancer/nodes.js';
import { attemptKey, ATTEMPTS_NAME, readAttempt } from './attempts.js';
import { chooseDnsHosts, dnsChallenges } from './dns-challenges.js';
import { delayMs, due, ISSUED, ISSUER, MAX_WAIT_MS, providerVersions, retryAfterMs, type Attempt } from './due.js';
import { hostOwners } from '../../../../api/gateway/host-owners.js';
import { RateLimitedError, type AcmeIssuer, type Issued, type RenewalWindow } from './issuer.js';
import { ACME_NAME, ACME_NAMESPACE, readSettings } from './settings.js';
import { gatewayUsers, ingressUsers } from './users.js';
import { wantedCertificates, type Wanted, type WantedCertificate } from './wanted.js';
import type { DnsNetwork } from '../../../../dns-providers/network.js';
import { isProviderSecret, readProviders } from '../../../../dns-providers/settings.js';

/** Known to the nodes' proxies by the same name. */
export const CHALLENGES_NAME = 'skein-acme-challenges';

export interface AcmeOptions {
  readonly issuer: AcmeIssuer;
  /** What a node answers to an issuer; undefined when nothing came. */
  readonly probe: (address: string, token: string) => Promise<string | undefined>;
  readonly dns: DnsNetwork;
}

/** Issuers wait for each other's answers most of the time. */
const WORKERS = 4;
/** A node that does not answer by then is left to itself: the host may not lead to it. */
const PUBLISH_MS = 10_000;
const PUBLISH_POLL_MS = 50;
/** By then the new certificate is in the cache, which says when the next one is due. */
const RENEWAL_CHECK_MS = 60_000;

const found = <T>(request: Promise<T>): Promise<T | undefined> =>
  request.catch((error: unknown) => {
    if (isNotFound(error)) return undefined;
    throw error;
  });

export function acmeController(deps: SharedDeps, options: AcmeOptions): Controller {
  const { client, clock } = deps;
  const ingresses = deps.informers.of<Ingress>(INGRESSES);
  const classes = deps.informers.of<IngressClass>(INGRESSCLASSES);
  const gateways = deps.informers.of<Gateway>(GATEWAYS);
  const gatewayClasses = deps.informers.of<GatewayClass>(GATEWAYCLASSES);
  const routes = [HTTPROUTES, GRPCROUTES, TLSROUTES].map((resource) => deps.informers.of<AnyRoute>(resource));
  const secrets = deps.informers.of<Secret>(SECRETS);
  const maps = deps.informers.of<ConfigMap>(CONFIGMAPS);
  const nodes = deps.informers.of<Node>(NODES);
  const events = deps.events('certificate-controller');
  const told = new Set<string>();
  let known: ReadonlySet<string> = new Set();
  const windows = new Map<string, { certificate: string; askedMs: number; window: RenewalWindow | undefined }>();
  let account: Promise<string> | undefined;
  const controller = new Controller(deps, {
    name: 'acme',
    workers: WORKERS,
    waitFor: [ingresses, classes, gateways, gatewayClasses, ...routes.slice(0, 1), secrets, maps, nodes],
    subject: (key) => secrets.subject(key),
    reconcile,
  });
  const wakeAll = () => {
    const { certificates, problems } = wanted();
    known = new Set(certificates.keys());
    for (const key of windows.keys()) if (!known.has(key)) windows.delete(key);
    for (const key of known) controller.queue.add(key);
    for (const { object, message } of problems) tellOnce(object, message);
    for (const { object, message } of providers().problems) tellOnce(object, message, 'InvalidDnsProvider');
  };
  const providers = () => readProviders(secrets.list(ACME_NAMESPACE));
  const tellOnce = (object: KubeObject, message: string, reason = 'CertificateNotIssued') => {
    const text = `${object.metadata.uid} ${message}`;
    if (!told.has(text)) events.event(object, 'Warning', reason, message);
    told.add(text);
  };
  const wakeOne = (secret: Secret) => {
    if (isProviderSecret(secret)) wakeAll();
    else if (known.has(keyOf(secret))) controller.queue.add(keyOf(secret));
  };
  for (const informer of [ingresses, classes, gateways, gatewayClasses] as unknown as (typeof ingresses)[]) {
    informer.addHandler({ onUpsert: wakeAll, onDelete: wakeAll });
  }
  for (const informer of routes) informer.addHandler({ onDelete: wakeAll });
  secrets.addHandler({ onUpsert: wakeOne, onDelete: wakeOne });
  maps.addHandler({
    onUpsert: ({ metadata }) =>
      metadata.namespace === ACME_NAMESPACE && metadata.name === ACME_NAME ? wakeAll() : undefined,
  });

  function wanted(): Wanted {
    const served = classes.list();
    const servedIngresses = ingresses.list().filter((ingress) => isServed(ingress, served));
    return wantedCertificates(
      [
        ...servedIngresses.flatMap(ingressUsers),
        ...gateways.list().flatMap((gateway) => gatewayUsers(gateway, gatewayClasses.list())),
      ],
      hostOwners(
        servedIngresses,
        gateways.list(),
        routes.flatMap((informer) => informer.list()),
      ),
      providers().valid,
    );
  }

  /** The certificate in a Secret that this controller got from the same server. */
  function ownCertificate({ namespace, secretName }: WantedCertificate, server: string): string | undefined {
    const secret = secrets.get(namespace, secretName);
    if (secret?.metadata.annotations?.[ISSUER] !== server) return undefined;
    return Buffer.from(secret.data?.['tls.crt'] ?? '', 'base64').toString('utf8');
  }

  /** Asked at most every six hours. Without an answer, the certificate's age decides. */
  async function renewalWindow(
    key: string,
    certificate: string | undefined,
    settings: ReturnType<typeof readSettings>,
  ) {
    if (certificate === undefined) return undefined;
    const last = windows.get(key);
    if (last?.certificate === certificate && clock.monotonicMs() - last.askedMs < MAX_WAIT_MS) return last.window;
    const askedMs = clock.monotonicMs();
    const window = await options.issuer.renewalWindow(settings, certificate).catch((error: unknown) => {
      deps.log.warn('could not get renewal information from the ACME server', { secret: key, error: errorText(error) });
      return undefined;
    });
    windows.set(key, { certificate, askedMs, window });
    return window;
  }

  function settingsFor(certificate: WantedCertificate): ReturnType<typeof readSettings> | undefined {
    try {
      return readSettings(maps.get(ACME_NAMESPACE, ACME_NAME), secrets.get(ACME_NAMESPACE, ACME_NAME));
    } catch (error) {
      for (const owner of certificate.owners) tellOnce(owner, errorText(error));
      return undefined;
    }
  }

  async function reconcile(key: string, signal: AbortSignal): Promise<ReconcileResult | void> {
    const certificate = wanted().certificates.get(key);
    const settings = certificate && settingsFor(certificate);
    if (!settings) return undefined;
    const { namespace, secretName } = certificate;
    const window = await renewalWindow(key, ownCertificate(certificate, settings.server), settings);
    const decide = (secret: Secret | undefined, attempts: ConfigMap | undefined) =>
      due(certificate, settings.server, secret, readAttempt(attempts, key), clock.nowMs(), window);
    let decision = decide(secrets.get(namespace, secretName), maps.get(ACME_NAMESPACE, ATTEMPTS_NAME));
    if (decision.act === 'ask') {
      // The cache may not show yet what was done a moment ago, and issuers count.
      const [secret, attempts] = await Promise.all([
        found(client.get<Secret>(SECRETS, namespace, secretName)),
        found(client.get<ConfigMap>(CONFIGMAPS, ACME_NAMESPACE, ATTEMPTS_NAME)),
      ]);
      decision = decide(secret, attempts);
      if (decision.act === 'ask') return ask(certificate, settings, readAttempt(attempts, key), signal);
    }
    return decision.act === 'wait' ? { requeueAfterMs: decision.ms } : undefined;
  }

  async function ask(
    certificate: WantedCertificate,
    settings: ReturnType<typeof readSettings>,
    before: Attempt | undefined,
    signal: AbortSignal,
  ): Promise<ReconcileResult> {
    const { namespace, secretName, hosts, byDns, owners } = certificate;
    const key = attemptKey(`${namespace}/${secretName}`);
    const tell = (type: 'Normal' | 'Warning', reason: string, message: string) =>
      owners.forEach((owner) => events.event(owner, type, reason, message));
    const tokens: string[] = [];
    const failedBefore = before && String(before.hosts) === String(hosts) ? before.failures : 0;
    const records = dnsChallenges(deps, options.dns, byDns, signal);
    const renewed = windows.get(`${namespace}/${secretName}`);
    try {
      const accountKey = settings.accountKey ?? (await (account ??= makeAccount()));
      const issued = await options.issuer.issue(
        { ...settings, accountKey, byDns: await chooseDnsHosts(options.dns, byDns, failedBefore) },
        hosts,
        async (http, dns) => {
          tokens.push(...http.keys());
          if (http.size > 0) await publish(http);
          await records.publish(dns);
        },
        renewed?.window && renewed.certificate,
      );
      await putSecret(certificate, settings.server, issued);
      if (before) await putData(ATTEMPTS_NAME, { [key]: null });
      tell('Normal', 'CertificateIssued', `Secret ${secretName} holds a certificate for ${hosts.join(', ')}`);
      return { requeueAfterMs: RENEWAL_CHECK_MS };
    } catch (error) {
      signal.throwIfAborted();
      account = undefined;
      const failures = failedBefore + 1;
      const requestedMs = error instanceof RateLimitedError ? retryAfterMs(error.retryAfter, clock.nowMs()) : 0;
      const waitMs = Math.max(delayMs(failures), requestedMs);
      const next = rfc3339(clock.nowMs() + waitMs);
      const message = errorText(error);
      const failed: Attempt = {
        hosts,
        server: settings.server,
        providers: providerVersions(certificate),
        failures,
        next,
        message,
      };
      await putData(ATTEMPTS_NAME, { [key]: JSON.stringify(failed) });
      tell('Warning', 'CertificateNotIssued', `${message} (next attempt at ${next})`);
      return { requeueAfterMs: waitMs };
    } finally {
      await records.clear();
      if (tokens.length > 0) await putData(CHALLENGES_NAME, Object.fromEntries(tokens.map((token) => [token, null])));
    }
  }

  const publish = async (answers: ReadonlyMap<string, string>) => {
    await putData(CHALLENGES_NAME, Object.fromEntries(answers));
    const addresses = nodes
      .list()
      .map(stateOf)
      .filter(({ usable }) => usable)
      .map(({ address }) => address);
    const until = clock.monotonicMs() + PUBLISH_MS;
    await Promise.all(
      addresses.flatMap((address) =>
        [...answers].map(async ([token, answer]) => {
          while ((await options.probe(address, token)) !== answer && clock.monotonicMs() < until) {
            await clock.sleep(PUBLISH_POLL_MS);
          }
        }),
      ),
    );
  };

  async function makeAccount(): Promise<string> {
    const key = await options.issuer.newAccountKey();
    const metadata = { namespace: ACME_NAMESPACE, name: ACME_NAME };
    const data = { key: Buffer.from(key).toString('base64') };
    const present = secrets.get(ACME_NAMESPACE, ACME_NAME);
    if (present) await client.patch<Secret>(SECRETS, ACME_NAMESPACE, ACME_NAME, 'merge', { data });
    else await client.create<Secret>(SECRETS, { apiVersion: 'v1', kind: 'Secret', metadata, type: 'Opaque', data });
    return key;
  }

  async function putSecret({ namespace, secretName }: WantedCertificate, server: string, issued: Issued) {
    const encoded = (text: string) => Buffer.from(text).toString('base64');
    const data = { 'tls.crt': encoded(issued.certificate), 'tls.key': encoded(issued.key) };
    const annotations = { [ISSUER]: server, [ISSUED]: rfc3339(clock.nowMs()) };
    if (secrets.get(namespace, secretName)) {
      await client.patch<Secret>(SECRETS, namespace, secretName, 'merge', { metadata: { annotations }, data });
      return;
    }
    await client.create<Secret>(SECRETS, {
      apiVersion: 'v1',
      kind: 'Secret',
      metadata: { namespace, name: secretName, annotations },
      type: 'kubernetes.io/tls',
      data,
    });
  }

  /** Each worker changes keys of its own. */
  async function putData(name: string, data: Record<string, string | null>): Promise<void> {
    if (!maps.get(ACME_NAMESPACE, name)) {
      try {
        const metadata = { namespace: ACME_NAMESPACE, name };
        await client.create<ConfigMap>(CONFIGMAPS, { apiVersion: 'v1', kind: 'ConfigMap', metadata });
      } catch (error) {
        if (!isAlreadyExists(error)) throw error;
      }
    }
    await client.patch<ConfigMap>(CONFIGMAPS, ACME_NAMESPACE, name, 'merge', { data });
  }

  return controller;
}
