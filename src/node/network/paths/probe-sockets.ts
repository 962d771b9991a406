/**
 * One UDP socket for each carrier. The port selects the routing table that forces a probe onto that carrier
 * (plan-probe-routes.ts).
 */
import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { PROBE_PORTS, type Carrier } from '../model.js';

/** Port 0 is any. */
export type OpenSocket = (address: string, port: number) => Promise<Socket>;

export const openUdpSocket: OpenSocket = async (address, port) => {
  const socket = createSocket('udp4');
  try {
    socket.bind(port, address);
    await once(socket, 'listening');
    return socket;
  } catch (error) {
    socket.close();
    throw error;
  }
};

/** A datagram without a route is as good as lost, and loss is what the callers measure. */
export const ignoreLoss = (): void => undefined;

export class ProbeSockets {
  private readonly sockets = new Map<Carrier, { readonly address: string; readonly socket: Socket }>();

  constructor(
    private readonly open: OpenSocket,
    private readonly receive: (carrier: Carrier, source: string, packet: Buffer) => void,
  ) {}

  /** Idempotent. Calls must not overlap. */
  async listen(carrier: Carrier, address: string): Promise<void> {
    const present = this.sockets.get(carrier);
    if (present?.address === address) return;
    const socket = await this.open(address, PROBE_PORTS[carrier]);
    present?.socket.close();
    socket.on('error', ignoreLoss).on('message', (packet, from) => this.receive(carrier, from.address, packet));
    this.sockets.set(carrier, { address, socket });
  }

  send(carrier: Carrier, address: string, packet: Buffer): void {
    this.sockets.get(carrier)?.socket.send(packet, PROBE_PORTS[carrier], address, ignoreLoss);
  }

  close(): void {
    for (const { socket } of this.sockets.values()) socket.close();
    this.sockets.clear();
  }
}
