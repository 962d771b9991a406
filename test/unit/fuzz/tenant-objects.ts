/** Objects whose cost is a product of their sizes. A higher number makes a newer object. */
import type { Stored } from '../../../src/api/object.js';
import type { Pod, Service } from '../../../src/api/types/core-v1.js';
import type { EndpointSlice } from '../../../src/api/types/discovery-v1.js';
import type { Ingress, NetworkPolicy } from '../../../src/api/types/networking-v1.js';
import { times } from './growth.js';
import { addressOf } from './large-objects.js';
import { stored } from '../../support/stored.js';

export const metadataOf = (namespace: string, number: number) => ({
  namespace,
  name: `o${number}`,
  uid: `${namespace}-${number}`,
  creationTimestamp: new Date(1_700_000_000_000 + number * 1_000).toISOString(),
});

export const serviceOf = (namespace: string, number: number, ports = 1, addresses = 0): Service => ({
  metadata: metadataOf(namespace, number),
  spec: {
    clusterIP: addressOf(number + 1, 12),
    ports: times(ports, (i) => ({ name: `p${i}`, port: i + 1 })),
    externalIPs: times(addresses, (i) => addressOf(number * 1_000 + i)),
  },
});

export const sliceOf = ({ metadata, spec }: Service, endpoints: number): EndpointSlice => ({
  metadata: { ...metadata, labels: { 'kubernetes.io/service-name': metadata.name ?? '' } },
  addressType: 'IPv4',
  ports: (spec?.ports ?? []).map(({ name = '', port }) => ({ name, port })),
  endpoints: times(endpoints, (i) => ({ addresses: [addressOf(i + 1, 13)] })),
});

/** Each has its own labels, and its own number for the port `web`. */
export const runningPod = (namespace: string, number: number, nodeName = 'here') =>
  stored<Pod>({
    metadata: { ...metadataOf(namespace, number), labels: { app: `a${number}` } },
    spec: { nodeName, containers: [{ name: 'c', ports: [{ name: 'web', containerPort: 1_000 + number }] }] },
    status: { podIPs: [{ ip: addressOf(number + 1, 14) }] },
  });

export const policyOf = (namespace: string, number: number, blocks: number, port: number | string = 'web') =>
  stored<NetworkPolicy>({
    metadata: metadataOf(namespace, number),
    spec: {
      podSelector: {},
      ingress: [{ from: times(blocks, (i) => ({ ipBlock: { cidr: `${addressOf(2 * i)}/32` } })), ports: [{ port }] }],
    },
  });

export function ingressOf(namespace: string, number: number, paths = 1, aliases = 0, more: object = {}): Ingress {
  const backend = { service: { name: `o${number}`, port: { number: 1 } } };
  const hosts = times(aliases, (i) => `a${i}.o${number}.${namespace}.example`).join();
  const annotations = Object.entries({ 'server-alias': hosts, ...more }).map(([key, value]) => [
    `ingress.skein.dev/${key}`,
    value,
  ]);
  const http = { paths: times(paths, (i) => ({ path: `/${i}`, pathType: 'Prefix' as const, backend })) };
  return {
    metadata: { ...metadataOf(namespace, number), annotations: Object.fromEntries(annotations) },
    spec: { rules: [{ host: `o${number}.${namespace}.example`, http }] },
  };
}

/** Its terms are its own, and keep the pods of all namespaces out of a topology that no node has. */
export function podWithTerms(namespace: string, number: number, terms: number, nodeName?: string): Stored<Pod> {
  const required = times(terms, (i) => ({
    topologyKey: 'rack',
    namespaceSelector: {},
    labelSelector: { matchExpressions: [{ key: `k${number}-${i}`, operator: 'DoesNotExist' }] },
  }));
  return stored<Pod>({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: metadataOf(namespace, number),
    spec: {
      containers: [{ name: 'c', image: 'a' }],
      affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: required } },
      ...(nodeName === undefined ? {} : { nodeName }),
    },
  });
}
