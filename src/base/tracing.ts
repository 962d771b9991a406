/**
 * What the time of a request goes into, as components tell it. Whatever is awaited within a span finds it by itself;
 * ids, sampling and sending are in `observability/`. Where nothing is traced, all of this costs a look at an empty
 * place.
 */
import { AsyncLocalStorage } from 'node:async_hooks';

export type SpanAttributes = Readonly<Record<string, string | number | boolean>>;

/** Who answers, who asks somebody else, or neither. */
export type SpanKind = 'server' | 'client' | 'internal';

export interface SpanOptions {
  readonly kind?: SpanKind;
  readonly attributes?: SpanAttributes;
  /** On the monotonic clock; now by default. */
  readonly beganMs?: number;
}

export interface Span {
  /** The header `traceparent` (W3C Trace Context) for whoever is asked because of this span. */
  readonly traceparent: string;
  /** What goes on from here after that (a timer, a connection that is kept) is no part of it. */
  readonly ended: boolean;
  set(attributes: SpanAttributes): void;
  child(name: string, options?: SpanOptions): Span;
  /** To be called once; `failure` says what went wrong. */
  end(failure?: string): void;
}

export interface RootOptions extends SpanOptions {
  /** The header of who asked. */
  readonly traceparent?: string | undefined;
  /** Whether who asked decides what is traced, and as part of what; others' traces are only linked. */
  readonly trusted: boolean;
}

export interface Tracer {
  /** Undefined for what is not traced. */
  begin(name: string, options: RootOptions): Span | undefined;
}

export const noTracer: Tracer = { begin: () => undefined };

const current = new AsyncLocalStorage<Span>();

/** Does the work as part of a span. */
export const within = <T>(span: Span | undefined, work: () => T): T => (span ? current.run(span, work) : work());

export function currentSpan(): Span | undefined {
  const span = current.getStore();
  return span?.ended === false ? span : undefined;
}

/** Does one step of what is being traced, and tells how long it took. */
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
