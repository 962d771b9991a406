/**
 * One call on one stream: the caller sends a header and a body, and the handler's side a reply. After the reply to a
 * call of the kind `stream`, the bytes belong to the caller and the handler.
 */
import type { Duplex } from 'node:stream';
import { ApiError, badRequest } from '../../../api/errors.js';
import { errorText, type Logger } from '../../../base/log.js';
import { isNodeName } from './description.js';
import type { Link, RequestHandler, StreamHandler } from './link.js';
import { encodeMessage, failureMessage, plainText, type Message } from './messages.js';

export const MAX_HEADER_BYTES = 2048;

export interface CallHeader {
  readonly kind: 'request' | 'stream';
  readonly method: string;
  /** Node names. */
  readonly from: string;
  readonly to?: string | undefined;
}

/** Throws a 400. */
export function parseHeader({ kind, method, from, to }: Message): CallHeader {
  if ((kind !== 'request' && kind !== 'stream') || !isNodeName(from) || (to !== undefined && !isNodeName(to))) {
    throw badRequest('the header of the call is invalid');
  }
  return { kind, method: plainText(method, 128), from, to };
}

/** Ends a call with a failure. */
export function refuse(stream: Duplex, error: unknown): void {
  if (stream.writable) stream.end(encodeMessage(failureMessage(error)));
  stream.resume();
}

export class Handlers {
  private readonly requests = new Map<string, RequestHandler>();
  private readonly streams = new Map<string, StreamHandler>();

  constructor(private readonly log: Logger) {}

  onRequest(method: string, handler: RequestHandler): () => void {
    return register(this.requests, method, handler);
  }

  onStream(method: string, handler: StreamHandler): () => void {
    return register(this.streams, method, handler);
  }

  /** Answers once the body has arrived. Never rejects. */
  async serve(
    link: Link,
    { kind, method, from }: CallHeader,
    stream: Duplex,
    arrival: Promise<Message>,
  ): Promise<void> {
    const gone = new AbortController();
    stream.once('close', () => gone.abort());
    const caller = { link, peer: from, signal: gone.signal };
    try {
      const { body } = await arrival;
      if (kind === 'request') {
        const result: unknown = await find(this.requests, method)(caller, body);
        stream.end(encodeMessage({ result }));
        stream.resume();
        return;
      }
      const take = await find(this.streams, method)(caller, body);
      stream.write(encodeMessage({}));
      try {
        take(stream);
      } catch (error) {
        stream.destroy();
        this.log.error('a stream handler failed', { link: link.name, method, error: errorText(error) });
      }
    } catch (error) {
      if (!(error instanceof ApiError) && !stream.destroyed) {
        this.log.warn('a call over a link failed', { link: link.name, method, error: errorText(error) });
      }
      refuse(stream, error);
    }
  }
}

function register<T>(handlers: Map<string, T>, method: string, handler: T): () => void {
  if (handlers.has(method)) throw new Error(`the method ${method} already has a handler`);
  handlers.set(method, handler);
  return () => {
    if (handlers.get(method) === handler) handlers.delete(method);
  };
}

function find<T>(handlers: ReadonlyMap<string, T>, method: string): T {
  const handler = handlers.get(method);
  if (!handler) throw new ApiError(501, '', `the linked cluster does not serve ${method}`);
  return handler;
}
