/**
 * Serves `/podLogs` of a kubelet: a line is `TIME NAMESPACE/POD/CONTAINER TEXT`. With `follow`, an empty line marks the
 * start of the live output.
 */
import { Readable } from 'node:stream';
import { lastOf } from './merge-by-time.js';
import { ApiError } from '../../api/errors.js';
import { NodeCallError, type NodeHandlers } from '../../client/node-calls/calls.js';
import type { LogFeed, MergedLine } from './log-feed.js';
import { FollowedLogs, mergedLogs } from './merged-logs.js';

/** Lines that a reader may ask for as the last ones. */
const MAX_TAIL = 100_000;

const textOf = ({ time, source, text }: MergedLine) => `${time} ${source} ${text}\n`;

export const podLogsHandlers = (folder: string, feed: LogFeed): NodeHandlers => ({
  async 'logs.read'(
    { namespace = '', labelSelector = '', container = '', sinceTime = '', tailLines, follow },
    { signal },
  ) {
    const selection = { namespace, labelSelector, container, sinceMs: Date.parse(sinceTime) || 0 };
    const tail = tailLines === undefined ? undefined : Math.min(MAX_TAIL, Math.max(0, Number(tailLines) || 0));
    try {
      signal.throwIfAborted();
      const followed = follow === 'true' ? new FollowedLogs(feed, folder, selection, signal) : undefined;
      const texts = textsOf(await mergedLogs(folder, selection), tail, followed);
      return { content: Readable.from(texts, { objectMode: false }) };
    } catch (error) {
      throw error instanceof ApiError ? new NodeCallError(error.code, error.message) : error;
    }
  },
});

async function* textsOf(
  kept: AsyncIterable<MergedLine>,
  tail: number | undefined,
  followed: FollowedLogs | undefined,
): AsyncGenerator<string> {
  async function* seen() {
    for await (const line of kept) {
      followed?.seen(line);
      yield textOf(line);
    }
  }
  yield* lastOf(seen(), tail);
  if (!followed) return;
  yield '\n';
  for await (const line of followed.lines()) yield textOf(line);
}
