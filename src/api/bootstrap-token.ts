/**
 * Kubernetes' bootstrap tokens (`ID.SECRET`), with which upstream kubelets ask for their first certificate. Pure.
 *
 * Join tokens of peers are kept in Secrets of the same type, but only as a hash, which is never a valid SECRET; and a
 * SECRET is never a valid hash. So neither kind of token can be used as the other.
 */
import { rfc3339 } from '../base/clock.js';
import type { DeepReadonly } from './object.js';
import type { Secret } from './types/core-v1.js';

export const BOOTSTRAP_NAMESPACE = 'kube-system';
export const BOOTSTRAPPERS = 'system:bootstrappers';
/** The group that kubeadm uses for joining nodes. */
export const NODE_BOOTSTRAPPERS = `${BOOTSTRAPPERS}:kubeadm:default-node-token`;
/** The public ConfigMap from which `kubeadm join` learns the CA, with one signature for each token. */
export const CLUSTER_INFO = Object.freeze({ namespace: 'kube-public', name: 'cluster-info' });
export const SIGNATURE_PREFIX = 'jws-kubeconfig-';

export const BOOTSTRAP_TOKEN_TYPE = 'bootstrap.kubernetes.io/token';
const TOKEN = /^([a-z0-9]{6})\.([a-z0-9]{16})$/;
const EXTRA_GROUP = /^system:bootstrappers:[a-z0-9:-]{0,255}[a-z0-9]$/;

export interface BootstrapToken {
  readonly id: string;
  readonly secret: string;
  /** Infinity if it does not expire. */
  readonly expiresMs: number;
  readonly authenticates: boolean;
  readonly signs: boolean;
  readonly extraGroups: readonly string[];
}

export const bootstrapSecretName = (id: string): string => `bootstrap-token-${id}`;

export function splitBootstrapToken(text: string): { readonly id: string; readonly secret: string } | undefined {
  const [, id, secret] = TOKEN.exec(text) ?? [];
  return id === undefined || secret === undefined ? undefined : { id, secret };
}

/** Undefined unless the Secret holds a well-formed token, which may have expired. */
export function bootstrapTokenOf({ metadata, type, data }: DeepReadonly<Secret>): BootstrapToken | undefined {
  if (type !== BOOTSTRAP_TOKEN_TYPE || metadata.namespace !== BOOTSTRAP_NAMESPACE || metadata.deletionTimestamp)
    return undefined;
  const field = (key: string) => Buffer.from(data?.[key] ?? '', 'base64').toString();
  const token = splitBootstrapToken(`${field('token-id')}.${field('token-secret')}`);
  if (!token || metadata.name !== bootstrapSecretName(token.id)) return undefined;
  const expiresMs = field('expiration') === '' ? Infinity : Date.parse(field('expiration'));
  const extraGroups = field('auth-extra-groups') === '' ? [] : field('auth-extra-groups').split(',');
  if (Number.isNaN(expiresMs) || !extraGroups.every((group) => EXTRA_GROUP.test(group))) return undefined;
  return {
    ...token,
    expiresMs,
    extraGroups,
    authenticates: field('usage-bootstrap-authentication') === 'true',
    signs: field('usage-bootstrap-signing') === 'true',
  };
}

/** The Secret of a token for `kubeadm join`. */
export function bootstrapSecret(id: string, secret: string, expiresMs: number): Secret {
  const fields = {
    description: 'Lets an upstream kubelet join the cluster.',
    'token-id': id,
    'token-secret': secret,
    expiration: rfc3339(expiresMs),
    'usage-bootstrap-authentication': 'true',
    'usage-bootstrap-signing': 'true',
    'auth-extra-groups': NODE_BOOTSTRAPPERS,
  };
  const encoded = Object.entries(fields).map(([key, value]) => [key, Buffer.from(value).toString('base64')] as const);
  return {
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: { namespace: BOOTSTRAP_NAMESPACE, name: bootstrapSecretName(id) },
    type: BOOTSTRAP_TOKEN_TYPE,
    data: Object.fromEntries(encoded),
  };
}
