/** The dashboard uses this too, so it imports nothing. */

/** Runs `work` with a signal that aborts after `ms`. It replaces `AbortSignal.timeout`, which ignores the clock. */
export async function withTimeout<T>(
  clock: { timer(ms: number, fn: () => void): () => void },
  ms: number,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const late = new AbortController();
  const cancel = clock.timer(ms, () => late.abort(new DOMException(`timed out after ${ms} ms`, 'TimeoutError')));
  try {
    return await work(late.signal);
  } finally {
    cancel();
  }
}
