/** Turns what is known of a node into its route and its status. Pure. */
import { IPV6_MIN_MTU, type Route } from '../model.js';
import { isRelay, kindOf, relayOf } from './pair.js';
import { announcementOf, relayLegOf, type Remote } from './remote.js';
import type { PathStatus } from './status.js';

type Remotes = ReadonlyMap<string, Remote>;

/** Five seconds: long enough to try every path. */
const UNREACHABLE_AFTER_TICKS = 10;

/** Undefined where it is not measured yet, and no tunnel calls for caution. */
function mtuOf(remote: Remote, remotes: Remotes): number | undefined {
  const path = remote.pair.current;
  if (path === undefined) return undefined;
  if (!isRelay(path)) {
    const cautious = Math.min(IPV6_MIN_MTU, announcementOf(remote)?.mtu ?? Infinity);
    return remote.mtus.get(path)?.result ?? (path === 'wireguard' || path === 'stream' ? cautious : undefined);
  }
  const relay = remotes.get(relayOf(path) ?? '');
  const first = relay && relayLegOf(relay) ? mtuOf(relay, remotes) : undefined;
  return Math.min(first ?? Infinity, remote.relayed?.mtu ?? IPV6_MIN_MTU);
}

export function routeOf(remote: Remote, remotes: Remotes): Route | undefined {
  const { current: path, policy } = remote.pair;
  if (path === undefined) return undefined;
  const mtu = mtuOf(remote, remotes);
  if (!isRelay(path)) return { carrier: path, mtu };
  const relay = remotes.get(relayOf(path) ?? '');
  if (!relay) return undefined;
  return { carrier: relayLegOf(relay) === 'direct' && !policy.strict ? 'direct' : 'wireguard', relay: relay.peer, mtu };
}

export interface Circumstances {
  readonly self: string;
  readonly port: number;
  readonly vxlanPort: number;
  /** Why this machine's WireGuard device cannot be set up. */
  readonly tunnelProblem: string | undefined;
}

function reachabilityOf({ pair, says, silentTicks }: Remote): boolean | undefined {
  if (says !== undefined && pair.policy.allowed.length === 0) return false;
  if (pair.works(pair.current)) return true;
  return silentTicks >= UNREACHABLE_AFTER_TICKS ? false : undefined;
}

function reasonOf(remote: Remote, reachable: boolean | undefined, around: Circumstances): string | undefined {
  const { pair, peer } = remote;
  const { allowed, reason } = pair.policy;
  const ports = [...new Set([around.port, announcementOf(remote)?.port ?? around.port])].join(' and ');
  const noUdp =
    around.tunnelProblem ??
    `UDP does not pass between ${around.self} and ${peer.name}: open port ${ports}/udp on one of them`;
  if (reachable === false && allowed.length > 0) {
    if (allowed.includes('wireguard')) return noUdp;
    const silence = allowed.includes('vxlan')
      ? `probes are not answered: open port ${around.vxlanPort}/udp`
      : 'the network drops packets with pod addresses';
    return `${silence}; ${reason}`;
  }
  if (pair.current === undefined) return reason;
  if (!pair.allows(pair.current)) return pair.policy.probed ? 'the new path does not work yet' : undefined;
  if (pair.current === 'direct' && remote.link === 'private') return undefined;
  return isRelay(pair.current) || pair.current === 'stream' ? noUdp : reason;
}

export function statusOf(remote: Remote, remotes: Remotes, around: Circumstances): PathStatus {
  const { pair, peer, link } = remote;
  const path = pair.current;
  const via = relayOf(path);
  const reachable = reachabilityOf(remote);
  const reason = reasonOf(remote, reachable, around);
  const rttMs = reachable && path !== undefined ? pair.rttMs(path) : undefined;
  const mtu = mtuOf(remote, remotes);
  const isRelayedInTunnels = via !== undefined && (pair.policy.strict || remote.relayed?.encrypted !== false);
  const isClearOnLink = link !== 'none' && (path === 'direct' || path === 'vxlan');
  return {
    node: peer.name,
    path: path === undefined ? 'none' : kindOf(path),
    ...(via === undefined ? {} : { via }),
    encrypted: path === 'wireguard' || path === 'stream' || isRelayedInTunnels,
    ...(reachable === undefined ? {} : { reachable }),
    ...(reason === undefined ? {} : { reason }),
    ...(rttMs === undefined ? {} : { roundTripMs: Math.round(rttMs * 10) / 10 }),
    ...(mtu === undefined ? {} : { mtu }),
    sameLink: isClearOnLink || (path === 'wireguard' && remote.isEndpointOnLink),
  };
}
