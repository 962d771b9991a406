/**
 * The longest time for which a process's event loop served nobody: heartbeats wait for so long. Counted in CPU time of the loop's
 * thread where the kernel tells it, so that a busy machine does not count.
 */
import { openSync, readSync } from 'node:fs';

const EVERY_MS = 5;

/** Read into one place, so that looking makes no garbage. */
const text = Buffer.alloc(128);
let schedstat: number | undefined;

/** Milliseconds that this thread has worked, or that have gone by. */
function workedMs(): number {
  try {
    schedstat ??= openSync('/proc/thread-self/schedstat', 'r');
    const length = readSync(schedstat, text, 0, text.length, 0);
    return Number.parseInt(text.toString('latin1', 0, length), 10) / 1e6;
  } catch {
    return performance.now();
  }
}

export class LoopBlocks {
  private longest = 0;
  private last = workedMs();
  private readonly timer = setInterval(() => this.look(), EVERY_MS);

  /** The longest block since the last call, in milliseconds. */
  take(): number {
    this.look();
    const { longest } = this;
    this.longest = 0;
    return longest;
  }

  stop(): void {
    clearInterval(this.timer);
  }

  private look(): void {
    const now = workedMs();
    this.longest = Math.max(this.longest, now - this.last);
    this.last = now;
  }
}
