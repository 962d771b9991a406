/** The open connections of other nodes to one volume's NFS server, and their limits. */
import type { WorkerName } from '../../api/workers/nodes.js';

/** Each takes one of the server's privileged client ports. */
export const MAX_CONNECTIONS = 256;
/** Twice what the kernel's `nconnect` allows. */
export const MAX_CONNECTIONS_PER_NODE = 32;

export interface NfsClient {
  /** The user of its certificate. */
  readonly user: string;
  readonly worker: WorkerName | undefined;
}

export interface NfsConnection {
  readonly client: NfsClient;
  close(): void;
}

export class NfsConnections {
  /** Oldest first. */
  private readonly open = new Set<NfsConnection>();

  get size(): number {
    return this.open.size;
  }

  /**
   * Throws when the volume has no room. A node past its own limit loses its oldest connection, which is the likeliest
   * to be dead.
   */
  add(connection: NfsConnection): void {
    const own = [...this.open].filter(({ client }) => client.user === connection.client.user);
    if (own.length >= MAX_CONNECTIONS_PER_NODE) this.closeWhere((one) => one === own[0]);
    if (this.open.size >= MAX_CONNECTIONS) throw new Error(`the volume has ${MAX_CONNECTIONS} connections already`);
    this.open.add(connection);
  }

  delete(connection: NfsConnection): void {
    this.open.delete(connection);
  }

  closeWhere(holds: (connection: NfsConnection) => boolean): void {
    for (const connection of this.open) {
      if (!holds(connection)) continue;
      this.open.delete(connection);
      connection.close();
    }
  }
}
