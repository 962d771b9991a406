/** What a service's Service tells the nodes: its networks and names for DNS, and its labels for `docker.sock`. */
import { DESCRIPTION, DETAILS_KEY, MAX_NOTE_LENGTH, MEMBER } from '../../api/skein/compose-networks.js';
import type { Description, Member } from '../../api/skein/compose-networks.js';
import { DOCKER_SOCKET } from '../../api/skein/docker-annotations.js';
import { namespacesIn } from './docker-socket.js';
import { present, type Draft } from './draft.js';
import { EXPOSURE_ANNOTATION } from './exposure.js';
import { base64 } from './hidden-values.js';
import type { Membership } from './membership.js';
import type { Reach } from './ports.js';
import { hasDirectNames } from './service-options.js';

/** The variables with which a container configures nginx-proxy. All others may be secrets. */
const PROXY_VARIABLES = (
  'VIRTUAL_HOST VIRTUAL_HOST_MULTIPORTS VIRTUAL_PORT VIRTUAL_PROTO VIRTUAL_PATH VIRTUAL_DEST VIRTUAL_ROOT ' +
  'NETWORK_ACCESS HTTPS_METHOD HSTS SSL_POLICY CERT_NAME SERVER_TOKENS ENABLE_HTTP_ON_MISSING_CERT ' +
  'EXTERNAL_HTTP_PORT EXTERNAL_HTTPS_PORT ACME_HTTP_CHALLENGE_LOCATION LETSENCRYPT_HOST ACME_HOST'
).split(' ');

type Described = Membership & Reach & { readonly draft: Draft };

function portsOf({ draft, declared }: Described): string[] {
  const exposed = (draft.image?.settings?.ExposedPorts ?? []).map((one) => (one.includes('/') ? one : `${one}/tcp`));
  const all = [...declared.map(({ port, protocol }) => `${port}/${protocol.toLowerCase()}`), ...exposed];
  return [...new Set(all)].filter((one) => /^\d{1,5}\/(tcp|udp|sctp)$/.test(one));
}

function descriptionOf(one: Described, observers: readonly string[]): Description {
  const { service, key, context } = one.draft;
  // A proxy must not send a scheduled job the requests of the service that it extends.
  const textsOf = (section: string) =>
    (one.draft.run.schedule ? [] : service.get(section).entries()).map(
      ([name, field]) => [name, field.text()] as const,
    );
  return {
    name: service.get('container_name').text(),
    image: service.get('image').text() ?? `${context.project.name}-${key}`,
    labels: {
      ...Object.fromEntries(textsOf('labels').map(([name, value = '']) => [name, value])),
      'com.docker.compose.project': context.project.name,
      'com.docker.compose.service': key,
      'com.docker.compose.oneoff': 'False',
    },
    env: textsOf('environment')
      .filter(([name, value]) => PROXY_VARIABLES.includes(name) && value !== undefined)
      .map((pair) => pair.join('=')),
    ports: portsOf(one),
    ...present({ observes: one.draft.observes, observers }),
  };
}

/** Labels hold passwords and their hashes, which those who may view the Service must not read. */
function withSecret(draft: Draft, { labels, env, ...rest }: Description): Description {
  const secret = draft.addData('labels', { [DETAILS_KEY]: base64(JSON.stringify({ labels, env })) });
  return { ...rest, labels: {}, env: [], secret };
}

/**
 * Clients of a server often resolve its name only once, and pods change their addresses with every update. So they get
 * the Service's address, unless they have a resolver of their own, which asks again.
 */
function memberOf(one: Described, { networks }: Membership): Member {
  const { draft } = one;
  const isScaled = (draft.run.replicas > 1 || draft.run.mode === 'global') && draft.context.exposure.isIsolated;
  const common = [draft.key, ...['container_name', 'hostname'].flatMap((key) => draft.service.get(key).text() ?? [])];
  return {
    networks: networks.map(({ name, isShared, aliases }) => ({
      name,
      isShared,
      aliases: draft.host ? [] : [...new Set([...common, ...aliases].map((alias) => alias.toLowerCase()))],
    })),
    replicas: isScaled ? (portsOf(one).length === 0 ? 'all' : 'bare') : undefined,
    isDirect: hasDirectNames(draft.service) || undefined,
  };
}

export function describeServices(all: readonly Described[], keepsHosts: boolean): void {
  const hasSocket = all.some(({ draft }) => draft.podAnnotations[DOCKER_SOCKET] !== undefined);
  for (const one of all) {
    const { service, objects, host, name, context } = one.draft;
    const { isIsolated, translatesRoutes } = context.exposure;
    const membership = all.find(({ draft }) => draft === host) ?? one;
    const observers = namespacesIn(context.root.get('x-skein').get('observers'), context);
    const isSeen = hasSocket || observers.length > 0 || membership.networks.some(({ isShared }) => isShared);
    const marks = Object.entries({
      isolated: isIsolated,
      open: !isIsolated,
      ingress: translatesRoutes,
      kept: keepsHosts,
    });
    const notes = {
      [EXPOSURE_ANNOTATION]: marks.flatMap(([mark, applies]) => (applies ? [mark] : [])).join(),
      [MEMBER]: isSeen || isIsolated || hasDirectNames(service) ? JSON.stringify(memberOf(one, membership)) : '',
      [DESCRIPTION]: isSeen ? JSON.stringify(descriptionOf(one, observers)) : '',
    };
    // Some of a service's labels might route to it without the password that the others set.
    if (isSeen && notes[DESCRIPTION].length > MAX_NOTE_LENGTH) {
      service.warn('no proxy finds it, because its labels are too long');
      notes[DESCRIPTION] = '';
    } else if (isSeen) notes[DESCRIPTION] = JSON.stringify(withSecret(one.draft, descriptionOf(one, observers)));
    const { metadata } = objects.find(({ kind, metadata }) => kind === 'Service' && metadata.name === name) ?? {};
    Object.assign(metadata?.annotations ?? {}, Object.fromEntries(Object.entries(notes).filter(([, text]) => text)));
  }
}
