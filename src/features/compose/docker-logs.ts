/** The query and the body of `GET /containers/ID/logs` in the Docker Engine API. */
import { NodeCallError } from '../../client/node-calls/calls.js';
import type { LogChunk } from '../../node/runtime/runtime.js';

const STREAM_NUMBERS = { stdout: 1, stderr: 2 } as const;
const NEWLINE = 0x0a;

export const isOn = (value: string | null): boolean =>
  !['', '0', 'no', 'false', 'none'].includes(value?.toLowerCase() ?? '');

export function parseLogQuery(query: URLSearchParams) {
  const timeOf = (key: string) => {
    const text = query.get(key) || '0';
    // Go's zero time is negative.
    if (!/^-?\d{1,12}(\.\d{1,9})?$/.test(text)) throw new NodeCallError(400, `${key} must be a time in seconds`);
    return Number(text) > 0 ? Number(text) * 1000 : undefined;
  };
  const streams = { stdout: isOn(query.get('stdout')), stderr: isOn(query.get('stderr')) };
  if (!streams.stdout && !streams.stderr) throw new NodeCallError(400, 'you must choose at least one stream');
  const tail = query.get('tail') ?? '';
  return {
    streams,
    follow: isOn(query.get('follow')),
    timestamps: isOn(query.get('timestamps')),
    tailLines: /^\d{1,9}$/.test(tail) ? Number(tail) : undefined,
    sinceMs: timeOf('since'),
    untilMs: timeOf('until'),
  };
}

export type LogQuery = ReturnType<typeof parseLogQuery>;

/** Clients expect a frame for each line. With `untilMs`, the chunk must have timestamps. */
export function framesOf(
  { stream, data }: LogChunk,
  { streams, timestamps, untilMs }: LogQuery,
): { frames: Buffer[]; isLast: boolean } {
  const frames: Buffer[] = [];
  for (let rest = Buffer.from(data.buffer, data.byteOffset, data.length); streams[stream] && rest.length > 0;) {
    let line = rest.subarray(0, rest.indexOf(NEWLINE) + 1 || rest.length);
    rest = rest.subarray(line.length);
    if (untilMs !== undefined) {
      const [time = ''] = /^\d{4}-\d\d-\d\dT\S{9,24} /.exec(line.toString('latin1', 0, 40)) ?? [];
      if (Date.parse(time.trim()) > untilMs) return { frames, isLast: true };
      if (!timestamps) line = line.subarray(time.length);
    }
    const frame = Buffer.concat([Buffer.of(STREAM_NUMBERS[stream], 0, 0, 0, 0, 0, 0, 0), line]);
    frame.writeUInt32BE(line.length, 4);
    frames.push(frame);
  }
  return { frames, isLast: false };
}
