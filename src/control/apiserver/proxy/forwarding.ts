/**
 * Passes a request on to another server and its answer back, streaming both. Either side going away ends the other.
 * Upgraded connections (SPDY or WebSocket) are tunnelled byte for byte; nothing of them is interpreted.
 */
import type { ClientRequest, IncomingMessage, OutgoingHttpHeaders } from 'node:http';
import { pipeline, type Duplex } from 'node:stream';
import { ApiError } from '../../../api/errors.js';
import type { Clock } from '../../../base/clock.js';
import { errorText } from '../../../base/log.js';
import { traceHeaders } from '../../../base/tracing.js';
import { relayAndLinger } from '../../../platform/net/relay.js';
import { bodyOf, hasUnsizedBody, isGone } from '../http/exchange.js';
import type { ApiRequest, ApiResponse } from '../http/messages.js';

export interface Forwarding {
  /** The request's body, where it has been received already. */
  readonly body?: Buffer | undefined;
  /** Begins the request to the other server; it is sent and ended here. */
  readonly open: () => ClientRequest;
  /** What is thrown when there is no answer. */
  readonly failure: (error: Error) => Error;
  /** What is thrown in place of an answer that clients could not read; undefined: it is passed on. */
  readonly refusal?: (answer: IncomingMessage) => Promise<Error> | undefined;
  /** Changes the answer's headers, and names what its body passes through. */
  readonly adapt?: (answer: IncomingMessage, headers: OutgoingHttpHeaders) => readonly Duplex[];
}

/** Headers about one connection (RFC 9110, 7.6.1); HTTP/2 has none of them. */
const HOP_BY_HOP = [
  'connection',
  'http2-settings',
  'keep-alive',
  'proxy-connection',
  'te',
  'transfer-encoding',
  'upgrade',
];
/** Credentials are for this server. */
const WITHHELD = new Set([...HOP_BY_HOP, 'authorization', 'host']);

export function forwardedHeaders(request: ApiRequest, upgrade: boolean): OutgoingHttpHeaders {
  const headers: OutgoingHttpHeaders = {};
  for (const [name, value] of Object.entries(request.headers)) {
    if (!WITHHELD.has(name) && !name.startsWith(':')) headers[name] = value;
  }
  Object.assign(headers, traceHeaders());
  if (upgrade) {
    // No body is sent. A server that does not upgrade would take the start of the next request on the connection for
    // it.
    delete headers['content-length'];
    headers['connection'] = 'Upgrade';
    headers['upgrade'] = request.headers.upgrade;
  } else if (hasUnsizedBody(request)) headers['transfer-encoding'] = 'chunked';
  return headers;
}

/** Sending it twice changes nothing. */
const isRepeatable = (request: ApiRequest): boolean =>
  (request.method === 'GET' || request.method === 'HEAD') &&
  (request.headers['content-length'] ?? '0') === '0' &&
  !hasUnsizedBody(request);

/** Resolves when the answer has ended, on whichever side. */
export function forwardExchange(request: ApiRequest, response: ApiResponse, forwarding: Forwarding): Promise<void> {
  const { open, failure, refusal, adapt, body } = forwarding;
  return new Promise<void>((resolve, reject) => {
    const answered = (answer: IncomingMessage) => {
      const refused = refusal?.(answer);
      if (refused) {
        void refused.then(reject);
        return;
      }
      const headers = withoutHopHeaders(answer);
      try {
        const through = adapt?.(answer, headers) ?? [];
        response.writeHead(answer.statusCode ?? 502, headers);
        response.flushHeaders();
        // Either side going away ends the other; a cut stream has no better answer than its end.
        pipeline([answer, ...through, bodyOf(response)], () => resolve());
      } catch (error) {
        answer.destroy();
        reject(new ApiError(502, 'InternalError', `the answer's head cannot be passed on: ${errorText(error)}`));
      }
    };
    const repeatable = isRepeatable(request);
    let current: ClientRequest | undefined;
    response.once('close', () => current?.destroy());
    const attempt = () => {
      let outgoing: ClientRequest;
      try {
        outgoing = current = open();
      } catch (error) {
        // A repeated attempt runs in an event handler, where nothing else would catch it.
        reject(error instanceof Error ? error : new Error(errorText(error)));
        return;
      }
      outgoing.once('response', answered);
      outgoing.on('error', (error) => {
        // A kept connection that the other side has closed; after all of those a new one is made.
        if (repeatable && outgoing.reusedSocket && !response.headersSent && !isGone(response)) attempt();
        else reject(failure(error));
      });
      if (repeatable) outgoing.end();
      else if (body) outgoing.end(body);
      else request.pipe(outgoing);
    };
    attempt();
  });
}

/** Resolves when the connection has ended. `head` is what came after the request's head. */
export function tunnelExchange(
  socket: Duplex,
  head: Buffer,
  { open, failure }: Forwarding,
  clock: Clock,
): Promise<void> {
  return new Promise<void>((resolve, reject) => {
    const outgoing = open();
    socket.once('close', () => outgoing.destroy());
    outgoing.once('upgrade', (answer, upstream, first) => {
      socket.write(rawHead(answer, 101));
      if (first.length > 0) socket.write(first);
      if (head.length > 0) upstream.write(head);
      resolve(relayAndLinger(socket, upstream, clock));
    });
    outgoing.once('response', (answer) => {
      socket.write(rawHead(answer, answer.statusCode ?? 502));
      pipeline(answer, socket, () => resolve());
    });
    outgoing.on('error', (error) => reject(failure(error)));
    outgoing.end();
  });
}

function withoutHopHeaders(answer: IncomingMessage): OutgoingHttpHeaders {
  const headers: OutgoingHttpHeaders = { ...answer.headers };
  for (const name of HOP_BY_HOP) delete headers[name];
  return headers;
}

function rawHead(answer: IncomingMessage, code: number): string {
  const lines = [`HTTP/1.1 ${code} ${answer.statusMessage ?? ''}`];
  for (let i = 0; i < answer.rawHeaders.length; i += 2) {
    const name = answer.rawHeaders[i] ?? '';
    if (code !== 101 && /^(?:transfer-encoding|connection|keep-alive)$/i.test(name)) continue;
    lines.push(`${name}: ${answer.rawHeaders[i + 1] ?? ''}`);
  }
  if (code !== 101) lines.push('Connection: close');
  return `${lines.join('\r\n')}\r\n\r\n`;
}
