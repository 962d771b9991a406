/**
 * Takes the connections of a peer that cannot be reached itself, and dials the joining machine instead
 * (`skein token create --dial`).
 */
import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import { withTimeout } from '../../base/timeout.js';
import type { Clock } from '../../base/clock.js';
import { errorText } from '../../base/log.js';
import { JoinError } from './token.js';

/** The peer dials every 2 s. */
const WAIT_MS = 30_000;
/** Connections that wait for their turn; beyond, the oldest is closed. */
const MAX_WAITING = 16;

export interface ListenAt {
  readonly host: string;
  readonly port: number;
}

/**
 * Runs `use` with a source of incoming connections, which rejects once the time is up. The port is free again
 * afterwards.
 */
export async function withIncoming<T>(
  clock: Clock,
  at: ListenAt,
  use: (next: () => Promise<Socket>) => Promise<T>,
): Promise<T> {
  const waiting: Socket[] = [];
  const open = new Set<Socket>();
  const server = createServer((socket) => {
    open.add(socket);
    socket.on('error', () => undefined).on('close', () => open.delete(socket));
    if (waiting.push(socket) > MAX_WAITING) waiting.shift()?.destroy();
  });
  await once(server.listen(at), 'listening').catch((cause: unknown) => {
    throw new JoinError('failed', `cannot wait for a peer at port ${at.port}: ${errorText(cause)}`, { cause });
  });
  const next = async (late: AbortSignal): Promise<Socket> => {
    while (!late.aborted) {
      // The newest first: the peer has only one open at a time.
      const socket = waiting.pop();
      if (socket && !socket.destroyed) return socket;
      if (!socket) await once(server, 'connection', { signal: late }).catch(() => undefined);
    }
    throw new JoinError(
      'failed',
      `no peer connected within ${WAIT_MS / 1000} s: open TCP ${at.port} on this machine and check the address ` +
        'given to `skein token create --dial`. A peer dials for one hour, unless it restarts',
    );
  };
  try {
    return await withTimeout(clock, WAIT_MS, (late) => use(() => next(late)));
  } finally {
    for (const socket of open) socket.destroy();
    await once(server.close(), 'close');
  }
}
