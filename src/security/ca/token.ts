/**
 * Join tokens: `skein1.` and base64url of JSON. A token lists where to join, pins the CA's hash, and carries a secret
 * that the cluster keeps only as a hash, in a Secret of the form of Kubernetes' bootstrap tokens.
 */
import { rfc3339, type Clock } from '../../base/clock.js';
import type { Random } from '../../base/random.js';
import { hasExpired, newSecret, TokenFormat } from './token-format.js';

export type JoinErrorCode =
  | 'malformed-token'
  | 'expired-token'
  | 'unknown-token'
  | 'hash-mismatch'
  | 'unreachable'
  | 'name-in-use'
  | 'bad-request'
  | 'failed';

/** Why a join did not happen, in one line for the person who started it. */
export class JoinError extends Error {
  constructor(
    readonly code: JoinErrorCode,
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
    this.name = 'JoinError';
  }
}

export interface JoinToken {
  /** `host:port` of HTTPS endpoints, any of which will do. */
  readonly addresses: readonly string[];
  /** SHA-256 of the CA's certificate, base64url. */
  readonly caHash: string;
  readonly id: string;
  readonly secret: string;
  /** Milliseconds since the epoch. */
  readonly expiresMs: number;
  /** A peer connects to the joining machine, which cannot reach any. */
  readonly dials?: true;
  /** A machine that joins with this token becomes a worker. */
  readonly worker?: true;
  /** The id of a cluster whose keys were rotated: a machine that missed this recognizes its cluster by it. */
  readonly clusterId?: string;
}

/** What the cluster remembers of a token. */
export interface TokenRecord {
  readonly id: string;
  /** `sha256:` and hex. */
  readonly secretHash: string;
  readonly expiresMs: number;
  /** The token admits a witness and no full peer. */
  readonly witness?: true;
  /** The token admits only workers. */
  readonly worker?: true;
  /** The token admits only this node, which changes its role and keeps its Node. */
  readonly node?: string;
}

/** Where the cluster keeps its tokens: Secrets in `kube-system`. Deleting one revokes the token. */
export interface TokenStore {
  get(id: string): Promise<TokenRecord | undefined>;
  put(record: TokenRecord): Promise<void>;
}

const FORMAT = new TokenFormat('skein', (hash) => `sha256:${hash.toString('hex')}`);
const PROBLEMS = {
  'other kind': `it does not begin with "${FORMAT.prefix}"`,
  'other version': 'it is of a version that this skein does not know',
  damaged: 'it is damaged or was not copied completely',
};
const ID_ALPHABET = 'abcdefghijklmnopqrstuvwxyz0123456789';

/** Makes a token and stores its record. */
export async function createToken(
  deps: { readonly clock: Clock; readonly random: Random; readonly store: TokenStore },
  request: {
    readonly addresses: readonly string[];
    readonly caHash: string;
    readonly ttlMs: number;
    readonly witness?: boolean;
    readonly dials?: boolean;
    readonly worker?: boolean;
    readonly node?: string;
    readonly clusterId?: string;
  },
): Promise<string> {
  const id = Array.from({ length: 6 }, () => ID_ALPHABET[deps.random.int(ID_ALPHABET.length)]).join('');
  const secret = newSecret(deps.random);
  const expiresMs = deps.clock.nowMs() + request.ttlMs;
  const role = request.worker ? { worker: true as const } : {};
  await deps.store.put({
    id,
    secretHash: hashSecret(secret),
    expiresMs,
    ...(request.witness ? { witness: true } : {}),
    ...role,
    ...(request.node === undefined ? {} : { node: request.node }),
  });
  const { addresses, caHash, dials, clusterId } = request;
  const optional = { ...(dials ? { dials } : {}), ...(clusterId ? { clusterId } : {}) };
  return formatToken({ addresses, caHash, id, secret, expiresMs, ...optional, ...role });
}

export function formatToken(token: JoinToken): string {
  const { addresses, caHash, id, secret, expiresMs, dials, worker, clusterId } = token;
  return FORMAT.encode({
    a: addresses,
    h: caHash,
    i: id,
    s: secret,
    e: Math.floor(expiresMs / 1000),
    d: dials,
    w: worker,
    c: clusterId,
  });
}

/** Reads a token. Throws a {@link JoinError} that says what is wrong with it, without showing the secret. */
export function parseToken(text: string, nowMs: number): JoinToken {
  const malformed = (why: string) => new JoinError('malformed-token', `this is not a join token: ${why}`);
  const fields = FORMAT.decode(text);
  if (typeof fields === 'string') throw malformed(PROBLEMS[fields]);
  const { a, h, i, s, e, d, w, c } = fields;
  const addresses = Array.isArray(a) ? a.filter((address) => typeof address === 'string') : [];
  if (addresses.length === 0 || typeof h !== 'string' || typeof i !== 'string' || typeof s !== 'string')
    throw malformed('a part of it is missing');
  if (typeof e !== 'number' || e < 0) throw malformed('it has no expiry');
  const token = {
    addresses,
    caHash: h,
    id: i,
    secret: s,
    expiresMs: e * 1000,
    ...(d === true ? { dials: true as const } : {}),
    ...(w === true ? { worker: true as const } : {}),
    ...(typeof c === 'string' ? { clusterId: c } : {}),
  };
  if (hasExpired(token.expiresMs, nowMs)) throw expired(token.expiresMs);
  return token;
}

export const hashSecret = (secret: string): string => FORMAT.hash(secret);

/** Throws a {@link JoinError} unless the token is known, not expired, and its secret right. */
export function checkToken(record: TokenRecord | undefined, secret: string, nowMs: number): void {
  if (!FORMAT.matches(secret, record?.secretHash) || !record)
    throw new JoinError('unknown-token', 'the join token is not known to the cluster; it may have been revoked');
  if (hasExpired(record.expiresMs, nowMs)) throw expired(record.expiresMs);
}

function expired(expiresMs: number): JoinError {
  return new JoinError(
    'expired-token',
    `the join token expired at ${rfc3339(expiresMs)}; make a new one with: skein token create`,
  );
}

/** The Secret that keeps a token: type, names and keys as Kubernetes' bootstrap tokens have them. */
export interface BootstrapTokenSecret {
  readonly apiVersion: 'v1';
  readonly kind: 'Secret';
  readonly metadata: { readonly name: string; readonly namespace: 'kube-system' };
  readonly type: 'bootstrap.kubernetes.io/token';
  readonly data: Readonly<Record<string, string>>;
}

const PEER_USAGE = 'usage-bootstrap-authentication';
/** Each of these replaces the peer usage, so that such a token never admits a full peer. */
const WITNESS_USAGE = 'usage-skein-witness';
const WORKER_USAGE = 'usage-skein-worker';
const NODE_FIELD = 'skein-node';

export function tokenSecretName(id: string): string {
  return `bootstrap-token-${id}`;
}

export function tokenToSecret(record: TokenRecord): BootstrapTokenSecret {
  const fields = {
    'token-id': record.id,
    'token-secret': record.secretHash,
    expiration: rfc3339(record.expiresMs),
    [record.worker ? WORKER_USAGE : record.witness ? WITNESS_USAGE : PEER_USAGE]: 'true',
    ...(record.node === undefined ? {} : { [NODE_FIELD]: record.node }),
    description: `Lets a ${record.worker ? 'worker' : record.witness ? 'witness' : 'machine'} join the cluster. The secret is kept as a hash.`,
  };
  return {
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: { name: tokenSecretName(record.id), namespace: 'kube-system' },
    type: 'bootstrap.kubernetes.io/token',
    data: Object.fromEntries(
      Object.entries(fields).map(([key, value]) => [key, Buffer.from(value).toString('base64')]),
    ),
  };
}

/** Undefined when the Secret does not hold a token of ours that may be used. */
export function tokenFromSecret(secret: {
  readonly type?: string;
  readonly data?: Readonly<Record<string, string>>;
}): TokenRecord | undefined {
  if (secret.type !== 'bootstrap.kubernetes.io/token') return undefined;
  const field = (key: string) => Buffer.from(secret.data?.[key] ?? '', 'base64').toString();
  const expiresMs = Date.parse(field('expiration'));
  const secretHash = field('token-secret');
  const witness = field(WITNESS_USAGE) === 'true';
  const [worker, node] = [field(WORKER_USAGE) === 'true', field(NODE_FIELD)];
  if ((!witness && !worker && field(PEER_USAGE) !== 'true') || !secretHash.startsWith('sha256:')) return undefined;
  if (Number.isNaN(expiresMs)) return undefined;
  return {
    id: field('token-id'),
    secretHash,
    expiresMs,
    ...(witness ? { witness } : {}),
    ...(worker ? { worker } : {}),
    ...(node ? { node } : {}),
  };
}
