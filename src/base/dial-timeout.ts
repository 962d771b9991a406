/**
 * A node behind a closed firewall does not respond at all. As upstream, the caller gets a timeout after half a minute
 * instead of waiting for the kernel's.
 */
import type { ClientRequest } from 'node:http';

const DIAL_TIMEOUT_MS = 30_000;
/** A connection that is idle for this long is probed, so that a stream from a machine that has vanished ends. */
const KEEP_ALIVE_MS = 30_000;

/**
 * Ends the request with an error when its connection, TLS included, takes longer. What follows may take as long as it
 * likes.
 */
export function dialWithin(request: ClientRequest, timeoutMs = DIAL_TIMEOUT_MS): ClientRequest {
  return request.once('socket', (socket) => {
    if (!socket.connecting) return;
    const late = () => request.destroy(new Error('i/o timeout'));
    socket.setTimeout(timeoutMs, late);
    socket.once('encrypted' in socket ? 'secureConnect' : 'connect', () => {
      socket.off('timeout', late);
      socket.setTimeout(0);
      socket.setKeepAlive(true, KEEP_ALIVE_MS);
    });
  });
}
