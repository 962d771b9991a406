/**
 * One boot of one machine. Its id survives a restart of the agent, and differs after a reboot and in a clone that was
 * booted from a copy of the disk. A machine that is a container shares its kernel with others, so its first process
 * counts too.
 */
import { createHash } from 'node:crypto';
import { readFileSync, readlinkSync } from 'node:fs';
import { uptime } from 'node:os';

export interface MachineInstance {
  readonly id: string;
  /** Never more than the time since this boot began. */
  uptimeMs(): number;
}

/** `USER_HZ` is 100 on every architecture that Node.js runs on. */
const TICK_MS = 10;
/** The position of `starttime` in proc_pid_stat(5), counted from the field after the command's name. */
const START_FIELD = 19;

/** With `hidepid`, only root may inspect other processes. */
function ifReadable(read: () => string): string {
  try {
    return read();
  } catch (error) {
    if (['ENOENT', 'EACCES', 'EPERM'].includes((error as NodeJS.ErrnoException).code ?? '')) return '';
    throw error;
  }
}

export function readMachineInstance(): MachineInstance {
  const boot = ifReadable(() => readFileSync('/proc/sys/kernel/random/boot_id', 'utf8'));
  const init = ifReadable(() => readFileSync('/proc/1/stat', 'utf8'));
  const startTicks = Number(init.slice(init.lastIndexOf(')') + 2).split(' ')[START_FIELD] ?? 0);
  const network = ifReadable(() => readlinkSync('/proc/self/ns/net'));
  return {
    id: createHash('sha256').update(`${boot} ${startTicks} ${network}`).digest('hex').slice(0, 16),
    uptimeMs: () => Math.max(0, uptime() * 1000 - startTicks * TICK_MS),
  };
}
