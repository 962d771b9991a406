/** How a service is reached: by its names inside the project, at published ports, and under host names. */
import { isIP } from 'node:net';
import { ALL_PORTS, DNS_ALIASES } from '../../api/docker-annotations.js';
import { dns1123Subdomain } from '../../api/names.js';
import type { Service, ServiceSpec } from '../../api/types/core-v1.js';
import type { Ingress } from '../../api/types/networking-v1.js';
import { quote } from '../problems.js';
import { MAX_PORTS, portRange } from '../read/short-forms.js';
import type { Draft } from './draft.js';
import type { Field } from './field.js';
import { objectName } from './names.js';

export interface Port {
  readonly port: number;
  readonly protocol: 'TCP' | 'UDP' | 'SCTP';
}

interface Published {
  readonly target: Port;
  /** Undefined: any free port. */
  readonly port: number | undefined;
  /** Empty for all addresses. */
  readonly ip: string;
}

interface Route {
  readonly host: string;
  readonly path: string;
  readonly port: number;
  readonly isTls: boolean;
}

export interface Reach {
  /** The TCP port that most likely says that the service is up. */
  readonly main: number | undefined;
  /** Ports that clients outside the project may use. */
  readonly open: readonly Port[];
  readonly urls: readonly string[];
}

/** A Service must have a port; this one (discard) stands in when none is declared. */
const PLACEHOLDER: Port = { port: 9, protocol: 'TCP' };

const PROTOCOLS = { tcp: 'TCP', udp: 'UDP', sctp: 'SCTP' } as const;

const nameOf = ({ port, protocol }: Port) => `${protocol.toLowerCase()}-${port}`;
const distinct = <T extends Port>(ports: readonly T[]): T[] => [
  ...new Map(ports.map((one) => [nameOf(one), one])).values(),
];
const isLoopback = (ip: string) => ip.startsWith('127.') || ip === '::1';

function publishedOf(item: Field, draft: Draft): Published {
  const protocol = PROTOCOLS[item.get('protocol').choice('tcp', 'udp', 'sctp') ?? 'tcp'];
  const target = { port: item.get('target').integer(1, 65_535) ?? Number(item.get('target').required()), protocol };
  const [port, another] = portRange(item.get('published').text() || '0', item.at, 0);
  if (another !== undefined) item.warn(`only the first port of the range, ${port}, is published`);
  const ip = item.get('host_ip').text() ?? '';
  if (ip !== '' && !isIP(ip)) throw item.get('host_ip').error(`${quote(ip)} is not an IP address`);
  if (isLoopback(ip))
    item.warn(
      `a port on ${ip} is not published; reach it with kubectl port-forward service/${draft.name} ${port || ''}:${target.port}`,
    );
  if (item.get('mode').choice('ingress', 'host') === 'host')
    item.get('mode').warn('has no effect: the port is published on every node');
  // Both only describe the port.
  item.get('name').text();
  item.get('app_protocol').text();
  return { target, port: port || undefined, ip: ip === '0.0.0.0' || ip === '::' ? '' : ip };
}

function exposedOf(item: Field): Port[] {
  const [range = '', protocol = 'tcp'] = item.required().toLowerCase().split('/');
  if (protocol !== 'tcp' && protocol !== 'udp' && protocol !== 'sctp')
    throw item.error(`${quote(protocol)} is not a protocol`);
  return portRange(range, item.at).map((port) => ({ port, protocol: PROTOCOLS[protocol] }));
}

function routesOf(options: Field, declared: readonly Port[]): Route[] {
  if (!options.isSet) return [];
  const hosts = options.get('host').oneOrMore();
  if (hosts.length === 0) throw options.error('it needs a host');
  const candidates = distinct(declared).filter(({ protocol }) => protocol === 'TCP');
  const port = options.get('port').integer(1, 65_535) ?? (candidates.length === 1 ? candidates[0]?.port : undefined);
  if (port === undefined)
    throw options.error("it needs a port, unless ports or expose name exactly one of the container's");
  const [path, isTls] = [options.get('path').text() ?? '/', options.get('tls').flag() ?? true];
  return hosts.map((field) => {
    const host = field.required().toLowerCase();
    if (dns1123Subdomain(host.replace(/^\*\./, '')).length > 0 || isIP(host))
      throw field.error(`${quote(host)} is not a host name`);
    return { host, path, port, isTls };
  });
}

function addIngress(draft: Draft, routes: readonly Route[]): void {
  const hosts = routes.filter(({ isTls }) => isTls).map(({ host }) => host);
  const rules = routes.map(({ host, path, port }) => ({
    host,
    http: {
      paths: [
        { path, pathType: 'Prefix' as const, backend: { service: { name: draft.name, port: { number: port } } } },
      ],
    },
  }));
  const [first] = hosts;
  draft.add<Ingress>({
    apiVersion: 'networking.k8s.io/v1',
    kind: 'Ingress',
    metadata: draft.metadata(draft.name, first ? { 'kubernetes.io/tls-acme': 'true' } : {}),
    spec: { rules, ...(first ? { tls: [{ hosts, secretName: `${draft.name}-tls` }] } : {}) },
  });
}

function addService(draft: Draft, name: string, spec: ServiceSpec, annotations: Record<string, string> = {}): void {
  const metadata = draft.metadata(name, annotations);
  draft.add<Service>({ apiVersion: 'v1', kind: 'Service', metadata, spec: { selector: { ...draft.labels }, ...spec } });
}

/** One Service for each way of publishing. */
function addPublished(draft: Draft, published: readonly Published[]): void {
  const suffixOf = ({ ip, port }: Published) =>
    port === undefined ? 'node-ports' : ip === '' ? 'published' : objectName(`at-${ip}`).slice(0, 20);
  for (const suffix of new Set(published.map(suffixOf))) {
    const group = published.filter((one) => suffixOf(one) === suffix);
    const ports = distinct(
      group.map(({ target, port }) => ({ ...target, port: port ?? target.port, targetPort: target.port })),
    );
    const spec: ServiceSpec =
      suffix === 'node-ports'
        ? { type: 'NodePort' }
        : suffix === 'published'
          ? { type: 'LoadBalancer', allocateLoadBalancerNodePorts: false }
          : { externalIPs: [...new Set(group.map(({ ip }) => ip))] };
    addService(draft, `${draft.name}-${suffix}`, {
      ...spec,
      ports: ports.map((one) => ({ name: nameOf(one), ...one })),
    });
  }
}

export function addPorts(draft: Draft, aliases: readonly string[]): Reach {
  const { service } = draft;
  const all = service
    .get('ports')
    .items()
    .map((item) => publishedOf(item, draft));
  const declared = all.map(({ target }) => target);
  for (const item of service.get('expose').items()) if (declared.length <= MAX_PORTS) declared.push(...exposedOf(item));
  if (declared.length > MAX_PORTS) throw service.error(`it has more than ${MAX_PORTS} ports`);
  const routes = routesOf(service.get('x-skein'), declared);
  const routed = routes.map(({ port }): Port => ({ port, protocol: 'TCP' }));
  const ports = distinct([...routed, ...declared]);
  addService(
    draft,
    draft.name,
    { ports: (ports.length > 0 ? ports : [PLACEHOLDER]).map((one) => ({ name: nameOf(one), ...one })) },
    { [ALL_PORTS]: 'true', ...(aliases.length > 0 ? { [DNS_ALIASES]: aliases.join() } : {}) },
  );
  if (draft.pod.hostNetwork && all.length > 0) service.get('ports').warn("has no effect with the host's network");
  const published = draft.pod.hostNetwork ? [] : all.filter(({ ip }) => !isLoopback(ip));
  addPublished(draft, published);
  if (routes.length > 0) addIngress(draft, routes);
  return {
    main: ports.find(({ protocol }) => protocol === 'TCP')?.port,
    open: distinct([...routed, ...published.map(({ target }) => target)]),
    urls: routes.map(({ host, path, isTls }) => `${isTls ? 'https' : 'http'}://${host}${path}`),
  };
}
