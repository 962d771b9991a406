/**
 * Clients for a given peer. Its address may be a private one of another site, where nothing or a different peer
 * answers.
 */
import { ApiError } from '../api/errors.js';
import type { HttpClient, HttpClientOptions } from '../client/http-client.js';
import { connect, credentialsFor, type ConnectionFlags } from './connection.js';
import type { CliContext } from './context.js';

export interface PeerAddress {
  readonly id: string;
  readonly name: string;
  readonly address?: string;
  readonly apiPort?: number;
}

/** Time for a peer to answer at its own address, in milliseconds. */
const DIRECT_MS = 4_000;

async function isPeer(client: HttpClient, { id }: PeerAddress, timeoutMs: number): Promise<boolean> {
  try {
    const { self } = await client.connection.json<{ self?: { id: string } }>({ path: '/skein/v1/status', timeoutMs });
    return self?.id === id;
  } catch (error) {
    if (error instanceof ApiError) return false;
    throw error;
  }
}

type Options = Partial<HttpClientOptions>;

/** The first of these servers at which that peer answers. */
async function findPeer(
  peer: PeerAddress,
  servers: readonly string[],
  flags: ConnectionFlags,
  context: CliContext,
  options: Options,
): Promise<HttpClient | undefined> {
  for (const server of servers) {
    const { client } = await connect({ ...flags, server }, context, options);
    if (await isPeer(client, peer, DIRECT_MS)) return client;
    client.close();
  }
  return undefined;
}

export const urlOf = ({ address, apiPort }: PeerAddress): string => `https://${address}:${apiPort}`;

/** Undefined when the peer does not answer at its own address. */
export const connectDirectly = (peer: PeerAddress, flags: ConnectionFlags, context: CliContext) =>
  findPeer(peer, [urlOf(peer)], flags, context, {});

/**
 * Connects to the peer's own address if it responds there; otherwise to, or through, the server that the flags select.
 * The client is only for the status, upgrade and chaos routes. If nothing works, it is a client for the peer's own
 * address, whose errors explain why.
 */
export async function connectToPeer(
  peer: PeerAddress,
  flags: ConnectionFlags,
  context: CliContext,
  options: Options = {},
): Promise<HttpClient> {
  const { server } = credentialsFor(flags, context);
  const found = await findPeer(
    peer,
    [urlOf(peer), server, forwardedTo(peer.name, flags, context)],
    flags,
    context,
    options,
  );
  return found ?? (await connect({ ...flags, server: urlOf(peer) }, context, options)).client;
}

/** A client for a worker's or a witness's upgrade and role routes, which the selected server forwards. */
export async function connectToWorker(name: string, flags: ConnectionFlags, context: CliContext): Promise<HttpClient> {
  return (await connect({ ...flags, server: forwardedTo(name, flags, context) }, context)).client;
}

const forwardedTo = (name: string, flags: ConnectionFlags, context: CliContext) =>
  `${credentialsFor(flags, context).server.replace(/\/$/, '')}/skein/v1/via/${encodeURIComponent(name)}`;
