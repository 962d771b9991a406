import { StringDecoder } from 'node:string_decoder';
import type { Clock } from '../../base/clock.js';

/** Every peer stores it, for each run that is kept. */
export const MAX_OUTPUT_CHARS = 16_384;
const MAX_LINE_CHARS = 2_000;

/** The last lines of a command's output, each after its time. */
export class OutputTail {
  private text = '';
  private readonly ends: (() => void)[] = [];

  constructor(private readonly clock: Pick<Clock, 'nowMs'>) {}

  /** Returns the sink of one stream. */
  stream(): (bytes: Buffer) => void {
    const decoder = new StringDecoder();
    let rest = '';
    this.ends.push(() => rest !== '' && this.add([rest]));
    return (bytes) => {
      const lines = (rest + decoder.write(bytes)).split('\n');
      rest = lines.pop()?.slice(0, MAX_LINE_CHARS) ?? '';
      this.add(lines);
    };
  }

  end(): string {
    for (const end of this.ends.splice(0)) end();
    return this.text.toWellFormed();
  }

  private add(lines: readonly string[]): void {
    const time = new Date(this.clock.nowMs()).toISOString().replace('Z', '000000Z');
    const added = lines
      .slice(-MAX_OUTPUT_CHARS / time.length)
      .map((line) => `${time} ${line.slice(0, MAX_LINE_CHARS)}\n`);
    const text = this.text + added.join('');
    this.text =
      text.length > MAX_OUTPUT_CHARS ? text.slice(text.indexOf('\n', text.length - MAX_OUTPUT_CHARS) + 1) : text;
  }
}
