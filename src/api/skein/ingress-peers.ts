/** Each peer publishes its settings for Ingresses on its Node, because any other peer may run the controllers. */
import { isPort } from '../../base/ip-address.js';
import type { Stored } from '../object.js';
import { isReady } from '../readiness.js';
import type { Node } from '../types/core-v1.js';
import { servesIngresses } from '../workers/nodes.js';
import { KUBELET_LABEL } from './node-kinds.js';

export const SERVES_INGRESSES = 'skein.dev/serves-ingresses';
/** `HTTP,HTTPS` */
export const INGRESS_PORTS = 'skein.dev/ingress-ports';

/** Undefined for the standard ports, and for a node that does not publish them. */
export function ingressPortsOf({ metadata }: Node): readonly number[] | undefined {
  const text = metadata.annotations?.[INGRESS_PORTS];
  const ports = text?.split(',').map(Number) ?? [];
  return text !== '80,443' && ports.length === 2 && ports.every(isPort) ? ports : undefined;
}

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
