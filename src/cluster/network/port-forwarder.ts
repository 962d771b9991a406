/**
 * Makes a server that listens on one address of this machine answer at the node's pod network address too, where other
 * sites reach it. Bytes pass unchanged, so TLS ends in the server.
 */
import { errorText, type Logger } from '../../base/log.js';
import { ConnectionLimit } from '../../platform/net/connection-limit.js';
import { dialTcp, TcpForwarder, type TcpAddress } from '../../platform/net/tcp-forwarder.js';

const MAX_CONNECTIONS = 4_096;

export class PortForwarder {
  private current: { readonly address: string; readonly forwarder: TcpForwarder } | undefined;

  constructor(
    private readonly log: Logger,
    private readonly target: TcpAddress,
  ) {}

  /** Listens on the target's port at `address`. After a failure the next call tries again. */
  listenAt(address: string): void {
    if (address === this.current?.address) return;
    this.close();
    const { port } = this.target;
    const limit = new ConnectionLimit(MAX_CONNECTIONS);
    const forwarder = new TcpForwarder({ limit, dial: () => dialTcp(this.target) });
    this.current = { address, forwarder };
    forwarder.listen({ host: address, port }).catch((error: unknown) => {
      if (this.current?.forwarder !== forwarder) return;
      this.log.warn('cannot listen in the pod network', { address, port, error: errorText(error) });
      this.current = undefined;
    });
  }

  close(): void {
    this.current?.forwarder.close();
    this.current = undefined;
  }
}
