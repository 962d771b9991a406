/** The host names that Ingresses, Gateways and routes ask for, and who owns them after that. Pure. */
import { compareText } from '../../base/text-order.js';
import { dns1123Label } from '../names.js';
import type { KubeObject } from '../object.js';
import { INGRESSCLASSES, INGRESSES, NAMESPACES, type ResourceRef } from '../resource.js';
import { labelMatcher } from '../selectors/label.js';
import { ingressAnnotations, isTrue, listOf } from '../skein/ingress-annotations.js';
import { isServed } from '../skein/ingress-class.js';
import { compareAge } from '../skein/namespace-budget.js';
import type { AnyRoute, Gateway } from '../types/gateway-v1.js';
import type { Ingress } from '../types/networking-v1.js';
import { ourGateways } from './attachment.js';
import { admits, isSite, ownerOf, siteOf, type HostOwner, type HostOwners, type HostUser } from './host-record.js';
import { commonHosts } from './hostnames.js';
import { GATEWAYCLASSES, GATEWAYS, GRPCROUTES, HTTPROUTES, TLSROUTES } from './resources.js';

export const MAX_SHARED = 64;
export const ROUTE_RESOURCES: readonly ResourceRef<AnyRoute>[] = [HTTPROUTES, GRPCROUTES, TLSROUTES];

export type ListObjects = <T extends KubeObject>(resource: ResourceRef<T>) => readonly T[];

export interface HostClaim extends HostUser {
  readonly site: string;
  readonly kind: string;
  readonly object: KubeObject;
}

function sitesOfIngress({ metadata, spec }: Ingress): string[] {
  const annotations = ingressAnnotations(metadata.annotations);
  const hosts = (spec?.rules ?? []).flatMap(({ host }) => host ?? []);
  const aliases = annotations.get('server-alias')?.split(/[\s,]+/) ?? [];
  const redirected = isTrue(annotations.get('from-to-www-redirect')) ? hosts : [];
  const others = redirected.map((host) => (host.startsWith('www.') ? host.slice('www.'.length) : `www.${host}`));
  return [...hosts, ...aliases, ...others];
}

/** Finds the claims of single objects. A namespace that is being deleted has none. */
export class HostClaims {
  private readonly namespaces: ReadonlyMap<string | undefined, KubeObject>;

  constructor(private readonly list: ListObjects) {
    this.namespaces = new Map(list(NAMESPACES).map((one) => [one.metadata.name, one]));
  }

  /** The oldest object's first. */
  all(): HostClaim[] {
    const resources: readonly ResourceRef[] = [INGRESSES, GATEWAYS, ...ROUTE_RESOURCES];
    return resources
      .flatMap((resource) => this.list(resource).map((object) => ({ kind: resource.kind, object })))
      .sort((a, b) => compareAge(a.object, b.object))
      .flatMap(({ kind, object }) => this.of(kind, object));
  }

  of(kind: string, object: KubeObject): HostClaim[] {
    const { namespace = '', deletionTimestamp } = object.metadata;
    if (deletionTimestamp ?? this.namespaces.get(namespace)?.metadata.deletionTimestamp) return [];
    return this.sitesOf(kind, object)
      .filter(({ site }) => isSite(site))
      .map((one) => ({ ...one, namespace, kind, object }));
  }

  private sitesOf(kind: string, object: KubeObject): Pick<HostClaim, 'site' | 'through'>[] {
    if (kind === INGRESSES.kind) {
      const isOurs = isServed(object as Ingress, this.list(INGRESSCLASSES));
      return isOurs ? sitesOfIngress(object as Ingress).map((site) => ({ site })) : [];
    }
    if (kind !== GATEWAYS.kind) return this.sitesOfRoute(object as AnyRoute);
    return this.ours([object as Gateway])
      .flatMap(({ spec }) => spec.listeners)
      .flatMap(({ hostname, port }) => (hostname ? [{ site: siteOf(hostname, port) }] : []));
  }

  private ours(gateways: readonly Gateway[]): Gateway[] {
    return ourGateways({ classes: this.list(GATEWAYCLASSES), gateways });
  }

  /** A listener's own name is its Gateway's. */
  private sitesOfRoute({ metadata: { namespace }, spec }: AnyRoute) {
    const labels = this.namespaces.get(namespace)?.metadata.labels ?? {};
    return (spec.hostnames?.length ? (spec.parentRefs ?? []) : []).flatMap((parent) => {
      const through = parent.namespace ?? namespace;
      const named = this.list(GATEWAYS).filter(
        ({ metadata }) => metadata.name === parent.name && metadata.namespace === through,
      );
      const listeners = this.ours(named).flatMap((gateway) => gateway.spec.listeners);
      return listeners.flatMap(({ name, port, hostname, allowedRoutes }) => {
        const { from = 'Same', selector } = allowedRoutes?.namespaces ?? {};
        const isOpen =
          from === 'All' ||
          (from === 'Same' ? through === namespace : selector && labelMatcher(selector).matches(labels));
        if (!isOpen || (parent.sectionName ?? name) !== name || (parent.port ?? port) !== port) return [];
        return commonHosts(hostname, spec.hostnames ?? [])
          .filter((host) => !listeners.some((one) => one.port === port && one.hostname === host))
          .map((host) => ({ site: siteOf(host, port), through }));
      });
    });
  }
}

/** Undefined if none of the objects has `shared-with`. */
function sharingIn(claims: readonly HostClaim[]): string[] | undefined {
  const texts = claims.flatMap(
    ({ object }) => ingressAnnotations(object.metadata.annotations).get('shared-with') ?? [],
  );
  const names = texts.flatMap(listOf).filter((one) => one === '*' || dns1123Label(one).length === 0);
  return texts.length === 0 ? undefined : [...new Set(names)].sort(compareText).slice(0, MAX_SHARED);
}

/**
 * The record with what the `claims` add to it: owners for new names, and the owners' present `shared-with`. Without a
 * record, the namespaces that serve a name together go on doing so.
 */
export function hostOwnersOf(recorded: HostOwners | undefined, claims: readonly HostClaim[]): HostOwners {
  const owners = new Map(recorded);
  const bySite = Map.groupBy(claims, ({ site }) => site);
  const claimsOf = (site: string, namespace: string) =>
    (bySite.get(site) ?? []).filter((one) => one.namespace === namespace);
  const undecided = new Set<HostOwner | undefined>();
  for (const [site, owner] of owners) {
    const own = claimsOf(site, owner.namespace);
    const sharedWith = sharingIn(own) ?? (own.length > 0 && !owner.isInherited ? [] : undefined);
    const present = owner.sharedWith.filter((one) => claimsOf(site, one).length > 0);
    if (sharedWith) owners.set(site, { namespace: owner.namespace, sharedWith });
    else if (owner.isInherited)
      owners.set(site, {
        namespace: owner.namespace,
        sharedWith: present,
        ...(present.length > 0 && { isInherited: true }),
      });
  }
  for (const claim of claims) {
    const { site, namespace } = claim;
    const above = owners.has(site) ? undefined : ownerOf(owners, site);
    if (owners.has(site) || !(admits(above, claim) || undecided.has(above))) continue;
    const sharedWith = sharingIn(claimsOf(site, namespace));
    const others = (recorded || sharedWith ? [] : (bySite.get(site) ?? [])).map((one) => one.namespace);
    const inherited = [...new Set(others)].filter((one) => one !== namespace).sort(compareText);
    const owner = {
      namespace,
      sharedWith: sharedWith ?? inherited,
      ...(inherited.length > 0 && { isInherited: true }),
    };
    owners.set(site, owner);
    if (!recorded && !sharedWith) undecided.add(owner);
  }
  return owners;
}
