/** Shows in a traced request what the store takes: the way to the sequencer and back, and there the write itself. */
import { currentSpan, traced, type Tracer } from '../base/tracing.js';
import { withWrite, type ObjectStore, type WriteExecutor } from '../store/object-store.js';

interface TracedWrite {
  readonly traceparent?: string;
  readonly verb?: string;
}

/** The store as API requests see it: their writes carry their trace. */
export function tracedStore(store: ObjectStore): ObjectStore {
  const seen = withWrite(store, (id, request) =>
    traced('write', () => {
      const span = currentSpan();
      return store.write(id, span ? { ...(request as object), traceparent: span.traceparent } : request);
    }),
  );
  seen.barrier = (signal) => traced('ask for the newest revision', () => store.barrier(signal));
  return seen;
}

/** Wraps the executor so that it joins the trace of the peer that received the request. */
export function tracedExecutor(executor: WriteExecutor, tracer: Tracer | undefined): WriteExecutor {
  if (!tracer) return executor;
  return (transaction, request) => {
    const { traceparent, verb = '' } = request as TracedWrite;
    const span = traceparent === undefined ? undefined : tracer.begin('execute', { traceparent, trusted: true });
    const reply = executor(transaction, request);
    span?.set({ verb, code: reply.code });
    span?.end();
    return reply;
  };
}
