/** How a service is reached: by its names inside the project, at published ports, and under host names. */
import { isIP } from 'node:net';
import { ALL_PORTS, DNS_ALIASES, LOCALHOST_PORTS, PUBLISHED_PORTS } from '../../api/skein/docker-annotations.js';
import { PUBLIC_PORTS, PUBLISHED_FROM } from '../../api/skein/port-scope.js';
import type { Service, ServiceSpec } from '../../api/types/core-v1.js';
import { quote } from '../problems.js';
import { MAX_PORTS, portRange } from '../read/short-forms.js';
import type { Discovery, FoundRoute, Route } from './discovery.js';
import { isProxy, socketMountsOf } from './docker-socket.js';
import type { Draft } from './draft.js';
import type { Field } from './field.js';
import type { Membership } from './membership.js';
import { objectName } from './names.js';
import { hasRoute } from './service-options.js';
import { addIngresses, routesOf, warnOfBypass } from './hosts.js';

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
  /** Whether the port is published only on the machines that run the service. */
  readonly isOfHost: boolean;
  readonly item: Field;
}

export interface Listening {
  /** TCP ports that say that the service is up. */
  readonly awaited: readonly number[];
  /** Whether the user has declared that the service listens there. */
  readonly isNamed: boolean;
}

export interface Reach extends Listening {
  /** Ports that clients outside the project may use. */
  readonly open: readonly Port[];
  /** Ports that only the Ingress proxies may use. */
  readonly routed: readonly Port[];
  /** The ports in `ports` and `expose`. */
  readonly declared: readonly Port[];
  readonly urls: readonly string[];
}

/** A Service must have a port; this one (discard) is used when none is declared. */
const PLACEHOLDER: Port = { port: 9, protocol: 'TCP' };

const PROTOCOLS = { tcp: 'TCP', udp: 'UDP', sctp: 'SCTP' } as const;

const nameOf = ({ port, protocol }: Port) => `${protocol.toLowerCase()}-${port}`;
const distinct = <T extends Port>(ports: readonly T[]): T[] => [
  ...new Map(ports.map((one) => [nameOf(one), one])).values(),
];
const isLoopback = (ip: string) => ip.startsWith('127.') || ip === '::1';

function addressIn(field: Field): string | undefined {
  const ip = field.text() || undefined;
  if (ip !== undefined && !isIP(ip)) throw field.error(`${quote(ip)} is not an IP address`);
  return ip;
}

const HOST_BINDING = 'com.docker.network.bridge.host_binding_ipv4';

/** The address of ports that name none. Docker takes it from one of the service's networks; here the narrowest wins. */
function defaultAddressOf({ context }: Draft, { networks }: Membership): string {
  const addresses = networks
    .map(({ key }) => context.root.get('networks').get(key))
    .filter((network) => network.has('driver_opts'))
    .flatMap((network) => addressIn(network.get('driver_opts').get(HOST_BINDING)) ?? []);
  return addresses.find(isLoopback) ?? addresses.find((ip) => ip !== '0.0.0.0' && ip !== '::') ?? '';
}

function publishedOf(item: Field, defaultAddress: string): Published {
  const protocol = PROTOCOLS[item.get('protocol').choice('tcp', 'udp', 'sctp') ?? 'tcp'];
  const target = { port: item.get('target').integer(1, 65_535) ?? Number(item.get('target').required()), protocol };
  const [port, another] = portRange(item.get('published').text() || '0', item.at, 0);
  if (another !== undefined) item.warn(`only the first port of the range, ${port}, is published`);
  const ip = addressIn(item.get('host_ip')) ?? defaultAddress;
  const isOfHost = item.get('mode').choice('ingress', 'host') === 'host';
  // These two keys only describe the port.
  item.get('name').text();
  item.get('app_protocol').text();
  return { target, port: port || undefined, ip: ip === '0.0.0.0' || ip === '::' ? '' : ip, isOfHost, item };
}

function exposedOf(item: Field): Port[] {
  const [range = '', protocol = 'tcp'] = item.required().toLowerCase().split('/');
  if (protocol !== 'tcp' && protocol !== 'udp' && protocol !== 'sctp')
    throw item.error(`${quote(protocol)} is not a protocol`);
  return portRange(range, item.at).map((port) => ({ port, protocol: PROTOCOLS[protocol] }));
}

/** Without a port, the proxies use the only one that the container exposes; if there are several, 80 or the lowest. */
function discoveredRoutes({ image }: Draft, found: readonly FoundRoute[], declared: readonly Port[]): Route[] {
  const exposed = (image?.settings?.ExposedPorts ?? []).filter((one) => /^\d{1,5}(\/tcp)?$/.test(one));
  const ports = [
    ...declared.filter(({ protocol }) => protocol === 'TCP').map(({ port }) => port),
    ...exposed.map((one) => Number.parseInt(one, 10)),
  ];
  const usual = ports.length === 0 || ports.includes(80) ? 80 : Math.min(...ports);
  return found.map((route) => ({ ...route, port: route.port ?? usual }));
}

/** As in Docker, such a port is opened on the machine that runs the container. */
function addLoopback(draft: Draft, { target, port, ip, item }: Published): void {
  const { name, run, container } = draft;
  if (port === undefined || ip === '::1' || run.replicas > 1) {
    const why = ip === '::1' ? 'on ::1' : `on ${ip} ${port === undefined ? 'without a number' : 'of several replicas'}`;
    return item.warn(
      `a port ${why} is not published; reach it with kubectl port-forward service/${name} ${port ?? ''}:${target.port}`,
    );
  }
  if (draft.context.options.machines?.nodes?.length !== 1)
    item.warn(`a port on ${ip} is open only on the machine that runs the pod`);
  (container.ports ??= []).push({ containerPort: target.port, protocol: target.protocol, hostIP: ip, hostPort: port });
  draft.isExclusive = true;
}

function addService(draft: Draft, name: string, spec: ServiceSpec, annotations: Record<string, string> = {}): void {
  const metadata = draft.metadata(name, annotations);
  draft.add<Service>({
    apiVersion: 'v1',
    kind: 'Service',
    metadata,
    spec: { selector: { ...draft.selector }, ...spec },
  });
}

/** Where Docker would open the ports of a new Service. A deployed one keeps what it has, wherever `up` runs next. */
function originOf({ context: { options, project } }: Draft, name: string): string | undefined {
  const live = options.existing?.find(({ kind, metadata }) => kind === 'Service' && metadata.name === name);
  if (live) return live.metadata.annotations?.[PUBLISHED_FROM];
  // A Git source's runner is on any machine.
  const own = project.commit ? undefined : options.machines?.own?.node;
  return own?.spec?.unschedulable ? undefined : own?.metadata.name;
}

/** One Service for each way of publishing. */
function addPublished(draft: Draft, published: readonly Published[], checksClients: boolean): void {
  const isPublic = draft.service.get('x-skein').get('public').flag() === true;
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
    const local = group.every(({ isOfHost }) => isOfHost)
      ? { externalTrafficPolicy: 'Local' as const, publishNotReadyAddresses: true }
      : checksClients
        ? { externalTrafficPolicy: 'Local' as const }
        : {};
    for (const { item, isOfHost } of group)
      if (isOfHost && !local.externalTrafficPolicy) item.warn('mode: host has no effect unless all ports have it');
    const named = ports.map((one) => ({ name: nameOf(one), ...one }));
    const name = `${draft.name}-${suffix}`;
    const origin = originOf(draft, name);
    const annotations = {
      [PUBLISHED_PORTS]: 'true',
      ...(suffix === 'published' && { [LOCALHOST_PORTS]: 'true' }),
      ...(isPublic && { [PUBLIC_PORTS]: 'true' }),
      ...(origin && { [PUBLISHED_FROM]: origin }),
    };
    addService(draft, name, { ...spec, ...local, ports: named }, annotations);
  }
}

/** A scheduled job serves nothing. It has these keys when it extends a service that does. */
function withoutPorts(draft: Draft): Reach {
  for (const key of ['ports', 'expose']) draft.service.get(key).skip();
  for (const key of ['host', 'port', 'path', 'tls', 'public', 'shared_with'])
    draft.service.get('x-skein').get(key).skip();
  addService(draft, draft.name, { ports: [{ name: nameOf(PLACEHOLDER), ...PLACEHOLDER }] }, { [ALL_PORTS]: 'true' });
  return { awaited: [], isNamed: false, declared: [], routed: [], open: [], urls: [] };
}

export function addPorts(
  draft: Draft,
  aliases: readonly string[],
  discovery: Discovery,
  membership: Membership,
): Reach {
  if (draft.run.schedule) return withoutPorts(draft);
  const { service } = draft;
  const { isInternal } = membership;
  const defaultAddress = defaultAddressOf(draft, membership);
  const { isIsolated } = draft.context.exposure;
  const all = service
    .get('ports')
    .items()
    .map((item) => publishedOf(item, defaultAddress));
  const declared = all.map(({ target }) => target);
  for (const item of service.get('expose').items()) if (declared.length <= MAX_PORTS) declared.push(...exposedOf(item));
  if (declared.length > MAX_PORTS) throw service.error(`it has more than ${MAX_PORTS} ports`);
  const routes = hasRoute(service)
    ? routesOf(draft, [...new Set(declared.filter(({ protocol }) => protocol === 'TCP').map(({ port }) => port))])
    : discoveredRoutes(draft, discovery.routesOf(draft.key), declared);
  const routed = routes.map(({ port }): Port => ({ port, protocol: 'TCP' }));
  const ports = distinct([...routed, ...declared]);
  addService(
    draft,
    draft.name,
    { ports: (ports.length > 0 ? ports : [PLACEHOLDER]).map((one) => ({ name: nameOf(one), ...one })) },
    { [ALL_PORTS]: 'true', ...(aliases.length > 0 ? { [DNS_ALIASES]: aliases.join() } : {}) },
  );
  if (draft.pod.hostNetwork && all.length > 0) service.get('ports').warn("has no effect with the host's network");
  const isClosed = isInternal && isIsolated;
  if (isInternal && all.length > 0) {
    const text = isClosed
      ? 'has no effect, as in Docker'
      : 'they are published until you use --isolate, unlike in Docker';
    service
      .get('ports')
      .warn(`${text}: none of the service's networks leads outside`, isClosed ? 'difference' : 'exposure');
  }
  const wanted = draft.pod.hostNetwork || isClosed ? [] : all;
  for (const one of wanted.filter(({ ip }) => isLoopback(ip))) addLoopback(draft, one);
  const published = wanted.filter(({ ip, port }) => !isLoopback(ip) && !discovery.isReplaced(draft.key, port));
  // A forwarding node replaces the client's address, which a proxy needs for its allow lists and logs.
  const checksClients =
    isProxy(service) && !discovery.isReplaced(draft.key, 80) && (isIsolated || socketMountsOf(service).length > 0);
  const nodes = draft.context.options.machines?.nodes?.length;
  if (checksClients && published.length > 0 && nodes !== 1)
    service
      .get('ports')
      .warn(
        "a proxy must see its clients' addresses, so only its own machine opens these; use an address pool for an address that follows it",
      );
  for (const { target, item } of published) if (target.protocol === 'TCP') warnOfBypass(routes, target.port, item);
  addPublished(draft, published, checksClients);
  draft.isPublished = wanted.length > 0;
  addIngresses(draft, routes);
  return {
    awaited: ports.filter(({ protocol }) => protocol === 'TCP').map(({ port }) => port),
    isNamed: hasRoute(service),
    declared,
    routed: isIsolated ? distinct(routed) : [],
    open: distinct([...(isIsolated ? [] : routed), ...published.map(({ target }) => target)]),
    urls: routes.map(({ host, path, isTls }) => `${isTls ? 'https' : 'http'}://${host}${path}`),
  };
}
