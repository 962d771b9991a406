/**
 * How a connection between two clusters begins.
 *
 * 1. An HTTPS request to the API port is upgraded. That TLS is only a carrier, and nothing is trusted because of it.
 * 2. The dialler sends a greeting: its protocol versions, its cluster's id and the id it expects. The other side picks
 *    the version.
 * 3. A second TLS handshake runs inside, in which each side shows its peer certificate and trusts only the CA it has
 *    pinned for the other.
 *
 * To redeem a token the greeting says so, the reply carries the CA that the token's hash must match, and only the
 * server is verified.
 */
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { request } from 'node:https';
import type { Duplex } from 'node:stream';
import { connect, createServer, type TLSSocket } from 'node:tls';
import { ApiError, badRequest } from '../../../api/errors.js';
import { LINK_UPGRADE_PATH } from '../../../api/skein/links.js';
import { abortReason, type Clock } from '../../../base/clock.js';
import { errorText } from '../../../base/log.js';
import type { TlsMaterial } from '../../../base/tls.js';
import { parseHostPort } from '../../../p2p/libp2p/address.js';
import { peerIn } from '../../../security/ca/peer-uri.js';
import { checkReply, encodeMessage, readMessage, type Message } from './messages.js';

/** The versions of the wire protocol that this build speaks. Fields and methods are added without a new version. */
export const VERSIONS: readonly number[] = [1];
export const HANDSHAKE_MS = 10_000;
export const MAX_GREETING_BYTES = 16 * 1024;
const PROTOCOL = 'skein-link';
/** The delay before the next address is tried in parallel with the earlier ones. */
const STAGGER_MS = 250;
const [SERVER_AUTH, CLIENT_AUTH] = ['1.3.6.1.5.5.7.3.1', '1.3.6.1.5.5.7.3.2'];

export const SWITCHING_PROTOCOLS = `HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${PROTOCOL}\r\n\r\n`;

export interface SecureConnection {
  readonly socket: TLSSocket;
  /** The other end's certificate and node name. */
  readonly certificate: X509Certificate;
  readonly peer: string;
}

/** The newest version that both speak. Throws a 400 when there is none. */
export function chooseVersion({ versions }: Message): number {
  const version = VERSIONS.findLast((own) => Array.isArray(versions) && versions.includes(own));
  if (version === undefined)
    throw badRequest('the two clusters have no link protocol in common: upgrade the older one');
  return version;
}

/** Steps 1 to 3. `trust` gives the TLS settings for the reply to the greeting. The signal destroys the connection. */
export async function dial(
  address: string,
  greeting: Message,
  trust: (reply: Message) => Pick<TlsMaterial, 'ca'> & Partial<TlsMaterial>,
  signal: AbortSignal,
): Promise<SecureConnection> {
  const carrier = await upgrade(address, signal);
  try {
    carrier.write(encodeMessage({ versions: VERSIONS, ...greeting }));
    const reply = checkReply(await readMessage(carrier, MAX_GREETING_BYTES));
    chooseVersion({ versions: [reply['version']] });
    // Any peer will do, at any address: what counts is the CA and the kind of certificate.
    const options = { ...trust(reply), minVersion: 'TLSv1.3', checkServerIdentity: () => undefined } as const;
    const socket = tied(connect({ ...options, socket: carrier }), carrier);
    await once(socket, 'secureConnect', { signal });
    const connection = verified(socket);
    // In TLS 1.3 a client finishes before the server has verified its certificate.
    checkReply(await readMessage(socket, MAX_GREETING_BYTES));
    return connection;
  } catch (error) {
    carrier.destroy();
    throw signal.aborted ? abortReason(signal) : error;
  }
}

/** The server's side of step 3. With `ca`, the client must show a certificate of it. */
export function secure(carrier: Duplex, { key, cert }: TlsMaterial, ca?: string): Promise<TLSSocket> {
  const client = ca === undefined ? {} : { ca, requestCert: true, rejectUnauthorized: true };
  return new Promise((resolve, reject) => {
    const server = createServer({ key, cert, minVersion: 'TLSv1.3', ...client });
    server.on('secureConnection', (socket) => resolve(tied(socket, carrier))).on('tlsClientError', reject);
    const closed = () => reject(new Error('the connection was closed'));
    if (carrier.destroyed) return closed();
    carrier.once('close', closed);
    server.emit('connection', carrier);
  });
}

/**
 * Throws unless the other end is a peer. The same CA also signs for users, kubelets and workers, and none of those
 * speaks for a cluster.
 */
export function verified(socket: TLSSocket): SecureConnection {
  const { raw } = socket.getPeerCertificate() as { readonly raw?: Buffer };
  const certificate = socket.authorized && raw ? new X509Certificate(raw) : undefined;
  const usages = (certificate?.keyUsage as readonly string[] | undefined) ?? [];
  const peer = /^CN=system:node:([-a-z0-9.]{1,253})$/m.exec(certificate?.subject ?? '')?.[1];
  const isPeer = peerIn(certificate?.subjectAltName) && usages.includes(SERVER_AUTH) && usages.includes(CLIENT_AUTH);
  if (!certificate || !peer || !isPeer) throw new ApiError(403, 'Forbidden', 'the certificate is not that of a peer');
  return { socket, certificate, peer };
}

function tied(socket: TLSSocket, carrier: Duplex): TLSSocket {
  carrier.once('close', () => socket.destroy());
  return socket.on('error', () => socket.destroy()).once('close', () => carrier.destroy());
}

function upgrade(address: string, signal: AbortSignal): Promise<Duplex> {
  return new Promise((resolve, reject) => {
    const target = parseHostPort(address);
    if (!target) throw new Error('not an address');
    const headers = { Connection: 'Upgrade', Upgrade: PROTOCOL };
    const call = request({ ...target, path: LINK_UPGRADE_PATH, headers, agent: false, rejectUnauthorized: false });
    let carrier: Duplex | undefined;
    signal.addEventListener('abort', () => (carrier ?? call).destroy(abortReason(signal)), { once: true });
    call.on('upgrade', (_response, socket, head) => {
      carrier = socket.setNoDelay().on('error', () => socket.destroy());
      if (head.length > 0) socket.unshift(head);
      resolve(socket);
    });
    call.on('response', ({ statusCode }) => {
      reject(new ApiError(502, '', `it takes no links (HTTP ${statusCode})`));
      call.destroy();
    });
    call.on('error', reject).end();
  });
}

/**
 * Tries the addresses in order, overlapping, and resolves with the first connection. Rejects with a 503 that names one
 * failure: a refusal if there was one, since that is more informative than an unreachable address.
 */
export function dialAny(
  clock: Clock,
  addresses: readonly string[],
  attempt: (address: string, signal: AbortSignal) => Promise<SecureConnection>,
  signal: AbortSignal,
): Promise<SecureConnection & { readonly address: string }> {
  return new Promise((resolve, reject) => {
    const waiting = [...addresses];
    const running = new Set<AbortController>();
    const failures: { readonly text: string; readonly isRefusal: boolean }[] = [];
    let cancelStagger: () => void = () => undefined;
    const finish = () => {
      waiting.length = 0;
      cancelStagger();
      signal.removeEventListener('abort', giveUp);
      for (const other of running) other.abort();
      running.clear();
    };
    const giveUp = () => {
      finish();
      const failure = failures.find(({ isRefusal }) => isRefusal) ?? failures[0];
      reject(new ApiError(503, 'ServiceUnavailable', failure?.text ?? 'no address answered'));
    };
    const tryNext = () => {
      cancelStagger();
      const address = waiting.shift();
      if (address === undefined) return running.size === 0 ? giveUp() : undefined;
      const abort = new AbortController();
      const cancel = clock.timer(HANDSHAKE_MS, () => abort.abort(new Error('no answer')));
      running.add(abort);
      cancelStagger = clock.timer(STAGGER_MS, tryNext);
      attempt(address, abort.signal)
        .finally(cancel)
        .then(
          (connection) => {
            if (!running.delete(abort)) return void connection.socket.destroy();
            finish();
            resolve({ ...connection, address });
          },
          (error: unknown) => {
            failures.push({ text: `${address}: ${errorText(error)}`, isRefusal: error instanceof ApiError });
            if (running.delete(abort)) tryNext();
          },
        );
    };
    signal.addEventListener('abort', giveUp);
    if (signal.aborted) giveUp();
    else tryNext();
  });
}
