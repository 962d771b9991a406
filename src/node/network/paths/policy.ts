/** Which paths two nodes may use. Pure, and symmetric: both come to the same policy from each other's announcements. */
import { ROUTE_MODES, type RouteMode } from '../model.js';
import type { Announcement, Counterpart } from './mesh.js';
import type { PathKind } from './status.js';

/**
 * Whether the other node's address is in a network of this machine, and if so whether that is a private one (RFC 1918).
 */
export type LanKind = 'private' | 'public' | 'none';

export interface PathPolicy {
  /** Best first. */
  readonly allowed: readonly PathKind[];
  /**
   * Paths that may stay in use until an allowed one is shown to work, so that a change of mode or release loses no
   * traffic.
   */
  readonly tolerated: readonly PathKind[];
  /** Used without a probe while there is no other. */
  readonly initial?: PathKind;
  /** Whether both agents probe. */
  readonly probed: boolean;
  /** No packet may travel in clear text, not even on the private link of a relay. */
  readonly strict: boolean;
  /** Why there is no path, or why it is not encrypted. */
  readonly reason?: string;
}

export const ENCRYPTED: readonly PathKind[] = ['wireguard', 'relay', 'stream'];

const saferOf = (a: RouteMode, b: RouteMode): RouteMode => (ROUTE_MODES.indexOf(a) < ROUTE_MODES.indexOf(b) ? a : b);

/** Whether the mode permits no plain path to a node on such a link. */
export const mustEncrypt = (mode: RouteMode, lan: LanKind): boolean =>
  mode === 'wireguard' || (mode === 'auto' && lan !== 'private');

const blocked = (reason: string, strict = false): PathPolicy => ({
  allowed: [],
  tolerated: [],
  probed: false,
  strict,
  reason,
});

export const lackOfWireguard = (name: string): string =>
  `${name} lacks WireGuard (install wireguard-tools, and wireguard-go if its kernel has none)`;

/** What keeps a side from encrypting. */
export function obstacleOf(
  name: string,
  side: Pick<Announcement, 'probeKey' | 'publicKey'> | 'legacy',
): string | undefined {
  if (side === 'legacy') return `${name} runs an upstream kubelet, which cannot encrypt`;
  if (!side.probeKey) return `the kernel of ${name} cannot route probes (it needs Linux 4.17 with policy routing)`;
  return side.publicKey ? undefined : lackOfWireguard(name);
}

export function policyOf(
  own: { readonly name: string; readonly says: Announcement },
  other: { readonly name: string; readonly says: Counterpart },
  lan: LanKind,
): PathPolicy {
  const { says } = other;
  if (says === 'removed') return blocked(`${other.name} was removed from the cluster`);
  const clear: PathKind[] = lan === 'none' ? ['vxlan'] : ['direct', 'vxlan'];
  if (says === undefined) {
    const strict = own.says.mode === 'wireguard';
    return { allowed: [], tolerated: mustEncrypt(own.says.mode, lan) ? [] : clear, probed: false, strict };
  }
  const mode = says === 'legacy' ? own.says.mode : saferOf(own.says.mode, says.mode);
  const obstacle = obstacleOf(own.name, own.says) ?? obstacleOf(other.name, says);
  if (obstacle !== undefined && mustEncrypt(mode, lan))
    return blocked(`pod traffic must be encrypted, but ${obstacle}`, true);
  if (mode === 'wireguard')
    return { allowed: ENCRYPTED, tolerated: [], initial: 'wireguard', probed: true, strict: true };
  const probed = says !== 'legacy' && says.probeKey !== undefined && own.says.probeKey !== undefined;
  const tolerated = probed ? [...clear, ...(obstacle === undefined ? ENCRYPTED : [])] : [];
  const policy = { tolerated, probed, strict: false };
  // A legacy agent decides by addresses alone, whatever is set here.
  if (mode === 'auto' || says === 'legacy') {
    if (obstacle === undefined) return { ...policy, allowed: lan === 'private' ? ['direct', ...ENCRYPTED] : ENCRYPTED };
    const initial = lan === 'none' ? 'vxlan' : 'direct';
    return { ...policy, allowed: probed ? clear : [initial], initial, reason: obstacle };
  }
  if (mode === 'direct' && lan === 'none') return blocked(`podNetwork is direct, but ${other.name} is on another link`);
  return { ...policy, allowed: [mode], initial: mode, reason: `podNetwork is ${mode}` };
}
