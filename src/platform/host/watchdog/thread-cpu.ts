/** CPU time of one thread of this process, which any other thread can read. */
import { closeSync, openSync, readlinkSync, readSync } from 'node:fs';

/** USER_HZ is 100 on every architecture that Node.js supports. */
const MS_PER_TICK = 10;

/** The calling thread's directory below /proc; undefined where there is no /proc. */
export function ownThreadPath(): string | undefined {
  try {
    return `/proc/${readlinkSync('/proc/thread-self')}`;
  } catch {
    return undefined;
  }
}

/** Keeps the file open, because the watchdog reads it ten times a second for the life of the agent. */
export class ThreadCpu {
  private readonly text = Buffer.alloc(512);
  private file: number | undefined;

  constructor(private readonly path: string | undefined) {}

  /** User CPU time in milliseconds; 0 if it is unknown, so that nothing is blamed for it. */
  userMs(): number {
    if (this.path === undefined) return 0;
    try {
      this.file ??= openSync(`${this.path}/stat`, 'r');
      const stat = this.text.toString('latin1', 0, readSync(this.file, this.text, 0, this.text.length, 0));
      // proc(5): utime is field 14. The thread's name, field 2, may hold spaces.
      return Number(stat.slice(stat.lastIndexOf(')') + 2).split(' ', 12)[11]) * MS_PER_TICK;
    } catch {
      return 0;
    }
  }

  close(): void {
    if (this.file !== undefined) closeSync(this.file);
    this.file = undefined;
  }
}
