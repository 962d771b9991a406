/** A port that takes the connections of links and nothing else, for a process without an API server. */
import { once } from 'node:events';
import { createServer, type Server } from 'node:https';
import type { AddressInfo } from 'node:net';
import type { Duplex } from 'node:stream';
import { LINK_UPGRADE_PATH } from '../../../api/skein/links.js';
import type { Service } from '../../../base/lifecycle.js';
import type { TlsMaterial } from '../../../base/tls.js';
import { HANDSHAKE_MS } from './handshake.js';

const MAX_CONNECTIONS = 4096;

export class LinkListener implements Service {
  readonly name = 'link-listener';
  private server: Server | undefined;
  private readonly sockets = new Set<Duplex>();

  constructor(
    private readonly accept: (carrier: Duplex) => void,
    private readonly options: { readonly host: string; readonly port: number; readonly tls: TlsMaterial },
  ) {}

  /** Valid after the start. */
  get port(): number {
    return (this.server?.address() as AddressInfo | undefined)?.port ?? 0;
  }

  async start(): Promise<void> {
    const { host, port, tls } = this.options;
    const timeouts = { handshakeTimeout: HANDSHAKE_MS, headersTimeout: HANDSHAKE_MS, requestTimeout: HANDSHAKE_MS };
    const server = createServer({ key: tls.key, cert: tls.cert, ...timeouts }, (_request, response) =>
      response.writeHead(404, { Connection: 'close' }).end('this port only serves links\n'),
    );
    server.maxConnections = MAX_CONNECTIONS;
    server.on('connection', (socket: Duplex) => {
      this.sockets.add(socket.once('close', () => this.sockets.delete(socket)));
    });
    server.on('upgrade', ({ url }, socket, head) => {
      if (url === LINK_UPGRADE_PATH && head.length === 0) this.accept(socket);
      else socket.destroy();
    });
    await once(server.listen(port, host), 'listening');
    // A failed accept concerns one connection only.
    this.server = server.on('error', () => undefined);
  }

  async stop(): Promise<void> {
    const { server } = this;
    this.server = undefined;
    for (const socket of this.sockets) socket.destroy();
    if (server) await once(server.close(), 'close');
  }
}
