/**
 * Writes log lines to a file without waiting for its disk. Node.js writes to a redirected stderr synchronously, which
 * would stop heartbeats for as long as the disk stalls. Lines keep their order. If the disk stays behind, new lines are
 * dropped and counted.
 */
import { write, writeSync } from 'node:fs';

const MAX_WAITING_CHARACTERS = 2 ** 20;

export class FileSink {
  private waiting = '';
  private dropped = 0;
  private isWriting = false;

  constructor(
    private readonly descriptor: number,
    /** Returns the line that reports dropped lines. */
    private readonly lossLine: (count: number) => string,
  ) {}

  write(line: string): void {
    if (this.dropped > 0 || this.waiting.length > MAX_WAITING_CHARACTERS) this.dropped += 1;
    else this.waiting += line;
    if (!this.isWriting) this.writeNext();
  }

  /** Writes what is waiting, and blocks meanwhile. */
  flush(): void {
    try {
      writeSync(this.descriptor, this.take());
    } catch {
      // There is nowhere left to report it.
    }
  }

  private take(): string {
    const text = this.waiting + (this.dropped > 0 ? this.lossLine(this.dropped) : '');
    [this.waiting, this.dropped] = ['', 0];
    return text;
  }

  private writeNext(): void {
    const text = this.take();
    this.isWriting = text !== '';
    // A full disk costs these lines, and the next ones are tried again.
    if (this.isWriting) write(this.descriptor, text, () => this.writeNext());
  }
}
