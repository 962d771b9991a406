/** The addresses of Gateway routes. A route has one only where its status says that a Gateway has accepted it. Pure. */
import { commonHosts } from '../gateway/hostnames.js';
import { keyOf } from '../object.js';
import type {
  AnyRoute,
  Gateway,
  GRPCRoute,
  HTTPRoute,
  Listener,
  ParentReference,
  TLSRoute,
} from '../types/gateway-v1.js';
import { bracketed, urlOf, type RoutedUrl } from './urls.js';

export interface GatewaySources {
  readonly gateways?: readonly Gateway[] | undefined;
  readonly httpRoutes?: readonly HTTPRoute[] | undefined;
  readonly grpcRoutes?: readonly GRPCRoute[] | undefined;
  readonly tlsRoutes?: readonly TLSRoute[] | undefined;
}

type Route = HTTPRoute | GRPCRoute | TLSRoute;

/** A route may have thousands of combinations of parents, listeners, names and paths. */
const MAX_PLACES = 8;

/** Where a route is reached. The listener is unknown to a user who may not read the Gateway. */
interface Place {
  readonly host: string;
  readonly listener?: Listener;
}

function placesAt(
  gateway: Gateway | undefined,
  parent: ParentReference,
  route: AnyRoute,
  protocols: string[],
): Place[] {
  const { hostnames = [] } = route.spec;
  if (!gateway) return hostnames.map((host) => ({ host }));
  const isUnused = (name: string) => gateway.status?.listeners?.find((one) => one.name === name)?.attachedRoutes === 0;
  const isOpen = ({ allowedRoutes }: Listener) =>
    (allowedRoutes?.namespaces?.from ?? 'Same') !== 'Same' || gateway.metadata.namespace === route.metadata.namespace;
  const address = gateway.status?.addresses?.[0]?.value;
  return gateway.spec.listeners
    .filter(({ name, port }) => (parent.sectionName ?? name) === name && (parent.port ?? port) === port)
    .filter((listener) => protocols.includes(listener.protocol) && isOpen(listener) && !isUnused(listener.name))
    .flatMap((listener) =>
      commonHosts(listener.hostname, hostnames).map((host) => ({
        host: host === '*' ? (address ?? host) : host,
        listener,
      })),
    );
}

function servicesOf({ metadata }: Route, { backendRefs = [] }: NonNullable<Route['spec']['rules']>[number]): string[] {
  return backendRefs
    .filter(({ group = '', kind = 'Service', weight }) => group === '' && kind === 'Service' && weight !== 0)
    .map(({ namespace = metadata.namespace, name }) => `${namespace}/${name}`);
}

function webUrl({ host, listener }: Place, path: string): string {
  return listener ? urlOf(listener.protocol.toLowerCase(), host, listener.port, path) : `${host}${path}`;
}

const hostAndPort = ({ host, listener }: Place) => (listener ? `${bracketed(host)}:${listener.port}` : host);

export function gatewayRoutes(sources: GatewaySources): RoutedUrl[] {
  const { gateways = [], httpRoutes = [], grpcRoutes = [], tlsRoutes = [] } = sources;
  const named = new Map(gateways.map((gateway) => [keyOf(gateway), gateway]));
  const placesOf = (route: Route, ...protocols: string[]) =>
    (route.status?.parents ?? [])
      .filter(({ conditions }) => conditions?.some(({ type, status }) => type === 'Accepted' && status === 'True'))
      .filter(({ parentRef: { kind = 'Gateway' } }) => kind === 'Gateway')
      .slice(0, MAX_PLACES)
      .flatMap(({ parentRef }) => {
        const gateway = named.get(`${parentRef.namespace ?? route.metadata.namespace}/${parentRef.name}`);
        return placesAt(gateway, parentRef, route, protocols);
      })
      .slice(0, MAX_PLACES);
  const web = httpRoutes.flatMap((route) => {
    const places = placesOf(route, 'HTTP', 'HTTPS');
    return (route.spec.rules ?? []).flatMap((rule) => {
      const paths = (rule.matches ?? []).map(({ path }) =>
        path?.type === 'RegularExpression' ? '/' : (path?.value ?? '/'),
      );
      const shown = paths.length === 0 ? ['/'] : paths.slice(0, MAX_PLACES);
      const urls = places.flatMap((place) => shown.map((path) => webUrl(place, path))).slice(0, 2 * MAX_PLACES);
      return servicesOf(route, rule).flatMap((service) => urls.map((url) => ({ service, url })));
    });
  });
  const plain = (route: GRPCRoute | TLSRoute, ...protocols: string[]) => {
    const urls = placesOf(route, ...protocols).map(hostAndPort);
    const services = new Set((route.spec.rules ?? []).flatMap((rule) => servicesOf(route, rule)));
    return [...services].flatMap((service) => urls.map((url) => ({ service, url })));
  };
  return [
    ...web,
    ...grpcRoutes.flatMap((route) => plain(route, 'HTTP', 'HTTPS')),
    ...tlsRoutes.flatMap((route) => plain(route, 'TLS')),
  ];
}
