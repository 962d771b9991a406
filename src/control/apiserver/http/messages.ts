/** Requests, responses and connections as handlers see them, whichever protocol or thread they came through. */
import type { Readable } from 'node:stream';
import type { OutgoingHttpHeaders } from 'node:http';
import type { IncomingHttpHeaders } from 'node:http';
import type { Credentials } from '../../../security/authn/authenticator.js';

export interface ApiRequest extends Readable {
  readonly method?: string | undefined;
  readonly url?: string | undefined;
  /** Over HTTP/2 with the pseudo-headers, whose names begin with a colon. */
  readonly headers: IncomingHttpHeaders;
  /** Names and values in turn, as they came. */
  readonly rawHeaders: string[];
  /** Whether all of the body has arrived. */
  readonly complete: boolean;
}

/**
 * Headers that only concern an HTTP/1.1 connection are not to be set: what is sent over HTTP/2 may have none (RFC 9113,
 * 8.2.2).
 */
export interface ApiResponse {
  statusCode: number;
  readonly headersSent: boolean;
  setHeader(name: string, value: number | string | readonly string[]): unknown;
  writeHead(code: number, headers?: OutgoingHttpHeaders): { end(body: string | Uint8Array): unknown };
  flushHeaders(): void;
  write(bytes: Uint8Array): boolean;
  end(bytes?: Uint8Array): unknown;
  cork(): void;
  uncork(): void;
  /** Breaks the answer off: over HTTP/1.1 with its connection, over HTTP/2 with its stream. */
  destroy(error?: Error): unknown;
  on(event: 'error', listener: (error: Error) => void): unknown;
  once(event: 'close', listener: () => void): unknown;
}

/** Where requests come from. */
export interface Connection {
  readonly remoteAddress?: string;
  readonly localAddress?: string;
  readonly localPort?: number;
  /** The identity in its client certificate, if the TLS layer has verified it. */
  readonly certificate?: Credentials['certificate'];
}
