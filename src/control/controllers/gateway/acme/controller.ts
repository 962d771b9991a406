/**
 * Keeps the Secrets of Ingresses and Gateways that ask for certificates of an ACME issuer. Answers to HTTP-01
 * challenges are in the ConfigMap `kube-system/skein-acme-challenges`: every node serves them, so it does not matter
 * which one a host name leads to.
 */
import { errorText } from '../../../../base/log.js';
import { isNotFound } from '../../../../api/errors.js';
import { GATEWAYCLASSES, GATEWAYS, GRPCROUTES, HTTPROUTES, TLSROUTES } from '../../../../api/gateway/resources.js';
import { isServed } from '../../../../api/skein/ingress-class.js';
import { keyOf, type KubeObject } from '../../../../api/object.js';
import { CONFIGMAPS, INGRESSCLASSES, INGRESSES, NODES, SECRETS } from '../../../../api/resource.js';
import type { ConfigMap, Secret } from '../../../../api/types/core-v1.js';
import type { AnyRoute } from '../../../../api/types/gateway-v1.js';
import { Controller, type ReconcileResult } from '../../../../client/controller.js';
import type { Lister } from '../../../../client/informer.js';
import type { SharedDeps } from '../../deps.js';
import { ATTEMPTS_NAME, readAttempt } from '../../../../api/gateway/acme-attempts.js';
import { due, ISSUER, MAX_WAIT_MS } from './due.js';
import { hostOwners } from '../../../../api/gateway/host-owners.js';
import { HOST_RECORD, recordedOwners } from '../../../../api/gateway/host-record.js';
import type { RenewalWindow } from './issuer.js';
import { certificateOrders, type AcmeOptions } from './orders.js';
import { ACME_NAME, ACME_NAMESPACE, readSettings } from './settings.js';
import { gatewayUsers, ingressUsers } from '../../../../api/gateway/tls-users.js';
import { wantedCertificates, type Wanted, type WantedCertificate } from './wanted.js';
import { isProviderSecret, readProviders } from '../../../../dns-providers/settings.js';

/** Issuers wait for each other's answers most of the time. */
const WORKERS = 4;
const ROUTES = [HTTPROUTES, GRPCROUTES, TLSROUTES];

const found = <T>(request: Promise<T>): Promise<T | undefined> =>
  request.catch((error: unknown) => {
    if (isNotFound(error)) return undefined;
    throw error;
  });

export function acmeController(deps: SharedDeps, options: AcmeOptions): Controller {
  const { client, clock } = deps;
  const ingresses = deps.informers.of(INGRESSES);
  const classes = deps.informers.of(INGRESSCLASSES);
  const gateways = deps.informers.of(GATEWAYS);
  const gatewayClasses = deps.informers.of(GATEWAYCLASSES);
  const routes = ROUTES.map((resource) => deps.informers.of<AnyRoute>(resource));
  const secrets = deps.informers.of(SECRETS);
  const maps = deps.informers.of(CONFIGMAPS);
  const nodes = deps.informers.of(NODES);
  const events = deps.events('certificate-controller');
  const warned = new Set<string>();
  let known: ReadonlySet<string> = new Set();
  const windows = renewalWindows(deps, options);
  const order = certificateOrders(deps, options);
  const controller = new Controller(deps, {
    name: 'acme',
    workers: WORKERS,
    waitFor: [ingresses, classes, gateways, gatewayClasses, ...routes.slice(0, 1), secrets, maps, nodes],
    subject: (key) => secrets.subject(key),
    reconcile,
  });
  const wakeAll = () => {
    const { certificates, problems } = wantedNow(deps);
    known = new Set(certificates.keys());
    windows.retain(known);
    for (const key of known) controller.queue.add(key);
    for (const { object, message } of problems) warnOnce(object, message);
    for (const { object, message } of providers().problems) warnOnce(object, message, 'InvalidDnsProvider');
  };
  const providers = () => readProviders(secrets.list(ACME_NAMESPACE));
  const warnOnce = (object: KubeObject, message: string, reason = 'CertificateNotIssued') => {
    const text = `${object.metadata.uid} ${message}`;
    if (!warned.has(text)) events.event(object, 'Warning', reason, message);
    warned.add(text);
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
      metadata.namespace === ACME_NAMESPACE && (metadata.name === ACME_NAME || metadata.name === HOST_RECORD.name)
        ? wakeAll()
        : undefined,
  });

  function settingsFor(certificate: WantedCertificate): ReturnType<typeof readSettings> | undefined {
    try {
      return readSettings(maps.get(ACME_NAMESPACE, ACME_NAME), secrets.get(ACME_NAMESPACE, ACME_NAME));
    } catch (error) {
      for (const owner of certificate.owners) warnOnce(owner, errorText(error));
      return undefined;
    }
  }

  async function reconcile(key: string, signal: AbortSignal): Promise<ReconcileResult | void> {
    const certificate = wantedNow(deps).certificates.get(key);
    const settings = certificate && settingsFor(certificate);
    if (!settings) return undefined;
    const { namespace, secretName } = certificate;
    const window = await windows.of(key, ownCertificate(secrets, certificate, settings.server), settings);
    const decide = (secret: Secret | undefined, attempts: ConfigMap | undefined) =>
      due(certificate, settings.server, secret, readAttempt(attempts, key), clock.nowMs(), window);
    let decision = decide(secrets.get(namespace, secretName), maps.get(ACME_NAMESPACE, ATTEMPTS_NAME));
    if (decision.act === 'ask') {
      // The cache may not show yet what was done a moment ago, and issuers count.
      const [secret, attempts] = await Promise.all([
        found(client.get(SECRETS, namespace, secretName)),
        found(client.get(CONFIGMAPS, ACME_NAMESPACE, ATTEMPTS_NAME)),
      ]);
      decision = decide(secret, attempts);
      if (decision.act === 'ask') {
        return order(certificate, settings, readAttempt(attempts, key), windows.replacedBy(key), signal);
      }
    }
    return decision.act === 'wait' ? { requeueAfterMs: decision.ms } : undefined;
  }

  return controller;
}

/** When the ACME server wants each certificate renewed, by the key of its Secret. */
function renewalWindows({ clock, log }: SharedDeps, options: AcmeOptions) {
  const windows = new Map<string, { certificate: string; askedMs: number; window: RenewalWindow | undefined }>();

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
      log.warn('could not get renewal information from the ACME server', { secret: key, error: errorText(error) });
      return undefined;
    });
    windows.set(key, { certificate, askedMs, window });
    return window;
  }

  return {
    of: renewalWindow,
    replacedBy: (key: string) => windows.get(key)?.window && windows.get(key)?.certificate,
    retain(keys: ReadonlySet<string>) {
      for (const key of windows.keys()) if (!keys.has(key)) windows.delete(key);
    },
  };
}

/** The certificate in a Secret that this controller got from the same server. */
function ownCertificate(
  secrets: Lister<Secret>,
  { namespace, secretName }: WantedCertificate,
  server: string,
): string | undefined {
  const secret = secrets.get(namespace, secretName);
  if (secret?.metadata.annotations?.[ISSUER] !== server) return undefined;
  return Buffer.from(secret.data?.['tls.crt'] ?? '', 'base64').toString('utf8');
}

function wantedNow({ informers }: SharedDeps): Wanted {
  const served = informers.of(INGRESSCLASSES).list();
  const gateways = informers.of(GATEWAYS).list();
  const gatewayClasses = informers.of(GATEWAYCLASSES).list();
  const servedIngresses = informers
    .of(INGRESSES)
    .list()
    .filter((ingress) => isServed(ingress, served));
  return wantedCertificates(
    [...servedIngresses.flatMap(ingressUsers), ...gateways.flatMap((gateway) => gatewayUsers(gateway, gatewayClasses))],
    hostOwners(
      servedIngresses,
      gateways,
      ROUTES.flatMap((resource) => informers.of<AnyRoute>(resource).list()),
      recordedOwners(informers.of(CONFIGMAPS).get(HOST_RECORD.namespace, HOST_RECORD.name)),
    ),
    readProviders(informers.of(SECRETS).list(ACME_NAMESPACE)).valid,
  );
}
