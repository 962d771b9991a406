/** What `up` prints about a running project: its addresses and volumes. */
import { LOCALHOST_PORTS } from '../../../api/skein/docker-annotations.js';
import { scopeNamesOf } from '../../../api/skein/port-scope.js';
import type { KubeObject } from '../../../api/object.js';
import { JOURNAL_ANNOTATION } from '../../../api/storage/journal.js';
import { ASYNC_CLASS, MAX_LOSS_ANNOTATION } from '../../../api/storage/max-loss.js';
import type { PersistentVolumeClaim, Pod, Service } from '../../../api/types/core-v1.js';
import type { Ingress } from '../../../api/types/networking-v1.js';
import { withIngressPort } from '../../../api/summaries/addresses.js';
import { REPLICATED_STORAGE_CLASSES } from '../../translate/claims.js';
import { objectName, SERVICE_LABEL } from '../../translate/names.js';
import type { ServicePlan, Translation } from '../../translate/translate.js';
import { claimText, containersOf, serviceOf } from '../plans/changes.js';
import type { Observed } from '../observation/observe.js';
import { isClaim } from '../project-client.js';

function publishedAt(service: Service, pods: readonly Pod[]): string[] {
  const { metadata, spec, status } = service;
  const ips = [...(spec?.externalIPs ?? []), ...(status?.loadBalancer?.ingress ?? []).flatMap(({ ip }) => ip ?? [])];
  if (spec?.type === 'ClusterIP' && ips.length === 0) return [];
  const ports = spec?.ports?.map(({ nodePort, port, protocol }) => `${nodePort ?? port}/${protocol}`).join(', ');
  const scope = scopeNamesOf(service);
  const near = pods.filter((pod) => scope?.includes(pod.spec?.nodeName ?? '') ?? true);
  const hosts = [...new Set(near.flatMap((pod) => pod.status?.hostIPs?.map(({ ip }) => ip) ?? []))];
  const isOnAll = spec?.type === 'NodePort';
  const direct = isOnAll ? hosts : ips.filter((ip) => hosts.includes(ip));
  const otherNodes = scope?.filter((name) => !near.some((pod) => pod.spec?.nodeName === name)) ?? ['the other nodes'];
  const others = isOnAll ? otherNodes : ips.filter((ip) => !hosts.includes(ip));
  if (direct.length === 0)
    return [`${ports} at ${(isOnAll ? (scope ?? ['every node']) : ips).join(', ') || 'no address yet'}`];
  const isForwarded = others.length > 0 && spec?.externalTrafficPolicy !== 'Local';
  const more = isForwarded ? `; also at ${others.join(', ')}, where the service does not see the client's address` : '';
  // Only a machine knows its Ingress ports; these are the defaults.
  const isHttp = spec?.ports?.some(({ port, protocol }) => protocol === 'TCP' && (port === 80 || port === 443));
  const localhost =
    spec?.type !== 'LoadBalancer'
      ? ''
      : metadata.annotations?.[LOCALHOST_PORTS]
        ? ` and at localhost there${isHttp ? ' (except the ports kept for Ingresses)' : ''}`
        : ", but not at localhost, which the namespace's Pod Security level forbids";
  return [`${ports} at ${direct.join(', ')}${localhost}${more}`];
}

/** Where the project's Ingress serves a service. */
export function urlsOf({ urls }: ServicePlan, live: readonly KubeObject[]): string[] {
  const ingress = live.find(({ kind }) => kind === 'Ingress') as Ingress | undefined;
  return urls.map((url) => withIngressPort(url, ingress));
}

function addressesOf(service: ServicePlan, live: readonly KubeObject[], allPods: readonly Pod[]): string[] {
  const { name, workload } = service;
  const pods = allPods.filter(
    (pod) => serviceOf(pod) === objectName(name) && pod.status?.phase === 'Running' && !pod.metadata.deletionTimestamp,
  );
  const services = (live.filter(({ kind }) => kind === 'Service') as Service[]).filter(
    ({ spec }) => spec?.selector?.[SERVICE_LABEL] === objectName(name),
  );
  const nodes = [...new Set(pods.map(({ spec }) => spec?.nodeName))].join(', ');
  const local = containersOf(workload)
    .flatMap(({ ports = [] }) => ports)
    .map(({ hostPort, protocol, hostIP }) => `${hostPort}/${protocol} at ${hostIP} on ${nodes || 'its machine'}`);
  const published = services.flatMap((one) => publishedAt(one, pods));
  return [...urlsOf(service, live), ...published, ...local].map((text) => `${name}: ${text}`);
}

function volumesOf({ claims }: Translation, live: readonly KubeObject[]): string[] {
  return claims.flatMap(({ object: { metadata } }) => {
    const claim = live.filter(isClaim).find((one) => one.metadata.name === metadata.name);
    if (!claim) return [];
    const granted = claim.status?.capacity?.['storage'];
    const wanted = claim.spec?.resources?.requests?.['storage'];
    const growth = granted !== undefined && granted !== wanted ? `; it has ${granted} so far` : '';
    return [`volume ${metadata.name}: ${claimText(claim)}${growth}`];
  });
}

type Before = Pick<Observed, 'claims' | 'machines'>;

function acceptsLoss({ metadata, spec }: PersistentVolumeClaim): boolean {
  const chosen = metadata.annotations?.[MAX_LOSS_ANNOTATION];
  return chosen === undefined ? spec?.storageClassName === ASYNC_CLASS : chosen !== '0';
}

function failoversOf(all: readonly PersistentVolumeClaim[]): string[] {
  const claims = all.filter(({ metadata }) => (metadata.annotations?.[JOURNAL_ANNOTATION] ?? 'off') === 'off');
  const lossy = claims.filter(acceptsLoss).map(({ metadata }) => metadata.name);
  const waits = `if a machine dies, ${lossy.length > 0 || claims.length < all.length ? 'the other' : 'its'} volumes wait for it or for \`skein volume failover\`, because their copies lack the last writes`;
  const loses = `if a machine dies, these volumes fail over to copies and lose the last writes, even synced ones: ${lossy.join(', ')}`;
  return [...(lossy.length > 0 ? [loses] : []), ...(lossy.length < claims.length ? [waits] : [])];
}

function copiesOf({ claims }: Translation, before: Before): string[] {
  const replicated = claims.filter(({ object }) => REPLICATED_STORAGE_CLASSES.has(object.spec?.storageClassName ?? ''));
  if (replicated.length === 0) return [];
  if (before.machines.nodes?.length !== 1) return failoversOf(replicated.map(({ object }) => object));
  const known = new Set(before.claims.map(({ metadata }) => metadata.name));
  return replicated.every(({ object }) => known.has(object.metadata.name ?? ''))
    ? []
    : ['the cluster has one machine, so its replicated volumes have no copy until another machine joins'];
}

/** `before` is what this `up` found when it began. */
export function summaryOf(
  translation: Translation,
  live: readonly KubeObject[],
  pods: readonly Pod[],
  before: Before,
): string[] {
  const restarted = translation.services.filter((one) => !one.hasRestartPolicy).map(({ name }) => name);
  return [
    ...translation.services.flatMap((service) => addressesOf(service, live, pods)),
    ...translation.networks.map(
      ({ name, others }) => `network ${name}: shared${others.length > 0 ? ` with ${others.join(', ')}` : ''}`,
    ),
    ...volumesOf(translation, live),
    ...copiesOf(translation, before),
    ...(restarted.length > 0
      ? [`restarted after a failure, although Docker would need restart for that: ${restarted.join(', ')}`]
      : []),
  ];
}
