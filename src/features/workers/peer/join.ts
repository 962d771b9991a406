/**
 * Admits a worker: its Node is created with the hash of its key, and it gets certificates for that key and nothing
 * secret.
 */
import { createPublicKey, verify } from 'node:crypto';
import { ApiError, isAlreadyExists, isNotFound } from '../../../api/errors.js';
import { KUBELET_LABEL } from '../../../api/skein/node-kinds.js';
import { releaseRefusal } from '../../../api/previous-release.js';
import { ENDPOINTSLICES, NODES } from '../../../api/resource.js';
import type { Node } from '../../../api/types/core-v1.js';
import {
  JOINING_GROUP,
  WORKER_ID,
  WORKER_KUBELET,
  workerIdOf,
  workerUser,
  type WorkerName,
} from '../../../api/workers/nodes.js';
import { workerIdOfKey, type WorkerCertificates, type WorkerJoinReply } from '../../../api/workers/protocol.js';
import type { Clock } from '../../../base/clock.js';
import { isRecord } from '../../../base/is-record.js';
import type { Logger } from '../../../base/log.js';
import { parseRange } from '../../../base/version-range.js';
import type { Client } from '../../../client/client.js';
import type { UserInfo } from '../../../security/authn/user.js';
import { parseObject, type ClusterFacts } from '../../../security/ca/join-protocol.js';
import { refuseJoin, type JoinAnswer } from '../../../security/ca/join-server.js';
import { checkToken, JoinError, type TokenStore } from '../../../security/ca/token.js';
import { FIRST_FORMAT, formatRefusal, FORMATS } from '../../../api/formats.js';

export interface WorkerJoinDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly tokens: Pick<TokenStore, 'get'>;
  readonly client: Client;
  /** Returns a client whose writes pass admission as that user's. */
  readonly clientOf: (user: UserInfo) => Client;
  readonly facts: ClusterFacts;
  readonly issue: (publicKey: Uint8Array, worker: WorkerName) => Promise<WorkerCertificates>;
  readonly info: () => Pick<WorkerJoinReply, 'ca' | 'servers'>;
  /** A registered peer or witness has that name. */
  readonly isPeer: (name: string) => boolean;
  /** Why the cluster takes no workers now. */
  readonly refusal: () => string | undefined;
  /** The format in which the store writes. */
  readonly level: () => number;
}

/** Why a worker that reports these formats may not take part. `node` has the release that it announced last. */
export function workerRefusal(reported: unknown, level: number, node?: Node): string | undefined {
  const formats = parseRange(reported);
  const outdated = formats ? undefined : releaseRefusal(node?.status?.nodeInfo?.kubeletVersion);
  const theirs = { formats: formats ?? { oldest: FIRST_FORMAT, newest: FIRST_FORMAT }, level: FIRST_FORMAT };
  const why = outdated ?? formatRefusal({ formats: FORMATS, level }, theirs);
  return why && `the worker is refused: ${why}`;
}

const bad = (message: string, cause?: unknown) => new JoinError('bad-request', message, { cause });
const bytesOf = (value: unknown) => Buffer.from(typeof value === 'string' ? value : '', 'base64');

function keyOf(der: Buffer) {
  try {
    const key = createPublicKey({ key: der, format: 'der', type: 'spki' });
    if (key.asymmetricKeyDetails?.namedCurve === 'prime256v1') return key;
  } catch (cause) {
    throw bad('the public key cannot be read', cause);
  }
  throw bad('the public key is not a P-256 key');
}

/** The id of the earlier key, if it has signed the new one. */
function predecessorOf(previous: unknown, publicKey: Buffer): string | undefined {
  if (!isRecord(previous)) return undefined;
  const der = bytesOf(previous['publicKey']);
  return verify('sha256', publicKey, keyOf(der), bytesOf(previous['signature'])) ? workerIdOfKey(der) : undefined;
}

/** Never rejects. */
export async function joinWorker(deps: WorkerJoinDeps, body: Uint8Array): Promise<JoinAnswer> {
  try {
    const { tokenId, tokenSecret, publicKey: keyText, node, previous, clusterId, formats } = parseObject(body) ?? {};
    const metadata = isRecord(node) && isRecord(node['metadata']) ? node['metadata'] : {};
    const { name, labels, annotations } = metadata;
    if (typeof tokenId !== 'string' || typeof tokenSecret !== 'string' || typeof name !== 'string' || name === '')
      throw bad('the join request has no token or no node name');
    const token = await deps.tokens.get(tokenId);
    checkToken(token, tokenSecret, deps.clock.nowMs());
    if (!token?.worker || (token.node ?? name) !== name)
      throw new JoinError('unknown-token', 'this token does not admit this machine as a worker');
    if ((clusterId ?? deps.facts.clusterId) !== deps.facts.clusterId)
      throw bad('this machine is a worker of another cluster: run `skein reset` first');
    const refusal = deps.refusal() ?? workerRefusal(formats, deps.level());
    if (refusal !== undefined) throw bad(refusal);
    if (deps.isPeer(name)) throw new JoinError('name-in-use', `the node name "${name}" belongs to a peer`);
    const publicKey = bytesOf(keyText);
    keyOf(publicKey);
    const worker = { name, id: workerIdOfKey(publicKey) };
    const heir = predecessorOf(previous, publicKey);
    const mayTakeOver = (present: Node) => token.node === name || (heir !== undefined && workerIdOf(present) === heir);
    const wanted = { metadata: { name, labels, annotations }, spec: (node as Node).spec } as Node;
    await register(deps, worker, wanted, mayTakeOver);
    const { ca, servers } = deps.info();
    const reply: WorkerJoinReply = { ...deps.facts, ca, servers, certificates: await deps.issue(publicKey, worker) };
    deps.log.info('a worker joined', { node: name, token: tokenId });
    return { status: 200, body: JSON.stringify(reply) };
  } catch (error) {
    const isRefused = error instanceof ApiError && [400, 403, 422].includes(error.code);
    return refuseJoin(deps.log, isRefused ? bad(error.message, error) : error);
  }
}

async function register(
  { client, clientOf }: WorkerJoinDeps,
  worker: WorkerName,
  wanted: Node,
  mayTakeOver: (present: Node) => boolean,
): Promise<void> {
  const { name, id } = worker;
  const taken = new JoinError(
    'name-in-use',
    `the node name "${name}" is in use: choose another with --name, or run \`skein peer remove ${name}\``,
  );
  const present = await client.get(NODES, '', name).catch((error: unknown) => {
    if (!isNotFound(error)) throw error;
  });
  if (!present) {
    const user = workerUser(worker);
    const joining = clientOf({ ...user, groups: [...user.groups, JOINING_GROUP] });
    await joining.create(NODES, { apiVersion: 'v1', kind: NODES.kind, ...wanted }).catch((error: unknown) => {
      throw isAlreadyExists(error) ? taken : error;
    });
  } else if (workerIdOf(present) !== id) {
    if (!mayTakeOver(present)) throw taken;
    const marks = { labels: { [KUBELET_LABEL]: WORKER_KUBELET }, annotations: { [WORKER_ID]: id } };
    await client.patch(NODES, '', name, 'merge', { metadata: { uid: present.metadata.uid, ...marks } });
    // As a peer, this machine answered DNS queries for nodes whose agent was down.
    await client.delete(ENDPOINTSLICES, 'kube-system', `kube-dns-${name}`).catch((error: unknown) => {
      if (!isNotFound(error)) throw error;
    });
  }
}
