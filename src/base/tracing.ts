/**
 * The spans with which components report where a request spends its time. Code awaited within a span finds it
 * implicitly; ids, sampling and export are in `platform/observability/`. When nothing is traced, the cost is one empty
 * lookup.
 */
import { AsyncLocalStorage } from 'node:async_hooks';

export type SpanAttributes = Readonly<Record<string, string | number | boolean>>;

/** Whether the span serves a request, makes one, or neither. */
export type SpanKind = 'server' | 'client' | 'internal';

export interface SpanOptions {
  readonly kind?: SpanKind;
  readonly attributes?: SpanAttributes;
  /** The start time on the monotonic clock; now by default. */
  readonly beganMs?: number;
}

export interface Span {
  /** The `traceparent` header (W3C Trace Context) for requests made on behalf of this span. */
  readonly traceparent: string;
  /** Work that continues after the span has ended (a timer, a kept-alive connection) is not part of it. */
  readonly ended: boolean;
  set(attributes: SpanAttributes): void;
  child(name: string, options?: SpanOptions): Span;
  /** Call this once; `failure` describes what went wrong. */
  end(failure?: string): void;
}

export interface RootOptions extends SpanOptions {
  /** The caller's header. */
  readonly traceparent?: string | undefined;
  /** Whether the caller decides what is traced, and under which parent. Other callers' traces are only linked. */
  readonly trusted: boolean;
}

export interface Tracer {
  /** Undefined for what is not traced. */
  begin(name: string, options: RootOptions): Span | undefined;
}

const current = new AsyncLocalStorage<Span>();

/** Does the work as part of a span. */
export const within = <T>(span: Span | undefined, work: () => T): T => (span ? current.run(span, work) : work());

export function currentSpan(): Span | undefined {
  const span = current.getStore();
  return span?.ended === false ? span : undefined;
}

/** Runs one step of the current trace, and records how long it took. */
export async function traced<T>(name: string, work: () => Promise<T>, options?: SpanOptions): Promise<T> {
  const span = currentSpan()?.child(name, options);
  if (!span) return work();
  try {
    const result = await current.run(span, work);
    span.end();
    return result;
  } catch (error) {
    span.end(error instanceof Error ? error.message : String(error));
    throw error;
  }
}

/** What a request on behalf of the present span carries; nothing when there is none. */
export function traceHeaders(): { readonly traceparent?: string } {
  const span = currentSpan();
  return span ? { traceparent: span.traceparent } : {};
}
