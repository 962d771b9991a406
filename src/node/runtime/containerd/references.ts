/**
 * Names of images: containerd keeps whole ones (`docker.io/library/nginx:1`), people write and read short ones
 * (`nginx:1`).
 */

const HUB = 'docker.io/';
const LIBRARY = `${HUB}library/`;

export interface Reference {
  /** `docker.io`, `registry.example:5000` */
  readonly registry: string;
  readonly repository: string;
  /** A tag, or a digest. */
  readonly version: string;
}

/**
 * The result includes the registry, and `latest` if there is neither tag nor digest; if there are both, the digest
 * wins.
 */
export function parseReference(text: string): Reference {
  const [head = '', digest] = text.split('@');
  const colon = head.lastIndexOf(':');
  const hasTag = colon > head.lastIndexOf('/');
  const name = hasTag ? head.slice(0, colon) : head;
  const version = digest ?? (hasTag ? head.slice(colon + 1) : 'latest');
  const first = name.split('/')[0] ?? '';
  const isHost = name.includes('/') && (/[.:]/.test(first) || first === 'localhost');
  const path = isHost ? name.slice(first.length + 1) : name;
  const registry = !isHost || first === 'index.docker.io' ? 'docker.io' : first;
  return { registry, repository: registry === 'docker.io' && !path.includes('/') ? `library/${path}` : path, version };
}

/** Whether its parts are safe in a URL and a file name. */
export const isValidReference = ({ registry, repository, version }: Reference): boolean =>
  /^(?:[a-zA-Z0-9][a-zA-Z0-9.-]*|\[[a-fA-F0-9:]+\])(?::\d+)?$/.test(registry) &&
  URL.canParse(`https://${registry}`) &&
  repository.split('/').every((part) => /^[a-z0-9][a-z0-9._-]*$/.test(part)) &&
  /^(?:\w[\w.-]{0,127}|sha256:[0-9a-f]{64})$/.test(version);

const isDigest = (version: string): boolean => version.includes(':');

export const fullName = ({ registry, repository, version }: Reference): string =>
  `${registry}/${repository}${isDigest(version) ? '@' : ':'}${version}`;

export function shortName(full: string): string {
  if (full.startsWith(LIBRARY)) return full.slice(LIBRARY.length);
  return full.startsWith(HUB) ? full.slice(HUB.length) : full;
}

/** The tags in the archive of an image that is saved by this reference. */
export const savedTags = (reference: string): string[] =>
  /^sha256:|@/.test(reference) ? [] : [shortName(fullName(parseReference(reference)))];
