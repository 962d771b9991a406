/**
 * What cluster DNS knows: Services and the ready endpoints of headless ones, kept incrementally from informer events.
 */
import { isPort, parseAddress } from '../../base/ip-address.js';
import type { Service } from '../../api/types/core-v1.js';
import type { EndpointSlice } from '../../api/types/discovery-v1.js';
import { IMPORT_NAME_LABEL, IMPORTED_LABEL } from '../../api/multicluster.js';
import { dnsAliasesOf } from '../../api/skein/docker-annotations.js';
import { keyOf, type Stored } from '../../api/object.js';

export interface NamedPort {
  readonly name: string;
  readonly protocol: string;
  readonly port: number;
}

export interface ServiceRecord {
  readonly namespace: string;
  readonly name: string;
  readonly headless: boolean;
  readonly clusterIPs: readonly string[];
  readonly externalName: string | undefined;
  /** Further names in its namespace. */
  readonly aliases: readonly string[];
  readonly ports: readonly NamedPort[];
  /** The name of the ServiceImport whose address this Service holds. */
  readonly imported: string | undefined;
}

export interface EndpointRecord {
  readonly ip: string;
  /** The endpoint's own name below its Service: its hostname, else its address with dashes. */
  readonly label: string;
  readonly ports: readonly NamedPort[];
}

const SERVICE_LABEL = 'kubernetes.io/service-name';

/** `10.1.2.3` as `10-1-2-3`; `2001:db8::1` as `2001-db8--1`. */
export const dashed = (ip: string) => ip.replaceAll(/[.:]/g, '-');

function serviceRecord({ metadata, spec }: Stored<Service>): ServiceRecord {
  const ips = (spec?.clusterIPs?.length ? spec.clusterIPs : [spec?.clusterIP ?? '']).filter((ip) => ip !== '');
  const external = spec?.type === 'ExternalName';
  return {
    namespace: metadata.namespace,
    name: metadata.name,
    imported: metadata.labels?.[IMPORTED_LABEL] === 'true' ? metadata.labels[IMPORT_NAME_LABEL] : undefined,
    headless: !external && ips.includes('None'),
    clusterIPs: external ? [] : ips.flatMap((ip) => parseAddress(ip) ?? []),
    externalName: external ? spec.externalName?.replace(/\.$/, '') : undefined,
    aliases: dnsAliasesOf(metadata),
    ports: (spec?.ports ?? [])
      .filter(({ port }) => isPort(port))
      .map(({ name = '', protocol = 'TCP', port }) => ({ name, protocol, port })),
  };
}

function endpointRecords(slice: EndpointSlice): EndpointRecord[] {
  const ports = (slice.ports ?? []).flatMap(({ name, protocol, port }) =>
    !isPort(port) ? [] : [{ name: name ?? '', protocol: protocol ?? 'TCP', port }],
  );
  if (slice.addressType === 'FQDN') return [];
  return (slice.endpoints ?? [])
    .filter(({ conditions }) => conditions?.ready !== false)
    .flatMap(({ addresses, hostname }) => {
      const ip = parseAddress(addresses?.[0]);
      return ip ? [{ ip, label: (hostname || dashed(ip)).toLowerCase(), ports }] : [];
    });
}

export class ZoneIndex {
  private readonly services = new Map<string, ServiceRecord>();
  private readonly namespaces = new Map<string, number>();
  /** Service key to slice key to the slice, which is the informer's own object. */
  private readonly slices = new Map<string, Map<string, EndpointSlice>>();
  /** The same with the slice's endpoints, of headless Services only: DNS has no use for the others. */
  private readonly endpoints = new Map<string, Map<string, readonly EndpointRecord[]>>();
  private readonly serviceOfSlice = new Map<string, string>();
  private readonly byClusterIp = new Map<string, Set<string>>();
  private readonly byAlias = new Map<string, Set<string>>();
  private readonly byEndpointIp = new Map<string, Set<string>>();
  /** Namespace to the keys of its Services that stand for imports. */
  private readonly imports = new Map<string, Set<string>>();

  /** Whether there are imports in the namespace, or in any namespace if none is given. */
  hasImports(namespace?: string): boolean {
    return namespace === undefined ? this.imports.size > 0 : this.imports.has(namespace);
  }

  imported(namespace: string, name: string): ServiceRecord | undefined {
    for (const key of this.imports.get(namespace) ?? []) {
      const service = this.services.get(key);
      if (service?.imported === name) return service;
    }
    return undefined;
  }

  service(namespace: string, name: string): ServiceRecord | undefined {
    return this.services.get(`${namespace}/${name}`);
  }

  servicesAliased(namespace: string, alias: string): ServiceRecord[] {
    return [...(this.byAlias.get(`${namespace}/${alias}`) ?? [])].flatMap((key) => this.services.get(key) ?? []);
  }

  hasNamespace(namespace: string): boolean {
    return this.namespaces.has(namespace);
  }

  /** The ready endpoints of a headless Service, each address once, in the order of slices. */
  endpointsOf(namespace: string, name: string): EndpointRecord[] {
    const byIp = new Map<string, EndpointRecord>();
    for (const records of this.endpoints.get(`${namespace}/${name}`)?.values() ?? []) {
      for (const record of records) {
        const present = byIp.get(record.ip);
        // An address may be in several slices, each with other ports.
        byIp.set(record.ip, present ? { ...present, ports: [...present.ports, ...record.ports] } : record);
      }
    }
    return [...byIp.values()];
  }

  /** The Services with this cluster IP. */
  servicesAt(ip: string): ServiceRecord[] {
    return [...(this.byClusterIp.get(ip) ?? [])].flatMap((key) => this.services.get(key) ?? []);
  }

  /** The headless Services with this address among their endpoints, and its label there. */
  endpointsAt(ip: string): { readonly service: ServiceRecord; readonly label: string }[] {
    return [...(this.byEndpointIp.get(ip) ?? [])].flatMap((key) => {
      const service = this.services.get(key);
      if (!service?.headless) return [];
      const endpoint = this.endpointsOf(service.namespace, service.name).find((each) => each.ip === ip);
      return endpoint ? [{ service, label: endpoint.label }] : [];
    });
  }

  setService(service: Stored<Service>): void {
    const record = serviceRecord(service);
    const key = keyOf(service);
    this.removeNames(key);
    if (!record.headless) this.forgetEndpoints(key);
    else if (!this.endpoints.has(key))
      for (const slice of this.slices.get(key)?.values() ?? []) this.addEndpoints(key, slice);
    this.services.set(key, record);
    this.namespaces.set(record.namespace, (this.namespaces.get(record.namespace) ?? 0) + 1);
    for (const ip of record.clusterIPs) addTo(this.byClusterIp, ip, key);
    if (record.imported !== undefined) addTo(this.imports, record.namespace, key);
    for (const alias of record.aliases) addTo(this.byAlias, `${record.namespace}/${alias}`, key);
  }

  removeService(service: Service): void {
    this.removeNames(keyOf(service));
    this.forgetEndpoints(keyOf(service));
  }

  private removeNames(key: string): void {
    const record = this.services.get(key);
    if (!record) return;
    this.services.delete(key);
    const left = (this.namespaces.get(record.namespace) ?? 1) - 1;
    if (left > 0) this.namespaces.set(record.namespace, left);
    else this.namespaces.delete(record.namespace);
    for (const ip of record.clusterIPs) removeFrom(this.byClusterIp, ip, key);
    removeFrom(this.imports, record.namespace, key);
    for (const alias of record.aliases) removeFrom(this.byAlias, `${record.namespace}/${alias}`, key);
  }

  setSlice(slice: Stored<EndpointSlice>): void {
    this.removeSlice(slice);
    const service = slice.metadata.labels?.[SERVICE_LABEL];
    if (!service) return;
    const serviceKey = `${slice.metadata.namespace}/${service}`;
    const sliceKey = keyOf(slice);
    this.slices.set(serviceKey, (this.slices.get(serviceKey) ?? new Map<string, EndpointSlice>()).set(sliceKey, slice));
    this.serviceOfSlice.set(sliceKey, serviceKey);
    if (this.services.get(serviceKey)?.headless) this.addEndpoints(serviceKey, slice);
  }

  removeSlice(slice: EndpointSlice): void {
    const sliceKey = keyOf(slice);
    const serviceKey = this.serviceOfSlice.get(sliceKey);
    if (serviceKey === undefined) return;
    this.serviceOfSlice.delete(sliceKey);
    this.slices.get(serviceKey)?.delete(sliceKey);
    if (this.slices.get(serviceKey)?.size === 0) this.slices.delete(serviceKey);
    const slices = this.endpoints.get(serviceKey);
    const records = slices?.get(sliceKey) ?? [];
    slices?.delete(sliceKey);
    if (slices?.size === 0) this.endpoints.delete(serviceKey);
    const remaining = new Set([...(slices?.values() ?? [])].flatMap((list) => list.map(({ ip }) => ip)));
    for (const { ip } of records) if (!remaining.has(ip)) removeFrom(this.byEndpointIp, ip, serviceKey);
  }

  private addEndpoints(serviceKey: string, slice: EndpointSlice): void {
    const records = endpointRecords(slice);
    const slices = this.endpoints.get(serviceKey) ?? new Map<string, readonly EndpointRecord[]>();
    this.endpoints.set(serviceKey, slices.set(keyOf(slice), records));
    for (const { ip } of records) addTo(this.byEndpointIp, ip, serviceKey);
  }

  private forgetEndpoints(serviceKey: string): void {
    for (const records of this.endpoints.get(serviceKey)?.values() ?? []) {
      for (const { ip } of records) removeFrom(this.byEndpointIp, ip, serviceKey);
    }
    this.endpoints.delete(serviceKey);
  }
}

function addTo(map: Map<string, Set<string>>, key: string, value: string): void {
  const set = map.get(key);
  if (set) set.add(value);
  else map.set(key, new Set([value]));
}

function removeFrom(map: Map<string, Set<string>>, key: string, value: string): void {
  const set = map.get(key);
  set?.delete(value);
  if (set?.size === 0) map.delete(key);
}
