/** Nodes as places that traffic from outside can come to. */
import type { Node } from '../../../api/types/core-v1.js';
import type { NodeState } from './plan.js';
import { isReady } from '../../../api/readiness.js';

const EXCLUDED = 'node.kubernetes.io/exclude-from-external-load-balancers';

export function stateOf(node: Node): NodeState {
  const { metadata, status } = node;
  const ready = isReady(node);
  const addresses = (status?.addresses ?? []).flatMap(({ type, address }) => (type === 'InternalIP' ? [address] : []));
  const [address = ''] = addresses;
  const excluded = metadata.labels?.[EXCLUDED] !== undefined || metadata.deletionTimestamp !== undefined;
  return { name: metadata.name ?? '', address, addresses, usable: ready && address !== '' && !excluded };
}
