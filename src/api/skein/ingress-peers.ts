/** Each peer publishes its setting `ingress` on its Node, because any other peer may run the controllers. */
import type { Stored } from '../object.js';
import { isReady } from '../readiness.js';
import type { Node } from '../types/core-v1.js';
import { servesIngresses } from '../workers/nodes.js';
import { KUBELET_LABEL } from './node-kinds.js';

export const SERVES_INGRESSES = 'skein.dev/serves-ingresses';

/** Undefined for a node that is no peer, or whose release does not publish the setting. */
export function ingressSettingOf({ metadata }: Node): boolean | undefined {
  const value = metadata.annotations?.[SERVES_INGRESSES];
  return value === undefined || metadata.labels?.[KUBELET_LABEL] !== undefined ? undefined : value === 'true';
}

/** The first by name of the ready nodes that serve Ingresses. */
export const firstIngressNode = (nodes: readonly Stored<Node>[]): string | undefined =>
  nodes
    .filter((node) => isReady(node) && servesIngresses(node) && ingressSettingOf(node) !== false)
    .map(({ metadata }) => metadata.name)
    .toSorted()[0];
