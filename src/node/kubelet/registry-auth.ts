/**
 * Registry credentials out of pull secrets (`kubernetes.io/dockerconfigjson` and `kubernetes.io/dockercfg`), found as
 * the kubelet finds them: an entry is a host, with `*` in its parts, and the beginning of a path; the most specific
 * comes first, and all that match are tried.
 */
import { matchesWildcard } from '../../base/wildcards.js';
import type { Secret } from '../../api/types/core-v1.js';
import { parseReference } from '../images/reference.js';

export interface RegistryAuth {
  readonly username: string;
  readonly password: string;
  readonly secretUid?: string;
}

const DOCKER_HUB = 'docker.io';
/** Characters in one part of a host name (RFC 1035). */
const MAX_LABEL = 63;

interface Place {
  readonly host: string;
  readonly port: string;
  readonly path: string;
}

/** The credentials the secrets have for the image, in the order to try them. What cannot be read counts as none. */
export function registryAuths(secrets: readonly Secret[], reference: string): RegistryAuth[] {
  const parsed = parseReference(reference);
  if (!parsed.ok) return [];
  const { domain, path } = parsed.reference;
  const image = placeOf(`${domain}/${path}`);
  const found = secrets.flatMap((secret) =>
    Object.entries(entriesOf(secret)).flatMap(([key, entry]) => {
      const place = placeOf(key);
      const auth = authOf(entry);
      return place && auth
        ? [{ place, auth: { ...auth, ...(secret.metadata.uid ? { secretUid: secret.metadata.uid } : {}) } }]
        : [];
    }),
  );
  const matching = found.filter(({ place }) => image && matches(place, image));
  // Docker Hub is also known by the names of its servers.
  const usable =
    matching.length > 0 || domain !== DOCKER_HUB
      ? matching
      : found.filter(({ place: { host, path } }) => path === '' && /(^|\.)docker\.io$/.test(host));
  const text = ({ host, port, path }: Place) => host + port + path;
  return usable.sort((a, b) => compare(text(b.place), text(a.place))).map(({ auth }) => auth);
}

const compare = (a: string, b: string) => (a < b ? -1 : a > b ? 1 : 0);

/** `https://host:port/v1/path` and the like; the API's version is no part of the path. */
function placeOf(key: string): Place | undefined {
  const [, host = '', port = '', path = ''] = /^(?:https?:\/\/)?([^/:]+)(:\d+)?(\/.*)?$/.exec(key) ?? [];
  if (host === '') return undefined;
  const rest = path.replace(/^\/v[12](?=\/)/, '');
  return { host, port, path: rest === '/' ? '' : rest };
}

function matches(pattern: Place, image: Place): boolean {
  const parts = image.host.split('.');
  const wanted = pattern.host.split('.');
  if (pattern.port !== image.port || parts.length !== wanted.length || !image.path.startsWith(pattern.path))
    return false;
  return parts.every((part, index) => part.length <= MAX_LABEL && matchesWildcard(wanted[index] ?? '', part, '?'));
}

const fieldsOf = (value: unknown): Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : {};

function entriesOf({ data = {} }: Secret): Readonly<Record<string, unknown>> {
  const text = data['.dockerconfigjson'] ?? data['.dockercfg'];
  if (text === undefined) return {};
  try {
    const parsed = fieldsOf(JSON.parse(Buffer.from(text, 'base64').toString('utf8')));
    return data['.dockerconfigjson'] === undefined ? parsed : fieldsOf(parsed['auths']);
  } catch {
    return {};
  }
}

function authOf(entry: unknown): RegistryAuth | undefined {
  const { auth, username, password } = fieldsOf(entry);
  if (typeof username === 'string' && typeof password === 'string') return { username, password };
  const [user, ...rest] = Buffer.from(typeof auth === 'string' ? auth : '', 'base64')
    .toString('utf8')
    .split(':');
  return user && rest.length > 0 ? { username: user, password: rest.join(':') } : undefined;
}
