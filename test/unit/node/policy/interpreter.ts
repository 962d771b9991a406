/** Reads a {@link PolicyTable} as the kernel would, for the first packet of a connection. */
import ipaddr from 'ipaddr.js';
import { requireAddress } from '../../../../src/base/ip-address.js';
import { familyOf, type AllowRule, type Peer, type PolicyTable } from '../../../../src/node/policy/table.js';
import type { Packet } from './reference.js';

export function passes(table: PolicyTable, packet: Packet): boolean {
  if (packet.from === packet.to) return true;
  return (
    through(table, table.egress.get(requireAddress(packet.from)), packet, packet.to) &&
    through(table, table.ingress.get(requireAddress(packet.to)), packet, packet.from)
  );
}

function through(table: PolicyTable, name: string | undefined, packet: Packet, other: string): boolean {
  if (name === undefined) return true;
  const chain = table.chains.get(name);
  if (!chain) throw new Error(`there is no chain ${name}`);
  if (chain.family !== familyOf(other)) throw new Error(`${name} is for the other family`);
  return chain.allowances.some((allowance) => fits(table, allowance, packet, other));
}

function fits(table: PolicyTable, allowance: AllowRule, packet: Packet, other: string): boolean {
  if (allowance.protocol && allowance.protocol !== packet.protocol) return false;
  if ('endpoints' in allowance) return elements(table, allowance.endpoints).has(`${packet.to} . ${packet.port}`);
  const { peer, ports } = allowance;
  return isPeer(table, peer, other) && (!ports || ports.some(([from, to]) => packet.port >= from && packet.port <= to));
}

function isPeer(table: PolicyTable, peer: Peer, other: string): boolean {
  if ('anywhere' in peer) return true;
  if ('set' in peer) return elements(table, peer.set).has(other);
  return peer.ranges.some((range) => {
    const [from = '', to = ''] = range.split('-');
    return compare(from, other) <= 0 && compare(other, to) <= 0;
  });
}

const compare = (a: string, b: string) =>
  Buffer.compare(Buffer.from(ipaddr.parse(a).toByteArray()), Buffer.from(ipaddr.parse(b).toByteArray()));

function elements(table: PolicyTable, name: string): ReadonlySet<string> {
  const set = table.sets.get(name);
  if (!set) throw new Error(`there is no set ${name}`);
  return set.elements;
}
