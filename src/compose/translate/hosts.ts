/**
 * `x-skein.host`: a service's host names and their options, as Ingresses. Annotations apply to a whole Ingress, so
 * each name with options has its own. All of them share one certificate.
 */
import { isUsableUser, usersIn } from '../../api/gateway/basic-auth.js';
import { SHARED_WITH } from '../../api/skein/ingress-annotations.js';
import type { Ingress } from '../../api/types/networking-v1.js';
import { parseAddress, parseNetwork } from '../../base/ip-address.js';
import { quote } from '../problems.js';
import { isHostName, type Route } from './discovery.js';
import { namespacesIn } from './docker-socket.js';
import { definitionOf, present, type Draft } from './draft.js';
import type { Field } from './field.js';
import { grantedContent } from './mounts.js';
import { shortHash } from './names.js';
import { variableOf } from '../read/project.js';

/** Exported manifests keep their access controls under ingress-nginx. */
const PREFIX = 'nginx.ingress.kubernetes.io/';
const MAX_TIMEOUT_SECONDS = 7 * 86_400;

interface HostRoute extends Route {
  /** By their names without the prefix. */
  readonly annotations?: Readonly<Record<string, string>>;
}

function hostIn(field: Field): string {
  const host = field.required().toLowerCase();
  if (!isHostName(host)) throw field.error(`${quote(host)} is not a host name`);
  return host;
}

function rangesIn(options: Field): string | undefined {
  if (!options.has('allow')) return undefined;
  const ranges = options
    .get('allow')
    .oneOrMore()
    .map((item) => {
      const text = item.required();
      if (parseNetwork(text) ?? parseAddress(text)) return text;
      throw item.error(`${quote(text)} is not an IP address or a range such as 192.0.2.0/24`);
    });
  if (ranges.length === 0) throw options.get('allow').error('it names no address; remove it to admit everybody');
  return ranges.join();
}

/** Returns the name of the Secret with the users. */
function usersSecret(draft: Draft, field: Field): string {
  const definition = definitionOf(draft.context, 'secrets', field.required(), field);
  const content = grantedContent(draft, definition, variableOf(draft.context.project, 'secrets', field.required()));
  const users = usersIn(content.toString());
  // A line may be a password in clear text, so none is quoted.
  const wrong = users.findIndex((user) => !isUsableUser(user));
  if (users.length === 0 || wrong >= 0)
    throw field.error(
      `${users.length === 0 ? 'the secret has no user' : `user ${wrong + 1} of the secret has no usable hash`}; ` +
        'write each as `htpasswd -nB NAME` does, with a cost of at most 12',
    );
  return draft.addData('users', { auth: content.toString('base64') });
}

function redirectOf(field: Field, host: string, isTls: (host: string) => boolean): string {
  const text = field.required();
  if (/^https?:\/\//.test(text)) {
    if (!URL.canParse(text) || /[\s$]/.test(text)) throw field.error(`${quote(text)} is not a URL`);
    return text;
  }
  const target = hostIn(field);
  if (target === host || target.startsWith('*')) throw field.error(`${host} cannot redirect to ${target}`);
  return `${isTls(target) ? 'https' : 'http'}://${target}$request_uri`;
}

function annotationsOf(draft: Draft, options: Field, host: string, isTls: (host: string) => boolean) {
  const timeout = options.get('timeout').seconds();
  if (timeout === 0 || (timeout ?? 0) > MAX_TIMEOUT_SECONDS)
    throw options.get('timeout').error('it must be from 1s to 168h');
  return {
    ...present({ 'whitelist-source-range': rangesIn(options), 'proxy-read-timeout': timeout?.toString() }),
    ...(options.has('auth') && { 'auth-type': 'basic', 'auth-secret': usersSecret(draft, options.get('auth')) }),
    ...(options.has('redirect') && {
      'permanent-redirect': redirectOf(options.get('redirect'), host, isTls),
      'permanent-redirect-code': '308',
    }),
  };
}

/** `ports` are the TCP ports that the service declares. */
export function routesOf(draft: Draft, ports: readonly number[]): HostRoute[] {
  const common = draft.service.get('x-skein');
  const items = common.get('host').oneOrMore();
  if (items.length === 0) throw common.error('it needs a host');
  const settingsOf = (options: Field) =>
    present({
      port: options.get('port').integer(1, 65_535),
      path: options.get('path').text(),
      isTls: options.get('tls').flag(),
    });
  const defaults = { port: ports.length === 1 ? ports[0] : undefined, path: '/', isTls: true, ...settingsOf(common) };
  const all = items.map((item) => ({
    item,
    host: hostIn(item.isMapping ? item.get('name') : item),
    ...defaults,
    ...(item.isMapping && settingsOf(item)),
  }));
  const isTls = (host: string) => all.find((one) => one.host === host)?.isTls ?? true;
  return all.map(({ item, ...route }) => {
    // A redirect reaches no port, but its Ingress must name one.
    const isRedirect = item.isMapping && item.has('redirect');
    const port = route.port ?? (isRedirect ? (all.find((one) => one.port)?.port ?? ports[0]) : undefined);
    if (port === undefined)
      throw (item.isMapping ? item : common).error(
        "it needs a port, unless ports or expose name exactly one of the container's",
      );
    if (!item.isMapping) return { ...route, port };
    if (all.some((other) => other.item !== item && other.host === route.host && other.path === route.path))
      throw item.error(`${route.host}${route.path} is listed twice`);
    const annotations = annotationsOf(draft, item, route.host, isTls);
    if ('auth-type' in annotations && !route.isTls) item.warn('without TLS, passwords travel in clear text');
    return { ...route, port, ...(Object.keys(annotations).length > 0 && { annotations }) };
  });
}

/** The options of a host name do not apply to a published port. */
export function warnOfBypass(routes: readonly HostRoute[], port: number, item: Field): void {
  const guarded = routes.find(
    ({ annotations = {}, ...route }) =>
      route.port === port && ('auth-type' in annotations || 'whitelist-source-range' in annotations),
  );
  if (guarded) item.warn(`this port leads past the allow list or password of ${guarded.host}`, 'exposure');
}

function addIngress(draft: Draft, name: string, routes: readonly HostRoute[]): void {
  const hosts = [...new Set(routes.filter(({ isTls }) => isTls).map(({ host }) => host))];
  const rules = routes.map(({ host, path, port }) => ({
    host,
    http: {
      paths: [
        { path, pathType: 'Prefix' as const, backend: { service: { name: draft.name, port: { number: port } } } },
      ],
    },
  }));
  const options = draft.service.get('x-skein');
  const annotations = {
    ...(hosts.length > 0 && { 'kubernetes.io/tls-acme': 'true' }),
    ...(options.has('shared_with') && {
      [SHARED_WITH]: namespacesIn(options.get('shared_with'), draft.context).join(),
    }),
    ...Object.fromEntries(Object.entries(routes[0]?.annotations ?? {}).map(([key, value]) => [PREFIX + key, value])),
  };
  draft.add<Ingress>({
    apiVersion: 'networking.k8s.io/v1',
    kind: 'Ingress',
    metadata: draft.metadata(name, annotations),
    spec: { rules, ...(hosts.length > 0 && { tls: [{ hosts, secretName: `${draft.name}-tls` }] }) },
  });
}

export function addIngresses(draft: Draft, routes: readonly HostRoute[]): void {
  const plain = routes.filter(({ annotations }) => !annotations);
  if (plain.length > 0) addIngress(draft, draft.name, plain);
  for (const route of routes.filter(({ annotations }) => annotations))
    addIngress(draft, `${draft.name}-${shortHash([route.host, route.path])}`, [route]);
}
