/**
 * Kubernetes' channels on a WebSocket connection: each message begins with the number of its channel. In the `base64.`
 * protocols messages are text: one digit, then the data in base64. Whoever reads slowly is waited for; nothing is
 * dropped.
 */
import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import type { RawData, WebSocket } from 'ws';
import type { Clock } from '../../../base/clock.js';
import { LINGER_MS } from '../../../platform/net/relay.js';
import { ownBytes } from './own-bytes.js';
import { answerPings, webSockets } from '../../../platform/net/web-sockets.js';

/** The bytes that may be buffered for the client before the sender has to wait. */
const OUTPUT_BUFFER = 256 * 1024;
/** Bytes of one message: what upstream's servers take. */
export const MAX_MESSAGE = 32 * 1024 * 1024;
/** With a pong after this many bytes, kubectl's deadline of 61 s holds for a reader of a kilobyte a second. */
const PONG_BYTES = 16 * 1024;
const PONG_MS = 10_000;

export interface ChannelProtocol {
  readonly name: string;
  readonly text: boolean;
}

/** The protocols that a client may request, the best first. */
export function channelProtocols(...names: readonly string[]): ChannelProtocol[] {
  return names.map((name) => ({ name, text: name.includes('base64.') }));
}

const ZERO = '0'.charCodeAt(0);

export class ChannelConnection {
  private sendsPongs = false;
  private bytesSincePong = 0;

  constructor(
    readonly client: WebSocket,
    /** Empty when the client requested none. */
    readonly protocol: string,
    private readonly text: boolean,
  ) {
    client.on('error', () => client.terminate());
    answerPings(client);
  }

  /**
   * Sends pongs that nobody asked for (RFC 6455, 5.5.3). kubectl gives up when it has read none for a minute, but its
   * ping may wait behind megabytes of input, and the answer behind megabytes of output.
   */
  keepAlive(clock: Clock): void {
    const { client } = this;
    this.sendsPongs = true;
    const cancel = clock.interval(PONG_MS, () => {
      if (client.readyState === client.OPEN && client.bufferedAmount === 0) client.pong();
    });
    client.once('close', cancel);
  }

  /** Resolves when there is room for more data, or when no reader is left. */
  async send(channel: number, data: Uint8Array): Promise<void> {
    const { client } = this;
    if (client.readyState !== client.OPEN) return;
    this.bytesSincePong += data.length;
    if (this.sendsPongs && this.bytesSincePong >= PONG_BYTES) {
      this.bytesSincePong = 0;
      client.pong();
    }
    const message = this.text
      ? `${channel}${Buffer.from(data.buffer, data.byteOffset, data.byteLength).toString('base64')}`
      : Buffer.concat([Buffer.from([channel]), data]);
    await new Promise<void>((resolve) => {
      client.send(message, { binary: !this.text }, () => resolve());
      if (client.bufferedAmount < OUTPUT_BUFFER) resolve();
    });
  }

  onData(listener: (channel: number, data: Buffer) => void): void {
    this.client.on('message', (message: RawData, binary: boolean) => {
      const bytes = Array.isArray(message) ? Buffer.concat(message) : Buffer.from(message as Buffer);
      const [channel] = bytes;
      if (channel === undefined) return;
      const rest = bytes.subarray(1);
      if (this.text && !binary) listener(channel - ZERO, Buffer.from(rest.toString('latin1'), 'base64'));
      else listener(channel, rest);
    });
  }

  /** Gives what the client sent to a reader; the client has to wait when that one does. */
  pass(data: Buffer, to: Duplex): void {
    // Empty writes would be queued without ever filling the buffer.
    if (data.length === 0 || to.destroyed || to.writableEnded) return;
    const wasFull = to.writableNeedDrain;
    if (to.write(ownBytes(data))) return;
    this.client.pause();
    if (wasFull) return;
    const goOn = () => {
      to.off('drain', goOn).off('close', goOn);
      this.client.resume();
    };
    to.on('drain', goOn).on('close', goOn);
  }

  /** Says goodbye behind everything that was sent. */
  close(): void {
    this.client.close(1000);
  }
}

/**
 * Upgrades a connection to the first known protocol that the client offers. One that offers none gets binary messages,
 * one that offers only others is refused.
 */
export function acceptChannels(
  request: IncomingMessage,
  socket: Duplex,
  head: Buffer,
  known: readonly ChannelProtocol[],
  onConnection: (connection: ChannelConnection) => void,
): void {
  const asked = askedProtocols(request);
  const chosen = known.find(({ name }) => asked.includes(name));
  if (!chosen && asked.length > 0) {
    refuseUpgrade(socket, `unable to upgrade: none of the protocols ${asked.join(', ')} is served`);
    return;
  }
  const options = {
    noServer: true,
    autoPong: false,
    maxPayload: MAX_MESSAGE,
    closeTimeout: LINGER_MS,
    handleProtocols: () => chosen?.name ?? false,
  };
  const server = new (webSockets().WebSocketServer)(options);
  server.handleUpgrade(request, socket, head, (client) =>
    onConnection(new ChannelConnection(client, chosen?.name ?? '', chosen?.text ?? false)),
  );
}

/** What the client offers to speak. */
export const askedProtocols = ({ headers }: IncomingMessage): string[] =>
  String(headers['sec-websocket-protocol'] ?? '')
    .split(',')
    .map((one) => one.trim())
    .filter((one) => one !== '');

export function refuseUpgrade(socket: Duplex, why: string): void {
  const length = Buffer.byteLength(why);
  const head = `HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: ${length}`;
  socket.end(`${head}\r\n\r\n${why}`);
}
