/**
 * Keeps a {@link StreamBridge} to each node whose `stream` path is probed. The leader of a pair opens and closes it.
 */
import type { Duplex } from 'node:stream';
import type { Cancel, Clock } from '../../../base/clock.js';
import { errorText, type Logger } from '../../../base/log.js';
import type { PathMesh } from '../paths/mesh.js';
import type { OpenSocket } from '../paths/probe-sockets.js';
import type { Remote } from '../paths/remote.js';
import { LOOPBACK, StreamBridge } from './stream-bridge.js';

export interface StreamsDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly mesh: Pick<PathMesh, 'openStream' | 'onStream'>;
  readonly openSocket: OpenSocket;
  readonly remoteOf: (id: string) => Remote | undefined;
  /** A bridge was opened or closed. */
  readonly wake: () => void;
}

const PROTOCOL = 'wireguard';
/** A bridge that has not worked for this long is closed; if it is needed, a new one is opened. */
const IDLE_MS = 10_000;
/** In a large cluster a pair's turns are further apart than that, and the bridge must see some probes first. */
const IDLE_TURNS = 4;

export class Streams {
  private readonly bridges = new Map<Remote, { readonly bridge: StreamBridge; usefulMs: number; idleTurns: number }>();
  private readonly opening = new Set<Remote>();
  private isStopped = false;

  constructor(private readonly deps: StreamsDeps) {}

  listen(): Cancel {
    const ignore = this.deps.mesh.onStream(PROTOCOL, (from, stream) => {
      const remote = this.deps.remoteOf(from);
      if (remote && !remote.pair.leads && remote.pair.allows('stream')) void this.attach(remote, () => stream);
      else stream.destroy();
    });
    return () => {
      this.isStopped = true;
      ignore();
      for (const { bridge } of this.bridges.values()) bridge.close();
    };
  }

  bridgeTo(remote: Remote): StreamBridge | undefined {
    return this.bridges.get(remote)?.bridge;
  }

  /** Called at every tick. */
  advance(remote: Remote): void {
    const { pair, id, isRunning } = remote;
    const entry = this.bridges.get(remote);
    if (!pair.leads) return;
    if (entry) {
      const nowMs = this.deps.clock.monotonicMs();
      if (pair.works('stream')) Object.assign(entry, { usefulMs: nowMs, idleTurns: 0 });
      else if (++entry.idleTurns > IDLE_TURNS && nowMs - entry.usefulMs > IDLE_MS) entry.bridge.close();
    } else if (id !== undefined && isRunning && pair.probed.includes('stream') && !this.opening.has(remote)) {
      void this.attach(remote, () => this.deps.mesh.openStream(id, PROTOCOL));
    }
  }

  private async attach(remote: Remote, open: () => Duplex | Promise<Duplex>): Promise<void> {
    const { clock, log, openSocket, wake } = this.deps;
    this.opening.add(remote);
    let stream: Duplex | undefined;
    try {
      // Until the bridge listens, an error shows in `destroyed`.
      stream = (await open()).on('error', () => undefined);
      const socket = await openSocket(LOOPBACK, 0);
      const bridge = new StreamBridge(socket, stream, () => {
        if (this.bridgeTo(remote) === bridge) this.bridges.delete(remote);
        wake();
      });
      if (this.isStopped || stream.destroyed || this.deps.remoteOf(remote.id ?? '') !== remote) {
        bridge.close();
        return;
      }
      this.bridgeTo(remote)?.close();
      this.bridges.set(remote, { bridge, usefulMs: clock.monotonicMs(), idleTurns: 0 });
      wake();
    } catch (error) {
      stream?.destroy();
      log.debug('cannot open a stream for the tunnel', { node: remote.peer.name, error: errorText(error) });
    } finally {
      this.opening.delete(remote);
    }
  }
}
