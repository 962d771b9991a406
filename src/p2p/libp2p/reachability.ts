/** What a connection shows about the addresses of the peer at its other end. Pure. */
import type { Connection } from '@libp2p/interface';
import type { PeerInfo, PeerPath } from '../transport.js';
import { hostPortOf, parseHostPort } from './address.js';
import { relayOf } from './circuits.js';

export function pathOf(connection: Connection): PeerPath {
  const relay = relayOf(connection);
  if (relay !== undefined) return { relay };
  const remoteHost = parseHostPort(hostPortOf(connection.remoteAddr) ?? '')?.host;
  return remoteHost === undefined ? {} : { remoteHost };
}

/** The `host:port` that a direct, outgoing connection was dialled at. */
export const dialledAt = (connection: Connection): string | undefined =>
  connection.direction === 'outbound' && relayOf(connection) === undefined
    ? hostPortOf(connection.remoteAddr)
    : undefined;

/**
 * Adds {@link PeerInfo.reachableAt} when the connection does not end at one of the peer's own addresses. Those may then
 * belong to another machine here: every home has a 192.168.1.10.
 */
export function withReachability(
  peer: PeerInfo,
  { relay, remoteHost }: PeerPath,
  dialled: string | undefined,
): PeerInfo {
  if (relay !== undefined) return { ...peer, reachableAt: [] };
  const { hosts } = peer;
  if (!hosts || remoteHost === undefined || remoteHost.startsWith('127.') || hosts.includes(remoteHost)) return peer;
  const forwarded = peer.addresses.filter((address) => parseHostPort(address)?.host === remoteHost);
  return { ...peer, reachableAt: dialled === undefined ? forwarded : [dialled] };
}
