/** One listening address of the userspace proxy. Opening fails when the address is not on this machine or is taken. */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import type { Clock, Cancel } from '../../../base/clock.js';
import { isPort } from '../../../base/ip-address.js';
import type { ConnectionLimit } from '../../../platform/net/connection-limit.js';
import { relayStreams, resetConnection } from '../../../platform/net/relay.js';
import type { EndpointState } from '../model.js';

export interface ListenerDeps {
  readonly clock: Clock;
  /** The endpoint for a new flow of this client, or undefined to refuse it. */
  pick(client: string): EndpointState | undefined;
  readonly limit: ConnectionLimit;
  readonly udpIdleMs: number;
}

export interface Listener {
  /** Ends UDP flows to endpoints that are no more wanted. TCP connections go on to their own end, as in the kernel. */
  retain(isWanted: (endpoint: EndpointState) => boolean): void;
  close(): Promise<void>;
}

export async function listenTcp(address: string, port: number, deps: ListenerDeps): Promise<Listener> {
  const open = new Set<Socket>();
  const server: Server = createServer({ allowHalfOpen: true }, (client) => {
    client.on('error', () => undefined);
    const target = deps.pick(client.remoteAddress ?? '');
    if (!target || !isPort(target.port)) {
      // A reset tells the client immediately that no endpoint responds.
      client.resetAndDestroy();
      return;
    }
    // The place is held until both sockets have closed.
    const sockets = new Set([client]);
    const place = { caller: client.remoteAddress ?? '', size: () => 1, evict: () => sockets.forEach(resetConnection) };
    deps.limit.charge(place);
    if (client.destroyed) return;
    const upstream = connect({ host: target.ip, port: target.port, allowHalfOpen: true });
    sockets.add(upstream);
    for (const socket of sockets) open.add(socket);
    void relayStreams(client, upstream).then(() => {
      for (const socket of sockets) open.delete(socket);
      deps.limit.release(place);
    });
  });
  server.listen({ host: address, port });
  await once(server, 'listening');
  // A connection that cannot be accepted (no file descriptor left) affects no other.
  server.on('error', () => undefined);
  return {
    retain: () => undefined,
    async close() {
      for (const socket of open) socket.destroy();
      await new Promise<void>((resolve) => server.close(() => resolve()));
    },
  };
}

export async function listenUdp(address: string, port: number, deps: ListenerDeps): Promise<Listener> {
  const flows = new Map<string, { target: EndpointState; send(data: Uint8Array): void; end(): void }>();
  const server = createSocket('udp4');
  const openFlow = (key: string, from: { address: string; port: number }) => {
    const target = deps.pick(from.address);
    // Sending to an invalid port throws, and a source port can be forged.
    if (!target || !isPort(target.port) || !isPort(from.port)) return undefined;
    const socket = createSocket('udp4');
    let cancel: Cancel = () => undefined;
    const end = () => {
      if (!flows.delete(key)) return;
      cancel();
      socket.close();
      deps.limit.release(place);
    };
    // A source address can be forged, so all flows of this listener count as one caller.
    const place = { caller: `${address}:${port}`, size: () => 1, evict: end };
    const touch = () => {
      cancel();
      cancel = deps.clock.timer(deps.udpIdleMs, end);
    };
    const send = (data: Uint8Array) => {
      touch();
      socket.send(data, target.port, target.ip);
    };
    socket.on('message', (data) => {
      touch();
      server.send(data, from.port, from.address);
    });
    socket.on('error', end);
    const flow = { target, end, send };
    flows.set(key, flow);
    deps.limit.charge(place);
    return flows.get(key);
  };
  server.on('message', (data, from) => {
    const key = `${from.address}:${from.port}`;
    (flows.get(key) ?? openFlow(key, from))?.send(data);
  });
  server.bind({ address, port });
  try {
    await once(server, 'listening');
  } catch (error) {
    server.close();
    throw error;
  }
  server.on('error', () => undefined);
  return {
    retain(isWanted) {
      for (const flow of flows.values()) if (!isWanted(flow.target)) flow.end();
    },
    async close() {
      for (const flow of flows.values()) flow.end();
      await new Promise<void>((resolve) => server.close(() => resolve()));
    },
  };
}
