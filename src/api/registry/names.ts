/**
 * Names in the cluster's own image registry. A repository is `NAMESPACE/NAME`, and access to it is access to that
 * namespace's images. Pure.
 */

/**
 * The registry's host name for pods. The top-level domain is reserved, so the name never resolves to a third party's
 * server.
 */
export const CLUSTER_REGISTRY = 'skein.internal';
/** Pods of every namespace may use its images. */
export const SHARED_NAMESPACE = 'kube-public';
/** For RBAC only: no objects of this resource are served. */
export const IMAGES = Object.freeze({ group: 'registry.skein.dev', version: 'v1', resource: 'images' });

const MAX_REPOSITORY_LENGTH = 200;
const NAMESPACE = /^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/;
const COMPONENT = /^[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*$/;

export const isDigest = (text: unknown): text is `sha256:${string}` =>
  typeof text === 'string' && /^sha256:[0-9a-f]{64}$/.test(text);
export const isTag = (text: string): boolean => /^\w[\w.-]{0,127}$/.test(text);

export interface Repository {
  readonly namespace: string;
  /** The path including the namespace: `team/web`. */
  readonly path: string;
}

export function parseRepository(path: string): Repository | undefined {
  if (path.length > MAX_REPOSITORY_LENGTH) return undefined;
  const [namespace = '', ...rest] = path.split('/');
  const isValid = NAMESPACE.test(namespace) && rest.length > 0 && rest.every((part) => COMPONENT.test(part));
  return isValid ? { namespace, path } : undefined;
}

/** `NAMESPACE/NAME[:TAG][@DIGEST]`; `reference` is the digest if there is one, else the tag, else `latest`. */
export function parseImageName(
  text: string,
): { readonly repository: Repository; readonly reference: string } | undefined {
  const [name = '', digest, ...moreDigests] = text.split('@');
  const [path = '', tag = 'latest', ...moreTags] = name.split(':');
  const repository = parseRepository(path);
  const isValid =
    isTag(tag) && (digest === undefined || isDigest(digest)) && moreDigests.length + moreTags.length === 0;
  return repository && isValid ? { repository, reference: digest ?? tag } : undefined;
}

/** The same for a pod's image; undefined for other registries. */
export const parseClusterImage = (image: string): ReturnType<typeof parseImageName> =>
  image.startsWith(`${CLUSTER_REGISTRY}/`) ? parseImageName(image.slice(CLUSTER_REGISTRY.length + 1)) : undefined;

/**
 * Naming an image in a pod is no right to it: a pod may use only the images of its own namespace and the shared ones.
 */
export const mayUseImagesOf = (podNamespace: string | undefined, imageNamespace: string): boolean =>
  imageNamespace === podNamespace || imageNamespace === SHARED_NAMESPACE;
