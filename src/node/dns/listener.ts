/** One address's UDP and TCP sockets: takes messages, hands them to `respond`, sends what it returns. */
import type { Socket as UdpSocket } from 'node:dgram';
import type { Server, Socket } from 'node:net';
import { once } from 'node:events';
import type { Clock } from '../../base/clock.js';
import { tcpListener, udpListener, type Connection, type ListenerSpec } from '../../platform/net/listeners.js';
import type { Address } from './forwarder.js';
import { FrameReader, framed } from './tcp-frame.js';

export interface ListenerOptions extends Pick<ListenerSpec, 'maxConnections' | 'namespaceAt'> {
  /** The idle timeout of a TCP connection that sends no query, in milliseconds. */
  readonly idleMs: number;
  /** Most questions of one TCP connection that wait for their answer; more close it. */
  readonly maxPipelined: number;
}

/**
 * What may wait in the kernel while this process does something else, in bytes; the kernel counts about 750 for a small
 * datagram and takes no more than `net.core.rmem_max`. Its default holds some 270: a burst beyond that loses questions,
 * which askers repeat only after seconds.
 */
const RECEIVE_BUFFER_BYTES = 4 * 2 ** 20;

/** Replies that may wait for one TCP client, in bytes. */
const MAX_UNREAD_BYTES = 256 * 1024;

export interface Asker {
  readonly ip: string;
  /** The account that pays for the query. */
  readonly caller: string;
}

/** Undefined: no reply. A rejection drops the datagram, or closes the TCP connection. */
export type Respond = (message: Buffer, transport: 'udp' | 'tcp', from: Asker) => Promise<Buffer | undefined>;

export class Listener {
  private udp: UdpSocket | undefined;
  private tcp: Server | undefined;
  private readonly connections = new Set<Socket>();
  private port = 0;

  constructor(
    private readonly wanted: Address,
    private readonly clock: Clock,
    private readonly respond: Respond,
    private readonly options: ListenerOptions,
  ) {}

  /** The listening address; it differs from the requested one when that had port 0. */
  get address(): Address {
    return { ip: this.wanted.ip, port: this.port };
  }

  /** Rejects when either socket cannot be bound; nothing is left open then. */
  async open(): Promise<void> {
    const spec: ListenerSpec = { ...this.options, name: 'dns', clock: this.clock };
    try {
      const tcp = (this.tcp = tcpListener(spec, (socket, connection) => this.accept(socket, connection)));
      tcp.listen(this.wanted.port, this.wanted.ip);
      await once(tcp, 'listening');
      const bound = tcp.address();
      this.port = typeof bound === 'object' && bound ? bound.port : this.wanted.port;
      const type = this.wanted.ip.includes(':') ? 'udp6' : 'udp4';
      const udp = udpListener(spec, { type, recvBufferSize: RECEIVE_BUFFER_BYTES }, async (message, from, caller) => {
        const reply = await this.respond(message, 'udp', { ip: from.address, caller });
        // A reply that cannot be sent is a lost datagram: the asker asks again.
        if (reply && this.udp === udp) udp.send(reply, from.port, from.address, () => undefined);
      });
      this.udp = udp;
      udp.bind(this.port, this.wanted.ip);
      await once(udp, 'listening');
    } catch (error) {
      await this.close();
      throw error;
    }
  }

  async close(): Promise<void> {
    const { udp, tcp } = this;
    this.udp = undefined;
    this.tcp = undefined;
    for (const socket of this.connections) socket.destroy();
    if (udp) await new Promise<void>((resolve) => udp.close(() => resolve()));
    if (tcp?.listening) await new Promise<void>((resolve) => tcp.close(() => resolve()));
  }

  private accept(socket: Socket, connection: Connection): void {
    const from = { ip: socket.remoteAddress ?? '', caller: connection.caller };
    this.connections.add(socket);
    const reader = new FrameReader();
    let waiting = 0;
    let cancel = this.clock.timer(this.options.idleMs, () => socket.destroy());
    socket.on('close', () => {
      cancel();
      this.connections.delete(socket);
    });
    socket.on('data', (chunk: Buffer) => {
      cancel();
      cancel = this.clock.timer(this.options.idleMs, () => socket.destroy());
      for (const message of reader.push(chunk)) {
        waiting += 1;
        if (waiting > this.options.maxPipelined) {
          socket.destroy();
          return;
        }
        connection
          .run(() => (socket.destroyed ? undefined : this.respond(message, 'tcp', from)), message.length)
          .then((reply) => {
            waiting -= 1;
            // A client that asks without reading would make the replies pile up here.
            if (socket.writableLength > MAX_UNREAD_BYTES) socket.destroy();
            else if (reply && socket.writable) socket.write(framed(reply));
            return connection.charge();
          })
          .catch(() => socket.destroy());
      }
    });
  }
}
