/** Where a Service is reached from here: a ready endpoint of its slices. */
import type { Random } from '../../../base/random.js';
import { ENDPOINTSLICES } from '../../../api/resource.js';
import type { Service } from '../../../api/types/core-v1.js';
import type { ObjectReader } from '../../../store/object-store.js';

export interface ServiceTarget {
  readonly namespace: string;
  readonly name: string;
  readonly port: number;
}

export interface ResolverDeps {
  readonly random: Random;
  readonly objects: Pick<ObjectReader, 'get' | 'list'>;
  /** Where this machine reaches that address of that node; it differs for host-network pods of another site. */
  readonly endpointHost?: ((node: string, address: string) => string) | undefined;
}

/** Why there is no address. */
export class UnresolvedService extends Error {
  readonly code = 'ERR_UNRESOLVED_SERVICE';
}

const SERVICE_LABEL = 'kubernetes.io/service-name';

/** Throws {@link UnresolvedService}. */
export function resolveService(
  deps: ResolverDeps,
  { namespace, name, port }: ServiceTarget,
): { host: string; port: number } {
  const service = deps.objects.get({ group: '', resource: 'services', namespace, name }) as Service | undefined;
  if (!service?.spec) throw new UnresolvedService(`service "${name}" not found`);
  if (service.spec.type === 'ExternalName') return { host: service.spec.externalName ?? '', port };
  const wanted = service.spec.ports?.find((candidate) => candidate.port === port);
  if (wanted === undefined) throw new UnresolvedService(`no service port ${port} found for service "${name}"`);
  return readyEndpoint(deps, { namespace, name, portName: wanted.name ?? '' });
}

/** Any of the ready endpoints of a Service's port. Throws {@link UnresolvedService} when there is none. */
export function readyEndpoint(
  { objects, random, endpointHost }: ResolverDeps,
  { namespace, name, portName }: { readonly namespace: string; readonly name: string; readonly portName: string },
): { host: string; port: number } {
  const found: { host: string; port: number }[] = [];
  for (const slice of objects.list(ENDPOINTSLICES, namespace)) {
    if (slice.metadata.labels?.[SERVICE_LABEL] !== name) continue;
    const target = slice.ports?.find((candidate) => (candidate.name ?? '') === portName)?.port;
    if (target === undefined) continue;
    for (const { addresses, conditions, nodeName = '' } of slice.endpoints ?? []) {
      if (conditions?.ready === false) continue;
      for (const host of addresses) found.push({ host: endpointHost?.(nodeName, host) ?? host, port: target });
    }
  }
  const chosen = found[found.length > 1 ? random.int(found.length) : 0];
  if (chosen === undefined) throw new UnresolvedService(`no endpoints available for service "${name}"`);
  return chosen;
}
