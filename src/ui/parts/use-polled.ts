import { useEffect, useState } from 'preact/hooks';
import { withTimeout } from '../../base/timeout.js';
import { useApp } from '../app.js';

const TIMEOUT_MS = 10_000;

/** Has neither field before the first answer. A failure replaces the value, so nothing outdated is shown. */
export interface Polled<T> {
  readonly value?: T;
  readonly failure?: Error;
}

/** Returns the JSON at `path`, read again while the page is visible. Nothing without a path. */
export function usePolled<T>(path: string | undefined, everyMs = 5_000): Polled<T> {
  const { api, clock } = useApp();
  const { url } = api.link.current.value;
  const [last, setLast] = useState<Polled<T> & { readonly path?: string }>({});
  useEffect(() => {
    if (path === undefined) return undefined;
    const closed = new AbortController();
    const ask = async () => {
      const answer = await withTimeout(clock, TIMEOUT_MS, (late) => api.jsonAt<T>(url, path, late)).then(
        (value) => ({ value }),
        (failure: Error) => ({ failure }),
      );
      if (!closed.signal.aborted) setLast({ path, ...answer });
    };
    const poll = async () => {
      while (!closed.signal.aborted) {
        if (document.visibilityState === 'visible') await ask();
        await clock.sleep(everyMs);
      }
    };
    void poll();
    return () => closed.abort();
  }, [url, path]);
  return last.path === path ? last : {};
}
