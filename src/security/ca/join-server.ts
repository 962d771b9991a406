/** The side of a join that is in the cluster already: mounted at `JOIN_PATH`. */
import type { Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import type { VersionRange } from '../../base/version-range.js';
import type { ClusterCa } from './authority.js';
import {
  parseJoinRequest,
  type ClusterFacts,
  type HandshakeKeys,
  type JoinReply,
  type JoinRequest,
  type PeerAddress,
  type WitnessReply,
} from './join-protocol.js';
import { signMembership } from './membership-record.js';
import { checkToken, JoinError, type JoinErrorCode, type TokenStore } from './token.js';

/** How long a membership record counts: as long as the CA, for removal is by denial, not by expiry. */

/** The formats of builds that do not report theirs. */
const FIRST_FORMATS: VersionRange = { oldest: 1, newest: 1 };

export interface JoinServerDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly ca: ClusterCa;
  readonly tokens: TokenStore;
  readonly facts: ClusterFacts;
  readonly clusterSecret: Uint8Array;
  readonly caChain?: readonly string[] | undefined;
  readonly formerCaHashes?: readonly string[] | undefined;
  /** Why no machine can join now. */
  readonly closed?: string | undefined;
  /** The keys that a witness receives instead of the cluster's secret. */
  readonly handshakeKeys: () => HandshakeKeys;
  /** The ClusterIP of the Service `kubernetes`. */
  readonly serviceIp: string;
  /** How long the certificate lives, in milliseconds. */
  readonly certificateLifeMs: number;
  /** Peer ids of members (alive or not forgotten) that have this node name. */
  readonly holdersOf: (
    nodeName: string,
  ) => readonly { readonly peerId: string; readonly alive: boolean; readonly witness?: boolean }[];
  readonly isWorker?: (nodeName: string) => boolean;
  /** Why a build that knows these formats cannot work with the cluster; undefined when it can. */
  readonly unfit: (formats: VersionRange) => string | undefined;
  /** Where peers are found, this one first. */
  readonly peers: () => readonly PeerAddress[];
}

export interface JoinAnswer {
  /** The HTTP status. */
  readonly status: number;
  /** JSON. */
  readonly body: string;
}

const STATUS: Partial<Record<JoinErrorCode, number>> = {
  'expired-token': 401,
  'unknown-token': 401,
  'name-in-use': 409,
  'bad-request': 400,
};

/** Answers one join. Never rejects. May be called concurrently. */
export async function handleJoin(deps: JoinServerDeps, body: Uint8Array, witness = false): Promise<JoinAnswer> {
  try {
    const request = parseJoinRequest(body, witness);
    await check(deps, request, witness);
    const reply = witness ? witnessReply(deps, request) : await fullReply(deps, request);
    deps.log.info(witness ? 'a witness joined' : 'a peer joined', {
      node: request.nodeName,
      peer: request.peerId,
      token: request.tokenId,
    });
    return { status: 200, body: JSON.stringify(reply) };
  } catch (error) {
    return refuseJoin(deps.log, error);
  }
}

/** Only a {@link JoinError} is reported to the joining machine. */
export function refuseJoin(log: Logger, error: unknown): JoinAnswer {
  const code = error instanceof JoinError ? error.code : 'failed';
  const message = error instanceof JoinError ? error.message : 'the join failed at the peer; see its log';
  log.warn('refused a join', { code, error: errorText(error) });
  return { status: STATUS[code] ?? 500, body: JSON.stringify({ code, message }) };
}

/** Throws why the machine may not join. */
async function check(deps: JoinServerDeps, request: JoinRequest, asWitness: boolean): Promise<void> {
  if (deps.closed !== undefined) throw new JoinError('bad-request', deps.closed);
  const token = await deps.tokens.get(request.tokenId);
  checkToken(token, request.tokenSecret, deps.clock.nowMs());
  if (token?.worker) throw new JoinError('unknown-token', 'this token admits only workers');
  if ((token?.node ?? request.nodeName) !== request.nodeName)
    throw new JoinError('unknown-token', `this token admits only the node "${token?.node}"`);
  if (token?.node === undefined && deps.isWorker?.(request.nodeName)) {
    const advice = `choose another with --name, or run \`skein peer promote ${request.nodeName}\``;
    throw new JoinError('name-in-use', `the node name "${request.nodeName}" belongs to a worker: ${advice}`);
  }
  const holders = deps.holdersOf(request.nodeName);
  if (token?.witness && !asWitness)
    throw new JoinError(
      'unknown-token',
      'this token admits only a witness: add --witness, or create a token without it',
    );
  // The witness would replace that full peer among the registered peers.
  if (token?.witness && holders.some(({ witness }) => !witness)) {
    throw new JoinError('name-in-use', `the name "${request.nodeName}" belongs to a full peer`);
  }
  const taken = holders.find(({ peerId, alive }) => alive && peerId !== request.peerId);
  if (taken) throw new JoinError('name-in-use', `the node name "${request.nodeName}" is in use by another live peer`);
  const unfit = deps.unfit(request.formats ?? FIRST_FORMATS);
  if (unfit !== undefined) throw new JoinError('bad-request', unfit);
}

async function fullReply(deps: JoinServerDeps, request: JoinRequest): Promise<JoinReply> {
  const certPem = await sign(deps, request);
  return {
    ...deps.facts,
    caCertPem: deps.ca.certPem,
    caKeyPem: deps.ca.keyPem,
    ...(deps.caChain ? { caChain: deps.caChain } : {}),
    ...(deps.formerCaHashes ? { formerCaHashes: deps.formerCaHashes } : {}),
    certPem,
    clusterSecret: Buffer.from(deps.clusterSecret).toString('base64'),
    membership: membershipOf(deps, request),
    peers: deps.peers(),
  };
}

function witnessReply(deps: JoinServerDeps, request: JoinRequest): WitnessReply {
  const { prologue, tag } = deps.handshakeKeys();
  return {
    clusterId: deps.facts.clusterId,
    caCertPem: deps.ca.certPem,
    prologue: Buffer.from(prologue).toString('base64'),
    tag,
    membership: membershipOf(deps, { ...request, witness: true }),
    peers: deps.peers(),
  };
}

const membershipOf = ({ ca, facts }: JoinServerDeps, peer: Parameters<typeof issueMembership>[2]): string =>
  Buffer.from(issueMembership(ca, facts.clusterId, peer)).toString('base64');

async function sign(deps: JoinServerDeps, request: JoinRequest): Promise<string> {
  const { nodeName, peerId, addresses } = request;
  try {
    return await deps.ca.signServingRequest(request.csrPem, {
      nodeName,
      peerId,
      addresses,
      serviceIp: deps.serviceIp,
      lifeMs: deps.certificateLifeMs,
    });
  } catch (error) {
    throw new JoinError('bad-request', 'the certificate request cannot be used', { cause: error });
  }
}

/** The membership record of a peer, as a founder makes it for itself and a member for who joins. */
export function issueMembership(
  ca: Pick<ClusterCa, 'keyPem'>,
  clusterId: string,
  peer: { readonly nodeName: string; readonly peerId: string; readonly witness?: true },
): Uint8Array {
  return signMembership(ca.keyPem, {
    clusterId,
    nodeName: peer.nodeName,
    peerId: peer.peerId,
    ...(peer.witness ? { witness: true } : {}),
  });
}
