/**
 * Ports for servers that cannot be told to take any, or that must come back on the same one. A port from `listen(0)` will not do: once it
 * is closed, the kernel may give it to any outgoing connection or other listener. These are below the ephemeral range and the node ports,
 * and each is reserved against other test processes until this one ends.
 */
import { createSocket } from 'node:dgram';
import { once, type EventEmitter } from 'node:events';
import { createServer } from 'node:net';

const FIRST = 20_000;
const COUNT = 10_000;

/** Each process starts elsewhere, so that it rarely meets the closing connections of an earlier one. */
let next = (process.pid * 101) % COUNT;

const isBound = (socket: EventEmitter) =>
  once(socket, 'listening').then(
    () => true,
    () => false,
  );

/** The lock is an abstract socket, which goes with its process. */
const reserve = (port: number) => isBound(createServer().listen(`\0skein-test-port-${port}`).unref());

async function isUnused(port: number): Promise<boolean> {
  const [tcp, udp] = [createServer().listen(port), createSocket('udp4').bind(port)];
  const bound = await Promise.all([isBound(tcp), isBound(udp)]);
  await Promise.all([once(tcp.close(), 'close'), once(udp.close(), 'close')]);
  return bound.every(Boolean);
}

/** Unused for both TCP and UDP. */
export async function freePort(): Promise<number> {
  for (let left = COUNT; left > 0; left--) {
    const port = FIRST + (next++ % COUNT);
    if ((await reserve(port)) && (await isUnused(port))) return port;
  }
  throw new Error(`no port from ${FIRST} to ${FIRST + COUNT - 1} is free`);
}

export const freePorts = (count: number): Promise<number[]> => Promise.all(Array.from({ length: count }, freePort));
