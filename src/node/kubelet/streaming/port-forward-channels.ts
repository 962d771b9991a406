/**
 * port-forward over WebSocket channels, as client libraries without SPDY speak it: the ports are named in the query,
 * port i has channel 2i for data and 2i + 1 for errors, and each channel begins with its port as two bytes, low byte
 * first. A slow side slows the other down.
 */
import type { IncomingMessage } from 'node:http';
import { PassThrough, Writable, type Duplex } from 'node:stream';
import { callbackify } from 'node:util';
import type { Clock } from '../../../base/clock.js';
import { errorText } from '../../../base/log.js';
import { acceptChannels, channelProtocols, refuseUpgrade, type ChannelConnection } from './channel-connection.js';
import { ForwardedClient } from './forwarded-client.js';

const PROTOCOLS = channelProtocols('v4.channel.k8s.io', 'v4.base64.channel.k8s.io');
/** Ports of one connection. */
const MAX_PORTS = 64;
/** The code of a connection that ended without a close frame (RFC 6455, 7.4.1). */
const BROKEN = 1006;

/** Whether one of these protocols is served; a client that names none gets the first. */
export const speaksPortChannels = (asked: readonly string[]): boolean =>
  asked.length === 0 || PROTOCOLS.some(({ name }) => asked.includes(name));

/** The ports of `?ports=80&ports=81,82`; undefined when there are none or one is no port. */
export function portsOf(url: string): number[] | undefined {
  const { searchParams } = new URL(url, 'http://localhost');
  const texts = searchParams.getAll('ports').flatMap((text) => text.split(','));
  const ports = texts.map((text) => (/^\d{1,5}$/.test(text) ? Number(text) : 0));
  const usable = ports.length > 0 && ports.length <= MAX_PORTS && ports.every((port) => port > 0 && port < 65_536);
  return usable ? ports : undefined;
}

/** Serves a connection whose client {@link speaksPortChannels}. */
export function servePortChannels(
  request: IncomingMessage,
  socket: Duplex,
  head: Buffer,
  connect: ConnectPort,
  clock: Clock,
): void {
  const ports = portsOf(request.url ?? '/');
  if (!ports) {
    refuseUpgrade(socket, 'query parameter "ports" must name 1 to 64 ports');
    return;
  }
  acceptChannels(request, socket, head, PROTOCOLS, (connection) => serveChannels(connection, ports, connect, clock));
}

function serveChannels(
  connection: ChannelConnection,
  ports: readonly number[],
  connect: ConnectPort,
  clock: Clock,
): void {
  const targets = ports.map((port, index) => new ForwardedPort(connection, index, port, clock));
  connection.onData((channel, data) => {
    // Only data channels carry something from the client.
    const target = channel % 2 === 0 ? targets[channel / 2] : undefined;
    if (target) connection.pass(data, target.input);
  });
  connection.client.on('close', (code) => {
    for (const target of targets) target.close(code === BROKEN);
  });
  for (const target of targets) void target.open(connect);
}

class ForwardedPort {
  /** Data from the client, also while the port is being dialled. */
  readonly input = new PassThrough();
  private readonly client: ForwardedClient;

  constructor(
    private readonly connection: ChannelConnection,
    private readonly index: number,
    private readonly port: number,
    clock: Clock,
  ) {
    const output = new Writable({
      write: (data: Buffer, _encoding, done) => callbackify(() => connection.send(2 * index, data))(done),
    });
    // The protocol cannot end one channel, so the end of any port is the end of all.
    output.once('finish', () => connection.close());
    this.client = new ForwardedClient({ input: this.input, output, isHeldUp: () => connection.client.isPaused }, clock);
    // Input ends only with the connection.
    this.client.once('end', () => this.client.destroy());
  }

  async open(connect: ConnectPort): Promise<void> {
    const number = Buffer.from([this.port & 0xff, this.port >> 8]);
    void this.connection.send(2 * this.index, number);
    void this.connection.send(2 * this.index + 1, number);
    try {
      await this.client.relayTo(await connect(this.port));
    } catch (error) {
      const text = `error forwarding port ${this.port} to pod: ${errorText(error)}`;
      await this.connection.send(2 * this.index + 1, Buffer.from(text));
      this.client.destroy();
    }
  }

  /** What a client sent before it closed in good order still goes to the pod. */
  close(isBroken: boolean): void {
    if (isBroken) this.client.destroy();
    else this.input.end();
    this.client.leave();
  }
}

/** Connects to a port in the pod. */
export type ConnectPort = (port: number) => Promise<Duplex>;
