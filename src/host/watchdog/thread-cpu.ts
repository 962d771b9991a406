/** CPU time of one thread of this process, which any other thread can read. */
import { readFileSync, readlinkSync } from 'node:fs';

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

/** User CPU time in milliseconds; 0 if it is unknown, so that nothing is blamed for it. */
export function threadCpuMs(path: string | undefined): number {
  if (path === undefined) return 0;
  try {
    const stat = readFileSync(`${path}/stat`, 'latin1');
    // proc(5): utime is field 14. The thread's name, field 2, may hold spaces.
    return Number(stat.slice(stat.lastIndexOf(')') + 2).split(' ')[11]) * MS_PER_TICK;
  } catch {
    return 0;
  }
}
