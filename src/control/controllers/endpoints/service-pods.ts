/** Which pods stand behind a Service and on which ports. Pure; shared by Endpoints and EndpointSlices. */
import { isDeepStrictEqual } from 'node:util';
import type { Stored } from '../../../api/object.js';
import { isReady } from '../../../api/readiness.js';
import type { ObjectReference, Pod, Service, ServicePort } from '../../../api/types/core-v1.js';
import { isPodTerminated } from '../pod-state.js';

export const HEADLESS_LABEL = 'service.kubernetes.io/headless';

/** Has a selector of its own; an ExternalName has no endpoints at all. */
export function hasSelector({ spec }: Service): boolean {
  return spec?.selector !== undefined && Object.keys(spec.selector).length > 0 && spec.type !== 'ExternalName';
}

export function selects({ spec }: Service, labels: Readonly<Record<string, string>> | undefined): boolean {
  return Object.entries(spec?.selector ?? {}).every(([key, value]) => labels?.[key] === value);
}

export const isHeadless = ({ spec }: Service): boolean =>
  spec?.clusterIP === undefined || spec.clusterIP === 'None' || spec.clusterIP === '';

/** Whether the pod has an address and is not finished. Terminating pods count only on request. */
export function isBehind(pod: Pod, includeTerminating: boolean): boolean {
  if (isPodTerminated(pod) || addressesOf(pod).length === 0) return false;
  return includeTerminating || !pod.metadata.deletionTimestamp;
}

export function addressesOf({ status }: Pod): string[] {
  const ips = (status?.podIPs ?? []).map(({ ip }) => ip).filter((ip) => ip !== '');
  return ips.length > 0 || !status?.podIP ? ips : [status.podIP];
}

export const familyOf = (address: string): 'IPv4' | 'IPv6' => (address.includes(':') ? 'IPv6' : 'IPv4');

/**
 * The number of a Service's port in this pod: named ports are looked up in its containers; undefined when it has none.
 */
export function targetPort(port: ServicePort, pod: Pod): number | undefined {
  const target = port.targetPort ?? port.port;
  if (typeof target === 'number') return target === 0 ? port.port : target;
  if (target === '') return port.port;
  return namedPortsOf(pod).get(`${port.protocol ?? 'TCP'} ${target}`);
}

/**
 * API objects are frozen and shared, so each pod's ports are indexed once, and not searched for every port of every
 * Service.
 */
const namedPorts = new WeakMap<Pod, ReadonlyMap<string, number>>();

function namedPortsOf(pod: Pod): ReadonlyMap<string, number> {
  const known = namedPorts.get(pod);
  if (known) return known;
  const restartable = (pod.spec?.initContainers ?? []).filter(({ restartPolicy }) => restartPolicy === 'Always');
  const all = [...(pod.spec?.containers ?? []), ...restartable].flatMap(({ ports = [] }) => ports);
  // The first of a name counts.
  const index = new Map(
    all.toReversed().map(({ protocol = 'TCP', name = '', containerPort }) => [`${protocol} ${name}`, containerPort]),
  );
  namedPorts.set(pod, index);
  return index;
}

export function podRef({ metadata }: Stored<Pod>): ObjectReference {
  return {
    kind: 'Pod',
    namespace: metadata.namespace,
    name: metadata.name,
    uid: metadata.uid,
  };
}

/** The host name DNS gives the pod under this Service. */
export function hostnameOf({ metadata, spec }: Pod, service: Service): string | undefined {
  const matches = spec?.subdomain === service.metadata.name && metadata.namespace === service.metadata.namespace;
  return spec?.hostname && matches ? spec.hostname : undefined;
}

/** Whether a change of the pod can matter to any endpoint. */
export function changesEndpoints(pod: Pod, previous: Pod | undefined): boolean {
  return previous === undefined || !isDeepStrictEqual(digest(pod), digest(previous));
}

function digest(pod: Pod): unknown {
  const { metadata, spec, status } = pod;
  return [
    metadata.uid,
    metadata.labels,
    Boolean(metadata.deletionTimestamp),
    addressesOf(pod),
    isReady(pod),
    isPodTerminated({ status }),
    spec?.nodeName,
    spec?.hostname,
    spec?.subdomain,
  ];
}
