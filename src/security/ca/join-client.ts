/** The side of a join that wants in. */
import { setMaxListeners } from 'node:events';
import { checkServerIdentity, type PeerCertificate } from 'node:tls';
import type { Clock } from '../../base/clock.js';
import type { VersionRange } from '../../base/version-range.js';
import { newServingRequest } from './authority.js';
import { exchange, fetchCa, type JoinResponse, type JoinRoute } from './join-https.js';
import type { ListenAt } from './join-listener.js';
import {
  JOIN_PATH,
  parseJoinReply,
  parseWitnessReply,
  WITNESS_PATH,
  type JoinReply,
  type PeerAddress,
  type WitnessReply,
} from './join-protocol.js';
import { certificateHash, isSignedBy, keyMatches } from './pem.js';
import { JoinError, parseToken, type JoinToken } from './token.js';

export interface Joiner {
  readonly nodeName: string;
  readonly peerId: string;
  /** IPs or names at which this peer's API will be reached. */
  readonly addresses: readonly string[];
  /** Which formats its build knows. */
  readonly formats: VersionRange;
  /** The minor version of Kubernetes that its build has. */
  readonly kubernetes?: number;
}

interface Reached {
  /** The address of this machine from which the peer was reached. */
  readonly localAddress: string | undefined;
}

export interface JoinResult extends JoinReply, Reached {
  /** The key of `certPem`; it never left this machine. */
  readonly keyPem: string;
}

/** The first address of a token is tried alone for this long, then all at once, in milliseconds. */
const HEAD_START_MS = 500;

/**
 * Joins with a token, at the first of its addresses that proves to be of the cluster. Rejects with a {@link JoinError};
 * a refusal by a peer that was reached and verified is final, an address that cannot be reached or verified is passed
 * over.
 * @param listen where to wait for a peer, if the token says that one dials this machine.
 */
export async function join(clock: Clock, tokenText: string, joiner: Joiner, listen?: ListenAt): Promise<JoinResult> {
  const { csrPem, keyPem } = await newServingRequest(joiner.nodeName);
  const { answer, address, token, ca } = await ask(clock, tokenText, JOIN_PATH, peerFields(joiner, csrPem), listen);
  const reply = parseJoinReply(answer.status, answer.body);
  const isSound = certificateHash(reply.caCertPem) === token.caHash && isSignedBy(reply.certPem, ca);
  if (!isSound || !keyMatches(reply.certPem, keyPem))
    throw new JoinError('failed', `the certificates that ${address} sent do not belong together`);
  const peers = token.dials ? reply.peers : withReached(reply.peers, address);
  return { ...reply, peers, keyPem, localAddress: answer.localAddress };
}

/** The same for a witness. */
export async function joinAsWitness(
  clock: Clock,
  tokenText: string,
  joiner: Joiner,
  listen?: ListenAt,
): Promise<WitnessReply & Reached> {
  const { answer, address, token } = await ask(clock, tokenText, WITNESS_PATH, peerFields(joiner, ''), listen);
  const reply = parseWitnessReply(answer.status, answer.body);
  if (certificateHash(reply.caCertPem) !== token.caHash)
    throw new JoinError('failed', `the certificate that ${address} sent is not that of the cluster`);
  const peers = token.dials ? reply.peers : withReached(reply.peers, address);
  return { ...reply, peers, localAddress: answer.localAddress };
}

/**
 * The peer that answered comes first. It may not know the address that it was reached at: a cloud's NAT, a DNS name.
 */
function withReached(peers: readonly PeerAddress[], address: string): readonly PeerAddress[] {
  const hostOf = (one: string) => one.slice(0, one.lastIndexOf(':'));
  const host = hostOf(address);
  const [first, ...others] = peers;
  const own = first?.addresses[0];
  if (!first || own === undefined || peers.some(({ addresses }) => addresses.map(hostOf).includes(host))) return peers;
  return [{ ...first, addresses: [host + own.slice(hostOf(own).length), ...first.addresses] }, ...others];
}

interface Asked {
  readonly address: string;
  readonly ca: string;
  readonly answer: JoinResponse;
}

type Post = (route: JoinRoute, ca: string) => Promise<Asked>;

const peerFields = ({ formats, ...joiner }: Joiner, csrPem: string) => ({
  ...joiner,
  csrPem,
  formats: [formats.oldest, formats.newest],
});

/**
 * Any peer will do, under whatever address the token knows it. But the CA also signs the serving certificates of
 * workers and other kubelets, who must not get the token: only a peer's has the API's name.
 */
const isAnyPeer = (_host: string, certificate: PeerCertificate) => checkServerIdentity('kubernetes', certificate);

/** Posts the token with these fields to a path of the first peer that proves to be of the cluster. */
export async function ask(
  clock: Clock,
  tokenText: string,
  path: string,
  request: object,
  listen: ListenAt | undefined,
): Promise<Asked & { readonly token: JoinToken }> {
  // The cluster decides whether the token has expired, because its clock set the time. If no peer responds, expiry may
  // be the reason.
  const token = parseToken(tokenText, 0);
  const body = JSON.stringify({ ...request, tokenId: token.id, tokenSecret: token.secret });
  const post: Post = async (route, ca) => {
    const answer = await exchange(clock, route, path, body, { ca, checkServerIdentity: isAnyPeer });
    return { address: route.address, ca, answer };
  };
  try {
    return {
      token,
      ...(await (token.dials && listen ? whenDialled(clock, token, listen, post) : atAnyPeer(clock, token, post))),
    };
  } catch (error) {
    if (error instanceof JoinError && error.code !== 'hash-mismatch') parseToken(tokenText, clock.nowMs());
    throw error;
  }
}

const isPassedOver = (error: unknown): error is JoinError =>
  error instanceof JoinError && (error.code === 'unreachable' || error.code === 'hash-mismatch');

async function atAnyPeer(clock: Clock, token: JoinToken, post: Post): Promise<Asked> {
  const done = new AbortController();
  const { signal } = done;
  // Every request of a long token listens to it.
  setMaxListeners(0, signal);
  const tryAt = (address: string) =>
    fetchCa(clock, { address, signal }, token.caHash).then(
      (ca) => ({ address, ca, error: undefined }),
      (error: unknown) => ({ address, ca: undefined, error }),
    );
  const [first = '', ...rest] = new Set(token.addresses);
  const tries = new Map([[first, tryAt(first)]]);
  const failures: JoinError[] = [];
  const tryRest = () => {
    for (const address of rest.splice(0)) tries.set(address, tryAt(address));
  };
  try {
    const early = await Promise.race([tries.get(first), clock.sleep(HEAD_START_MS, signal).catch(() => undefined)]);
    if (!early) tryRest();
    while (tries.size > 0) {
      const { address, ca, error } = await Promise.race(tries.values());
      try {
        if (ca === undefined) throw error;
        return await post({ address }, ca);
      } catch (failure) {
        if (!isPassedOver(failure)) throw failure;
        if (address === first) failures.unshift(failure);
        else failures.push(failure);
        tries.delete(address);
        tryRest();
      }
    }
  } finally {
    done.abort();
  }
  throw explained(failures);
}

/** Reports the suspicious failure if there is one, or else the first, with advice. */
function explained(failures: readonly JoinError[]): JoinError {
  const suspicious = failures.find(({ code }) => code === 'hash-mismatch');
  if (suspicious) return suspicious;
  const others = failures.length > 1 ? `, nor at the ${failures.length - 1} other addresses of the token` : '';
  return new JoinError(
    'unreachable',
    `${failures[0]?.message}${others}. If the peer is reached at another address, give it with \`skein token create --address\`; ` +
      'if it cannot be reached from here, use `--dial` with the address of this machine',
    { cause: failures[0] },
  );
}

/** Anyone may connect meanwhile; a connection that does not prove to be from the cluster is ignored. */
async function whenDialled(clock: Clock, token: JoinToken, listen: ListenAt, post: Post): Promise<Asked> {
  const { withIncoming } = await import('./join-listener.js');
  return withIncoming(clock, listen, async (next) => {
    let ca: string | undefined;
    for (;;) {
      const socket = await next();
      const route = { address: `${socket.remoteAddress}:${socket.remotePort}`, socket };
      try {
        if (ca !== undefined) return await post(route, ca);
        ca = await fetchCa(clock, route, token.caHash);
      } catch (error) {
        if (!isPassedOver(error)) throw error;
      } finally {
        socket.destroy();
      }
    }
  });
}
