/**
 * Through whom a peer is struck off: one that stays. A sequencer that strikes itself off is cut off by the others,
 * perhaps before it hears that it was done.
 */
import type { HttpClient } from '../client/http-client.js';
import type { ClusterStatus } from './commands/status.js';
import { connect, type ConnectionFlags } from './connection.js';
import type { CliContext } from './context.js';
import { connectDirectly } from './peer-client.js';

type Known = Pick<ClusterStatus, 'self' | 'peers'>;

/** The peers to query instead; none if the queried peer stays. Pure. */
export function stayingPeers({ self, peers }: Known, leaving: string): Known['peers'] {
  if (self.name !== leaving && self.id !== leaving) return [];
  return peers.filter(
    ({ id, liveness, witness, address }) => id !== self.id && liveness === 'alive' && !witness && address !== undefined,
  );
}

/** The maximum number of peers to try; those behind a NAT do not respond. */
const MAX_TRIED = 8;

export async function connectToStaying(
  leaving: string,
  status: Known,
  flags: ConnectionFlags,
  context: CliContext,
): Promise<HttpClient> {
  for (const peer of stayingPeers(status, leaving).slice(0, MAX_TRIED)) {
    const client = await connectDirectly(peer, flags, context);
    if (client) return client;
  }
  return (await connect(flags, context)).client;
}
