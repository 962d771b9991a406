/** Which nodes may announce an address of a pool: only those on its link, since ARP and NDP reach no further. Pure. */
import { inNetwork, parseAddress } from '../../../base/ip-address.js';
import { compareText } from '../../../base/text-order.js';
import type { NodeState } from './nodes.js';
import type { Pool } from './pools.js';

/**
 * Ready or not: the link of an address does not change when its machines fail. Where several links have its network
 * (two homes), or none has, the pool's zone decides, and otherwise the oldest node.
 */
export function nodesOnLan(ip: string, pool: Pool | undefined, nodes: readonly NodeState[]): readonly NodeState[] {
  const inZone = pool?.zone === undefined ? nodes : nodes.filter(({ zone }) => zone === pool.zone);
  const address = parseAddress(ip);
  const placed = inZone.filter(({ link }) => link !== undefined);
  const having = placed.filter(({ link }) => address && link?.networks.some((network) => inNetwork(address, network)));
  // A node that has not reported its location yet may be the one on that LAN.
  if (having.length === 0 && placed.length < inZone.length) return inZone;
  const [oldest] = (having.length > 0 ? having : placed).toSorted(
    (a, b) => compareText(a.link?.created, b.link?.created) || compareText(a.name, b.name),
  );
  return placed.filter(({ link }) => link?.name === oldest?.link?.name);
}
