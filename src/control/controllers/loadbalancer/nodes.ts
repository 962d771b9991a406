/** Nodes as places that traffic from outside can come to. */
import type { Node } from '../../../api/types/core-v1.js';
import { linkNetworksOf, linkOf, zoneOf } from '../../../api/node-links.js';
import type { NodeState } from './plan.js';
import { isReady } from '../../../api/readiness.js';

const EXCLUDED = 'node.kubernetes.io/exclude-from-external-load-balancers';

export function stateOf(node: Node): NodeState {
  const { metadata, status } = node;
  const ready = isReady(node);
  const addresses = (status?.addresses ?? []).flatMap(({ type, address }) => (type === 'InternalIP' ? [address] : []));
  const [address = ''] = addresses;
  const excluded = metadata.labels?.[EXCLUDED] !== undefined || metadata.deletionTimestamp !== undefined;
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
