/**
 * The factory of the listeners that answer pods and workers in the agent's thread. Each request waits for its caller's
 * turn, and what waits for a caller counts against the memory of all clients. A caller is a namespace where the
 * listener can tell, and otherwise an address. `scripts/check/listeners.mjs` refuses listeners that are made elsewhere.
 *
 * What a handler does after its first `await` is not counted, unless it asks for another turn.
 */
import { createSocket, type RemoteInfo, type Socket as UdpSocket, type SocketOptions } from 'node:dgram';
import { createServer as createHttp, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { createServer as createHttps, type Server as SecureServer, type ServerOptions } from 'node:https';
import { createServer as createTcp, type Server as TcpServer, type Socket } from 'node:net';
import type { Clock } from '../../base/clock.js';
import { clientMemory, type Holder } from '../../base/fair-pool.js';
import { turnsOf } from '../../base/turns.js';
import { ConnectionLimit } from './connection-limit.js';

/** Each listener with its most connections. The fuzzer of listeners needs a target for every row. */
export const LISTENERS = {
  dns: 256,
  'docker-socket': 128,
  kubelet: Infinity,
  'kubelet-read-only': 1_024,
  'proxy-health': 256,
  'registry-loopback': 256,
  'runtime-images': 256,
} as const;

export type ListenerName = keyof typeof LISTENERS;

export interface ListenerSpec {
  readonly name: ListenerName;
  readonly clock: Pick<Clock, 'monotonicMs' | 'timer'>;
  /** The namespace of the pod at this address. */
  readonly namespaceAt?: ((address: string) => string | undefined) | undefined;
  /** In place of the number in {@link LISTENERS}. */
  readonly maxConnections?: number | undefined;
}

/** One connection's access to its caller's account. */
export interface Connection {
  readonly caller: string;
  /** Runs work in the caller's turn. Rejects if the caller has too much waiting. */
  run<T>(work: () => T | Promise<T>, inputBytes?: number): Promise<T>;
  /** Call it after a write outside of `run`. It ends the connection if that is the one to make room. */
  charge(): void;
}

/**
 * The requests of one caller that wait behind another on their connection. Node.js parses thousands from one packet
 * outside of any turn, so past this the caller loses all its connections to such listeners.
 */
export const MAX_PIPELINED = 256;

const ignore = (): void => undefined;

function callerAt({ namespaceAt }: ListenerSpec, remote = ''): string {
  const address = remote.startsWith('::ffff:') ? remote.slice('::ffff:'.length) : remote;
  const namespace = namespaceAt?.(address);
  return namespace === undefined ? `address ${address}` : `namespace ${namespace}`;
}

function connectionOf(spec: ListenerSpec, socket: Socket, size: () => number): Connection {
  const caller = callerAt(spec, socket.remoteAddress);
  const holder: Holder = { caller, size, evict: () => socket.destroy() };
  socket.once('close', () => clientMemory.release(holder));
  const charge = () => (socket.destroyed ? undefined : clientMemory.charge(holder));
  const charged = <T>(work: () => T) => {
    const result = work();
    charge();
    return result;
  };
  return { caller, charge, run: (work, bytes) => turnsOf(spec.clock).run(caller, () => charged(work), bytes) };
}

/** When all connections are in use, the caller that has the most loses its newest. */
function limited<S extends TcpServer>(spec: ListenerSpec, server: S): S {
  const limit = new ConnectionLimit(spec.maxConnections ?? LISTENERS[spec.name]);
  server.on('connection', (socket: Socket) => {
    limit.admit(socket.on('error', ignore), () => socket.destroy(), callerAt(spec, socket.remoteAddress));
  });
  // A failed accept concerns one connection only.
  return server.on('error', ignore);
}

/** A handler that throws ends its connection. */
export type HttpHandler = (request: IncomingMessage, response: ServerResponse, connection: Connection) => void;

interface HttpConnection {
  readonly socket: Socket;
  readonly connection: Connection;
  readonly open: Set<ServerResponse>;
  /** All that its caller has to listeners of this name. */
  readonly siblings: Set<HttpConnection>;
}

const httpConnections = new Map<string, Set<HttpConnection>>();

function follow(spec: ListenerSpec, socket: Socket): HttpConnection {
  const open = new Set<ServerResponse>();
  const connection = connectionOf(spec, socket, () => [...open].reduce((sum, one) => sum + one.writableLength, 0));
  const key = `${spec.name} ${connection.caller}`;
  const siblings = httpConnections.get(key) ?? new Set();
  const followed = { socket, connection, open, siblings };
  httpConnections.set(key, siblings.add(followed));
  socket.once('close', () => siblings.delete(followed) && siblings.size === 0 && httpConnections.delete(key));
  return followed;
}

function pipelinedOn(connections: ReadonlySet<HttpConnection>): number {
  let count = 0;
  for (const { open, socket } of connections) count += socket.destroyed ? 0 : Math.max(0, open.size - 1);
  return count;
}

function inTurns<S extends Server>(spec: ListenerSpec, server: S, connected: string, handle: HttpHandler): S {
  const known = new WeakMap<Socket, HttpConnection>();
  server.on(connected, (socket: Socket) => known.set(socket, follow(spec, socket)));
  return limited(spec, server).on('request', (request, response) => {
    const { socket } = request;
    const followed = known.get(socket);
    if (!followed || socket.destroyed) return;
    const { open, connection, siblings } = followed;
    open.add(response.once('close', () => open.delete(response)).once('prefinish', () => connection.charge()));
    if (open.size > 1 && pipelinedOn(siblings) > MAX_PIPELINED) return siblings.forEach((one) => one.socket.destroy());
    const work = () => (socket.destroyed ? undefined : handle(request, response, connection));
    const headBytes = request.rawHeaders.reduce((sum, { length }) => sum + length, request.url?.length ?? 0);
    connection.run(work, headBytes).catch(() => socket.destroy());
  });
}

export const httpListener = (spec: ListenerSpec, handle: HttpHandler): Server =>
  inTurns(spec, createHttp(), 'connection', handle);

export const httpsListener = (spec: ListenerSpec, options: ServerOptions, handle: HttpHandler): SecureServer =>
  inTurns(spec, createHttps(options), 'secureConnection', handle);

/** `accept` has to answer each message through the connection's `run`. */
export function tcpListener(spec: ListenerSpec, accept: (socket: Socket, connection: Connection) => void): TcpServer {
  return limited(spec, createTcp()).on('connection', (socket) => {
    const unread = () => socket.writableLength;
    if (!socket.destroyed) accept(socket, connectionOf(spec, socket, unread));
  });
}

/** A datagram is lost if `receive` rejects, or if its caller has too much waiting. */
export function udpListener(
  spec: ListenerSpec,
  options: SocketOptions,
  receive: (message: Buffer, from: RemoteInfo, caller: string) => Promise<void>,
): UdpSocket {
  return createSocket(options, (message, from) => {
    // A source address can be forged, so all unknown ones share an account.
    const namespace = spec.namespaceAt?.(from.address);
    const caller = namespace === undefined ? 'unknown' : `namespace ${namespace}`;
    turnsOf(spec.clock)
      .run(caller, () => receive(message, from, caller), message.length)
      .catch(ignore);
  }).on('error', ignore);
}
