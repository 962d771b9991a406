/**
 * What Ingresses and the objects of Gateway API cost the proxy of a node, estimated before any route is made, and which
 * of them fit in their namespace's budget. Pure.
 *
 * An Ingress with an access control that does not fit answers 503: a shorter path of an older Ingress could otherwise
 * serve its requests unprotected. If there are too many even of those, or one is quarantined, none of the namespace's
 * Ingresses is served.
 */
import {
  BYTES_PER_UNIT,
  hasParent,
  parentsAmong,
  routeCost,
  ROUTE_COST,
  ROUTING_BUDGET,
  rulesOf,
  type ParentOf,
} from '../../api/gateway/cost.js';
import { GATEWAYS, GRPCROUTES, HTTPROUTES, TLSROUTES } from '../../api/gateway/resources.js';
import { compareAge, Ledger, namespaceOf } from '../../api/skein/namespace-budget.js';
import { keyOf, type KubeObject, type Stored } from '../../api/object.js';
import { INGRESSES, type ResourceRef } from '../../api/resource.js';
import type { Secret } from '../../api/types/core-v1.js';
import type { AnyRoute, Gateway, GRPCRoute, HTTPRoute, TLSRoute } from '../../api/types/gateway-v1.js';
import type { Ingress } from '../../api/types/networking-v1.js';
import {
  Admission,
  overBudget,
  QUARANTINED,
  type IsQuarantined,
  type ObjectSteps,
  type Suspect,
} from '../../client/shared-work.js';
import { ingressAnnotations } from '../../api/skein/ingress-annotations.js';
import { asksForAccessControl } from './annotations.js';
import { MAX_ROUTES_PER_OBJECT, type Problem } from './routes.js';

export interface RoutingObjects {
  readonly ingresses: readonly Ingress[];
  readonly gateways: readonly Gateway[];
  readonly httpRoutes: readonly Stored<HTTPRoute>[];
  readonly grpcRoutes: readonly Stored<GRPCRoute>[];
  readonly tlsRoutes: readonly Stored<TLSRoute>[];
}

/** What the objects refer to. */
export interface Referents {
  /** Counts the endpoints of the Service `namespace/name`. */
  countEndpoints(service: string): number;
  secretOf(namespace: string, name: string): Secret | undefined;
}

export interface AdmittedRouting extends RoutingObjects {
  /** The members of `ingresses` that are included only to respond with 503. */
  readonly closed: ReadonlySet<Ingress>;
  readonly problems: readonly Problem[];
  readonly suspect: Suspect | undefined;
}

const BACKEND_COST = 1;
const ENDPOINTS_PER_UNIT = 4;
/** A certificate is parsed once, and only hashed at each sync. */
const CERTIFICATE_BYTES_PER_UNIT = 4_096;

const sum = <T>(all: Iterable<T>, amountOf: (one: T) => number) =>
  [...all].reduce((total, one) => total + amountOf(one), 0);

const backendCost = (service: string, referents: Referents) =>
  BACKEND_COST + referents.countEndpoints(service) / ENDPOINTS_PER_UNIT;

const secretSizes = new WeakMap<Secret, number>();

function bytesOf(secret: Secret | undefined): number {
  if (!secret) return 0;
  const bytes =
    secretSizes.get(secret) ?? sum(Object.entries(secret.data ?? {}), ([key, text]) => key.length + text.length);
  secretSizes.set(secret, bytes);
  return bytes;
}

/** The size of an Ingress, as far as it is known without reading other objects. */
interface IngressSize {
  /** What its rules and routes cost. */
  readonly routes: number;
  /** The Service of each backend. With `rewrite-target` every path has its own. */
  readonly backends: readonly string[];
  readonly annotationBytes: number;
  readonly authSecret: string | undefined;
}

const sizes = new WeakMap<Ingress, IngressSize>();

function sizeOf(ingress: Ingress): IngressSize {
  const known = sizes.get(ingress);
  if (known) return known;
  const { rules = [], defaultBackend } = ingress.spec ?? {};
  const annotations = ingressAnnotations(ingress.metadata.annotations);
  const aliases = (annotations.get('server-alias') ?? '').split(/[\s,]+/).filter(Boolean).length;
  const paths = rules.flatMap(({ http }) => http?.paths ?? []);
  const backends = new Map<string, string>();
  for (const { path = '', backend } of [...paths, ...(defaultBackend ? [{ path: '', backend: defaultBackend }] : [])]) {
    const { name, port } = backend?.service ?? {};
    const key = `${name} ${port?.number ?? port?.name} ${annotations.has('rewrite-target') ? path : ''}`;
    backends.set(key, `${namespaceOf(ingress)}/${name}`);
  }
  const routes = paths.length * (1 + aliases);
  const size = {
    // An Ingress that is too large by itself gets no routes for its paths.
    routes: rules.length + ROUTE_COST * (routes + rules.length > MAX_ROUTES_PER_OBJECT ? paths.length : routes),
    backends: [...backends.values()],
    annotationBytes: sum(annotations, ([name, value]) => name.length + value.length),
    authSecret: annotations.get('auth-secret')?.split('/').at(-1),
  };
  sizes.set(ingress, size);
  return size;
}

function ingressCost(ingress: Ingress, referents: Referents): number {
  const { routes, backends, annotationBytes, authSecret } = sizeOf(ingress);
  const bytes = (name: string | undefined) => (name ? bytesOf(referents.secretOf(namespaceOf(ingress), name)) : 0);
  // Every backend has the rules of all annotations.
  const rules = Math.floor((annotationBytes + bytes(authSecret)) / BYTES_PER_UNIT);
  const certificates = sum(
    ingress.spec?.tls ?? [],
    ({ hosts = [], secretName }) => Math.max(1, hosts.length) + bytes(secretName) / CERTIFICATE_BYTES_PER_UNIT,
  );
  return routes + rules + certificates + sum(backends, (service) => rules + backendCost(service, referents));
}

function gatewayCost({ metadata, spec }: Gateway, referents: Referents): number {
  const references = spec.listeners.flatMap(({ tls }) => tls?.certificateRefs ?? []);
  const bytes = sum(references, ({ name, namespace = metadata.namespace ?? '' }) =>
    bytesOf(referents.secretOf(namespace, name)),
  );
  return spec.listeners.length + references.length + bytes / CERTIFICATE_BYTES_PER_UNIT;
}

function attachedCost(route: AnyRoute, parentOf: ParentOf, referents: Referents): number {
  const backends = sum(rulesOf(route), ({ backendRefs = [], matches = [], filters = [] }) => {
    const services = backendRefs.map(({ name, namespace = namespaceOf(route) }) => `${namespace}/${name}`);
    // A filter may depend on the path, which gives each match its own backend.
    const copies = filters.length > 0 ? Math.max(1, matches.length) : 1;
    return copies * sum(services, (service) => backendCost(service, referents));
  });
  return routeCost(route, parentOf) + backends;
}

interface Candidate {
  readonly resource: ResourceRef;
  readonly object: KubeObject;
  cost(): number;
}

function candidatesOf(objects: RoutingObjects, referents: Referents): Candidate[] {
  const parentOf = parentsAmong(objects.gateways);
  const of = <T extends KubeObject>(resource: ResourceRef, all: readonly T[], costOf: (object: T) => number) =>
    all.map((object) => ({ resource, object, cost: () => Math.ceil(costOf(object)) }));
  const ofRoutes = (resource: ResourceRef, all: readonly AnyRoute[]) =>
    of(
      resource,
      all.filter((route) => hasParent(route, parentOf)),
      (route) => attachedCost(route, parentOf, referents),
    );
  return [
    ...of(INGRESSES, objects.ingresses, (one) => ingressCost(one, referents)),
    ...of(GATEWAYS, objects.gateways, (one) => gatewayCost(one, referents)),
    ...ofRoutes(HTTPROUTES, objects.httpRoutes),
    ...ofRoutes(GRPCROUTES, objects.grpcRoutes),
    ...ofRoutes(TLSROUTES, objects.tlsRoutes),
  ].sort((a, b) => compareAge(a.object, b.object));
}

export function* admitRouting(
  objects: RoutingObjects,
  referents: Referents,
  isQuarantined: IsQuarantined,
): ObjectSteps<AdmittedRouting> {
  const admission = new Admission(ROUTING_BUDGET);
  const closing = new Ledger(ROUTING_BUDGET);
  const kept = new Set<KubeObject>();
  const closed = new Set<Ingress>();
  const withdrawn = new Set<string>();
  const problems: Problem[] = [];
  for (const subject of candidatesOf(objects, referents)) {
    const { resource, object } = subject;
    const quarantined = isQuarantined(subject);
    yield subject;
    if (!quarantined && admission.admit(subject, subject.cost())) {
      kept.add(object);
      continue;
    }
    const { reason, why } = quarantined ? QUARANTINED : overBudget(ROUTING_BUDGET);
    const ingress = resource === INGRESSES ? (object as Ingress) : undefined;
    let effect = 'it is not served';
    if (ingress && asksForAccessControl(ingressAnnotations(ingress.metadata.annotations))) {
      if (!quarantined && closing.charge(namespaceOf(ingress), sizeOf(ingress).routes)) {
        closed.add(ingress);
        effect = 'all its requests get 503';
      } else {
        withdrawn.add(namespaceOf(ingress));
        effect = 'no Ingress of its namespace is served, because its paths would be unprotected';
      }
    }
    const owner = ingress ? keyOf(object) : `${resource.kind}/${keyOf(object)}`;
    problems.push({ owner, reason, message: `${effect}: ${why}` });
  }
  yield;
  const isKept = (object: KubeObject) => kept.has(object);
  return {
    ingresses: objects.ingresses.filter((one) => (isKept(one) || closed.has(one)) && !withdrawn.has(namespaceOf(one))),
    gateways: objects.gateways.filter(isKept),
    httpRoutes: objects.httpRoutes.filter(isKept),
    grpcRoutes: objects.grpcRoutes.filter(isKept),
    tlsRoutes: objects.tlsRoutes.filter(isKept),
    closed,
    problems,
    suspect: admission.suspect,
  };
}
