/** Follows a container's log across the loss of the peer that sends it, and repeats no line. */
import { isUnreachable, type HttpCall, type HttpConnection } from '../client/http-connection.js';
import type { CliContext } from './context.js';
import { isBrokenStream } from './failure.js';
import { printPaced } from './merged-logs.js';

const RECONNECT_MS = 1_000;

/** RFC 3339 may leave out trailing zeros, which would spoil the order of texts. */
const sortable = (time: string) => `${time.slice(0, 19)}.${time.slice(20, -1).padEnd(9, '0')}`;

/** Ends with the container, or when no peer answers. */
export async function followPodLog(connection: HttpConnection, call: HttpCall, context: CliContext): Promise<void> {
  const { tailLines: _tail, sinceSeconds: _since, ...unbounded } = call.query ?? {};
  /** The time of the last line, and how many lines had it. */
  let last = { time: '', count: 0 };
  for (;;) {
    const query = last.time === '' ? call.query : { ...unbounded, sinceTime: `${last.time.slice(0, 19)}Z` };
    const stream = await connection.stream({ ...call, query: { ...query, timestamps: true } });
    const shown = { ...last };
    const textOf = (line: string) => {
      const stamp = /^\d{4}-\d\d-\d\dT[\d:.]{8,18}Z /.exec(line)?.[0];
      if (stamp === undefined) return line;
      const time = sortable(stamp.trimEnd());
      if (time < shown.time || (time === shown.time && shown.count-- > 0)) return '';
      last = { time, count: time === last.time ? last.count + 1 : 1 };
      return call.query?.['timestamps'] ? line : line.slice(stamp.length);
    };
    let rest = '';
    try {
      for await (const chunk of stream.setEncoding('utf8') as AsyncIterable<string>) {
        const lines = chunk.split('\n');
        lines[0] = rest + lines[0];
        rest = lines.pop() ?? '';
        await printPaced(lines.map((line) => textOf(`${line}\n`)).join(''), context);
      }
      return await printPaced(textOf(rest), context);
    } catch (error) {
      if (!isBrokenStream(error) && !isUnreachable(error)) throw error;
    }
    await context.clock.sleep(RECONNECT_MS);
  }
}
