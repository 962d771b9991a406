/** Where a Service is reached, and where it leads. */
import type { Stored } from '../../api/object.js';
import { scopeNamesOf } from '../../api/skein/port-scope.js';
import type { Service } from '../../api/types/core-v1.js';
import type { EndpointSlice } from '../../api/types/discovery-v1.js';
import type { Ingress } from '../../api/types/networking-v1.js';

export interface Way {
  /** Where it is reachable from: `in the cluster`, `on every node`, … */
  readonly from: string;
  readonly address: string;
  /** When a browser can follow it. */
  readonly href?: string;
}

export interface End {
  readonly address: string;
  readonly pod: string | undefined;
  readonly node: string | undefined;
  readonly ready: boolean;
  readonly ending: boolean;
}

const portText = ({ port, name }: { readonly port: number; readonly name?: string }) =>
  name ? `${port} (${name})` : `${port}`;

export function waysTo(service: Stored<Service>, ingresses: readonly Stored<Ingress>[]): Way[] {
  const { metadata, spec, status } = service;
  const { name, namespace } = metadata;
  const ports = spec?.ports ?? [];
  const list = ports.map(portText).join(', ');
  if (spec?.type === 'ExternalName')
    return [{ from: 'in the cluster', address: `${name}.${namespace} is ${spec.externalName}` }];
  const inside: Way[] = [{ from: 'in the cluster', address: `${name}.${namespace}:${list}` }];
  if (spec?.clusterIP && spec.clusterIP !== 'None')
    inside.push({ from: 'its own address there', address: `${spec.clusterIP}:${list}` });
  const nodePorts = ports.flatMap(({ nodePort }) => nodePort ?? []);
  const where = scopeNamesOf(service)?.join(', ') ?? 'every node';
  const onNodes =
    nodePorts.length > 0 && where ? [{ from: `on ${where}`, address: `port ${nodePorts.join(', ')}` }] : [];
  const outside = [
    ...(status?.loadBalancer?.ingress ?? []).map(({ ip, hostname }) => ip ?? hostname ?? ''),
    ...(spec?.externalIPs ?? []),
  ];
  return [
    ...ingresses.flatMap((ingress) => ingressWays(ingress, name)),
    ...outside.map((address) => ({ from: 'from outside', address: `${address}:${list}` })),
    ...onNodes,
    ...inside,
  ];
}

function ingressWays({ spec, metadata }: Stored<Ingress>, service: string): Way[] {
  const secure = (host: string) => spec?.tls?.some(({ hosts }) => hosts?.includes(host));
  return (spec?.rules ?? []).flatMap(({ host, http }) =>
    (http?.paths ?? [])
      .filter(({ backend }) => backend.service?.name === service)
      .map(({ path = '/' }): Way => {
        const from = `by Ingress ${metadata.name}`;
        if (!host) return { from, address: `any host${path}` };
        const address = `${secure(host) ? 'https' : 'http'}://${host}${path}`;
        return host.startsWith('*') ? { from, address } : { from, address, href: address };
      }),
  );
}

export function endsOf({ metadata }: Service, slices: readonly EndpointSlice[]): End[] {
  const own = slices.filter(
    (slice) =>
      slice.metadata.namespace === metadata.namespace &&
      slice.metadata.labels?.['kubernetes.io/service-name'] === metadata.name,
  );
  const ends = own.flatMap(({ endpoints, ports }) =>
    (endpoints ?? []).map(({ addresses, conditions, targetRef, nodeName }) => ({
      address: `${addresses[0] ?? ''}:${(ports ?? []).map(({ port }) => port).join(',')}`,
      pod: targetRef?.kind === 'Pod' ? targetRef.name : undefined,
      node: nodeName,
      ready: conditions?.ready !== false,
      ending: conditions?.terminating === true,
    })),
  );
  return ends.toSorted((a, b) => ((a.pod ?? a.address) < (b.pod ?? b.address) ? -1 : 1));
}
