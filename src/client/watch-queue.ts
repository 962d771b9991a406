/** The events that a watch has received and its reader has not taken yet. */
import { expired, type ApiError } from '../api/errors.js';
import type { KubeObject } from '../api/object.js';
import type { WatchEvent } from './client.js';

export class WatchQueue<T extends KubeObject> {
  /** The initial state may be larger than the buffer: it is there anyway. */
  private limited = false;
  private events: WatchEvent<T>[] = [];
  private error: ApiError | undefined;
  private ended = false;
  private waiting: (() => void) | undefined;

  constructor(private readonly limit: number) {}

  event(type: 'ADDED' | 'MODIFIED' | 'DELETED', object: KubeObject): void {
    if (this.ended) return;
    if (this.limited && this.events.length >= this.limit) {
      this.events = [];
      this.failed(expired('the reader of this watch is too slow; list again'));
      return;
    }
    this.events.push({ type, object: object as T });
    this.wake();
  }

  failed(error: ApiError): void {
    this.error ??= error;
    this.end();
  }

  end(): void {
    this.ended = true;
    this.wake();
  }

  /** Yields the events until the signal aborts or the watch ends. */
  async *read(signal: AbortSignal): AsyncGenerator<WatchEvent<T>> {
    if (signal.aborted) return;
    const onAbort = () => this.end();
    signal.addEventListener('abort', onAbort, { once: true });
    try {
      this.limited = true;
      for (let events = await this.take(); events !== undefined; events = await this.take()) {
        for (const event of events) {
          if (signal.aborted) return;
          yield event;
        }
      }
    } finally {
      signal.removeEventListener('abort', onAbort);
    }
  }

  /** Returns all queued events, or undefined once the watch has ended. Throws the error that ended it. */
  private async take(): Promise<WatchEvent<T>[] | undefined> {
    while (this.events.length === 0) {
      if (this.error) throw this.error;
      if (this.ended) return undefined;
      await new Promise<void>((resolve) => (this.waiting = resolve));
    }
    const { events } = this;
    this.events = [];
    return events;
  }

  private wake(): void {
    this.waiting?.();
    this.waiting = undefined;
  }
}
