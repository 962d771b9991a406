/** The containers of a Compose service, as its EndpointSlices show them on every node. */
import { parseAddress } from '../../base/ip-address.js';
import { compareText } from '../../base/text-order.js';
import type { KubeObject } from '../object.js';
import type { EndpointSlice } from '../types/discovery-v1.js';
import { PROJECT_LABEL } from './compose-labels.js';

export interface Replica {
  readonly address: string;
  readonly isReady: boolean;
  /** The name of its pod, which is its host name unless the file gives one. */
  readonly pod?: string | undefined;
  readonly node?: string | undefined;
}

export const isOfProject = ({ metadata }: KubeObject): boolean => metadata.labels?.[PROJECT_LABEL] !== undefined;

/** An informer index: the key of the slice's Service, if that belongs to a project. */
export const composeServiceKeys = ({ metadata: { namespace, labels } }: KubeObject): string[] =>
  labels?.[PROJECT_LABEL] === undefined ? [] : [`${namespace}/${labels['kubernetes.io/service-name']}`];

/** Returns the replicas in the order of their numbers, which only a StatefulSet keeps when pods are replaced. */
export function replicasOf(slices: readonly EndpointSlice[]): Replica[] {
  const found = slices
    .flatMap(({ addressType, endpoints }) => (addressType === 'IPv4' ? (endpoints ?? []) : []))
    .flatMap(({ addresses, conditions, hostname = '', targetRef, nodeName }) => {
      const address = parseAddress(addresses?.[0]);
      if (!address || conditions?.terminating) return [];
      const rank = hostname.padStart(63) + address.padStart(15);
      return [{ address, isReady: conditions?.ready !== false, pod: targetRef?.name, node: nodeName, rank }];
    });
  return [...new Map(found.map((one) => [one.address, one])).values()].sort((a, b) => compareText(a.rank, b.rank));
}
