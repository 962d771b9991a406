/** The loopback address at which this machine's kernel finds one volume's NFS server, wherever that runs. */
import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import { pipeline } from 'node:stream/promises';
import { errorText, type Logger } from '../../../base/log.js';
import { VolumeError } from '../volume-error.js';
import type { NodeCalls } from '../../../client/node-calls/calls.js';
import { CLIENT_PORTS, loopbackAddressOf, TUNNEL_PORT } from './plan.js';

export interface NfsTunnelDeps {
  readonly log: Logger;
  readonly calls: NodeCalls;
  readonly serverOf: (volume: string) => string | undefined;
}

export class NfsTunnel {
  /** What a server answered last. */
  known: { readonly node: string; readonly term: number } | undefined;
  private readonly listener = createServer(
    { noDelay: true, pauseOnConnect: true },
    (socket) => void this.carry(socket),
  );
  /** With the node that each leads to. */
  private readonly connections = new Map<Socket, string>();

  constructor(
    private readonly deps: NfsTunnelDeps,
    private readonly volume: string,
  ) {}

  get isIdle(): boolean {
    return this.connections.size === 0;
  }

  async listen(): Promise<void> {
    if (this.listener.listening) return;
    await once(this.listener.listen(TUNNEL_PORT, loopbackAddressOf(this.volume)), 'listening');
    // A failed accept concerns one connection.
    this.listener.on('error', () => undefined);
  }

  close(): void {
    this.listener.close();
    this.leadTo(undefined);
  }

  /** Ends the connections to other nodes: one to a machine without power would otherwise hang for minutes. */
  leadTo(node: string | undefined): void {
    for (const [socket, to] of this.connections) if (to !== node) socket.destroy();
  }

  /** Has the node serve the volume, and returns the volume's term. */
  async prepare(node: string): Promise<number> {
    try {
      return this.note(node, await this.deps.calls.call(node, 'nfs.prepare', { volume: this.volume }));
    } catch (cause) {
      throw new VolumeError(`node ${node} does not serve the volume over NFS: ${errorText(cause)}`, { cause });
    }
  }

  private note(node: string, answer: { readonly term?: string | undefined }): number {
    const term = Number(answer.term);
    if (!Number.isSafeInteger(term)) throw new Error('its answer has no term');
    this.known = { node, term };
    return term;
  }

  private async carry(socket: Socket): Promise<void> {
    socket.on('error', () => socket.destroy());
    const node = this.deps.serverOf(this.volume);
    // NFS believes the user ids that a client names, so only root on this machine may be one.
    const isRoot = socket.remoteAddress?.startsWith('127.') && (socket.remotePort ?? Infinity) <= CLIENT_PORTS.last;
    if (!isRoot || node === undefined) return void socket.destroy();
    const ended = new AbortController();
    socket.once('close', () => ended.abort());
    this.connections.set(socket, node);
    try {
      const options = { data: socket, signal: ended.signal };
      const answer = await this.deps.calls.call(node, 'nfs.connect', { volume: this.volume }, options);
      this.note(node, answer);
      await pipeline(answer.content, socket);
    } catch (error) {
      this.deps.log.debug('an NFS connection ended', { volume: this.volume, node, error: errorText(error) });
    } finally {
      this.connections.delete(socket);
      socket.destroy();
    }
  }
}
