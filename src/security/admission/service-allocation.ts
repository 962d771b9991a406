/**
 * Addresses, of both families where the cluster has them, and node ports of Services. What is in use is kept in an
 * index that is fed by this plugin's own commits and by {@link ServiceAllocation.observe}; every hit is checked against
 * the state of the write, and the index is rebuilt from that state whenever it may have missed something. So two
 * Services never share an address in one component.
 *
 * Addresses come from the cluster's own ranges, and when those are full from added ServiceCIDRs, in the order of their
 * names.
 */
import { parseAddress } from '../../base/ip-address.js';
import type { Random } from '../../base/random.js';
import { ApiError, invalid, type FieldError } from '../../api/errors.js';
import { clusterIpv6, IPV6_NAME, IPV6_NAMESPACE } from '../../api/skein/cluster-ipv6.js';
import type { KubeObject } from '../../api/object.js';
import { isAllocatable, isMirror, networksOf } from '../../api/service-cidrs.js';
import type { IPAddress, ServiceCIDR } from '../../api/types/networking-v1.js';
import type { ConfigMap, Service, ServicePort, ServiceSpec } from '../../api/types/core-v1.js';
import type { AdmissionAttributes, AdmissionLookups, AdmissionPlugin } from './admission.js';
import { addressRange, rangeOfNetwork, type AddressRange } from './address-range.js';
import { familyOf, settleFamilies, type Family } from './service-families.js';

export interface ServiceAllocationOptions {
  /** IPv4 CIDR of cluster addresses, e.g. `10.96.0.0/16`. */
  readonly serviceCidr: string;
  /** Inclusive; upstream's default is 30000 to 32767. */
  readonly nodePorts: { readonly from: number; readonly to: number };
}

export const DEFAULT_SERVICE_ALLOCATION: ServiceAllocationOptions = Object.freeze({
  serviceCidr: '10.96.0.0/16',
  nodePorts: Object.freeze({ from: 30000, to: 32767 }),
});

const NETWORKING = 'networking.k8s.io';
/** Random attempts before walking the range. */
const RANDOM_ATTEMPTS = 64;

interface Claims {
  readonly ips: readonly string[];
  /** `30080`: a number belongs to one Service whatever the protocols. */
  readonly ports: readonly string[];
}

const idOf = (object: KubeObject) => `${object.metadata.namespace ?? ''}/${object.metadata.name ?? ''}`;
const isHeadless = ({ clusterIP }: ServiceSpec) => clusterIP === 'None';
const hasAddress = ({ type }: ServiceSpec) => type !== 'ExternalName';
const wantsNodePorts = ({ type, allocateLoadBalancerNodePorts }: ServiceSpec) =>
  type === 'NodePort' || (type === 'LoadBalancer' && allocateLoadBalancerNodePorts !== false);
const wantsHealthCheckPort = ({ type, externalTrafficPolicy }: ServiceSpec) =>
  type === 'LoadBalancer' && externalTrafficPolicy === 'Local';

function claimsOf(object: KubeObject): Claims {
  const { spec } = object as Service;
  if (!spec) return { ips: [], ports: [] };
  // Canonical, since an IPv6 address has many spellings.
  const ips = (spec.clusterIPs ?? [spec.clusterIP]).flatMap((ip) => parseAddress(ip) ?? []);
  const ports = (spec.ports ?? []).flatMap(({ nodePort }) => (nodePort ? [String(nodePort)] : []));
  if (spec.healthCheckNodePort) ports.push(String(spec.healthCheckNodePort));
  return { ips, ports };
}

type Holders = Map<string, Set<string>>;

/**
 * The possible holders of each address and port. Changes arrive twice (when they are committed and when they are
 * applied) and in no fixed order, so an entry lists several candidates, and every hit has to be confirmed.
 */
class ClaimIndex {
  readonly ips: Holders = new Map();
  readonly ports: Holders = new Map();
  complete = false;
  /** Deleted Services stay in the index, so it is rebuilt when it has grown to this size. */
  private limit = Infinity;

  rebuild(services: readonly KubeObject[]): void {
    this.ips.clear();
    this.ports.clear();
    for (const service of services) this.add(service);
    this.complete = true;
    this.limit = 2 * this.ips.size + 256;
  }

  add(service: KubeObject): void {
    const { ips, ports } = claimsOf(service);
    for (const ip of ips) addHolder(this.ips, ip, idOf(service));
    for (const port of ports) addHolder(this.ports, port, idOf(service));
    if (this.ips.size > this.limit) this.complete = false;
  }
}

function addHolder(holders: Holders, claim: string, holder: string): void {
  const present = holders.get(claim);
  if (present) present.add(holder);
  else holders.set(claim, new Set([holder]));
}

export class ServiceAllocation implements AdmissionPlugin {
  readonly name = 'ServiceAllocation';
  private readonly range: AddressRange;
  private range6: AddressRange | undefined;
  private readonly index = new ClaimIndex();
  private observed = false;

  constructor(
    private readonly deps: { readonly random: Random },
    private readonly options: ServiceAllocationOptions = DEFAULT_SERVICE_ALLOCATION,
  ) {
    this.range = addressRange(options.serviceCidr);
  }

  /**
   * Tells of an applied Service, made here or elsewhere; with `undefined` changes may have been missed (a merge, a
   * takeover), and the next write rebuilds the index. Until the first call every allocating write rebuilds it.
   */
  observe(object: KubeObject | undefined): void {
    this.observed = true;
    if (object === undefined) this.index.complete = false;
    else if (this.index.complete) this.index.add(object);
  }

  handles({ group, resource, subresource, operation }: AdmissionAttributes): boolean {
    return group === '' && resource === 'services' && (subresource === '' || operation === 'DELETE');
  }

  admit({ operation, object, oldObject, name }: AdmissionAttributes, lookups: AdmissionLookups): void {
    if (operation === 'DELETE' || object === undefined) return;
    const service = object as Service;
    if (!service.spec) return;
    if (!this.observed || !this.index.complete) this.index.rebuild(lookups.list('', 'services'));
    const id = `${object.metadata.namespace ?? ''}/${name}`;
    const old = (oldObject as Service | undefined)?.spec;
    this.allocateAddresses(service.spec, old, id, name, lookups);
    this.allocatePorts(service.spec, old, id, name, lookups);
  }

  committed({ operation }: AdmissionAttributes, stored: KubeObject): void {
    if (operation !== 'DELETE') this.index.add(stored);
  }

  private holder(
    claims: Holders,
    claim: string,
    kind: keyof Claims,
    own: string,
    lookups: AdmissionLookups,
  ): string | undefined {
    const holders = claims.get(claim);
    for (const holder of holders ?? []) {
      if (holder === own) continue;
      const [namespace = '', name = ''] = holder.split('/');
      const present = lookups.get('', 'services', namespace, name);
      if (present && claimsOf(present)[kind].includes(claim)) return holder;
      holders?.delete(holder);
    }
    return undefined;
  }

  private allocateAddresses(
    spec: ServiceSpec,
    old: ServiceSpec | undefined,
    id: string,
    name: string,
    lookups: AdmissionLookups,
  ): void {
    // Addresses that contradict each other or the stored ones are validation's to refuse. None is left after a merge
    // took it back.
    const [primary = spec.clusterIP] = spec.clusterIPs ?? [];
    const isChanged = Boolean(primary && old?.clusterIP) && old?.clusterIP !== primary;
    if (!hasAddress(spec) || primary !== spec.clusterIP || isChanged) return;
    const ranges = this.ranges(lookups);
    settleFamilies(spec, old, name, [...ranges.keys()]);
    if (isHeadless(spec)) {
      spec.clusterIPs = ['None'];
      return;
    }
    const asked = spec.clusterIPs ?? (spec.clusterIP ? [spec.clusterIP] : []);
    spec.clusterIPs = (spec.ipFamilies ?? []).flatMap((family, index) => {
      const address = asked[index];
      const range = ranges.get(family as Family);
      if (!address) return range ? [this.freeAddress(range, id, name, lookups)] : [];
      // What a Service has stays its own, also when its range has gone.
      if (range && !old?.clusterIPs?.includes(address))
        this.checkRequestedAddress(range, address, asked, id, name, lookups);
      return [address];
    });
    const [first] = spec.clusterIPs;
    if (first !== undefined) spec.clusterIP = first;
  }

  /** The ranges by family, the cluster's primary family first. */
  private ranges(lookups: AdmissionLookups): ReadonlyMap<Family, AddressRange> {
    const map = lookups.get('', 'configmaps', IPV6_NAMESPACE, IPV6_NAME) as ConfigMap | undefined;
    const services = clusterIpv6(map)?.services;
    if (services === undefined) return new Map([['IPv4', this.range]]);
    if (this.range6?.cidr !== services) this.range6 = addressRange(services);
    return new Map([
      ['IPv4', this.range],
      ['IPv6', this.range6],
    ]);
  }

  private checkRequestedAddress(
    range: AddressRange,
    address: string,
    asked: readonly string[],
    id: string,
    name: string,
    lookups: AdmissionLookups,
  ): void {
    // What is no address at all is validation's to refuse.
    const canonical = parseAddress(address);
    if (canonical === undefined) return;
    const refused = (why: string) =>
      refuse(name, 'spec.clusterIPs', JSON.stringify(asked), `failed to allocate IP ${address}: ${why}`);
    const isIn = ({ offsetOf, end }: AddressRange) => {
      const offset = offsetOf(address);
      return offset !== undefined && offset > 0 && offset < end;
    };
    if (!isIn(range) && !addedRanges(range, lookups).some(isIn)) {
      const valid = [range, ...addedRanges(range, lookups)].map(({ cidr }) => cidr).join(', ');
      throw refused(`the provided IP (${address}) is not in the valid range. The range of valid IPs is ${valid}`);
    }
    if (this.isTaken(canonical, id, lookups)) throw refused('provided IP is already allocated');
  }

  /** Whether the IP is taken by another Service, or by an IPAddress that was created for something else. */
  private isTaken(ip: string, id: string, lookups: AdmissionLookups): boolean {
    if (this.holder(this.index.ips, ip, 'ips', id, lookups) !== undefined) return true;
    const reserved = lookups.get(NETWORKING, 'ipaddresses', '', ip) as IPAddress | undefined;
    if (reserved === undefined || isMirror(reserved)) return false;
    const { resource, namespace, name } = reserved.spec.parentRef;
    return resource !== 'services' || `${namespace}/${name}` !== id;
  }

  private freeAddress(own: AddressRange, id: string, name: string, lookups: AdmissionLookups): string {
    // .1 and .10 stay the cluster's own.
    const kept = [own.at(1), own.at(10)];
    const isFree = (ip: string) => !kept.includes(ip) && !this.isTaken(ip, id, lookups);
    let found = this.freeIn(own, isFree);
    for (const range of found === undefined ? addedRanges(own, lookups) : []) found ??= this.freeIn(range, isFree);
    if (found === undefined) throw internalError(`failed to allocate a serviceIP for ${name}: range is full`);
    return found;
  }

  private freeIn({ end, bandEnd, at }: AddressRange, isFree: (ip: string) => boolean): string | undefined {
    const first = Math.max(1, bandEnd);
    for (let attempt = 0; attempt < RANDOM_ATTEMPTS && first < end; attempt++) {
      const ip = at(first + this.deps.random.int(end - first));
      if (isFree(ip)) return ip;
    }
    // The upper part is crowded: every address in turn, the reserved band last.
    for (let offset = first; offset < end; offset++) if (isFree(at(offset))) return at(offset);
    for (let offset = 1; offset < bandEnd; offset++) if (isFree(at(offset))) return at(offset);
    return undefined;
  }

  private allocatePorts(
    spec: ServiceSpec,
    old: ServiceSpec | undefined,
    id: string,
    name: string,
    lookups: AdmissionLookups,
  ): void {
    if (spec.type !== 'NodePort' && spec.type !== 'LoadBalancer') return;
    const isFree = (port: number) => this.holder(this.index.ports, String(port), 'ports', id, lookups) === undefined;
    // Requested node ports are reserved first, so that they are not allocated to another port of the Service.
    const taken = new Set((spec.ports ?? []).flatMap(({ nodePort }) => nodePort || []));
    for (const [index, { nodePort }] of (spec.ports ?? []).entries()) {
      const problem = nodePort ? this.portProblem(nodePort, isFree) : undefined;
      if (problem !== undefined) throw refuse(name, `spec.ports[${index}].nodePort`, String(nodePort), problem);
    }
    if (wantsNodePorts(spec)) {
      for (const port of spec.ports ?? []) {
        if (port.nodePort) continue;
        port.nodePort =
          twinOf(port, spec.ports ?? []) ?? this.freePort(name, (free) => !taken.has(free) && isFree(free));
        taken.add(port.nodePort);
      }
    }
    if (!wantsHealthCheckPort(spec)) return;
    if (!spec.healthCheckNodePort) {
      spec.healthCheckNodePort = this.freePort(name, (free) => !taken.has(free) && isFree(free));
      return;
    }
    if (old?.healthCheckNodePort && wantsHealthCheckPort(old)) return;
    const problem = this.portProblem(spec.healthCheckNodePort, (port) => !taken.has(port) && isFree(port));
    if (problem === undefined) return;
    throw internalError(`failed to allocate requested HealthCheck NodePort ${spec.healthCheckNodePort}: ${problem}`);
  }

  private portProblem(port: number, isFree: (port: number) => boolean): string | undefined {
    const { from, to } = this.options.nodePorts;
    if (port < from || port > to) {
      return `provided port is not in the valid range. The range of valid ports is ${from}-${to}`;
    }
    return isFree(port) ? undefined : 'provided port is already allocated';
  }

  private freePort(name: string, isFree: (port: number) => boolean): number {
    const { from, to } = this.options.nodePorts;
    const first = from + staticBand(to - from + 1);
    for (let attempt = 0; attempt < RANDOM_ATTEMPTS; attempt++) {
      const candidate = first + this.deps.random.int(to - first + 1);
      if (isFree(candidate)) return candidate;
    }
    // Crowded: every port in turn, those left for fixed numbers last.
    for (let candidate = first; candidate <= to; candidate++) if (isFree(candidate)) return candidate;
    for (let candidate = from; candidate < first; candidate++) if (isFree(candidate)) return candidate;
    throw internalError(`failed to allocate a nodePort for ${name}: range is full`);
  }
}

/** The ranges of ServiceCIDRs in the family of the cluster's own range, other than that. */
const addedRanges = (own: AddressRange, lookups: AdmissionLookups): AddressRange[] =>
  (lookups.list(NETWORKING, 'servicecidrs') as readonly ServiceCIDR[])
    .filter(isAllocatable)
    .flatMap(networksOf)
    .filter((cidr) => cidr !== own.cidr && familyOf(cidr) === familyOf(own.cidr))
    .map(rangeOfNetwork);

/** Ports at the beginning of the range that are given out last, so that fixed ones are free (KEP-3668). */
const staticBand = (size: number) => (size < 16 ? 0 : Math.min(128, Math.max(16, Math.floor(size / 32))));

/** The same port gets one number across several protocols. */
function twinOf(port: ServicePort, siblings: readonly ServicePort[]): number | undefined {
  const protocolOf = ({ protocol = 'TCP' }: ServicePort) => protocol;
  const twin = siblings.find(
    (other) => other.port === port.port && protocolOf(other) !== protocolOf(port) && other.nodePort,
  );
  if (twin === undefined) return undefined;
  const clash = siblings.some((other) => other.nodePort === twin.nodePort && protocolOf(other) === protocolOf(port));
  return clash ? undefined : twin.nodePort;
}

const internalError = (why: string) => new ApiError(500, 'InternalError', `Internal error occurred: ${why}`);

/** `value` as Go's error text shows it. */
function refuse(name: string, field: string, value: string, why: string): ApiError {
  const error: FieldError = { type: 'FieldValueInvalid', field, message: `Invalid value: ${value}: ${why}` };
  return invalid({ group: '', kind: 'Service' }, name, [error]);
}
