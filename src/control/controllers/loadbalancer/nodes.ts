/** Nodes as places that traffic from outside can come to. */
import type { Node } from '../../../api/types/core-v1.js';
import { linkNetworksOf, linkOf, zoneOf } from '../../../api/node-links.js';
import type { NodeState } from './plan.js';
import { isReady } from '../../../api/readiness.js';
import { EXCLUDED_FROM_BALANCERS, internalIps, NOT_IN_CLOUD } from '../../../api/cloud-nodes.js';

export function stateOf(node: Node): NodeState {
  const { metadata } = node;
  const ready = isReady(node);
  const addresses = internalIps(node);
  const [address = ''] = addresses;
  const excluded =
    (metadata.labels?.[EXCLUDED_FROM_BALANCERS] ?? NOT_IN_CLOUD) !== NOT_IN_CLOUD ||
    metadata.deletionTimestamp !== undefined;
  const [link, zone] = [linkOf(node), zoneOf(node)];
  return {
    name: metadata.name ?? '',
    address,
    addresses,
    usable: ready && address !== '' && !excluded,
    ...(zone === undefined ? {} : { zone }),
    ...(link === undefined
      ? {}
      : { link: { name: link, networks: linkNetworksOf(node), created: metadata.creationTimestamp ?? '' } }),
  };
}
