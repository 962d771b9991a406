/**
 * Which addresses Services of type LoadBalancer have, and which node answers for each address of a pool. Pure, over all
 * Services at once, for no address and port may be given away twice.
 *
 * | the Service                              | gets                                                                        |
 * |------------------------------------------|-----------------------------------------------------------------------------|
 * | has an address of a pool                 | keeps it while the pool has it and nobody older holds the same               |
 * | asks for an address or a pool            | that, or nothing, with the reason                                            |
 * | asks for nothing, and there are pools    | the first free address, unless it lives on the nodes' addresses already      |
 * | there are no pools                       | the addresses of all ready nodes, where its ports are not taken              |
 *
 * All of them are of the Service's own families, the first first, from pools one of each. Where no pool has any of its
 * families it lives on the nodes; where one is missing it gets the other, unless its policy requires both.
 *
 * The node that answers for an address stays the same while it is ready and has a ready endpoint. It is on the
 * address's link; if no endpoint is, any ready node there forwards to them, unless the policy is Local.
 */
import { ADDRESS, POOL, SHARED } from '../../../api/skein/load-balancer-annotations.js';
import { keyOf, type Stored } from '../../../api/object.js';
import type { Service } from '../../../api/types/core-v1.js';
import { nodesOnLan } from './lans.js';
import { canonical, familyOf, firstFree, hasFamily, poolOf, type Family, type Pool } from './pools.js';
import type { NodeState } from './nodes.js';

/** The class of Services that ask for this controller by name; others with a class are not ours. */
export const CLASS = 'skein.dev/load-balancer';

/** The name suffix of a Service that represents a Gateway. */
export const GATEWAY_SUFFIX = ' (Gateway)';

export interface Situation {
  /** All Services of type LoadBalancer that this controller manages. */
  readonly services: readonly Stored<Service>[];
  readonly nodes: readonly NodeState[];
  /** Names of nodes with a ready endpoint, by the Service's key; of IPv6 alone where the key has it after a space. */
  readonly endpoints: ReadonlyMap<string, ReadonlySet<string>>;
  readonly pools: readonly Pool[];
  /** TCP ports of the nodes that are the machine's own: its agent's, and ssh. */
  readonly reservedPorts: ReadonlySet<number>;
  /** TCP ports of the nodes at which Ingresses and Gateways are served. */
  readonly httpPorts: ReadonlySet<number>;
  /** Node by address, as it is now. */
  readonly holders: ReadonlyMap<string, string>;
}

export interface Assignment {
  readonly ips: readonly string[];
  /** Why there are none or too few, or whom they are in the way of. */
  readonly problem?: string;
  readonly shadowing?: boolean;
}

export interface AddressPlan {
  readonly assignments: ReadonlyMap<string, Assignment>;
  readonly holders: ReadonlyMap<string, string>;
}

export const isOurs = ({ spec, metadata }: Service): boolean =>
  spec?.type === 'LoadBalancer' &&
  metadata.deletionTimestamp === undefined &&
  (spec.loadBalancerClass === undefined || spec.loadBalancerClass === CLASS);

export function planAddresses(situation: Situation): AddressPlan {
  const taken = new Taken(situation);
  const assignments = new Map<string, Assignment>();
  // A Service that has an address keeps it; ties go to the older Service.
  const order = situation.services.toSorted(
    (a, b) => Number(present(b).length > 0) - Number(present(a).length > 0) || compare(ageOf(a), ageOf(b)),
  );
  for (const service of order) assignments.set(keyOf(service), assign(service, situation, taken));
  return { assignments, holders: chooseHolders(assignments, situation) };
}

const present = ({ status }: Service) => (status?.loadBalancer?.ingress ?? []).flatMap(({ ip }) => (ip ? [ip] : []));
const ageOf = ({ metadata }: Stored<Service>) => `${metadata.creationTimestamp ?? ''} ${metadata.uid}`;
const compare = (a: string, b: string) => (a < b ? -1 : a > b ? 1 : 0);
const annotation = ({ metadata }: Service, names: readonly string[]) =>
  names.map((name) => metadata.annotations?.[name]?.trim()).find((value) => value);

function assign(service: Service, situation: Situation, taken: Taken): Assignment {
  const { pools, nodes } = situation;
  const asked = annotation(service, ADDRESS) ?? (service.spec?.loadBalancerIP || undefined);
  const poolName = annotation(service, POOL);
  const before = present(service);
  if (asked !== undefined) return askedFor(service, asked, pools, taken);
  const onNodes = before.length > 0 && before.every((ip) => nodes.some(({ addresses }) => addresses.includes(ip)));
  const chosen = poolName === undefined ? pools : pools.filter(({ name }) => name === poolName);
  const pooled = familiesOf(service).filter((family) => hasFamily(chosen, family));
  if (poolName === undefined && (pooled.length === 0 || onNodes)) return onNodesOf(service, situation, taken);
  if (chosen.length === 0) return { ips: [], problem: `there is no address pool "${poolName}"` };
  const found = familiesOf(service).map((family) => {
    const kept = before.find((ip) => familyOf(ip) === family && poolOf(chosen, ip) && taken.accepts(service, ip));
    return kept ?? chosen.map((pool) => firstFree(pool, family, (ip) => taken.isFree(ip))).find(Boolean);
  });
  const ips = found.filter((ip) => ip !== undefined);
  const missing = familiesOf(service).find((_, i) => found[i] === undefined);
  const required = service.spec?.ipFamilyPolicy === 'RequireDualStack';
  const names = chosen.map(({ name }) => `pool "${name}"`).join(', ');
  const problem = missing && `no ${missing} address is free in ${names}`;
  // A Service that already has an address keeps it.
  if (problem && (ips.length === 0 || (required && before.length === 0))) return { ips: [], problem };
  for (const ip of ips) taken.add(service, ip);
  return problem && required ? { ips, problem } : { ips };
}

/** One address, or one of each family. */
function askedFor(service: Service, asked: string, pools: readonly Pool[], taken: Taken): Assignment {
  const ips = asked.split(/[\s,]+/).map(canonical);
  for (const ip of ips) {
    if (!poolOf(pools, ip)) return { ips: [], problem: `the address ${ip} is in no address pool` };
    const family = familyOf(ip);
    if (!familiesOf(service).includes(family)) {
      return { ips: [], problem: `the address ${ip} is none of the Service's: it has no ${family}` };
    }
    if (ips.filter((one) => familyOf(one) === family).length > 1) {
      return { ips: [], problem: `more than one ${family} address is asked for` };
    }
    const conflict = taken.conflict(service, ip);
    if (conflict !== undefined) return { ips: [], problem: `the address ${ip} ${conflict}` };
  }
  for (const ip of ips) taken.add(service, ip);
  return { ips };
}

function onNodesOf(service: Service, { nodes, endpoints }: Situation, taken: Taken): Assignment {
  const local = service.spec?.externalTrafficPolicy === 'Local' ? endpoints.get(keyOf(service)) : undefined;
  const wanted = nodes.filter(
    ({ usable, name }) => usable && (service.spec?.externalTrafficPolicy !== 'Local' || local?.has(name) === true),
  );
  const conflict = taken.conflictOnNodes(service);
  if (conflict !== undefined) return { ips: [], problem: conflict };
  const hidden = portsOf(service).find((port) => taken.isHttp(port));
  const had = present(service).length > 0;
  if (hidden !== undefined && !had) {
    const way = 'choose another port, or give the cluster an address pool';
    return { ips: [], problem: `port ${hidden} of the nodes serves Ingresses and Gateways: ${way}` };
  }
  const problem = hidden && `port ${hidden} of the nodes leads here, so no Ingress or Gateway is reached at it`;
  // Nobody is ready: most likely it is us who cannot see them. Better old addresses than none.
  const known = wanted.length > 0 || local ? wanted.flatMap(({ addresses }) => addresses) : present(service);
  const all = [...new Set(known)].toSorted(compare);
  const ips = familiesOf(service).flatMap((family) => all.filter((ip) => familyOf(ip) === family));
  if (ips.length === 0 && all.length > 0) {
    return { ips, problem: `no ready node has an ${familiesOf(service).join(' or ')} address` };
  }
  taken.addOnNodes(service);
  return { ips, ...(problem ? { problem, shadowing: true } : {}) };
}

const familiesOf = ({ spec }: Service): readonly Family[] =>
  spec?.ipFamilies?.length ? (spec.ipFamilies as Family[]) : ['IPv4'];

const portsOf = ({ spec }: Service) => (spec?.ports ?? []).map(({ protocol = 'TCP', port }) => `${port}/${protocol}`);

/** Tracks which Service has which address and port. */
class Taken {
  /** Services by address. */
  private readonly byIp = new Map<string, Service[]>();
  /** One Service by family and port. */
  private readonly onNodes = new Map<string, string>();

  constructor(private readonly situation: Pick<Situation, 'nodes' | 'reservedPorts' | 'httpPorts'>) {}

  isHttp(port: string): boolean {
    return port.endsWith('/TCP') && this.situation.httpPorts.has(Number.parseInt(port, 10));
  }

  isFree(ip: string): boolean {
    return !this.byIp.has(ip) && this.nodeOf(ip) === undefined;
  }

  accepts(service: Service, ip: string): boolean {
    return this.conflict(service, ip) === undefined;
  }

  /**
   * Why the Service cannot have the address; one may be shared by those that agree on a key and have different ports.
   */
  conflict(service: Service, ip: string): string | undefined {
    const node = this.nodeOf(ip);
    if (node !== undefined) return `is that of the node ${node}`;
    const key = annotation(service, SHARED);
    const ports = new Set(portsOf(service));
    for (const other of this.byIp.get(ip) ?? []) {
      const name = keyOf(other);
      if (key === undefined || annotation(other, SHARED) !== key) return `is taken by ${name}`;
      const same = portsOf(other).find((port) => ports.has(port));
      if (same !== undefined) return `is shared with ${name}, which has port ${same} too`;
      if ([service, other].some(({ spec }) => spec?.externalTrafficPolicy === 'Local')) {
        return `cannot be shared with ${name}: the external traffic policy Local needs one of its own`;
      }
    }
    return undefined;
  }

  /** A pool may have been given with too wide a range. */
  private nodeOf(ip: string): string | undefined {
    return this.situation.nodes.find(({ addresses }) => addresses.includes(ip))?.name;
  }

  add(service: Service, ip: string): void {
    this.byIp.set(ip, [...(this.byIp.get(ip) ?? []), service]);
  }

  conflictOnNodes(service: Service): string | undefined {
    for (const port of portsOf(service)) {
      const holder = familiesOf(service)
        .map((family) => this.onNodes.get(`${family} ${port}`))
        .find(Boolean);
      if (holder !== undefined) return `port ${port} of the nodes is taken by ${holder}`;
      if (port.endsWith('/TCP') && this.situation.reservedPorts.has(Number.parseInt(port, 10))) {
        return `port ${port} is the machines' own: choose another port, or give the cluster an address pool`;
      }
    }
    return undefined;
  }

  addOnNodes(service: Service): void {
    for (const family of familiesOf(service)) {
      for (const port of portsOf(service)) this.onNodes.set(`${family} ${port}`, keyOf(service));
    }
  }
}

function chooseHolders(
  assignments: ReadonlyMap<string, Assignment>,
  { nodes, endpoints, pools, holders, services: all }: Situation,
): Map<string, string> {
  const local = new Set(all.filter(({ spec }) => spec?.externalTrafficPolicy === 'Local').map(keyOf));
  const services = new Map<string, string[]>();
  for (const [key, { ips }] of assignments) {
    for (const ip of ips) if (poolOf(pools, ip)) services.set(ip, [...(services.get(ip) ?? []), key]);
  }
  const chosen = new Map<string, string>();
  for (const [ip, keys] of services) {
    // For a shared address, a node with endpoints of one Service is enough: the Cluster policy forwards the rest.
    const ready = keys.map((key) => endpoints.get(`${key} ${familyOf(ip)}`) ?? endpoints.get(key));
    const serves = ({ usable, name }: NodeState) => usable && ready.some((names) => names?.has(name));
    const onLink = nodesOnLan(ip, poolOf(pools, ip), nodes).filter(
      ({ usable, withoutIngresses }) =>
        usable && !(withoutIngresses && keys.some((key) => key.endsWith(GATEWAY_SUFFIX))),
    );
    const forwards = !onLink.some(serves) && nodes.some(serves) && !keys.some((key) => local.has(key));
    const able = forwards ? onLink : onLink.filter(serves);
    const before = holders.get(ip);
    const holder = able.find(({ name }) => name === before)?.name ?? best(ip, able)?.name;
    if (holder !== undefined) chosen.set(ip, holder);
  }
  return chosen;
}

/** Spreads addresses over nodes: the highest hash of both wins. */
function best(ip: string, nodes: readonly NodeState[]): NodeState | undefined {
  return nodes.toSorted((a, b) => hash(ip + b.name) - hash(ip + a.name) || compare(a.name, b.name))[0];
}

function hash(text: string): number {
  let value = 0x811c9dc5;
  for (let i = 0; i < text.length; i++) value = Math.imul(value ^ text.charCodeAt(i), 0x01000193) >>> 0;
  return value;
}
