/** The HTTPS requests of a machine that joins. */
import { X509Certificate } from 'node:crypto';
import { request as httpsRequest, type RequestOptions } from 'node:https';
import type { Socket } from 'node:net';
import { connect as tlsConnect, type ConnectionOptions } from 'node:tls';
import type { Clock } from '../../base/clock.js';
import { errorText } from '../../base/log.js';
import { bundleOf, certificatesIn } from '../../platform/net/tls-renewals.js';
import { CA_PATH, MAX_JOIN_BODY_BYTES } from './join-protocol.js';
import { certificateHash } from './pem.js';
import { JoinError } from './token.js';

/** How long one request to one address may take. */
const REQUEST_TIMEOUT_MS = 10_000;

export interface JoinRoute {
  /** `host:port`. */
  readonly address: string;
  /** A connection that the peer opened, used in place of a new one. */
  readonly socket?: Socket;
  readonly signal?: AbortSignal;
}

export interface JoinResponse {
  readonly status: number;
  readonly body: Uint8Array;
  /** This machine's end of the connection. */
  readonly localAddress: string | undefined;
}

/** The first certificate and its renewal. The token does not vouch for those of other keys. */
function firstAuthorityIn(bundle: string): string | undefined {
  try {
    const all = certificatesIn(bundle).slice(0, 2);
    const { publicKey } = new X509Certificate(all[0] ?? '');
    // Each is encoded again, so that no text beside it is trusted.
    const parsed = all.map((pem) => new X509Certificate(pem));
    return bundleOf(parsed.filter((one) => one.publicKey.equals(publicKey)).map((one) => one.toString()));
  } catch {
    return undefined;
  }
}

/** The first step sends nothing, and trusts the response only if the token pins it. */
export async function fetchCa(clock: Clock, route: JoinRoute, caHash: string): Promise<string> {
  const { address } = route;
  const { status, body } = await exchange(clock, route, CA_PATH, undefined, { rejectUnauthorized: false });
  const pem = status === 200 ? firstAuthorityIn(Buffer.from(body).toString()) : undefined;
  if (pem === undefined) throw new JoinError('unreachable', `${address} is not a peer of a skein cluster`);
  if (certificateHash(pem) !== caHash)
    throw new JoinError('hash-mismatch', `the CA of the cluster at ${address} is not the one that the join token pins`);
  return pem;
}

/** Nothing came back in time. */
class SilenceError extends Error {
  readonly code = 'ETIMEDOUT';
}

/**
 * A machine without that port answers that it has none; firewalls say nothing, or that the machine cannot be reached.
 */
const isRefusedOnTheWay = (error: unknown) =>
  ['ETIMEDOUT', 'EHOSTUNREACH', 'EACCES'].includes((error as NodeJS.ErrnoException).code ?? '');

export function exchange(
  clock: Clock,
  { address, socket, signal }: JoinRoute,
  path: string,
  body: string | undefined,
  tls: Pick<ConnectionOptions, 'ca' | 'checkServerIdentity' | 'rejectUnauthorized'>,
): Promise<JoinResponse> {
  const unreachable = (error: unknown) => {
    const hint = isRefusedOnTheWay(error) ? ' (does a firewall there refuse this port?)' : '';
    return new JoinError('unreachable', `cannot reach a peer at ${address}: ${errorText(error)}${hint}`, {
      cause: error,
    });
  };
  return new Promise((resolve, reject) => {
    let url: URL;
    try {
      url = new URL(`https://${address}${path}`);
    } catch (error) {
      reject(unreachable(error));
      return;
    }
    const headers = body === undefined ? {} : { 'content-type': 'application/json' };
    const way: RequestOptions = socket
      ? { createConnection: () => tlsConnect({ socket, ...tls }) }
      : { agent: false, ...tls };
    const request = httpsRequest(url, { method: body === undefined ? 'GET' : 'POST', headers, signal, ...way });
    const cancel = clock.timer(REQUEST_TIMEOUT_MS, () => request.destroy(new SilenceError('timed out')));
    const fail = (error: unknown) => {
      cancel();
      reject(unreachable(error));
    };
    request.on('error', fail);
    request.on('response', (response) => {
      const { localAddress } = response.socket;
      const parts: Buffer[] = [];
      let length = 0;
      response.on('error', fail);
      response.on('data', (part: Buffer) => {
        parts.push(part);
        length += part.length;
        if (length > MAX_JOIN_BODY_BYTES) request.destroy(new Error('the answer is too long'));
      });
      response.on('end', () => {
        cancel();
        resolve({ status: response.statusCode ?? 0, body: Buffer.concat(parts), localAddress });
      });
    });
    request.end(body);
  });
}
