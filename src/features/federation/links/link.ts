/**
 * What the rest of federation sees of the links to other clusters.
 *
 * Guarantees: the other end of a request or stream is a peer of the linked cluster, proven by that cluster's CA, and
 * everything between the two clusters is encrypted. A link has no identity in this cluster's API: it gets only what a
 * handler gives it. Non-guarantees: the other cluster may run another version or be hostile. Validate what it sends,
 * and ignore fields that you do not know.
 */
import type { Duplex } from 'node:stream';

/** The greatest size of a response, as JSON. */
export const MAX_MESSAGE_BYTES = 4 * 1024 * 1024;
/** The greatest size of a request's body and a stream's parameters. */
export const MAX_CALL_BYTES = 64 * 1024;

/** What a cluster's administrator has granted to one link. */
export interface Grants {
  /** Namespaces whose contents may be sent to the other cluster. */
  readonly offered: readonly string[];
  /** Namespaces in which objects and data from the other cluster may appear. */
  readonly accepted: readonly string[];
}

export interface CallOptions {
  /** The node name of the remote peer that must answer; any peer unless given. */
  readonly peer?: string | undefined;
  /** The timeout until the response, or until the stream is accepted; 10,000 by default. */
  readonly timeoutMs?: number | undefined;
  /** Cancels the call. It has no effect on a stream that is already open. */
  readonly signal?: AbortSignal | undefined;
}

/** One object for as long as the link exists; its properties are always current. */
export interface Link extends Grants {
  /** This cluster's name for the other one. The other side may use any name; `clusterId` is the same everywhere. */
  readonly name: string;
  readonly clusterId: string;
  /** A witness has no API, pods or namespaces. */
  readonly kind: 'cluster' | 'witness';
  /**
   * The grants to this cluster that the other side last reported. Use them for messages only, never for authorization.
   */
  readonly remote: Grants;
  /** Node names of the other cluster's peers, as last heard. */
  readonly peers: readonly string[];
  /** The other cluster reported that it has removed the link, so its silence does not mean that it is down. */
  readonly isUnlinked: boolean;
  /**
   * Monotonic milliseconds since a peer of the other cluster was last heard, directly or through another peer of this
   * cluster. Counts from when this peer loaded the link if there was no contact since. Heartbeats are sent every 2 s.
   */
  silentMs(): number;
  /** Whether there was contact since this peer loaded the link, and within the last 10 s. */
  isConnected(): boolean;
  /**
   * Sends JSON and resolves with the handler's result. When a path breaks the request is sent again on another, so
   * handlers must be idempotent. Rejects with an `ApiError`: the handler's own, 501 when the other side has no such
   * method, 503 when no peer is reachable, 504 at the timeout.
   */
  request(method: string, body: unknown, options?: CallOptions): Promise<unknown>;
  /**
   * Opens a byte stream with backpressure and half-close, and resolves once the handler has accepted it. Rejects as
   * `request` does. The stream is destroyed with an error when its path breaks or the link is removed.
   */
  openStream(method: string, parameters: unknown, options?: CallOptions): Promise<Duplex>;
}

export interface Caller {
  readonly link: Link;
  /** The node name of the calling peer, as its cluster reports it. */
  readonly peer: string;
  /** Aborts when the caller is gone. */
  readonly signal: AbortSignal;
}

/** Throws an `ApiError` to refuse. Other errors reach the caller as a 500 without their text. */
export type RequestHandler = (caller: Caller, body: unknown) => unknown;

/**
 * Authorizes and prepares, or throws as a request handler does. The function that it returns is then given the stream.
 */
export type StreamHandler = (caller: Caller, parameters: unknown) => StreamTaker | Promise<StreamTaker>;
export type StreamTaker = (stream: Duplex) => void;

export interface Links {
  /** This cluster's id. */
  readonly clusterId: string;
  /** Ordered by name. */
  list(): readonly Link[];
  get(name: string): Link | undefined;
  /**
   * Called when a link is added or removed, or its grants, `remote`, `peers`, `isUnlinked` or `isConnected()` change.
   */
  onChange(listener: () => void): () => void;
  /**
   * One handler per method, such as `services.v1.list`. An incompatible change takes a new name. Register it on every
   * peer.
   */
  onRequest(method: string, handler: RequestHandler): () => void;
  onStream(method: string, handler: StreamHandler): () => void;
}
