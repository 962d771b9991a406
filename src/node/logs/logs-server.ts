/**
 * Serves `/podLogs` of a kubelet: a line is `TIME NAMESPACE/POD/CONTAINER TEXT`. With `follow`, an empty line says that what follows is
 * told as it happens.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { lastOf } from '../../base/merge-by-time.js';
import { ApiError } from '../../api/errors.js';
import type { LogFeed, MergedLine } from './log-feed.js';
import { FollowedLogs, mergedLogs } from './merged-logs.js';

const PATH = '/podLogs';
/** Lines that a reader may ask for as the last ones. */
const MAX_TAIL = 100_000;

const textOf = ({ time, source, text }: MergedLine) => `${time} ${source} ${text}\n`;

export function podLogsHandler(folder: string, feed: LogFeed) {
  return (request: IncomingMessage, response: ServerResponse): boolean => {
    const url = new URL(request.url ?? '/', 'http://kubelet');
    if (url.pathname !== PATH) return false;
    void answer(folder, feed, url.searchParams, response);
    return true;
  };
}

async function answer(folder: string, feed: LogFeed, query: URLSearchParams, response: ServerResponse): Promise<void> {
  const gone = new AbortController();
  response.once('close', () => gone.abort());
  try {
    const tail = query.get('tailLines');
    const selection = {
      namespace: query.get('namespace') ?? '',
      labelSelector: query.get('labelSelector') ?? '',
      container: query.get('container') ?? '',
      sinceMs: Date.parse(query.get('sinceTime') ?? '') || 0,
    };
    const followed =
      query.get('follow') === 'true' ? new FollowedLogs(feed, folder, selection, gone.signal) : undefined;
    const kept = await mergedLogs(folder, selection);
    response.writeHead(200, { 'Content-Type': 'text/plain; charset=utf-8' });
    response.flushHeaders();
    const texts = async function* () {
      const seen = async function* () {
        for await (const line of kept) {
          followed?.seen(line);
          yield textOf(line);
        }
      };
      yield* lastOf(seen(), tail === null ? undefined : Math.min(MAX_TAIL, Math.max(0, Number(tail) || 0)));
      if (!followed) return;
      yield '\n';
      for await (const line of followed.lines()) yield textOf(line);
    };
    await pipeline(Readable.from(texts(), { objectMode: false }), response);
  } catch (error) {
    gone.abort();
    if (response.headersSent) {
      response.destroy();
      return;
    }
    const code = error instanceof ApiError ? error.code : 500;
    response.writeHead(code, { 'Content-Type': 'text/plain' }).end(error instanceof Error ? error.message : 'failed');
  }
}
