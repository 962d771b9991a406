/** Single attempts to connect, with their deadlines. */
import { lookup } from 'node:dns/promises';
import { isIP } from 'node:net';
import type { Clock } from '../../base/clock.js';
import type { PeerId } from '../transport.js';
import { parseHostPort, tcpMultiaddr } from './address.js';
import { relayOf, type Circuits } from './circuits.js';
import { HANDSHAKE_MS, type Node } from './node.js';

export class Dials {
  /**
   * @param connectMs how long a TCP connect may take. The handshake after it has its own time, which long links need.
   */
  constructor(
    private readonly clock: Clock,
    private readonly node: Node,
    private readonly circuits: Circuits,
    private readonly connectMs: number,
  ) {}

  /** Tries the addresses in order; rejects when none leads to the peer. */
  async direct(id: string | undefined, addresses: readonly string[]): Promise<void> {
    const failures: unknown[] = [];
    for (const target of addresses.map(parseHostPort)) {
      if (!target) continue;
      if (this.connectionsTo(id).some((connection) => relayOf(connection) === undefined)) return;
      try {
        // Resolved here, so that the connection knows the IP address at its other end.
        const host = isIP(target.host) ? target.host : (await lookup(target.host, { family: 4 })).address;
        await this.within(this.connectMs, (signal, extend) =>
          this.node.dial(tcpMultiaddr({ ...target, host }, id), {
            signal,
            // Dial even if a relayed connection exists.
            force: id !== undefined,
            onProgress: ({ type }) => {
              if (type.startsWith('upgrader:encrypt')) extend(HANDSHAKE_MS);
            },
          }),
        );
        return;
      } catch (error) {
        failures.push(error);
      }
    }
    throw new AggregateError(failures, 'no address leads to the peer');
  }

  async through(relay: PeerId, id: PeerId): Promise<void> {
    if (this.connectionsTo(id).length > 0) return;
    await this.within(HANDSHAKE_MS, (signal) => this.circuits.dial(relay, id, signal));
  }

  /** Admitted or about to be. */
  private connectionsTo(id: string | undefined) {
    return this.node.getConnections().filter(({ remotePeer, status }) => status === 'open' && remotePeer.equals(id));
  }

  private async within(ms: number, run: (signal: AbortSignal, extend: (ms: number) => void) => Promise<unknown>) {
    const abort = new AbortController();
    const deadline = (afterMs: number) => this.clock.timer(afterMs, () => abort.abort(new Error('timed out')));
    let cancel = deadline(ms);
    try {
      await run(abort.signal, (afterMs) => {
        cancel();
        cancel = deadline(afterMs);
      });
    } finally {
      cancel();
    }
  }
}
