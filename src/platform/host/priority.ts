/** A loaded machine must not be taken for a dead one: the agent gets the CPU before what it runs. */
import { readdirSync, writeFileSync } from 'node:fs';
import { setPriority } from 'node:os';

/**
 * Raises the priority of all threads that are there; later ones inherit it. To be called before anything that takes
 * time. Processes of the `process` runtime would inherit it too, so callers skip it there. Returns what kept it from
 * doing so.
 */
export function raisePriority(niceness: number): unknown {
  try {
    for (const thread of readdirSync('/proc/self/task')) setPriority(Number(thread), niceness);
  } catch (error) {
    return error;
  }
  try {
    // Where the kernel shares the CPU among sessions first, niceness only counts within one (sched(7)).
    writeFileSync('/proc/self/autogroup', String(niceness));
  } catch {
    // This kernel does not group by session.
  }
  return undefined;
}
