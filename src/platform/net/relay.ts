/**
 * Joins two connections: the one relay of all proxies, tunnels and forwarded ports.
 *
 * It reads no faster than it can write, and passes a half-close on. Everything from a side that has ended in good order
 * is delivered before the other side is closed. A side that breaks off resets the other, so that no reader takes a part
 * for the whole.
 */
import { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { Cancel, Clock } from '../../base/clock.js';

/** How long a slow reader may take for what is still under way when the other side has ended, in milliseconds. */
export const LINGER_MS = 600_000;

const ignore = () => undefined;

/** Resolves when both sides are closed. Never rejects. */
export async function relayStreams(a: Duplex, b: Duplex): Promise<void> {
  await Promise.all([copy(a, b, closeWhenSent), copy(b, a, closeWhenSent)]);
}

/**
 * A relay for a client that sends pings while it reads. If its socket were closed behind the last byte, the kernel
 * would answer the next ping with a reset, and discard what it has not sent yet. So the client closes first, and what
 * it sends to a server that has gone is discarded. Both are closed {@link LINGER_MS} after either has ended.
 */
export async function relayAndLinger(client: Duplex, server: Duplex, clock: Clock): Promise<void> {
  let cancel: Cancel | undefined;
  const limit = () => {
    cancel ??= clock.timer(LINGER_MS, () => [client, server].forEach(resetConnection));
  };
  client.once('end', limit);
  server.once('end', limit);
  const discardInput = () => client.unpipe(server).resume();
  await Promise.all([copy(client, server, closeWhenSent), copy(server, client, discardInput)]);
  cancel?.();
}

/** Resolves when `from` is closed. `onLeft` is called if it has sent all its data, but has not taken all of `to`'s. */
function copy(from: Duplex, to: Duplex, onLeft: (to: Duplex) => void): Promise<void> {
  from.allowHalfOpen = true;
  from.on('error', ignore).pipe(to);
  return new Promise((resolve) => {
    const onClose = () => {
      if (!from.readableEnded) resetConnection(to);
      else if (!from.writableFinished) onLeft(to);
      resolve();
    };
    if (from.closed) onClose();
    else from.once('close', onClose);
  });
}

function closeWhenSent(stream: Duplex): void {
  if (stream.writableFinished) stream.destroy();
  else stream.once('finish', () => stream.destroy());
}

/** Ends a connection at once, with a TCP reset where there can be one. */
export function resetConnection(stream: Duplex): void {
  // A socket that is already shutting down cannot be reset, nor can one with TLS or without an address.
  const isTcp = stream instanceof Socket && !('encrypted' in stream) && stream.remotePort !== undefined;
  if (isTcp && !stream.destroyed && !stream.writableEnded) stream.resetAndDestroy();
  else stream.destroy();
}
