/**
 * Requests and answers as handlers see them, the same over HTTP/1.1 and HTTP/2, and whether this thread or another
 * holds the connection; what differs is known here.
 */
import { ServerResponse, type OutgoingHttpHeaders } from 'node:http';
import { constants, Http2ServerRequest, Http2ServerResponse } from 'node:http2';
import type { Socket } from 'node:net';
import type { Writable } from 'node:stream';
import type { TLSSocket } from 'node:tls';
import { subjectOf } from '../../../security/authn/authenticator.js';
import { BridgedRequest, BridgedResponse } from '../front/bridged-exchange.js';
import { WebSocketResponse } from './web-socket.js';
import type { ApiRequest, ApiResponse, Connection } from './messages.js';

function lowerCase(headers: OutgoingHttpHeaders): OutgoingHttpHeaders {
  return Object.fromEntries(Object.entries(headers).map(([name, value]) => [name.toLowerCase(), value]));
}

/** Nobody waits for the answer any more. */
export function isGone(response: ApiResponse): boolean {
  if (response instanceof BridgedResponse || response instanceof WebSocketResponse) return response.closed;
  if (response instanceof Http2ServerResponse) return response.stream.destroyed || response.stream.closed;
  return response instanceof ServerResponse && response.destroyed;
}

/** Sends an answer to anything but HEAD, with the headers that have been set and these. */
export function sendWhole(response: ApiResponse, code: number, headers: OutgoingHttpHeaders, body: Buffer): void {
  if (response instanceof Http2ServerResponse) {
    response.statusCode = code;
    // The answer itself would wait for trailers, and end with a frame and a TLS write of their own.
    response.stream.respond({ ...response.getHeaders(), ...lowerCase(headers), ':status': code });
    response.stream.end(body);
    return;
  }
  if (response instanceof BridgedResponse) {
    response.answer(code, headers, body);
    return;
  }
  response.writeHead(code, headers);
  response.end(body);
}

/** Where an answer's body can be piped to once its head has been written. */
export function bodyOf(response: ApiResponse): Writable {
  // The response object itself reports a client's disconnect as if everything had been sent.
  if (response instanceof Http2ServerResponse) return response.stream;
  if (response instanceof BridgedResponse || response instanceof WebSocketResponse) return response.stream();
  return response as ApiResponse & Writable;
}

/** What identifies a connection in this thread, for as long as it lasts. */
export function connectionKeyOf(request: ApiRequest): object & { once(event: 'close', listener: () => void): unknown } {
  // The socket of an HTTP/2 request is a proxy of its own.
  if (request instanceof Http2ServerRequest) return request.stream.session ?? request;
  return socketOf(request);
}

/** Over HTTP/2 the socket may only be queried, and only until the response has ended. */
const socketOf = (request: ApiRequest) => (request as ApiRequest & { readonly socket: Socket }).socket;

/** Cached, because the data does not change and reading a certificate costs more than a small request. */
const connections = new WeakMap<object, Connection>();

/** Returns the same object for all requests of one connection. It must be called before the response has ended. */
export function connectionOf(request: ApiRequest): Connection {
  if (request instanceof BridgedRequest) return request.connection;
  const key = connectionKeyOf(request);
  const known = connections.get(key);
  if (known) return known;
  const socket = socketOf(request) as Socket & Partial<TLSSocket>;
  const { remoteAddress, localAddress, localPort } = socket;
  const certificate = socket.authorized === true ? subjectOf(socket.getPeerCertificate?.()) : undefined;
  const connection = {
    ...(remoteAddress === undefined ? {} : { remoteAddress }),
    ...(localAddress === undefined ? {} : { localAddress }),
    ...(localPort === undefined ? {} : { localPort }),
    ...(certificate ? { certificate } : {}),
  };
  connections.set(key, connection);
  return connection;
}

/** A body follows that does not say how long it is. */
export function hasUnsizedBody(request: ApiRequest): boolean {
  if (request instanceof BridgedRequest) return request.unsized;
  if (!(request instanceof Http2ServerRequest)) return request.headers['transfer-encoding'] !== undefined;
  return request.headers['content-length'] === undefined && !request.stream.endAfterHeaders;
}

/** No body follows. */
export function hasNoBody(request: ApiRequest): boolean {
  if (request instanceof Http2ServerRequest) return request.stream.endAfterHeaders;
  const { headers } = request;
  return headers['transfer-encoding'] === undefined && Number(headers['content-length'] ?? 0) === 0;
}

/** Discards an unread body when the response does not wait for it. */
export function dropBody(request: ApiRequest): void {
  if (request.complete) return;
  if (request instanceof BridgedRequest) {
    request.dropRest();
    return;
  }
  if (!(request instanceof Http2ServerRequest)) {
    request.resume();
    return;
  }
  const { stream } = request;
  if (stream.endAfterHeaders) return;
  // Once the response is sent, the client is told to stop sending (RFC 9113, 8.1).
  const stop = () => stream.close(constants.NGHTTP2_NO_ERROR);
  if (stream.writableFinished) stop();
  else stream.once('finish', stop);
}

/**
 * Over HTTP/1.1 the connection ends with this answer, as what follows of the request would be taken for another one.
 */
export function closeAfterResponse(response: ApiResponse): void {
  if (response instanceof ServerResponse) response.shouldKeepAlive = false;
  else if (response instanceof BridgedResponse) response.closeAfterResponse();
}

/**
 * Makes an HTTP/2 connection accept no more requests and close after the current ones. This is for unauthenticated
 * clients, because streams cost a server more than their senders (CVE-2023-44487), like upstream's
 * `UnauthenticatedHTTP2DOSMitigation`.
 */
export function sendGoAway(request: ApiRequest): void {
  if (request instanceof Http2ServerRequest) request.stream.session?.close();
  else if (request instanceof BridgedRequest) request.sendGoAway();
}

/** Pieces as they are sent, made once for all readers that get the same ones. */
class Joined {
  private readonly known = new WeakMap<readonly Buffer[], Buffer>();

  constructor(private readonly join: (pieces: readonly Buffer[]) => Buffer) {}

  of(pieces: readonly Buffer[]): Buffer {
    let bytes = this.known.get(pieces);
    if (!bytes) this.known.set(pieces, (bytes = this.join(pieces)));
    return bytes;
  }
}

const LINE = Buffer.from('\r\n');
const whole = new Joined((pieces) => (pieces.length === 1 && pieces[0] ? pieces[0] : Buffer.concat(pieces)));
/** One chunk of a chunked body (RFC 9112, 7.1). */
const chunk = new Joined((pieces) => {
  const size = pieces.reduce((sum, { length }) => sum + length, 0);
  return Buffer.concat([Buffer.from(`${size.toString(16)}\r\n`), ...pieces, LINE]);
});

/** Each piece is to stay one: what several readers are sent at once has to be joined. */
export const keepsPieces = (response: ApiResponse): boolean => response instanceof WebSocketResponse;

/** The bytes of an answer that wait for its reader. */
export function unreadBytesOf(response: ApiResponse): number {
  if (response instanceof Http2ServerResponse) return response.stream.writableLength;
  const hasLength =
    response instanceof BridgedResponse || response instanceof ServerResponse || response instanceof WebSocketResponse;
  return hasLength ? response.writableLength : 0;
}

/** Sends pieces of an answer whose head has been sent, and returns how many bytes wait for its reader now. */
export function sendPieces(response: ApiResponse, pieces: readonly Buffer[]): number {
  if (response instanceof WebSocketResponse) {
    for (const piece of pieces) response.write(piece);
    return response.writableLength;
  }
  if (response instanceof Http2ServerResponse) {
    // What the streams of one connection write in one turn of the event loop goes out in one TLS write.
    const { stream } = response;
    stream.write(whole.of(pieces));
    return stream.writableLength;
  }
  if (response instanceof BridgedResponse) {
    response.writeShared(whole.of(pieces));
    return response.writableLength;
  }
  if (!(response instanceof ServerResponse)) {
    response.write(whole.of(pieces));
    return 0;
  }
  const { socket } = response;
  // What `response.write` does with chunks costs several times as much, and every reader of the same events gets the
  // same bytes.
  if (socket && response.chunkedEncoding) socket.write(chunk.of(pieces));
  else response.write(whole.of(pieces));
  return response.writableLength + (socket?.writableLength ?? 0);
}
