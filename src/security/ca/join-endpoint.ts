/**
 * Serves the join protocol, and nothing else of the API, on a connection that did not arrive at the API port: one that
 * a witness forwards, or that this peer opened to a joining machine. TLS terminates here, so the forwarder learns
 * nothing.
 */
import type { IncomingMessage } from 'node:http';
import { createServer } from 'node:https';
import type { Duplex } from 'node:stream';
import type { Clock } from '../../base/clock.js';
import type { TlsMaterial } from '../../base/tls.js';
import { CA_PATH, JOIN_PATH, WITNESS_PATH } from './join-protocol.js';
import type { JoinAnswer } from './join-server.js';

const CONNECTION_MS = 15_000;
/** Far more than a request with its certificate request has. */
const MAX_REQUEST_BYTES = 64 * 1024;

export interface JoinEndpoint {
  readonly clock: Clock;
  readonly tls: TlsMaterial;
  readonly join: (body: Uint8Array, witness: boolean) => Promise<JoinAnswer>;
}

/** Answers one request, and resolves when the connection is closed. Never rejects. */
export function serveJoin({ clock, tls, join }: JoinEndpoint, connection: Duplex): Promise<void> {
  if (connection.destroyed) return Promise.resolve();
  const answer = async (request: IncomingMessage): Promise<JoinAnswer> => {
    const { method, url } = request;
    if (method === 'GET' && url === CA_PATH) return { status: 200, body: tls.ca };
    if (method !== 'POST' || (url !== JOIN_PATH && url !== WITNESS_PATH))
      return { status: 404, body: 'this port only serves joins\n' };
    const parts: Buffer[] = [];
    let length = 0;
    for await (const part of request as AsyncIterable<Buffer>) {
      length += part.length;
      if (length > MAX_REQUEST_BYTES) throw new Error('the request is too long');
      parts.push(part);
    }
    return join(Buffer.concat(parts), url === WITNESS_PATH);
  };
  const server = createServer({ key: tls.key, cert: tls.cert }, (request, response) => {
    answer(request).then(
      ({ status, body }) => response.writeHead(status, { Connection: 'close' }).end(body),
      () => connection.destroy(),
    );
  });
  server.maxRequestsPerSocket = 1;
  server.on('tlsClientError', () => connection.destroy());
  const cancel = clock.timer(CONNECTION_MS, () => connection.destroy());
  return new Promise((resolve) => {
    connection.on('error', () => undefined);
    connection.once('close', () => {
      cancel();
      resolve();
    });
    server.emit('connection', connection);
  });
}
