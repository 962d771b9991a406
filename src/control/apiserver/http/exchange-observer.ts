/** Lets the audit log see what a request carried and what was answered, without standing in the way of either. */
import type { ApiRequest } from './messages.js';

export interface ExchangeObserver {
  /** The whole body, before anything is done with it. */
  body?(bytes: Buffer, contentType: string): void;
  /** An answer that is sent in one piece, uncompressed. */
  answer?(code: number, bytes: Buffer, contentType: string): void;
  /** Called at the first bytes of a streaming response (watches, logs, exec). */
  started?(): void;
}

const observers = new WeakMap<ApiRequest, ExchangeObserver>();

export function observeExchange(request: ApiRequest, observer: ExchangeObserver): void {
  observers.set(request, observer);
}

export const observerOf = (request: ApiRequest): ExchangeObserver | undefined => observers.get(request);
