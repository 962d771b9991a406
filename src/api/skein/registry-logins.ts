/**
 * The logins of `skein registry login`. A node uses those of a pod's namespace and those of the cluster for every pull,
 * without the pod naming them. So a project's user gets the cluster's images, but cannot read its passwords.
 */

/** A Secret of the type `kubernetes.io/dockerconfigjson`. */
export const LOGINS = 'skein-registry-logins';
export const CLUSTER_LOGINS_NAMESPACE = 'kube-system';

/** Where the credentials for a pod's images are, in the order in which they are tried. */
export const pullSecretPlaces = (namespace: string, names: readonly (string | undefined)[] = []) => [
  ...[...names, LOGINS].flatMap((name) => (name ? [{ namespace, name }] : [])),
  ...(namespace === CLUSTER_LOGINS_NAMESPACE ? [] : [{ namespace: CLUSTER_LOGINS_NAMESPACE, name: LOGINS }]),
];

/** `POST LOGIN_CHECK_PATH?namespace=…` with a {@link Login} answers with a {@link LoginCheck}. */
export const LOGIN_CHECK_PATH = '/skein/v1/registry-logins';

export interface Login {
  readonly registry: string;
  readonly username: string;
  readonly password: string;
}

export interface LoginCheck {
  readonly outcome: 'accepted' | 'refused' | 'unknown';
  readonly message?: string;
}

/** The host of the registry that has the image. */
export function registryOf(reference: string): string {
  const [first = '', ...rest] = reference.split('/');
  return rest.length > 0 && /[.:]|^localhost$/.test(first) ? first : 'docker.io';
}

/** Runtimes give only text, and this only chooses the advice. Docker Hub says the same of a name that it lacks. */
export const isRefusedPull = (message: string): boolean =>
  /unauthorized|authentication required|no basic auth|access denied|denied:|authorization failed|403 forbidden/i.test(
    message,
  );

export const loginAdvice = (reference: string, namespace: string): string =>
  `If the image is private, run \`skein registry login ${registryOf(reference)} -n ${namespace}\`, or without -n for the whole cluster.`;
