/**
 * Ends the waits that nobody else could end. The kernel lets no process die while the daemon has its request. And the
 * agent, which alone can end a log, must not have its few threads wait for that log.
 */
import { existsSync, readFileSync } from 'node:fs';
import { STALL_MS } from './link.js';
import { errno } from './syscalls.js';

/** An agent that is free to act has ended a stalled log by then. */
export const AGENT_WAIT_MS = 2 * STALL_MS;
const SIGKILL_BIT = 1 << 8;

export interface Wait {
  readonly unique: bigint;
  /** The thread that waits, or 0 for the kernel. */
  readonly thread: number;
  readonly sinceMs: number;
}

function isKilled(thread: number): boolean {
  try {
    const [, pending = '0'] = /^SigPnd:\s+\w*(\w{3})$/m.exec(readFileSync(`/proc/${thread}/status`, 'latin1')) ?? [];
    return (Number.parseInt(pending, 16) & SIGKILL_BIT) !== 0;
  } catch {
    // error-exempt: a request of the kernel, or an asynchronous one, holds no thread.
    return false;
  }
}

/**
 * The error with which a wait must end now, or 0.
 * @param stuckAgent the agent's process, while the log does not advance or the volume is fenced.
 */
export function errorOf({ thread, sinceMs }: Wait, nowMs: number, stuckAgent: number | undefined): number {
  if (isKilled(thread)) return -errno.EINTR;
  const isOverdue = stuckAgent !== undefined && nowMs - sinceMs >= AGENT_WAIT_MS;
  return isOverdue && existsSync(`/proc/${stuckAgent}/task/${thread}`) ? -errno.EIO : 0;
}
