import { useEffect, useState } from 'preact/hooks';
import { useApp } from '../app.js';

const EVERY_MS = 5_000;

/** Returns the JSON at `path`, read again while the page is visible. It is undefined while the request fails. */
export function usePolled<T>(path: string): T | undefined {
  const { api, clock } = useApp();
  const [value, setValue] = useState<T>();
  useEffect(() => {
    const abort = new AbortController();
    const poll = async () => {
      while (!abort.signal.aborted) {
        if (document.visibilityState === 'visible') {
          const answer = await api.jsonAt<T>(api.link.current.value.url, path, abort.signal).catch(() => undefined);
          if (!abort.signal.aborted) setValue(answer);
        }
        await clock.sleep(EVERY_MS);
      }
    };
    void poll();
    return () => abort.abort();
  }, [api, clock, path]);
  return value;
}
