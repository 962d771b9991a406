/**
 * Watches and logs over WebSocket, as browsers ask for them: the answer of an ordinary request whose pieces are
 * messages. An answer that does not stream (a refusal, say) is given by HTTP, and the connection ends with it.
 */
import { EventEmitter } from 'node:events';
import { STATUS_CODES, type OutgoingHttpHeaders } from 'node:http';
import { Writable, type Duplex } from 'node:stream';
import type { WebSocket } from 'ws';
import { answerPings, webSockets } from '../../../platform/net/web-sockets.js';
import { unauthorized } from '../../../api/errors.js';
import type { ApiRequest, ApiResponse } from './messages.js';

const PROTOCOLS = 'sec-websocket-protocol';
const BASE64 = 'base64.binary.k8s.io';
const BEARER = 'base64url.bearer.authorization.k8s.io.';
/** Bytes of a message of the client, who has nothing to say. */
const MAX_MESSAGE = 64 * 1024;
/** The bytes that may be buffered for the client before the producer of a piped response has to wait. */
const BUFFER = 256 * 1024;

export const isWebSocket = ({ headers }: ApiRequest): boolean => headers.upgrade?.toLowerCase() === 'websocket';

const protocolsOf = ({ headers }: ApiRequest): string[] =>
  String(headers[PROTOCOLS] ?? '')
    .split(',')
    .map((one) => one.trim())
    .filter((one) => one !== '');

/**
 * The bearer token among the protocols that a WebSocket client offers, as browsers cannot send headers; it is taken out
 * of the request. Throws a 401.
 */
export function takeProtocolToken(request: ApiRequest): string | undefined {
  if (!isWebSocket(request)) return undefined;
  const protocols = protocolsOf(request);
  const [given, ...more] = protocols.filter((one) => one.startsWith(BEARER));
  if (given === undefined) return undefined;
  const rest = protocols.filter((one) => !one.startsWith(BEARER));
  const encoded = given.slice(BEARER.length);
  // One subprotocol must remain for the server to choose.
  if (more.length > 0 || rest.length === 0 || !/^[\w-]+$/.test(encoded)) throw unauthorized();
  request.headers[PROTOCOLS] = rest.join(', ');
  return Buffer.from(encoded, 'base64url').toString('utf8');
}

export class WebSocketResponse extends EventEmitter implements ApiResponse {
  statusCode = 200;
  headersSent = false;
  closed = false;
  private readonly headers = new Map<string, OutgoingHttpHeaders[string]>();
  private client: WebSocket | undefined;
  /** The first offered protocol that is not a token. */
  private protocol: string | undefined;

  constructor(
    private readonly request: ApiRequest,
    private readonly socket: Duplex,
    private readonly head: Buffer,
  ) {
    super();
    socket.once('close', () => {
      this.closed = true;
      this.emit('close');
    });
  }

  /** Bytes that wait for the reader. */
  get writableLength(): number {
    return this.client?.bufferedAmount ?? 0;
  }

  private get isJson(): boolean {
    return String(this.headers.get('content-type') ?? '').startsWith('application/json');
  }

  setHeader(name: string, value: number | string | readonly string[]): this {
    this.headers.set(name.toLowerCase(), value as number | string | string[]);
    return this;
  }

  writeHead(code: number, headers: OutgoingHttpHeaders = {}): this {
    this.statusCode = code;
    for (const [name, value] of Object.entries(headers)) if (value !== undefined) this.setHeader(name, value);
    return this;
  }

  /** Everything written after this call is sent as messages. */
  flushHeaders(): void {
    if (this.headersSent || this.closed || this.statusCode !== 200) return;
    this.headersSent = true;
    const { request, socket, head } = this;
    const protocol = protocolsOf(request).find((one) => !one.startsWith(BEARER));
    this.protocol = protocol;
    const options = {
      noServer: true,
      autoPong: false,
      maxPayload: MAX_MESSAGE,
      handleProtocols: () => protocol ?? false,
    };
    // Refuses by itself what is no proper handshake, and then closes the connection.
    new (webSockets().WebSocketServer)(options).handleUpgrade(request as never, socket, head, (client) => {
      this.client = client;
      client.on('error', () => client.terminate());
      client.on('message', () => undefined);
      answerPings(client);
      // Upstream begins a log so, for clients that wait for something.
      if (!this.isJson) client.send('', { binary: protocol !== BASE64 });
    });
  }

  /** Each piece is a message: as text what is JSON, and everything for clients that want base64. */
  write(bytes: Uint8Array, callback?: () => void): boolean {
    this.flushHeaders();
    const { client } = this;
    if (!client || client.readyState !== client.OPEN) {
      callback?.();
      return true;
    }
    const { isJson } = this;
    const encode = !isJson && this.protocol === BASE64;
    const data = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    client.send(encode ? data.toString('base64') : data, { binary: !isJson && !encode }, () => callback?.());
    return client.bufferedAmount < BUFFER;
  }

  end(body?: string | Uint8Array): this {
    if (this.headersSent) {
      if (body !== undefined && body.length > 0) this.write(Buffer.from(body));
      this.client?.close(1000);
      return this;
    }
    this.headersSent = true;
    this.headers.set('connection', 'close');
    const lines = [...this.headers].flatMap(([name, value]) => [value].flat().map((one) => `${name}: ${one}\r\n`));
    const status = `HTTP/1.1 ${this.statusCode} ${STATUS_CODES[this.statusCode] ?? ''}\r\n`;
    this.socket.end(Buffer.concat([Buffer.from(`${status}${lines.join('')}\r\n`, 'latin1'), Buffer.from(body ?? '')]));
    return this;
  }

  cork(): void {
    // Messages are never joined.
  }

  uncork(): void {
    // See cork.
  }

  destroy(): this {
    this.socket.destroy();
    return this;
  }

  /** Where a body can be piped to: takes as much as the client does. */
  stream(): Writable {
    const stream = new Writable({
      write: (bytes: Buffer, _encoding, callback) => {
        let room = true;
        const left = () => {
          if (!room) callback();
        };
        room = this.write(bytes, left);
        if (room) callback();
      },
      final: (callback) => {
        this.end();
        callback();
      },
      destroy: (error, callback) => {
        if (error) this.destroy();
        callback(error);
      },
    });
    this.once('close', () => stream.destroy());
    return stream;
  }
}
