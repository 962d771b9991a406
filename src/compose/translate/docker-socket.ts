/** Mounts of `docker.sock`. A service that only reads it gets the agent's stand-in, which shows its networks. */
import { DOCKER_SOCKET } from '../../api/skein/docker-annotations.js';
import type { Draft } from './draft.js';
import type { Field } from './field.js';

const PROXY = /(^|\/)(traefik|nginx-proxy|caddy-docker-proxy)([:@]|$)/;
/** These read the socket for a proxy. */
const READER = /(^|\/)(docker-gen|(docker-)?socket-proxy)([:@]|$)/;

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

/** Returns false for a mount that gets the machine's own socket. */
export function addStandIn(draft: Draft, mount: Field): boolean {
  const { service, context } = draft;
  const target = mount.get('target').required();
  const chosen = mount.get('x-skein').get('socket').choice('networks', 'machine');
  const isReader = isProxy(service) || READER.test(imageOf(service));
  const onlyReads = isReader || (mount.get('read_only').flag() === true && context.exposure.isIsolated);
  if (chosen ? chosen === 'machine' : !onlyReads) {
    mount.warn(
      "this is the machine's socket: it controls every pod there, and does not show the project's containers as " +
        'Docker would; x-skein: {socket: networks} on the mount shows those, read-only',
    );
    return false;
  }
  if (target.includes(',')) throw mount.error('the path of docker.sock cannot contain a comma');
  // The machine's socket would show a proxy no container at all.
  const forProxy = isReader ? 'a proxy finds those on its own networks if it mounts the socket itself; ' : '';
  if (!chosen && !isProxy(service))
    mount.warn(
      `docker.sock only lists and inspects the containers on this service's networks; ${forProxy}` +
        "x-skein: {socket: machine} on the mount gives the machine's own",
    );
  mount.get('bind').skip();
  draft.annotate(DOCKER_SOCKET, target);
  return true;
}
