/** Where a Service or a pod is reached from outside the cluster, by the statuses that their controllers write. Pure. */
import { keyOf } from '../object.js';
import { isReady } from '../readiness.js';
import { scopeNamesOf } from '../skein/port-scope.js';
import type { Node, Pod, Service, ServicePort } from '../types/core-v1.js';
import type { Ingress } from '../types/networking-v1.js';
import { gatewayRoutes, type GatewaySources } from './gateway-routes.js';
import { bracketed, urlOf, type RoutedUrl } from './urls.js';

/** Nothing says which protocol most ports speak. These usually serve web pages. */
const SCHEMES = new Map<string | number | undefined, string>([
  ...['https', 443, 8443].map((hint) => [hint, 'https'] as const),
  ...['http', 'web', 80, 3000, 5000, 8000, 8080, 8081, 8888].map((hint) => [hint, 'http'] as const),
]);

/** Whether a browser can open the address. */
export const isLink = (address: string): boolean => /^https?:\/\/[^*]/.test(address);

function addressAt(host: string, number: number, { protocol = 'TCP', ...port }: ServicePort): string {
  const place = `${bracketed(host)}:${number}`;
  if (protocol !== 'TCP') return `${place}/${protocol.toLowerCase()}`;
  const hints = port.appProtocol === undefined ? [port.name, port.targetPort, port.port] : [port.appProtocol];
  const scheme = hints.map((hint) => SCHEMES.get(hint)).find(Boolean);
  return scheme === undefined ? place : `${scheme}://${place}`;
}

function hostOf({ status }: Service | Ingress): string | undefined {
  const [first] = status?.loadBalancer?.ingress ?? [];
  return first?.ip ?? first?.hostname;
}

/** Adds the port to the URL of an Ingress. Its status lists ports that are not the standard ones, HTTP first. */
export function withIngressPort(url: string, ingress: Ingress | undefined): string {
  const ports = ingress?.status?.loadBalancer?.ingress?.[0]?.ports;
  const port = ports?.length === 2 ? ports[url.startsWith('https:') ? 1 : 0]?.port : undefined;
  // Other controllers list the standard ports too, in any order.
  if (port === undefined || port === 80 || port === 443) return url;
  const [scheme, , host, ...path] = url.split('/');
  return [scheme, '', `${host}:${port}`, ...path].join('/');
}

function routesOf(ingress: Ingress): RoutedUrl[] {
  const { rules = [], tls = [], defaultBackend } = ingress.spec ?? {};
  const secured = new Set(tls.flatMap(({ hosts = [] }) => hosts));
  return [
    ...rules.flatMap(({ host, http }) =>
      (http?.paths ?? []).map(({ path = '', backend }) => ({ host, path, backend })),
    ),
    { host: undefined, path: '', backend: defaultBackend },
  ].flatMap(({ host: named, path, backend }) => {
    const host = named || hostOf(ingress);
    if (!host || !backend?.service) return [];
    const scheme = secured.has(host) || secured.has(host.replace(/^[^.]*/, '*')) ? 'https' : 'http';
    const url = withIngressPort(urlOf(scheme, host, undefined, path.startsWith('/') ? path : '/'), ingress);
    return [{ service: `${ingress.metadata.namespace}/${backend.service.name}`, url }];
  });
}

/** Gives the URLs of a Service's Ingresses and Gateway routes, then one address for each port that it publishes. */
export function addressFinder(
  ingresses: readonly Ingress[],
  nodes: readonly Node[],
  gateways: GatewaySources = {},
): (service: Service) => string[] {
  const routes = Map.groupBy([...ingresses.flatMap(routesOf), ...gatewayRoutes(gateways)], ({ service }) => service);
  const ready = nodes.filter(isReady);
  const addressAmong = (some: readonly Node[]) => {
    const all = some.flatMap(({ status }) => status?.addresses ?? []);
    return (all.find(({ type }) => type === 'ExternalIP') ?? all.find(({ type }) => type === 'InternalIP'))?.address;
  };
  const ofAnyNode = addressAmong(ready) ?? '*';
  return (service) => {
    const scope = scopeNamesOf(service);
    const node = scope
      ? (addressAmong(ready.filter(({ metadata }) => scope.includes(metadata.name ?? ''))) ?? scope[0])
      : ofAnyNode;
    const host = hostOf(service) ?? service.spec?.externalIPs?.[0];
    const published = (service.spec?.ports ?? []).flatMap((port) => {
      if (host !== undefined) return [addressAt(host, port.port, port)];
      return port.nodePort && node ? [addressAt(node, port.nodePort, port)] : [];
    });
    return [...(routes.get(keyOf(service)) ?? []).map(({ url }) => url), ...published];
  };
}

/** The ports that a running pod has on its machine. One on a loopback address is no link, and names the machine. */
export function hostPortsOf({ metadata, spec, status }: Pod): string[] {
  if (!spec || status?.phase !== 'Running' || metadata.deletionTimestamp) return [];
  const running = [...spec.containers, ...(spec.initContainers ?? []).filter((one) => one.restartPolicy === 'Always')];
  return running
    .flatMap((container) => container.ports ?? [])
    .flatMap(({ hostPort, hostIP = '', containerPort, name, protocol = 'TCP' }) => {
      const host = ['', '0.0.0.0', '::'].includes(hostIP) ? status.hostIP : hostIP;
      if (!hostPort || host === undefined) return [];
      const address = addressAt(host, hostPort, { port: containerPort, protocol, ...(name && { name }) });
      const isLoopback = hostIP.startsWith('127.') || hostIP === '::1';
      return isLoopback ? `${address.replace(/^https?:\/\//, '')} on ${spec.nodeName}` : address;
    });
}
