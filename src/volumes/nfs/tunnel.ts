/** The loopback address at which this machine's kernel finds one volume's NFS server, wherever that runs. */
import type { Socket } from 'node:net';
import { type Duplex, PassThrough } from 'node:stream';
import { duplexOf } from '../../base/duplex.js';
import { errorText, type Logger } from '../../base/log.js';
import { ConnectionLimit } from '../../platform/net/connection-limit.js';
import { resetConnection } from '../../platform/net/relay.js';
import { TcpForwarder } from '../../platform/net/tcp-forwarder.js';
import { VolumeError } from '../volume-error.js';
import type { NodeCalls } from '../../client/node-calls/calls.js';
import { CLIENT_PORTS, loopbackAddressOf, TUNNEL_PORT } from './plan.js';

export interface NfsTunnelDeps {
  readonly log: Logger;
  readonly calls: NodeCalls;
  readonly serverOf: (volume: string) => string | undefined;
}

export class NfsTunnel {
  /** What a server answered last. */
  known: { readonly node: string; readonly term: number } | undefined;
  private readonly forwarder = new TcpForwarder({
    limit: new ConnectionLimit(CLIENT_PORTS.last),
    dial: (client) => this.dial(client),
    onDialError: (error) =>
      this.deps.log.debug('an NFS connection failed', { volume: this.volume, error: errorText(error) }),
  });
  /** The node that each connection leads to. */
  private readonly nodes = new WeakMap<Socket, string>();

  constructor(
    private readonly deps: NfsTunnelDeps,
    private readonly volume: string,
  ) {}

  get isIdle(): boolean {
    return this.forwarder.clients.size === 0;
  }

  async listen(): Promise<void> {
    await this.forwarder.listen({ host: loopbackAddressOf(this.volume), port: TUNNEL_PORT });
  }

  close(): void {
    this.forwarder.close();
  }

  /** Ends the connections to other nodes: one to a machine without power would otherwise hang for minutes. */
  leadTo(node: string | undefined): void {
    for (const client of this.forwarder.clients) if (this.nodes.get(client) !== node) resetConnection(client);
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

  private async dial(socket: Socket): Promise<Duplex | undefined> {
    const node = this.deps.serverOf(this.volume);
    // NFS believes the user ids that a client names, so only root on this machine may be one.
    const isRoot = socket.remoteAddress?.startsWith('127.') && (socket.remotePort ?? Infinity) <= CLIENT_PORTS.last;
    if (!isRoot || node === undefined) return undefined;
    const ended = new AbortController();
    // NFS has no half-close, and a server without power would never answer one.
    socket.once('end', () => socket.destroy()).once('close', () => ended.abort());
    this.nodes.set(socket, node);
    const options = { data: new PassThrough(), signal: ended.signal };
    const answer = await this.deps.calls.call(node, 'nfs.connect', { volume: this.volume }, options);
    this.note(node, answer);
    return duplexOf({ readable: answer.content, writable: options.data });
  }
}
