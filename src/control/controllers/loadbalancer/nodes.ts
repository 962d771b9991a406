/** Nodes as places that traffic from outside can come to. */
import type { Stored } from '../../../api/object.js';
import type { Node } from '../../../api/types/core-v1.js';
import { lanNetworksOf, lanOf, zoneOf } from '../../../api/skein/node-lans.js';
import { entryOf } from '../../../api/skein/port-scope.js';
import type { IpNetwork } from '../../../base/ip-address.js';
import { isReady } from '../../../api/readiness.js';
import { EXCLUDED_FROM_BALANCERS, internalIps, NOT_IN_CLOUD } from '../../../api/cloud-nodes.js';
import { servesIngresses } from '../../../api/workers/nodes.js';
import { ingressSettingOf } from '../../../api/skein/ingress-peers.js';
import { isUpstreamKubelet } from '../../../api/skein/node-kinds.js';

export interface NodeState {
  readonly name: string;
  /** How the scope of published ports names it. */
  readonly entry?: string;
  readonly address: string;
  /** The `address`, and the addresses of other IP families. */
  readonly addresses: readonly string[];
  /**
   * Ready, not excluded from load balancers, and run by an agent: only agents announce addresses and serve Ingresses.
   */
  readonly usable: boolean;
  /** Set for a node that is not configured to serve Ingresses and Gateways. */
  readonly withoutIngresses?: true;
  readonly zone?: string;
  /** Set only in a cluster that spans several LANs. `created` is the Node's creation time. */
  readonly link?: { readonly name: string; readonly networks: readonly IpNetwork[]; readonly created: string };
}

export function stateOf(node: Stored<Node>): NodeState {
  const { metadata } = node;
  const ready = isReady(node);
  const addresses = internalIps(node);
  const [address = ''] = addresses;
  const excluded =
    (metadata.labels?.[EXCLUDED_FROM_BALANCERS] ?? NOT_IN_CLOUD) !== NOT_IN_CLOUD ||
    isUpstreamKubelet(metadata.labels) ||
    metadata.deletionTimestamp !== undefined;
  const [link, zone] = [lanOf(node), zoneOf(node)];
  return {
    name: metadata.name,
    entry: entryOf(node),
    address,
    addresses,
    usable: ready && address !== '' && !excluded,
    ...(servesIngresses(node) && ingressSettingOf(node) !== false ? {} : { withoutIngresses: true }),
    ...(zone === undefined ? {} : { zone }),
    ...(link === undefined
      ? {}
      : { link: { name: link, networks: lanNetworksOf(node), created: metadata.creationTimestamp ?? '' } }),
  };
}
