/** What a peer has merged of the logs of many pods, for people. */
import type { HttpClient } from '../client/http-client.js';
import type { CliContext } from './context.js';

const PATH = '/skein/v1/logs';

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
export async function* mergedLines(client: HttpClient, query: Query, signal?: AbortSignal): AsyncGenerator<LogLine[]> {
  const stream = await client.connection.stream({ path: PATH, query, accept: '*/*', ...(signal && { signal }) });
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

/** Tells of nodes whose logs are missing, and that there is nothing. */
export async function printMerged(
  client: HttpClient,
  query: Query,
  timestamps: boolean,
  context: CliContext,
): Promise<void> {
  let isEmpty = true;
  for await (const lines of mergedLines(client, query)) {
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
