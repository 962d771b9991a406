/** A limit on connections that listeners can share. */
import type { Socket } from 'node:net';
import { FairPool } from '../../base/fair-pool.js';

/** Past the limit, the caller that has the most connections loses its newest, so that it cannot keep all others out. */
export class ConnectionLimit extends FairPool {
  constructor(max: number) {
    super(() => max);
  }

  /** Counts the socket until it closes. Returns false if `end` was called for it at once. */
  admit(socket: Socket, end: () => void, caller = socket.remoteAddress ?? ''): boolean {
    const place = { caller, size: () => 1, evict: end };
    socket.once('close', () => this.release(place));
    this.charge(place);
    return !socket.destroyed;
  }
}
