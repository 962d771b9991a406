/** What a peer has merged of the logs of many pods, for people. */
import type { HttpClient } from '../client/http-client.js';
import type { CliContext } from './context.js';

const PATH = '/skein/v1/logs';

/** Tells of nodes whose logs are missing, and that there is nothing. */
export async function printMerged(
  client: HttpClient,
  query: Readonly<Record<string, string | number | boolean | undefined>>,
  timestamps: boolean,
  context: CliContext,
): Promise<void> {
  const stream = await client.connection.stream({ path: PATH, query, accept: '*/*' });
  const decoder = new TextDecoder();
  let rest = '';
  let isEmpty = true;
  for await (const chunk of stream as AsyncIterable<Uint8Array>) {
    const lines = (rest + decoder.decode(chunk, { stream: true })).split('\n');
    rest = lines.pop() ?? '';
    isEmpty &&= lines.length === 0;
    const text = lines.map((line) => shown(line, timestamps, context)).join('');
    if (!context.stdout.write(text)) await new Promise<void>((resolve) => context.stdout.once('drain', resolve));
  }
  // As in kubectl, a mistyped label should not look like empty logs.
  if (isEmpty) context.stderr.write('No logs found.\n');
}

/** A line is `TIME NAMESPACE/POD/CONTAINER TEXT`, or `TIME !NODE WHY`. */
function shown(line: string, timestamps: boolean, context: CliContext): string {
  const [, time = '', source = '', text = ''] = /^(\S+) (\S+) (.*)$/s.exec(line) ?? [];
  if (source.startsWith('!')) {
    context.stderr.write(`Warning: the logs of node ${source.slice(1)} are missing: ${text}\n`);
    return '';
  }
  const [, pod = '', container = ''] = source.split('/');
  return `[pod/${pod}/${container}] ${timestamps ? `${time} ` : ''}${text}\n`;
}
