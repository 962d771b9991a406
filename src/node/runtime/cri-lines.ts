/**
 * Container log lines in the CRI format that collectors expect (`TIME STREAM F text`, or `P` if the line continues in
 * the next one), and in Docker's format.
 */
export interface LogLine {
  /** RFC 3339 with up to nine digits; times of one container can be compared as text once they are {@link sortable}. */
  readonly time: string;
  readonly stream: string;
  /** The line continues in the next one. */
  readonly partial: boolean;
  /** The text without the line ending. */
  readonly text: string;
}

/** Undefined for what Docker did not write whole. */
function fromDocker(json: string): LogLine | undefined {
  try {
    const { log, stream, time } = JSON.parse(json) as { log?: unknown; stream?: unknown; time?: unknown };
    if (typeof log !== 'string' || typeof time !== 'string') return undefined;
    const partial = !log.endsWith('\n');
    return { time, stream: stream === 'stderr' ? 'stderr' : 'stdout', partial, text: partial ? log : log.slice(0, -1) };
  } catch {
    return undefined;
  }
}

/** A line of an engine's file, whichever of the two it is. */
export const parseLine = (line: string): LogLine | undefined =>
  line.startsWith('{') ? fromDocker(line) : fromCri(line);

export const toCri = ({ time, stream, partial, text }: LogLine): string =>
  `${time} ${stream} ${partial ? 'P' : 'F'} ${text}\n`;

const CRI = /^(\S+) (stdout|stderr) ([FP])(?::\S*)? (.*)$/s;

export function fromCri(line: string): LogLine | undefined {
  const [, time, stream, tag, text] = CRI.exec(line) ?? [];
  if (time === undefined || stream === undefined || text === undefined) return undefined;
  return { time: time.endsWith('Z') ? time : inUtc(time), stream, partial: tag === 'P', text };
}

/** CRI runtimes write the machine's local time with its offset. */
function inUtc(time: string): string {
  const [, seconds, fraction = '', offset] = /^([^.]{19})(\.\d+)?([+-]\d\d:\d\d)$/.exec(time) ?? [];
  const ms = Date.parse(`${seconds}${offset}`);
  return Number.isNaN(ms) ? time : `${new Date(ms).toISOString().slice(0, 19)}${fraction}Z`;
}

/** Characters of a line that was written in parts; what is longer stays in parts. */
const MAX_LINE = 1024 * 1024;

/**
 * Puts together what one container wrote in parts: gives the text of a line that is whole, by the time of its last
 * part.
 */
export function lineJoiner(): (line: LogLine) => string | undefined {
  let begun = '';
  return ({ text, partial }) => {
    const all = begun + text;
    begun = partial && all.length < MAX_LINE ? all : '';
    return begun === '' ? all : undefined;
  };
}

/** The time with all nine digits, so that text order is that of time. Docker leaves zeros at the end away. */
export function sortable(time: string): string {
  const [, seconds = time, digits = ''] = /^([^.Z]*)(?:\.(\d+))?Z$/.exec(time) ?? [];
  return `${seconds}.${digits.padEnd(9, '0')}Z`;
}
