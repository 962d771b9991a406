/**
 * Carries WireGuard's datagrams over a byte stream: the device's peer has a loopback socket as its endpoint. Each
 * datagram is preceded by its length in two bytes. They are encrypted already, so a relay of the stream learns nothing.
 */
import type { Socket } from 'node:dgram';
import type { Duplex } from 'node:stream';
import { requireAddress } from '../../../base/ip-address.js';
import { ignoreLoss } from '../paths/probe-sockets.js';
import { endpointOf, type Endpoint } from './endpoints.js';

export const LOOPBACK = requireAddress('127.0.0.1');
/** Datagrams beyond this backlog are dropped, as a router would: TCP inside the tunnel needs loss to slow down. */
const MAX_BACKLOG_BYTES = 256 * 1024;
/** A handshake that arrives before the device is configured would otherwise be repeated only after 5 s. */
const MAX_EARLY_DATAGRAMS = 4;

export class StreamBridge {
  readonly endpoint: Endpoint;
  /** The other side has sent something. */
  hasHeard = false;
  private devicePort: number | undefined;
  private readonly early: Buffer[] = [];
  private rest: Buffer = Buffer.alloc(0);
  private isClosed = false;

  constructor(
    private readonly socket: Socket,
    private readonly stream: Duplex,
    private readonly onClose: () => void,
  ) {
    this.endpoint = endpointOf(LOOPBACK, socket.address().port);
    socket.on('error', ignoreLoss).on('message', (datagram, from) => {
      if (from.port === this.devicePort) this.write(datagram);
    });
    const close = () => this.close();
    stream.on('error', close).on('end', close).on('close', close);
    stream.on('data', (chunk: Buffer) => this.read(chunk));
  }

  /** The device listens there and knows the peer. */
  connect(devicePort: number): void {
    this.devicePort = devicePort;
    for (const datagram of this.early.splice(0)) this.deliver(datagram);
  }

  get isConnected(): boolean {
    return this.devicePort !== undefined;
  }

  close(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.socket.close();
    this.stream.destroy();
    this.onClose();
  }

  private write(datagram: Buffer): void {
    if (this.stream.writableLength > MAX_BACKLOG_BYTES) return;
    const frame = Buffer.allocUnsafe(2 + datagram.length);
    frame.writeUInt16BE(datagram.length);
    datagram.copy(frame, 2);
    this.stream.write(frame);
  }

  private read(chunk: Buffer): void {
    let data = this.rest.length === 0 ? chunk : Buffer.concat([this.rest, chunk]);
    while (data.length >= 2 && data.length >= 2 + data.readUInt16BE(0)) {
      const end = 2 + data.readUInt16BE(0);
      this.deliver(data.subarray(2, end));
      data = data.subarray(end);
    }
    this.rest = data;
  }

  private deliver(datagram: Buffer): void {
    this.hasHeard = true;
    if (this.isClosed) return;
    if (this.devicePort !== undefined) this.socket.send(datagram, this.devicePort, LOOPBACK, ignoreLoss);
    else if (this.early.length < MAX_EARLY_DATAGRAMS) this.early.push(datagram);
  }
}
