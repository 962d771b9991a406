/** What a peer has merged of the logs of many pods, for people. */
import { forgetOldest } from '../base/oldest-first.js';
import type { HttpClient } from '../client/http-client.js';
import type { CliContext } from './context.js';
import { isBrokenStream } from './failure.js';

const PATH = '/skein/v1/logs';
const RECONNECT_MS = 1_000;
const OVERLAP_MS = 60_000;
const MAX_SOURCES = 10_000;

type Query = Readonly<Record<string, string | number | boolean | undefined>>;

export interface LogLine {
  /** RFC 3339 with nanoseconds, so that the order of texts is that of times. */
  readonly time: string;
  readonly pod: string;
  readonly container: string;
  readonly text: string;
  /** Set if the line reports that this node's lines are missing; `text` then says why. */
  readonly missingNode: string | undefined;
}

/** A line is `TIME NAMESPACE/POD/CONTAINER TEXT`, or `TIME !NODE WHY`. */
function parseLine(line: string): LogLine {
  const [, time = '', source = '', text = ''] = /^(\S+) (\S+) (.*)$/s.exec(line) ?? [];
  const [, pod = '', container = ''] = source.split('/');
  return { time, pod, container, text, missingNode: source.startsWith('!') ? source.slice(1) : undefined };
}

/** Yields the lines in the batches in which they arrive. */
export async function* mergedLines(
  client: HttpClient,
  query: Query,
  signal?: AbortSignal,
  onOpen?: () => void,
): AsyncGenerator<LogLine[]> {
  const stream = await client.connection.stream({ path: PATH, query, accept: '*/*', ...(signal && { signal }) });
  onOpen?.();
  const decoder = new TextDecoder();
  let rest = '';
  for await (const chunk of stream as AsyncIterable<Uint8Array>) {
    const lines = (rest + decoder.decode(chunk, { stream: true })).split('\n');
    rest = lines.pop() ?? '';
    yield lines.map(parseLine);
  }
}

export const missingText = ({ missingNode, text }: LogLine): string =>
  `Warning: the logs of node ${missingNode} are missing: ${text}\n`;

export async function printPaced(text: string, { stdout }: CliContext): Promise<void> {
  if (!stdout.write(text)) await new Promise<void>((resolve) => stdout.once('drain', resolve));
}

/** Like {@link mergedLines}, but a follower goes on at another peer and repeats no line. */
async function* linesOfAnyPeer(client: HttpClient, query: Query, { clock }: CliContext): AsyncGenerator<LogLine[]> {
  const newest = new Map<string, string>();
  let last = '';
  for (;;) {
    const shown = new Map(newest);
    // The machines' clocks differ, so some lines are asked for again. Those that `--tail` has left out stay out.
    const { tailLines, ...unbounded } = query;
    const sinceMs = tailLines === undefined ? Date.parse(last) - OVERLAP_MS : Date.parse(last);
    const askedMs = Math.max(sinceMs, Date.parse(String(query['sinceTime'])) || 0);
    const isNew = ({ pod, container, time }: LogLine) => time > (shown.get(`${pod}/${container}`) ?? '');
    let isOpen = false;
    try {
      const asked = last === '' ? query : { ...unbounded, sinceTime: new Date(askedMs).toISOString() };
      for await (const lines of mergedLines(client, asked, undefined, () => (isOpen = true))) {
        const fresh = lines.filter(isNew);
        for (const { pod, container, time, missingNode } of fresh) {
          if (missingNode !== undefined || Number.isNaN(Date.parse(time))) continue;
          newest.delete(`${pod}/${container}`);
          newest.set(`${pod}/${container}`, time);
          if (time > last) last = time;
        }
        forgetOldest(newest, MAX_SOURCES);
        yield fresh;
      }
      return;
    } catch (error) {
      if (!isOpen || !query['follow'] || !client.connection.canFailOver || !isBrokenStream(error)) throw error;
    }
    await clock.sleep(RECONNECT_MS);
  }
}

/** Tells of nodes whose logs are missing, and that there is nothing. */
export async function printMerged(
  client: HttpClient,
  query: Query,
  timestamps: boolean,
  context: CliContext,
  narrowed = (lines: AsyncIterable<LogLine[]>) => lines,
): Promise<void> {
  let isEmpty = true;
  for await (const lines of narrowed(linesOfAnyPeer(client, query, context))) {
    isEmpty &&= lines.length === 0;
    for (const line of lines) if (line.missingNode !== undefined) context.stderr.write(missingText(line));
    const shown = lines
      .filter(({ missingNode }) => missingNode === undefined)
      .map(({ time, pod, container, text }) => `[pod/${pod}/${container}] ${timestamps ? `${time} ` : ''}${text}\n`);
    await printPaced(shown.join(''), context);
  }
  // As in kubectl, a mistyped label should not look like empty logs.
  if (isEmpty) context.stderr.write('No logs found.\n');
}
