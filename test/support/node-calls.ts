/** The real client and server of node methods, over plain HTTP on loopback. */
import { once } from 'node:events';
import { createServer, request, type IncomingMessage, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Caller } from '../../src/api/node-calls/method.js';
import { systemClock, type Clock } from '../../src/base/clock.js';
import { silentLogger } from '../../src/base/log.js';
import { NO_SUCH_METHOD, type NodeHandlers } from '../../src/client/node-calls/calls.js';
import { NodeClient } from '../../src/client/node-calls/client.js';
import { methodServer } from '../../src/client/node-calls/server.js';

export const PEER: Caller = { user: 'system:node:peer' };
export const workerNamed = (name: string): Caller => ({ user: `system:node:${name}`, worker: { name, id: name } });

export async function serveMethods(
  handlers: NodeHandlers,
  callerOf: (request: IncomingMessage) => Caller = () => PEER,
  clock: Clock = systemClock,
): Promise<Server> {
  const serve = methodServer({ clock, log: silentLogger, callerOf }, handlers);
  const server = createServer((...both) => serve(...both) || both[1].writeHead(404).end(NO_SUCH_METHOD));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return server;
}

export const portOf = (server: Server): number => (server.address() as AddressInfo).port;

export const clientAt = (port: (node: string) => number, clock: Clock = systemClock): NodeClient =>
  new NodeClient(clock, (node, options) => request({ ...options, host: '127.0.0.1', port: port(node), agent: false }));
