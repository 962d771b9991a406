/** Many requests at once over a few HTTP/2 connections to one server, as client-go sends them. */
import { connect, constants, type ClientHttp2Session } from 'node:http2';
import type { Endpoint } from './https-sender.js';

export interface Call {
  readonly method: 'GET' | 'POST' | 'PATCH';
  readonly path: string;
  readonly body?: object;
}

/** The server's limit for one connection. */
const STREAMS = 100;
const MAX_CONNECTIONS = 30;
const TIMEOUT_MS = 30_000;
export const NO_ANSWER = 0;

export class Http2Sender {
  private readonly connections = new Set<{ readonly session: ClientHttp2Session; streams: number }>();

  constructor(private readonly endpoint: Endpoint) {}

  /** Resolves with the status, or {@link NO_ANSWER}. `user` is impersonated. */
  send({ method, path, body }: Call, user?: string): Promise<number> {
    const connection = this.withRoom();
    if (!connection) return Promise.resolve(NO_ANSWER);
    connection.streams++;
    return new Promise((resolve) => {
      let status = NO_ANSWER;
      const stream = connection.session.request({
        ':method': method,
        ':path': path,
        'content-type': method === 'PATCH' ? 'application/merge-patch+json' : 'application/json',
        ...(user === undefined ? {} : { 'impersonate-user': user }),
      });
      stream.setTimeout(TIMEOUT_MS, () => stream.close(constants.NGHTTP2_CANCEL));
      stream.on('response', (headers) => (status = headers[':status'] ?? NO_ANSWER));
      stream.on('error', () => (status = NO_ANSWER));
      stream.on('close', () => {
        connection.streams--;
        resolve(status);
      });
      stream.resume();
      if (body) stream.end(JSON.stringify(body));
    });
  }

  close(): void {
    for (const { session } of this.connections) session.destroy();
  }

  private withRoom() {
    for (const connection of this.connections) {
      if (connection.session.closed || connection.session.destroyed) this.connections.delete(connection);
      else if (connection.streams < STREAMS) return connection;
    }
    if (this.connections.size >= MAX_CONNECTIONS) return undefined;
    const { host, port, tls } = this.endpoint;
    const session = connect(`https://${host}:${port}`, { ...tls, servername: 'kubernetes' });
    const connection = { session: session.on('error', () => session.destroy()), streams: 0 };
    this.connections.add(connection);
    return connection;
  }
}
