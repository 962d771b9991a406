/** Where a Service is reached from outside the cluster. Pure. */
import { groupBy } from '../../base/group-by.js';
import { keyOf } from '../object.js';
import { isReady } from '../readiness.js';
import type { Node, Service, ServicePort } from '../types/core-v1.js';
import type { Ingress } from '../types/networking-v1.js';

/** Nothing says which protocol most ports speak. These usually serve web pages. */
const SCHEMES = new Map<string | number | undefined, string>([
  ...['https', 443, 8443].map((hint) => [hint, 'https'] as const),
  ...['http', 'web', 80, 3000, 5000, 8000, 8080, 8081, 8888].map((hint) => [hint, 'http'] as const),
]);

/** Whether a browser can open the address. */
export const isLink = (address: string): boolean => /^https?:\/\/[^*]/.test(address);

const bracketed = (host: string) => (host.includes(':') ? `[${host}]` : host);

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

function routesOf(ingress: Ingress): { readonly service: string; readonly url: string }[] {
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
    const url = `${scheme}://${bracketed(host)}${path.startsWith('/') ? path : '/'}`;
    return [{ service: `${ingress.metadata.namespace}/${backend.service.name}`, url }];
  });
}

/** Gives the URLs of a Service's Ingresses, then one address for each port that it publishes. */
export function addressFinder(ingresses: readonly Ingress[], nodes: readonly Node[]): (service: Service) => string[] {
  const routes = groupBy(ingresses.flatMap(routesOf), ({ service }) => service);
  const ofNodes = nodes.filter(isReady).flatMap(({ status }) => status?.addresses ?? []);
  const node = ofNodes.find(({ type }) => type === 'ExternalIP') ?? ofNodes.find(({ type }) => type === 'InternalIP');
  return (service) => {
    const host = hostOf(service) ?? service.spec?.externalIPs?.[0];
    const published = (service.spec?.ports ?? []).flatMap((port) => {
      if (host !== undefined) return [addressAt(host, port.port, port)];
      return port.nodePort ? [addressAt(node?.address ?? '*', port.nodePort, port)] : [];
    });
    return [...(routes.get(keyOf(service)) ?? []).map(({ url }) => url), ...published];
  };
}
