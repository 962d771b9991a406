import { readFile, writeFile } from 'node:fs/promises';

/**
 * Gives a daemon the priority of this process. It inherits the niceness, but has a session of its own, and where the
 * kernel shares the CPU among sessions first (sched(7)) its clients would wait for whatever else the machine does.
 */
export async function keepSessionPriority(pid: number): Promise<void> {
  try {
    const own = await readFile('/proc/self/autogroup', 'utf8');
    await writeFile(`/proc/${pid}/autogroup`, /nice (-?\d+)/.exec(own)?.[1] ?? '0');
  } catch {
    // The kernel does not do so, or the process has just ended.
  }
}
