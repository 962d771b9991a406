/** The last lines that a container wrote before it ended. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { useApp } from '../app.js';
import { PODS } from '../kinds.js';
import { spansOf } from '../model/ansi.js';
import { pathOf } from '../model/kinds.js';
import type { LogSource } from '../net/log-merge.js';

const LINES = 5;

export function LastLogLines({
  of: { namespace, pod, container },
  before,
}: {
  readonly of: LogSource;
  readonly before: boolean;
}): JSX.Element | null {
  const { api } = useApp();
  const [text, setText] = useState('');
  useEffect(() => {
    const query = new URLSearchParams({ container, tailLines: String(LINES), ...(before ? { previous: 'true' } : {}) });
    const ended = new AbortController();
    api.request(`${pathOf(PODS, namespace, pod, 'log')}?${query}`, { accept: '*/*', signal: ended.signal }).then(
      async (response) => setText((await response.text()).trimEnd()),
      // The log is gone or forbidden, so the reason above has to suffice.
      () => undefined,
    );
    return () => ended.abort();
  }, [namespace, pod, container, before]);
  if (text === '') return null;
  return (
    <pre class="said" tabIndex={0} aria-label="Last log lines">
      {text.split('\n').map(
        (line) =>
          `${spansOf(line)
            .map(({ text: part }) => part)
            .join('')}\n`,
      )}
    </pre>
  );
}
