/** The headers with which a client finds the other peers, and repeats a write there (P28). Pure. */

/** A request that has this header gets {@link Peers} in the same header of its response, if it is authenticated. */
export const PEERS_HEADER = 'skein-peers';
/** Writes of one user with the same key, target and body are executed once, whichever peers receive them. */
export const IDEMPOTENCY_KEY = 'idempotency-key';
/** Marks a write that another peer may have executed. A peer that cannot find that out refuses it. */
export const REPEATED_HEADER = 'skein-repeated';
/** The extension of a kubeconfig's cluster that holds {@link Peers}. */
export const PEERS_EXTENSION = 'skein.dev/peers';

export const MAX_SERVERS = 16;

export interface Peers {
  /** The cluster's id. A cluster that was restored from a backup may share the CA and the addresses of another. */
  readonly cluster: string;
  /** Such as `https://10.0.0.2:6443`. */
  readonly servers: readonly string[];
}

const isServer = (text: unknown): text is string =>
  typeof text === 'string' && /^https:\/\/[\w.:[\]-]{1,300}$/.test(text) && URL.canParse(text);

/** Leaves out what is malformed. */
export function peersFrom(cluster: unknown, servers: unknown): Peers | undefined {
  if (typeof cluster !== 'string' || !/^[\w-]{1,64}$/.test(cluster) || !Array.isArray(servers)) return undefined;
  return { cluster, servers: servers.filter(isServer).slice(0, MAX_SERVERS) };
}

export const peersText = ({ cluster, servers }: Peers): string => [cluster, ...servers.slice(0, MAX_SERVERS)].join(' ');

export function parsePeers(text: string | readonly string[] | undefined): Peers | undefined {
  const [cluster, ...servers] = typeof text === 'string' ? text.split(' ') : [];
  return peersFrom(cluster, servers);
}
