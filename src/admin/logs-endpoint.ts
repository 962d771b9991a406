/**
 * `GET /skein/v1/logs?namespace=…&labelSelector=…`: what all pods with these labels have said, merged by time, from any
 * peer; with `follow=true` also what they say from then on. Pods that are gone are among them for as long as their node
 * keeps their logs. Whoever may read the logs of all pods of the namespace may ask (`get pods/log`; without a
 * namespace: of all).
 *
 * A line is `TIME NAMESPACE/POD/CONTAINER TEXT`; `TIME !NODE WHY` says that the lines of a node are missing from there
 * on.
 */
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import type { Clock } from '../base/clock.js';
import { errorText } from '../base/log.js';
import { lastOf, mergeByTime } from '../node/logs/merge-by-time.js';
import type { Stored } from '../api/object.js';
import { ApiError, badRequest } from '../api/errors.js';
import { parseLabelSelector } from '../api/selectors/label.js';
import type { Node } from '../api/types/core-v1.js';
import { bodyOf } from '../control/apiserver/http/exchange.js';
import type { Target } from '../control/apiserver/http/access.js';
import type { NamespaceStart } from './namespace-start.js';
import { isReady } from '../api/readiness.js';
import type { ApiResponse } from '../control/apiserver/http/messages.js';

export const LOGS_PATH = '/skein/v1/logs';
/** How long a node may take to begin. */
const NODE_WAIT_MS = 5_000;
/** Lines from other nodes that came so close are put in order, in milliseconds. */
const GATHER_MS = 250;
/** Lines that wait for a slow reader before nodes have to. */
const MAX_WAITING = 10_000;
const MAX_LINE = 4 * 1024 * 1024;

export interface LogsDeps {
  readonly clock: Clock;
  nodes(): readonly Stored<Node>[];
  /** Asks a node's kubelet. */
  open(node: string, path: string, signal: AbortSignal): Promise<AsyncIterable<Buffer>>;
}

interface Line {
  readonly time: string;
  /** The line as received, without its line ending. */
  readonly whole: string;
}

export function logsTarget({ searchParams }: URL): Target {
  const namespace = searchParams.get('namespace') ?? '';
  const path = { group: '', version: 'v1', resource: 'pods', subresource: 'log', namespace, name: '', rest: '' };
  return { path, verb: 'get' };
}

/** One node's log lines: first the existing ones, then new ones if the log is followed. */
class NodeLines {
  private readonly lines: AsyncIterator<string>;

  constructor(
    private readonly node: string,
    stream: AsyncIterable<Buffer>,
    private readonly now: () => string,
  ) {
    this.lines = textLines(stream)[Symbol.asyncIterator]();
  }

  /** Up to the empty line that ends what there is, or to the end. */
  async *next(): AsyncGenerator<Line> {
    try {
      for (;;) {
        const { done, value } = await this.lines.next();
        if (done === true || value === '') return;
        yield { time: value.slice(0, value.indexOf(' ')), whole: value };
      }
    } catch (error) {
      yield missing(this.node, error, this.now());
    }
  }
}

async function* textLines(stream: AsyncIterable<Buffer>): AsyncGenerator<string> {
  const decoder = new TextDecoder();
  let rest = '';
  for await (const chunk of stream) {
    const lines = (rest + decoder.decode(chunk, { stream: true })).split('\n');
    rest = lines.pop() ?? '';
    if (rest.length > MAX_LINE) throw new Error('a line is too long');
    yield* lines;
  }
}

const missing = (node: string, error: unknown, time: string): Line => {
  return { time, whole: `${time} !${node} ${errorText(error).replaceAll('\n', ' ')}` };
};

export async function sendMergedLogs(
  deps: LogsDeps,
  url: URL,
  response: ApiResponse,
  start?: NamespaceStart,
): Promise<void> {
  const searchParams = new URLSearchParams(url.searchParams);
  if (start && !(Date.parse(searchParams.get('sinceTime') ?? '') >= start.atMs)) {
    searchParams.set('sinceTime', new Date(start.atMs).toISOString());
  }
  const tail = tailOf(searchParams);
  const follow = searchParams.get('follow') === 'true';
  // A selector that is none is refused here, not once by each node.
  parseLabelSelector(searchParams.get('labelSelector') ?? '');
  const gone = new AbortController();
  response.once('close', () => gone.abort(new Error('the client is gone')));
  const now = () => new Date(deps.clock.nowMs()).toISOString().replace('Z', '000000Z');
  const notices: Line[] = [];
  const open = async (node: Stored<Node>): Promise<NodeLines[]> => {
    const { name } = node.metadata;
    try {
      if (!isReady(node)) throw new Error('the node is not ready');
      return [
        new NodeLines(name, await openInTime(deps, name, `/podLogs?${searchParams.toString()}`, gone.signal), now),
      ];
    } catch (error) {
      notices.push(missing(name, error, now()));
      return [];
    }
  };
  const nodes = (await Promise.all(deps.nodes().map(open))).flat();
  response.writeHead(200, { 'Content-Type': 'text/plain; charset=utf-8', 'X-Content-Type-Options': 'nosniff' });
  response.flushHeaders();
  const texts = async function* () {
    for (const { whole } of notices) yield `${whole}\n`;
    yield* lastOf(textsOf(mergeByTime(nodes.map((node) => node.next()))), tail);
    if (follow) yield* asTheyCome(deps.clock, nodes, gone.signal);
  };
  try {
    await pipeline(Readable.from(texts(), { objectMode: false }), bodyOf(response));
  } finally {
    gone.abort(new Error('the answer has ended'));
  }
}

async function* textsOf(lines: AsyncIterable<Line>): AsyncGenerator<string> {
  for await (const { whole } of lines) yield `${whole}\n`;
}

function tailOf(query: URLSearchParams): number | undefined {
  const text = query.get('tailLines');
  if (text === null) return undefined;
  if (!/^\d{1,9}$/.test(text)) throw badRequest('tailLines must be a whole number, 0 or more');
  return Number(text);
}

async function openInTime(deps: LogsDeps, node: string, path: string, gone: AbortSignal) {
  const late = new AbortController();
  const cancel = deps.clock.timer(NODE_WAIT_MS, () => late.abort(new ApiError(504, 'Timeout', 'it does not answer')));
  const onGone = () => late.abort(gone.reason);
  gone.addEventListener('abort', onGone, { once: true });
  try {
    return await deps.open(node, path, late.signal);
  } finally {
    cancel();
  }
}

/** Yields chunks of text with the lines of all nodes as they arrive. Ends when every node's stream has ended. */
async function* asTheyCome(clock: Clock, nodes: readonly NodeLines[], signal: AbortSignal): AsyncGenerator<string> {
  let waiting: Line[] = [];
  let open = nodes.length;
  let wake: () => void = () => undefined;
  let taken: () => void = () => undefined;
  const read = async (node: NodeLines) => {
    for await (const line of node.next()) {
      waiting.push(line);
      wake();
      while (waiting.length >= MAX_WAITING && !signal.aborted) {
        await new Promise<void>((resolve) => {
          const before = taken;
          taken = () => {
            before();
            resolve();
          };
        });
      }
    }
    open--;
    wake();
  };
  signal.addEventListener('abort', () => {
    wake();
    taken();
  });
  for (const node of nodes) void read(node);
  while ((open > 0 || waiting.length > 0) && !signal.aborted) {
    if (waiting.length === 0) {
      await new Promise<void>((resolve) => (wake = resolve));
      if (waiting.length > 0) await clock.sleep(GATHER_MS);
      continue;
    }
    const lines = waiting.toSorted((a, b) => (a.time < b.time ? -1 : a.time > b.time ? 1 : 0));
    waiting = [];
    taken();
    taken = () => undefined;
    yield lines.map(({ whole }) => `${whole}\n`).join('');
  }
}
