/** What only nodes know, asked through `nodes/proxy` while the page is visible. */
import { useEffect, useState } from 'preact/hooks';
import { withTimeout } from '../../base/timeout.js';
import { claimsFullness, metricsPathOf } from '../../api/summaries/volume-use.js';
import { concurrently } from '../../base/concurrently.js';
import { useApp } from '../app.js';
import type { Api } from '../net/api.js';

const EVERY_MS = 15_000;
const TIMEOUT_MS = 15_000;
const NODES_AT_ONCE = 4;

/** The answers by node. A node is absent until it was asked, and its answer is undefined while requests fail. */
export function useAnswers<T>(
  nodes: readonly string[],
  ask: (api: Api, node: string, signal: AbortSignal) => Promise<T>,
): ReadonlyMap<string, T | undefined> {
  const { api, clock } = useApp();
  const [answers, setAnswers] = useState<ReadonlyMap<string, T | undefined>>(new Map());
  useEffect(() => {
    const closed = new AbortController();
    const askOne = async (node: string) => {
      if (closed.signal.aborted || document.visibilityState !== 'visible') return;
      const answer = await withTimeout(clock, TIMEOUT_MS, (late) => ask(api, node, late)).catch(() => undefined);
      if (!closed.signal.aborted) setAnswers((known) => new Map(known).set(node, answer));
    };
    const poll = async () => {
      while (!closed.signal.aborted) {
        await concurrently(nodes, NODES_AT_ONCE, askOne);
        await clock.sleep(EVERY_MS);
      }
    };
    void poll();
    return () => closed.abort();
  }, [nodes.join()]);
  return answers;
}

export const useFullness = (nodes: readonly string[]) =>
  useAnswers(nodes, async (api, node, signal) => {
    const response = await api.request(metricsPathOf(node), { accept: 'text/plain', signal });
    return claimsFullness(await response.text());
  });
