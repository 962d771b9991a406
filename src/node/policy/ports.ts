/** The ports that a rule of a NetworkPolicy names, by protocol. Pure. */
import { isPort } from '../../base/ip-address.js';
import type { NetworkPolicyPort } from '../../api/types/networking-v1.js';
import { isProtocol, type NamedPort, type Protocol } from './pod-directory.js';
import type { PortRange } from './table.js';

export interface RulePorts {
  /** The port ranges, sorted and without overlaps. */
  readonly ranges: ReadonlyMap<Protocol, readonly PortRange[]>;
  readonly named: readonly { readonly protocol: Protocol; readonly name: string }[];
}

const ALL: PortRange = [0, 65535];

export const isValidPort = ({ protocol = 'TCP', port, endPort }: NetworkPolicyPort): boolean =>
  isProtocol(protocol) &&
  (typeof port === 'string' || port === undefined
    ? endPort === undefined
    : isPort(port) && (endPort === undefined || (isPort(endPort) && endPort >= port)));

/** Undefined when the rule is for all ports of all protocols. An invalid entry allows nothing. */
export function portsOf(ports: readonly NetworkPolicyPort[] | undefined): RulePorts | undefined {
  if (!ports || ports.length === 0) return undefined;
  const ranges = new Map<Protocol, PortRange[]>();
  const named: { protocol: Protocol; name: string }[] = [];
  for (const { protocol = 'TCP', port, endPort } of ports.filter(isValidPort)) {
    if (typeof port === 'string') named.push({ protocol, name: port });
    else add(ranges, protocol, port === undefined ? ALL : [port, endPort ?? port]);
  }
  return { ranges: merged(ranges), named };
}

/** Resolves named ports to a pod's port numbers. */
export function resolvePorts({ ranges, named }: RulePorts, pod: readonly NamedPort[]): RulePorts['ranges'] {
  if (named.length === 0) return ranges;
  const all = new Map([...ranges].map(([protocol, list]) => [protocol, [...list]]));
  const wanted = new Set(named.map(({ protocol, name }) => `${protocol} ${name}`));
  for (const { protocol, name, port } of pod) if (wanted.has(`${protocol} ${name}`)) add(all, protocol, [port, port]);
  return merged(all);
}

function add(to: Map<Protocol, PortRange[]>, protocol: Protocol, range: PortRange): void {
  const list = to.get(protocol);
  if (list) list.push(range);
  else to.set(protocol, [range]);
}

/** nftables refuses sets with overlapping ranges. */
function merged(ranges: ReadonlyMap<Protocol, readonly PortRange[]>): RulePorts['ranges'] {
  return new Map([...ranges].map(([protocol, list]) => [protocol, mergeRanges(list)]));
}

function mergeRanges(ranges: readonly PortRange[]): readonly PortRange[] {
  const result: [number, number][] = [];
  for (const [from, to] of ranges.toSorted((a, b) => a[0] - b[0])) {
    const last = result.at(-1);
    if (last && from <= last[1] + 1) last[1] = Math.max(last[1], to);
    else result.push([from, to]);
  }
  return result;
}
