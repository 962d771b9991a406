/**
 * Turns the host names that services give to Traefik and nginx-proxy into Ingresses. A proxy's rules can also be in its
 * files, its image and other projects, so this happens only if the user asks for it, and for the project's
 * `keptHosts`. Even then, a host is left out if a label shows that it is protected.
 */
import { isIP } from 'node:net';
import { dns1123Subdomain } from '../../api/names.js';
import { quote } from '../problems.js';
import { child, itemsOf, textAt } from '../read/tree.js';
import { isProxy, isSocketMount, socketMountsOf } from './docker-socket.js';
import type { Context } from './draft.js';
import type { Field } from './field.js';
import { hasRoute } from './service-options.js';

export interface Route {
  readonly host: string;
  readonly path: string;
  readonly port: number;
  readonly isTls: boolean;
}

export type FoundRoute = Omit<Route, 'port'> & { readonly port: number | undefined };

export const isHostName = (host: string): boolean =>
  dns1123Subdomain(host.replace(/^\*\./, '')).length === 0 && !isIP(host);

const HTTP_PORTS = [80, 443];
const ENTRY_POINTS = ['web', 'http', 'websecure', 'web-secure', 'https'];
/** An Ingress with a certificate redirects by itself, and compression changes no content. */
const DISPENSABLE = ['redirectscheme', 'compress'];
const ANY_HOST = '*';
/** The arguments of Traefik that restrict no request. */
const HARMLESS =
  /^--(api|log|accesslog|ping|metrics|global|certificatesresolvers|providers\.docker(=|$|\.(exposedbydefault|network|watch))|entrypoints\.[\w-]{1,40}\.(address=:(80|443)$|http\.redirections))/;
const MAX_RULE_LENGTH = 2_000;

const listOf = (text = '') =>
  text
    .split(',')
    .map((one) => one.trim())
    .filter(Boolean);
const textsOf = (field: Field) => new Map(field.entries().map(([key, value]) => [key, value.text() ?? '']));

/** Traefik ignores the case of keys. */
const labelsOf = (service: Field) =>
  new Map(
    [...service.get('labels').entries(), ...service.get('deploy').get('labels').entries()]
      .map(([key, field]) => [key.toLowerCase(), field] as const)
      .filter(([key]) => key.startsWith('traefik.')),
  );

/** Parses alternatives of the form Host(`a`, `b`) && PathPrefix(`/c`); undefined for any other rule. */
function matchesOf(rule: string): { host: string; path: string }[] | undefined {
  if (rule.length > MAX_RULE_LENGTH) return undefined;
  const found = rule.split('||').map((alternative) => {
    const terms = alternative.split('&&').map((term) => /^(Host|PathPrefix)\(([^()]*)\)$/.exec(term.trim()));
    const valuesOf = (name: string) =>
      terms.filter((term) => term?.[1] === name).map((term) => listOf(term?.[2]?.replaceAll(/[`"]/g, '')));
    const [[hosts = [], moreHosts], [paths = ['/'], morePaths]] = [valuesOf('Host'), valuesOf('PathPrefix')];
    const pairs = hosts.flatMap((host) => paths.map((path) => ({ host: host.toLowerCase(), path })));
    const isPlain = pairs.every(({ host, path }) => isHostName(host) && /^\/[\w./~-]*$/.test(path));
    return terms.includes(null) || moreHosts || morePaths || !isPlain ? [] : pairs;
  });
  return found.some(({ length }) => length === 0) ? undefined : found.flat();
}

/**
 * `all` has the labels of the whole project, where middlewares may be defined. A string result explains why there are
 * no routes.
 */
function routerRoutes(
  router: string,
  labels: ReadonlyMap<string, Field>,
  all: readonly string[],
): FoundRoute[] | string {
  const option = (key: string) => labels.get(`traefik.http.routers.${router}.${key}`)?.text();
  const matches = matchesOf(option('rule') ?? '');
  if (!matches) return 'only rules of Host and PathPrefix can be translated';
  const needed = listOf(option('middlewares')).find((name) => {
    const prefix = `traefik.http.middlewares.${name.toLowerCase().replace(/@docker$/, '')}.`;
    const kinds = all
      .filter((key) => key.startsWith(prefix))
      .map((key) => key.slice(prefix.length).split('.', 1)[0] ?? '');
    return kinds.length === 0 || kinds.some((kind) => !DISPENSABLE.includes(kind));
  });
  if (needed !== undefined) return `it would lack the middleware ${quote(needed)}`;
  if (option('tls.options') !== undefined) return 'it would lack its TLS options';
  const entries = listOf(option('entrypoints')?.toLowerCase());
  if (entries.length > 0 && !entries.some((one) => ENTRY_POINTS.includes(one)))
    return `the entry point ${quote(entries.join())} may not be public`;
  const target = option('service')
    ?.toLowerCase()
    .replace(/@docker$/, '');
  if (target?.includes('@')) return `it leads to ${quote(target)}`;
  const server = (key: string) =>
    [...labels].find(
      ([name]) =>
        name.startsWith(`traefik.http.services.${target ? `${target}.` : ''}`) && name.endsWith(`.server.${key}`),
    )?.[1];
  if ((server('scheme')?.text() ?? 'http') !== 'http') return 'the service does not speak plain HTTP';
  const hasTls = [...labels.keys()].some((key) => key.startsWith(`traefik.http.routers.${router}.tls`));
  const isTls = hasTls ? option('tls') !== 'false' : entries.some((one) => /secure|https/.test(one));
  return matches.map((match) => ({ ...match, port: server('port')?.integer(1, 65_535), isTls }));
}

/** Adds the hosts of the routers that it leaves out to `refused`: another router would serve what they protect. */
function traefikRoutes(
  service: Field,
  all: readonly string[],
  needsEnable: boolean,
  refused: Set<string>,
): FoundRoute[] {
  const labels = labelsOf(service);
  if (!(labels.get('traefik.enable')?.flag() ?? !needsEnable)) return [];
  return [...labels].flatMap(([key, field]) => {
    if (/^traefik\.(frontend\.rule|(tcp|udp)\.routers\.[^.]*\.(rule|entrypoints))$/.test(key))
      field.warn('has no effect: only HTTP routers of Traefik 2 and 3 become an Ingress; use x-skein or ports');
    const [, router] = /^traefik\.http\.routers\.([^.]*)\.rule$/.exec(key) ?? [];
    const found = router === undefined ? [] : routerRoutes(router, labels, all);
    if (typeof found !== 'string') return found;
    field.warn(`this route is not published: ${found}; x-skein publishes a host without that`);
    for (const { host } of matchesOf(field.text() ?? '') ?? hostsIn(field.text() ?? '')) refused.add(host);
    return [];
  });
}

/** The hosts that a rule with other matchers may apply to. */
function hostsIn(rule: string): { host: string }[] {
  const isBound = /^Host\([^()]{1,2000}\) ?&&/.test(rule) && !/\|\||\*/.test(rule);
  return (isBound ? rule.toLowerCase().split(/[`"]/) : [ANY_HOST]).map((host) => ({ host }));
}

/** Whether the proxy is public, and the file shows that it has no rules of its own. */
function isPlainProxy(proxy: Field): boolean {
  const isPublic = (port: Field) => ['', '0.0.0.0', '::'].includes(port.get('host_ip').text() ?? '');
  const ports = proxy
    .get('ports')
    .items()
    .filter((port) => HTTP_PORTS.includes(Number(port.get('published').text())));
  const isForCertificates = (mount: Field) =>
    /acme|letsencrypt|certs|html|localtime/.test(mount.get('target').text() ?? '');
  return (
    ports.length > 0 &&
    ports.every(isPublic) &&
    !['build', 'configs', 'entrypoint', 'volumes_from'].some((key) => proxy.has(key)) &&
    proxy
      .get('volumes')
      .items()
      .every((mount) => isSocketMount(mount) || isForCertificates(mount)) &&
    proxy
      .get('command')
      .texts()
      .every((word) => HARMLESS.test(word.toLowerCase())) &&
    [...textsOf(proxy.get('environment')).keys()].every((name) => !name.startsWith('TRAEFIK_'))
  );
}

const hasRoutes = (service: Field) => [...labelsOf(service).keys()].some((key) => key.endsWith('.rule'));

function nginxRoutes(service: Field, hasPasswords: boolean): FoundRoute[] {
  const environment = service.get('environment');
  const variables = textsOf(environment);
  const hosts = listOf(variables.get('VIRTUAL_HOST')?.toLowerCase());
  if (hosts.length === 0) return [];
  const path = variables.get('VIRTUAL_PATH') || '/';
  const needs =
    ['VIRTUAL_DEST', 'NETWORK_ACCESS'].find((name) => variables.get(name)) ??
    ((variables.get('VIRTUAL_PROTO') || 'http') === 'http' ? undefined : 'VIRTUAL_PROTO') ??
    (hasPasswords ? "the proxy's htpasswd files" : undefined) ??
    (hosts.every(isHostName) && path.startsWith('/') ? undefined : 'patterns');
  if (needs !== undefined) {
    environment
      .get('VIRTUAL_HOST')
      .warn(`this host is not published: an Ingress does not support ${needs}; x-skein publishes a host without that`);
    return [];
  }
  const certified = listOf((variables.get('LETSENCRYPT_HOST') || variables.get('ACME_HOST'))?.toLowerCase());
  const port = variables.get('VIRTUAL_PORT') ? environment.get('VIRTUAL_PORT').integer(1, 65_535) : undefined;
  return hosts.map((host) => ({ host, path, port, isTls: certified.includes(host) }));
}

export class Discovery {
  private readonly routes = new Map<string, FoundRoute[]>();
  private readonly proxies = new Set<string>();

  /** Whether any of the project's `keptHosts` stays published. */
  readonly keepsHosts: boolean;
  private readonly isServed: boolean;

  constructor(context: Context) {
    const { translatesRoutes, keptHosts } = context.exposure;
    const services = context.root.get('services').entries();
    const proxies = services.filter(([, service]) => isProxy(service));
    for (const [key, service] of proxies) if (socketMountsOf(service).length > 0) this.proxies.add(key);
    const [, opaque] = proxies.find(([, service]) => !isPlainProxy(service)) ?? [];
    if (translatesRoutes || (keptHosts.length > 0 && !opaque)) this.translate(context, proxies);
    else if (keptHosts.length > 0)
      opaque?.warn('an Ingress would bypass its configuration, so it now serves its hosts itself; see --routes');
    this.keepsHosts = !translatesRoutes && this.routes.size > 0;
    this.isServed = translatesRoutes || this.keepsHosts || proxies.length > 0;
  }

  /** `hasNeighbours`: another project, which may have the proxy, is on one of the service's networks. */
  warnIfUnserved(service: Field, hasNeighbours: boolean): void {
    if (this.isServed || hasNeighbours || hasRoute(service)) return;
    if (hasRoutes(service) || service.get('environment').has('VIRTUAL_HOST'))
      service.warn('its host names need a proxy on one of its networks; without one, use x-skein or --routes ingress');
  }

  private translate({ root, project, exposure }: Context, proxies: readonly [string, Field][]): void {
    const services = root.get('services').entries();
    const valuesOf = (key: string, section: string, name: string) =>
      itemsOf(child(child(child(project.model, 'services'), key), section), section).map((item) => textAt(item, name));
    const imageOf = (service: Field) => service.get('image').text() ?? '';
    const refused = new Set<string>();
    const rival = services.find(
      ([key]) =>
        !this.proxies.has(key) && valuesOf(key, 'ports', 'published').some((port) => HTTP_PORTS.includes(Number(port))),
    );
    const labels = services.flatMap(([, service]) => [...labelsOf(service).keys()]);
    const commands = proxies
      .flatMap(([, service]) => service.get('command').texts())
      .join(' ')
      .toLowerCase();
    const hasPasswords = proxies.some(([key]) =>
      valuesOf(key, 'volumes', 'target').some((path) => path.includes('htpasswd')),
    );
    const hasNginx = services.some(([, service]) => /nginx-proxy|docker-gen/.test(imageOf(service)));
    for (const [key, service] of services.filter(([, one]) => !hasRoute(one))) {
      // Other programs, such as Pi-hole, have a variable VIRTUAL_HOST of their own.
      const joined = service
        .get('networks')
        .entries()
        .map(([name]) => name);
      const isOutside = ['default', ...joined].some(
        (name) => textAt(child(child(project.model, 'networks'), name), 'external') === 'true',
      );
      const isProxied = hasNginx || isOutside || service.get('environment').has('LETSENCRYPT_HOST');
      const found = [
        ...traefikRoutes(service, labels, commands.includes('exposedbydefault=false'), refused),
        ...(isProxied ? nginxRoutes(service, hasPasswords) : []),
      ].toSorted((a, b) => Number(a.isTls) - Number(b.isTls));
      if (found.length === 0) continue;
      if (rival || /entrypoints\.[\w-]{1,40}\.http\.middlewares/.test(commands)) {
        const why = rival
          ? `${rival[0]} publishes port 80 or 443`
          : "they would lack the middlewares of Traefik's entry points";
        service.warn(`its host names do not become an Ingress: ${why}`);
        continue;
      }
      this.routes.set(key, [...new Map(found.map((route) => [route.host + route.path, route])).values()]);
    }
    for (const [key, routes] of this.routes) {
      const service = root.get('services').get(key);
      const open = routes.filter(({ host }) => !refused.has(host) && !refused.has(ANY_HOST));
      const kept = open.filter(({ host }) => exposure.translatesRoutes || exposure.keptHosts.includes(host));
      if (open.length < routes.length) service.warn('the other routes of that host are not published either');
      if (kept.length < open.length) service.warn('its new host names are published only with --routes ingress');
      this.routes.set(key, kept);
      if (kept.length === 0) this.routes.delete(key);
      else
        service.warn(
          "its host names become an Ingress, without the proxy's own settings, certificates and passwords; " +
            'with --routes proxy, the proxy serves them',
          exposure.translatesRoutes ? 'difference' : 'exposure',
        );
    }
  }

  routesOf(service: string): readonly FoundRoute[] {
    return this.routes.get(service) ?? [];
  }

  /** Whether the Ingress needs this published port of a proxy. */
  isReplaced(service: string, port: number | undefined): boolean {
    return this.routes.size > 0 && this.proxies.has(service) && HTTP_PORTS.includes(port ?? 0);
  }
}
