/** What the pod network needs of the agents' mesh, and what an agent announces there about its node. */
import type { Duplex } from 'node:stream';
import type { Cancel } from '../../../base/clock.js';
import { isPort, parseAddress, type IpAddress } from '../../../base/ip-address.js';
import { isRecord } from '../../../base/is-record.js';
import { ROUTE_MODES, type RouteMode } from '../model.js';
import { parsePublicKey, type PublicKey } from '../wireguard/keys.js';

export interface MeshMember {
  readonly id: string;
  readonly name: string;
  readonly witness: boolean;
  readonly worker?: boolean;
  readonly liveness: 'alive' | 'suspect' | 'dead';
  /** Authenticated: only the member itself sets them. */
  readonly attributes: Readonly<Record<string, unknown>>;
  readonly observedHosts: readonly string[];
}

export interface PathMesh {
  peers(): readonly MeshMember[];
  onChange(listener: () => void): Cancel;
  setAttribute(key: string, value: unknown): void;
  isRemoved(id: string): boolean;
  send(to: string, channel: string, message: Uint8Array): boolean;
  onMessage(channel: string, handler: (from: string, message: Uint8Array) => void): Cancel;
  openStream(to: string, protocol: string): Promise<Duplex>;
  onStream(protocol: string, handler: (from: string, stream: Duplex) => void): Cancel;
}

/** The attribute `tunnel`. */
export interface Announcement {
  readonly mode: RouteMode;
  /** Authenticates probes, and is new at each start of the agent. Absent where the kernel cannot route probes. */
  readonly probeKey?: PublicKey;
  /** WireGuard's. Absent on a machine that lacks the programs. */
  readonly publicKey?: PublicKey;
  readonly port: number;
  /** Addresses of the machine besides the node's. */
  readonly addresses: readonly IpAddress[];
  /** The largest packet that its tunnel sends without fragmenting. */
  readonly mtu: number;
}

/** What is known of another node's agent: `legacy` for an upstream kubelet, undefined while nothing has been heard. */
export type Counterpart = Announcement | 'legacy' | 'removed' | undefined;

export const MAX_ADDRESSES = 6;
export const isMtu = (value: unknown): value is number => isPort(value) && value >= 296;

export function parseAnnouncement(value: unknown): Announcement | undefined {
  if (!isRecord(value)) return undefined;
  const { port, mtu, addresses } = value;
  // A mode of a later release may be stricter than all known here.
  const mode = ROUTE_MODES.find((known) => known === value['mode']) ?? 'wireguard';
  if (!isPort(port) || !isMtu(mtu) || !Array.isArray(addresses)) return undefined;
  const [probeKey, publicKey] = [parsePublicKey(value['probeKey']), parsePublicKey(value['publicKey'])];
  return {
    mode,
    ...(probeKey ? { probeKey } : {}),
    ...(publicKey ? { publicKey } : {}),
    port,
    addresses: addresses.slice(0, MAX_ADDRESSES).flatMap((text) => parseAddress(text as string) ?? []),
    mtu,
  };
}

/** The attribute `tunnel` is set once the agent's node runs. */
export function counterpartOf({ attributes }: MeshMember): Counterpart {
  return parseAnnouncement(attributes['tunnel']);
}

/** The member that represents each node name: a live one is preferred to a dead one. */
export function membersByName(members: readonly MeshMember[]): ReadonlyMap<string, MeshMember> {
  const found = new Map<string, MeshMember>();
  for (const member of members) {
    if (member.witness || member.attributes['displaced'] === true) continue;
    if ((found.get(member.name)?.liveness ?? 'dead') === 'dead') found.set(member.name, member);
  }
  return found;
}
