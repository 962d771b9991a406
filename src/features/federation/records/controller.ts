/**
 * Keeps the DNS records of a protected namespace's hosts pointing at this cluster while it is their home. It never
 * deletes a host.
 */
import { HOST_RECORD, recordedOwners } from '../../../api/gateway/host-record.js';
import { ServiceGroup, type Service } from '../../../base/lifecycle.js';
import { errorText } from '../../../base/log.js';
import { isServing, PROTECTIONS } from '../../../api/federation/protection.js';
import { GATEWAYS, GRPCROUTES, HTTPROUTES, TLSROUTES } from '../../../api/gateway/resources.js';
import type { Stored } from '../../../api/object.js';
import { INGRESSES, NODES, SECRETS, SERVICES, CONFIGMAPS } from '../../../api/resource.js';
import type { Secret } from '../../../api/types/core-v1.js';
import type { AnyRoute } from '../../../api/types/gateway-v1.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import { createEventRecorder } from '../../../client/event-recorder.js';
import { Informer } from '../../../client/informer.js';
import type { DnsNetwork } from '../../../dns-providers/network.js';
import { isProviderSecret, providerFor, readProviders, type DnsProvider } from '../../../dns-providers/settings.js';
import { markerOf, type DnsZone } from '../../../dns-providers/zone.js';
import type { FederationEnvironment } from '../part.js';
import { hostsOf } from './hosts.js';
import { pointHost } from './point-host.js';

type Environment = Omit<FederationEnvironment, 'links' | 'nodeName'>;

/** The interval at which correct records are read again, in case they were changed externally. */
const CHECK_MS = 300_000;
/** The recheck delay after a change: a former home may have read the records just before it, and written them after. */
const RECHECK_MS = 30_000;
const RETRY_MS = 5_000;
/** Hosts that failed are tried ever less often, down to this. */
const MAX_RETRY_MS = 60_000;
const MAX_HOSTS = 100;

interface Attempt {
  /** What was to be written, and by which provider. */
  readonly wanted: string;
  readonly failures: number;
  readonly nextMs: number;
}

/** Watches nothing but the providers' Secrets until one of them is for records. */
export function dnsRecords(environment: Environment, network: DnsNetwork): Service {
  const secrets = new Informer(environment, SECRETS, { namespace: 'kube-system' });
  const providers = () => readProviders(secrets.list()).valid;
  let records: ReturnType<typeof recordsController> | undefined;
  let starting: Promise<void> | undefined;
  const onChange = (secret: Secret) => {
    if (!isProviderSecret(secret) || !providers().some(({ purposes }) => purposes.includes('records'))) return;
    records ??= recordsController(environment, network, providers);
    starting ??= records.service.start();
    records.wakeAll();
  };
  secrets.addHandler({ onUpsert: onChange, onDelete: onChange });
  return {
    name: 'dns-records',
    start: () => secrets.start(),
    async stop() {
      await secrets.stop();
      await starting;
      await records?.service.stop();
    },
  };
}

function recordsController(environment: Environment, network: DnsNetwork, providers: () => readonly DnsProvider[]) {
  const { clock, log } = environment;
  const protections = new Informer(environment, PROTECTIONS);
  const ingresses = new Informer(environment, INGRESSES);
  const services = new Informer(environment, SERVICES);
  const nodes = new Informer(environment, NODES);
  const fieldSelector = `metadata.name=${HOST_RECORD.name}`;
  const record = new Informer(environment, CONFIGMAPS, { namespace: HOST_RECORD.namespace, fieldSelector });
  // These informers are not awaited, because a cluster may lack their definitions.
  const gateways = new Informer(environment, GATEWAYS);
  const routes = [HTTPROUTES, GRPCROUTES, TLSROUTES].map((resource) => new Informer<AnyRoute>(environment, resource));
  const events = createEventRecorder(environment, { component: 'dns-records' });
  /** Attempts by namespace and host. */
  const attempts = new Map<string, Map<string, Attempt>>();
  const controller = new Controller(environment, {
    name: 'dns-records',
    workers: 4,
    waitFor: [protections, ingresses, services, nodes, record],
    reconcile,
  });
  const wake = ({ metadata }: Stored) => {
    const namespace = metadata.namespace ?? metadata.name;
    if (attempts.has(namespace) || protections.get('', namespace)) controller.queue.add(namespace);
  };
  const wakeAll = () => protections.list().forEach(wake);
  for (const informer of [protections, ingresses, services, ...routes])
    informer.addHandler({ onUpsert: wake, onDelete: wake });
  for (const informer of [gateways, record]) informer.addHandler({ onUpsert: wakeAll });

  async function reconcile(namespace: string, signal: AbortSignal): Promise<ReconcileResult | void> {
    const protection = protections.get('', namespace);
    if (!protection || !isServing(protection)) return void attempts.delete(namespace);
    const subject = {
      ...protection,
      apiVersion: `${PROTECTIONS.group}/${PROTECTIONS.version}`,
      kind: PROTECTIONS.kind,
    };
    const home = {
      protection: protection.spec.copyOf?.uid ?? protection.metadata.uid,
      epoch: protection.status?.epoch ?? 0,
      created: protection.metadata.creationTimestamp ?? '',
    };
    const hosts = managedHosts(namespace, providers(), {
      ingresses: ingresses.list(),
      gateways: gateways.list(),
      routes: routes.flatMap((informer) => informer.list()),
      services: services.list(namespace),
      nodes: nodes.list(),
      owners: recordedOwners(record.list()[0]),
    });
    const zones = new Map<DnsProvider, DnsZone>();
    const next = new Map<string, Attempt>();
    for (const [i, { host, addresses, provider }] of hosts.slice(0, MAX_HOSTS).entries()) {
      signal.throwIfAborted();
      const wanted = JSON.stringify([home, addresses, provider.secret.metadata.resourceVersion]);
      const before = attempts.get(namespace)?.get(host);
      if (before?.wanted === wanted && clock.monotonicMs() < before.nextMs) {
        next.set(host, before);
        continue;
      }
      if (i === 0 && hosts.length > MAX_HOSTS)
        events.event(
          subject,
          'Warning',
          'DnsNotUpdated',
          `only the first ${MAX_HOSTS} of ${hosts.length} hosts are updated`,
        );
      try {
        const zone = zones.get(provider) ?? (await network.zone(provider));
        zones.set(provider, zone);
        const result = await pointHost(zone, host, addresses, home);
        if (result === 'superseded') {
          const remedy = `if that cluster is gone, delete the TXT record ${markerOf(host)}`;
          events.event(subject, 'Warning', 'DnsNotUpdated', `${host}: a later home has written it; ${remedy}`);
        }
        if (result === 'changed')
          events.event(subject, 'Normal', 'DnsUpdated', `${host} points to ${addresses.slice(0, 8).join(', ')}`);
        const waitMs = result === 'changed' ? RECHECK_MS : CHECK_MS;
        next.set(host, { wanted, failures: 0, nextMs: clock.monotonicMs() + waitMs });
      } catch (error) {
        const failures = (before?.wanted === wanted ? before.failures : 0) + 1;
        events.event(subject, 'Warning', 'DnsNotUpdated', `${host}: ${errorText(error)}`);
        next.set(host, { wanted, failures, nextMs: clock.monotonicMs() + Math.min(failures * RETRY_MS, MAX_RETRY_MS) });
      }
    }
    attempts.set(namespace, next);
    const waits = [...next.values()].map(({ nextMs }) => Math.max(0, nextMs - clock.monotonicMs()));
    return { requeueAfterMs: Math.min(CHECK_MS, ...waits) };
  }

  const informers = [protections, ingresses, services, nodes, record, gateways, ...routes];
  return { service: new ServiceGroup('dns-records', [...informers, controller], log), wakeAll };
}

/** Returns the hosts of a namespace that a provider keeps records for, sorted. */
function managedHosts(namespace: string, known: readonly DnsProvider[], objects: Parameters<typeof hostsOf>[1]) {
  const hosts = hostsOf(namespace, objects);
  return [...hosts.keys()].toSorted().flatMap((host) => {
    const provider = providerFor(known, 'records', namespace, host);
    if (!provider) return [];
    return [
      { host, provider, addresses: provider.addresses.length > 0 ? provider.addresses : (hosts.get(host) ?? []) },
    ];
  });
}
