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
 * The published ports of Compose get only the addresses of the nodes in their scope.
 *
 * All of them are of the Service's own families, the first first, from pools one of each. Where no pool has any of its
 * families it lives on the nodes; where one is missing it gets the other, unless its policy requires both.
 *
 * An address or a port stays with its Service until that is deleted or stops asking for it, whatever happens to its
 * pods and whatever other objects ask for.
 *
 * The node that answers for an address stays the same while it is ready and has a ready endpoint. It is on the
 * address's link; if no endpoint is, any ready node there forwards to them, unless the policy is Local.
 */
import { ADDRESS, POOL, SHARED } from '../../../api/skein/load-balancer-annotations.js';
import { isScoped, opensPorts, scopeNamesOf, scopeOf } from '../../../api/skein/port-scope.js';
import { keyOf, type Stored } from '../../../api/object.js';
import type { Service } from '../../../api/types/core-v1.js';
import { recordedPorts } from './allocation.js';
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
  /** Only nodes outside the scope of its published ports could serve it. */
  readonly isOutOfScope?: boolean;
  /** Why there are none for now, although nothing is wrong with the Service. */
  readonly waiting?: string;
  /** The ports of the nodes that are this Service's, also while it has no address. */
  readonly ports?: readonly string[];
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
  // Two can hold the same after a partition. Then one with an address comes first, and then the older.
  const order = situation.services.toSorted(
    (a, b) => Number(present(b).length > 0) - Number(present(a).length > 0) || compare(ageOf(a), ageOf(b)),
  );
  for (const service of order) keepHeld(service, situation, taken);
  for (const service of order) assignments.set(keyOf(service), assign(service, situation, taken));
  return { assignments, holders: chooseHolders(assignments, situation) };
}

const present = ({ status }: Service) => (status?.loadBalancer?.ingress ?? []).flatMap(({ ip }) => (ip ? [ip] : []));
const ageOf = ({ metadata }: Stored<Service>) => `${metadata.creationTimestamp ?? ''} ${metadata.uid}`;
const compare = (a: string, b: string) => (a < b ? -1 : a > b ? 1 : 0);
const annotation = ({ metadata }: Service, names: readonly string[]) =>
  names.map((name) => metadata.annotations?.[name]?.trim()).find((value) => value);

function wishesOf(service: Service, { pools }: Situation) {
  const asked = (annotation(service, ADDRESS) ?? (service.spec?.loadBalancerIP || undefined))?.split(/[\s,]+/);
  const poolName = annotation(service, POOL);
  const chosen = poolName === undefined ? pools : pools.filter(({ name }) => name === poolName);
  return { asked: asked?.map(canonical), poolName, chosen };
}

/** Without a record, a Service at the addresses of nodes holds all of its ports. */
function heldPorts(service: Service, taken: Taken): readonly string[] | undefined {
  const isOnNodes = () => present(service).some((ip) => taken.nodeOf(ip) !== undefined);
  return recordedPorts(service) ?? (isOnNodes() ? nodePortsOf(service) : undefined);
}

/** Sets aside what the Service has and still asks for, before anybody gets something new. */
function keepHeld(service: Service, situation: Situation, taken: Taken): void {
  const { asked, poolName, chosen } = wishesOf(service, situation);
  for (const ip of present(service)) {
    const isWanted = asked ? asked.includes(ip) && poolOf(situation.pools, ip) : poolOf(chosen, ip);
    if (isWanted && taken.accepts(service, ip)) taken.add(service, ip);
  }
  if (asked || poolName !== undefined) return;
  const held = new Set(heldPorts(service, taken));
  taken.addOnNodes(
    service,
    nodePortsOf(service).filter((port) => held.has(port)),
  );
}

function assign(service: Service, situation: Situation, taken: Taken): Assignment {
  const { asked, poolName, chosen } = wishesOf(service, situation);
  const before = present(service);
  if (asked) return askedFor(service, asked, situation.pools, taken);
  const onNodes = heldPorts(service, taken) !== undefined;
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
function askedFor(service: Service, ips: readonly string[], pools: readonly Pool[], taken: Taken): Assignment {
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
  const kept = taken.ownOnNodes(service);
  const refused = (problem: string) => ({ ips: [], problem, ...(kept.length > 0 && { ports: kept }) });
  const conflict = taken.conflictOnNodes(service);
  if (conflict !== undefined) return refused(conflict);
  const hidden = portsOf(service).filter((port) => taken.isHttp(port));
  const isKept = (port: string) => familiesOf(service).some((family) => kept.includes(`${family} ${port}`));
  const added = hidden.find((port) => !isKept(port));
  if (added !== undefined) {
    const way = 'choose another port, or give the cluster an address pool';
    return refused(`port ${added} of the nodes serves Ingresses and Gateways: ${way}`);
  }
  const problem = hidden[0] && `port ${hidden[0]} of the nodes leads here, so no Ingress or Gateway is reached at it`;
  const isLocal = service.spec?.externalTrafficPolicy === 'Local';
  const serving = nodes.filter(({ usable, name }) => usable && (!isLocal || endpoints.get(keyOf(service))?.has(name)));
  const isInScope = ({ entry = '' }: NodeState) => opensPorts(service, entry) === true;
  const wanted = serving.filter(isInScope);
  const isBound = isScoped(service) && scopeOf(service) !== undefined;
  const isAllowed = (ip: string) => !isBound || nodes.some((node) => node.addresses.includes(ip) && isInScope(node));
  // While nothing is ready the old addresses stay, or their clients would reach whatever else listens at the port.
  const old = present(service).filter((ip) => (!isLocal || taken.nodeOf(ip) !== undefined) && isAllowed(ip));
  const all = [...new Set(wanted.length > 0 ? wanted.flatMap(({ addresses }) => addresses) : old)].toSorted(compare);
  const ips = familiesOf(service).flatMap((family) => all.filter((ip) => familyOf(ip) === family));
  if (ips.length === 0 && all.length > 0)
    return refused(`no ready node has an ${familiesOf(service).join(' or ')} address`);
  const ports = nodePortsOf(service);
  taken.addOnNodes(service, ports);
  if (isBound && wanted.length === 0 && serving.length > 0)
    return { ips: [], ports, problem: outOfScope(service, isLocal), isOutOfScope: true };
  if (ips.length === 0) {
    const why = isLocal
      ? 'no ready node has a ready pod, which the external traffic policy Local needs'
      : serving.length > 0
        ? 'the nodes that open its ports are not chosen yet'
        : 'no node is ready';
    return { ips, ports, waiting: why };
  }
  return { ips, ports, ...(problem ? { problem, shadowing: true } : {}) };
}

function outOfScope(service: Service, isLocal: boolean): string {
  const names = scopeNamesOf(service)?.slice(0, 5).join(', ');
  return `its ports open only on the network of ${names}, where no node ${isLocal ? 'has a ready pod' : 'is ready'}`;
}

const familiesOf = ({ spec }: Service): readonly Family[] =>
  spec?.ipFamilies?.length ? (spec.ipFamilies as Family[]) : ['IPv4'];

const portsOf = ({ spec }: Service) => (spec?.ports ?? []).map(({ protocol = 'TCP', port }) => `${port}/${protocol}`);

const nodePortsOf = (service: Service) =>
  familiesOf(service).flatMap((family) => portsOf(service).map((port) => `${family} ${port}`));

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
      if (other === service) continue;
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
  nodeOf(ip: string): string | undefined {
    return this.situation.nodes.find(({ addresses }) => addresses.includes(ip))?.name;
  }

  add(service: Service, ip: string): void {
    const holders = this.byIp.get(ip) ?? [];
    if (!holders.includes(service)) this.byIp.set(ip, [...holders, service]);
  }

  conflictOnNodes(service: Service): string | undefined {
    for (const port of portsOf(service)) {
      const holder = familiesOf(service)
        .map((family) => this.onNodes.get(`${family} ${port}`))
        .find((key) => key !== undefined && key !== keyOf(service));
      if (holder !== undefined) return `port ${port} of the nodes is taken by ${holder}`;
      if (port.endsWith('/TCP') && this.situation.reservedPorts.has(Number.parseInt(port, 10))) {
        return `port ${port} is the machines' own: choose another port, or give the cluster an address pool`;
      }
    }
    return undefined;
  }

  /** Leaves out the ports that another Service has. */
  addOnNodes(service: Service, ports: readonly string[]): void {
    for (const port of ports) if (!this.onNodes.has(port)) this.onNodes.set(port, keyOf(service));
  }

  ownOnNodes(service: Service): string[] {
    return nodePortsOf(service).filter((port) => this.onNodes.get(port) === keyOf(service));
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
