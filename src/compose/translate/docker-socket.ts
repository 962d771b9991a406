/** Mounts of `docker.sock`. A service that only reads it gets the agent's stand-in, which shows its networks. */
import { dns1123Label } from '../../api/names.js';
import { MAX_OBSERVED } from '../../api/skein/compose-networks.js';
import { DOCKER_SOCKET } from '../../api/skein/docker-annotations.js';
import { quote } from '../problems.js';
import type { Context, Draft } from './draft.js';
import type { Field } from './field.js';
import { objectName } from './names.js';

const PROXY = /(^|\/)(traefik|nginx-proxy|caddy-docker-proxy)([:@]|$)/;
/** These read the socket for a proxy. */
const READER = /(^|\/)(docker-gen|(docker-)?socket-proxy)([:@]|$)/;
/** These show logs or statistics. */
const MONITOR = /(^|\/)(dozzle|homepage|beszel-agent|glances)([:@]|$)/;
/** These start, stop, replace or enter the other containers. */
const MANAGER =
  /(^|\/)(watchtower|portainer(-[ce]e|\/agent)?|dockge|autoheal|deunhealth|sablier|docker-volume-backup|acme-companion)([:@]|$)/;

const imageOf = (service: Field) => service.get('image').text() ?? String(service.path.at(-1));

/** Whether the service routes requests by what Docker says about other containers. */
export const isProxy = (service: Field): boolean =>
  PROXY.test(imageOf(service)) ||
  service
    .get('command')
    .texts()
    .some((word) => word.startsWith('--providers.docker'));

export const isSocketMount = (mount: Field): boolean =>
  mount.get('type').text() === 'bind' &&
  ['source', 'target'].some((key) => mount.get(key).text()?.endsWith('/docker.sock'));

export const socketMountsOf = (service: Field): Field[] => service.get('volumes').items().filter(isSocketMount);

/** A list of projects, each by its name or its namespace. */
export function namespacesIn(list: Field, { project, namespace }: Context): string[] {
  const items = list.oneOrMore();
  if (items.length > MAX_OBSERVED) throw list.error(`it has more than ${MAX_OBSERVED} projects`);
  return items.map((item) => {
    const name = item.required();
    if (!/^[a-z0-9][a-z0-9_-]{0,252}$/.test(name)) throw item.error(`${quote(name)} is not the name of a project`);
    return name === project.name ? namespace : dns1123Label(name).length === 0 ? name : objectName(name);
  });
}

/** Returns false for a mount that gets the machine's own socket. */
export function addStandIn(draft: Draft, mount: Field): boolean {
  const { service, context } = draft;
  const target = mount.get('target').required();
  const observed = mount.get('x-skein').get('observe');
  const chosen =
    mount.get('x-skein').get('socket').choice('networks', 'machine') ?? (observed.isSet ? 'networks' : undefined);
  if (chosen === 'machine' && observed.isSet) throw observed.error("it cannot be combined with the machine's socket");
  const isMonitor = MONITOR.test(imageOf(service)) && !observed.isSet;
  if (isMonitor)
    mount.warn(
      'to show the logs and statistics of projects, list them in x-skein: {observe: [...]} on the mount; ' +
        `other projects consent with x-skein: {observers: [${context.namespace}]} at the top of their files`,
    );
  if (MANAGER.test(imageOf(service)))
    mount.warn("this program cannot work on skein's containers: only skein starts, stops, replaces and enters them");
  const isReader = isProxy(service) || READER.test(imageOf(service));
  const onlyReads = isReader || (mount.get('read_only').flag() === true && context.exposure.isIsolated);
  if (chosen ? chosen === 'machine' : !onlyReads) {
    mount.warn(
      "this is the machine's socket: it controls every pod there, and does not show the project's containers as " +
        'Docker would; x-skein: {socket: networks} on the mount shows those, read-only',
      chosen ? 'difference' : 'exposure',
    );
    return false;
  }
  if (target.includes(',')) throw mount.error('the path of docker.sock cannot contain a comma');
  // The machine's socket would show a proxy no container at all.
  const forProxy = isReader ? 'a proxy finds those on its own networks if it mounts the socket itself; ' : '';
  draft.observes.push(...(isMonitor ? [context.namespace] : namespacesIn(observed, context)));
  if (!chosen && !isProxy(service) && !isMonitor)
    mount.warn(
      `docker.sock only lists and inspects the containers on this service's networks; ${forProxy}` +
        "x-skein: {socket: machine} on the mount gives the machine's own",
    );
  mount.get('bind').skip();
  draft.annotate(DOCKER_SOCKET, target);
  return true;
}
