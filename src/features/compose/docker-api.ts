/** The part of the Docker Engine API with which proxies discover containers. Pure. */
import { isRecord } from '../../base/is-record.js';
import { ownValue } from '../../base/own-value.js';
import { sameJson } from '../../base/same-json.js';
import { idOf, type Container } from './containers.js';

export const API_VERSION = '1.44';
/** The release of Docker that introduced that API. */
const VERSION = '25.0.0';
const MAX_FILTERS = 32;

export interface Reply {
  readonly status: number;
  readonly body: unknown;
}

export type Filters = ReadonlyMap<string, readonly string[]>;

export const failure = (status: number, message: string): Reply => ({ status, body: { message } });
export const REFUSAL = failure(403, 'this docker.sock is served by skein, and cannot change or enter containers');

/** Clients send each filter as a list, or as the keys of an object. Undefined for invalid ones. */
export function parseFilters(text: string | null): Filters | undefined {
  try {
    const parsed: unknown = JSON.parse(text || '{}') ?? {};
    if (!isRecord(parsed)) return undefined;
    const filters = Object.entries(parsed).map(
      ([key, values]) => [key, Array.isArray(values) ? values.map(String) : Object.keys(values as object)] as const,
    );
    const used = filters.filter(([, values]) => values.length > 0);
    return used.flatMap(([, values]) => values).length <= MAX_FILTERS ? new Map(used) : undefined;
  } catch {
    return undefined;
  }
}

const NUMBER_LABEL = 'com.docker.compose.container-number';
const labelsOf = ({ labels, number }: Container) => ({ ...labels, [NUMBER_LABEL]: String(number) });

const healthOf = ({ isReady }: Container) => (isReady ? 'healthy' : 'unhealthy');

/** A container must have all labels, and one value of each other filter. An unknown filter matches nothing. */
function passes(container: Container, filters: Filters, action = ''): boolean {
  const { id, name, image, labels, networks } = container;
  const matches = (key: string, value: string) => {
    switch (key) {
      case 'label': {
        const [label = '', ...rest] = value.split('=');
        const own = label === NUMBER_LABEL ? String(container.number) : ownValue(labels, label);
        return own !== undefined && (rest.length === 0 || own === rest.join('='));
      }
      case 'id':
      case 'container':
        return id.startsWith(value) || name === value;
      case 'name':
        return `^/${name}$`.includes(value) || `^${name}$`.includes(value);
      case 'network':
        return networks.some((one) => one.name === value);
      case 'event':
        return action === value || action.startsWith(`${value}:`);
      default: {
        const facts = { type: 'container', scope: 'local', status: 'running', health: healthOf(container), image };
        return Object.entries(facts).some((fact) => fact[0] === key && fact[1] === value);
      }
    }
  };
  return [...filters].every(([key, values]) => values[key === 'label' ? 'every' : 'some']((one) => matches(key, one)));
}

const endpointsOf = ({ networks, address }: Container) =>
  Object.fromEntries(
    networks.map(({ name, aliases }) => [
      name,
      { NetworkID: idOf(name), IPAddress: address, IPPrefixLen: 32, Aliases: aliases },
    ]),
  );

const hostConfigOf = ({ networks, observed }: Container) => ({
  NetworkMode: networks[0]?.name ?? (observed ? 'none' : 'host'),
});

const summaryOf = (container: Container) => ({
  Id: container.id,
  Names: [`/${container.name}`],
  Image: container.image,
  Command: '',
  Created: Math.floor(Date.parse(container.created) / 1000) || 0,
  Ports: container.ports.map((port) => ({ PrivatePort: Number.parseInt(port, 10), Type: port.split('/')[1] })),
  Labels: labelsOf(container),
  State: 'running',
  Status: `Up (${healthOf(container)})`,
  HostConfig: hostConfigOf(container),
  NetworkSettings: { Networks: endpointsOf(container) },
  Mounts: [],
});

function inspectionOf(container: Container) {
  const { id, name, image, created, ports } = container;
  const byPort = (value: unknown) => Object.fromEntries(ports.map((port) => [port, value]));
  return {
    Id: id,
    Name: `/${name}`,
    Created: created,
    Image: image,
    State: { Status: 'running', Running: true, StartedAt: created, Health: { Status: healthOf(container) } },
    Config: {
      Hostname: container.hostname ?? id.slice(0, 12),
      Image: image,
      Env: container.env,
      Labels: labelsOf(container),
      ExposedPorts: byPort({}),
    },
    HostConfig: hostConfigOf(container),
    NetworkSettings: { Ports: byPort(null), Networks: endpointsOf(container) },
    Mounts: [],
  };
}

const networksOf = (containers: readonly Container[]) =>
  Array.from(new Set(containers.flatMap(({ networks }) => networks.map(({ name }) => name))), (name) => ({
    Id: idOf(name),
    Name: name,
    Driver: 'bridge',
    Scope: 'local',
  }));

/** Names come last, because a service may choose another's id as its name. */
export const containerNamed = (key: string, containers: readonly Container[]): Container | undefined =>
  containers.find(({ id, hostname }) => hostname === key || (key.length >= 12 && id.startsWith(key))) ??
  containers.find(({ name }) => name === key);

export const noSuchContainer = (key: string): Reply => failure(404, `No such container: ${key}`);

/** Monitors relate the use of containers to this. */
export interface Machine {
  readonly NCPU: number;
  readonly MemTotal: number;
}

/** Answers a GET that is no stream. `path` is without the version. */
export function replyTo(path: string, filters: Filters, containers: readonly Container[], machine: Machine): Reply {
  const ok = (body: unknown) => ({ status: 200, body });
  const [, resource, key = '', view, ...rest] = path.split('/');
  const { length } = containers;
  if (path === '/_ping') return ok('OK');
  if (path === '/version')
    return ok({ Platform: { Name: 'skein' }, Version: VERSION, ApiVersion: API_VERSION, MinAPIVersion: '1.12' });
  if (path === '/info') {
    const counts = { Containers: length, ContainersRunning: length };
    return ok({
      ID: 'skein',
      Name: 'skein',
      OSType: 'linux',
      ServerVersion: VERSION,
      ...machine,
      ...counts,
      Swarm: { LocalNodeState: 'inactive' },
    });
  }
  if (path === '/containers/json') return ok(containers.filter((one) => passes(one, filters)).map(summaryOf));
  if (resource === 'containers' && key !== '' && view === 'json' && rest.length === 0) {
    const found = containerNamed(key, containers);
    return found ? ok(inspectionOf(found)) : noSuchContainer(key);
  }
  if (resource !== 'networks' || view !== undefined) return REFUSAL;
  const networks = networksOf(containers);
  const found = key === '' ? networks : networks.find(({ Id, Name }) => Id === key || Name === key);
  return found ? ok(found) : failure(404, `network ${key} not found`);
}

/** The events that lead from one view to the next. Each is made when it is asked for. */
export function* eventsBetween(
  before: readonly Container[],
  now: readonly Container[],
  filters: Filters,
  atMs: number,
) {
  const left = new Map(before.map((one) => [one.id, one]));
  const changes = now.flatMap((container) => {
    const old = left.get(container.id);
    left.delete(container.id);
    if (!old || !sameJson({ ...old, isReady: container.isReady }, container)) return [{ container, action: 'start' }];
    return old.isReady === container.isReady ? [] : [{ container, action: `health_status: ${healthOf(container)}` }];
  });
  const ends = [...left.values()].flatMap((container) => ['die', 'stop'].map((action) => ({ container, action })));
  for (const { container, action } of [...changes, ...ends]) {
    if (!passes(container, filters, action)) continue;
    const { id, name, image } = container;
    yield {
      status: action,
      id,
      from: image,
      Type: 'container',
      Action: action,
      Actor: { ID: id, Attributes: Object.assign(labelsOf(container), { image, name }) },
      scope: 'local',
      time: Math.floor(atMs / 1000),
      timeNano: Math.floor(atMs) * 1e6,
    };
  }
}
