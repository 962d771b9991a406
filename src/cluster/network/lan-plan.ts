/**
 * The link annotations and the zone label of this node. Pure.
 *
 * A cluster on a single link gets neither: one zone for all nodes would tell nothing, and would make anti-affinity by
 * zone unsatisfiable. A link is named after its oldest node and keeps that name when the node leaves.
 */
import { inNetwork, ipFamilyOf, parseAddress, type IpNetwork } from '../../base/ip-address.js';
import { compareText } from '../../base/text-order.js';
import {
  LAN_ANNOTATION,
  LAN_NETWORKS_ANNOTATION,
  lanNetworksOf,
  lanOf,
  networkOf,
  ZONE_LABEL,
  zoneOf,
} from '../../api/skein/node-lans.js';
import { internalIps } from '../../api/cloud-nodes.js';
import type { Node } from '../../api/types/core-v1.js';

export interface LanFacts {
  readonly self: Node;
  /** The networks of the interface that has the node's address. */
  readonly networks: readonly IpNetwork[];
  /** Nodes that are known to be on this link. */
  readonly neighbours: readonly Node[];
  /** Nodes that are known to be on another. */
  readonly distant: readonly Node[];
}

export interface LanPatch {
  readonly annotations: Readonly<Record<string, string>>;
  readonly labels: Readonly<Record<string, string>>;
}

const isLabelValue = (text: string) => text.length <= 63 && /^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$/.test(text);
const ageOf = ({ metadata }: Node) => `${metadata.creationTimestamp} ${metadata.name}`;

function newName(oldest: Node, taken: ReadonlySet<string | undefined>): string {
  const name = `link-${oldest.metadata.name}`;
  const base = isLabelValue(`${name}-999`) && isLabelValue(name) ? name : `link-${oldest.metadata.uid?.slice(0, 8)}`;
  for (let n = 1; ; n++) {
    const candidate = n === 1 ? base : `${base}-${n}`;
    if (!taken.has(candidate)) return candidate;
  }
}

/** Undefined when the Node is as it should be. */
export function planLan({ self, networks, neighbours, distant }: LanFacts): LanPatch | undefined {
  const local = [self, ...neighbours].toSorted((a, b) => compareText(ageOf(a), ageOf(b)));
  if (distant.length === 0 && !local.some(lanOf)) return undefined;
  const before = lanNetworksOf(self).filter((network) => ipFamilyOf(network) === 'IPv4');
  const hasMoved = before.length > 0 && networks.length > 0 && !before.some((network) => networks.includes(network));
  const trusted = hasMoved ? local.filter((node) => node !== self) : local;
  const link =
    trusted.map(lanOf).find((name) => name !== undefined && isLabelValue(name)) ??
    newName(local[0] ?? self, new Set(distant.map(lanOf)));
  // A label that differs from the link's name was set deliberately.
  const chosenZone = (node: Node) => (zoneOf(node) === lanOf(node) ? undefined : zoneOf(node));
  const zone = [self, ...local].map(chosenZone).find((name) => name !== undefined) ?? link;
  const annotations = { [LAN_ANNOTATION]: link, [LAN_NETWORKS_ANNOTATION]: networks.join(',') };
  const isCurrent = Object.entries(annotations).every(([key, value]) => self.metadata.annotations?.[key] === value);
  return isCurrent && zoneOf(self) === zone ? undefined : { annotations, labels: { [ZONE_LABEL]: zone } };
}

/**
 * The value of this node's network annotation. The oldest neighbour passes on its ID, which stays while neighbours are
 * down. A machine that moves keeps its ID too, but no longer has the same network after it.
 */
export function planNetwork({ self, networks, neighbours }: LanFacts): string | undefined {
  const own = parseAddress(internalIps(self)[0]);
  const network =
    networks.find((one) => own && inNetwork(own, one)) ?? networks.find((one) => ipFamilyOf(one) === 'IPv4');
  // An interface that is down has no network.
  if (network === undefined) return networkOf(self);
  const values = [self, ...neighbours].toSorted((a, b) => compareText(ageOf(a), ageOf(b))).map(networkOf);
  const id = values.find(Boolean)?.split(' ', 1)[0] ?? self.metadata.uid;
  return id && `${id} ${network}`;
}
