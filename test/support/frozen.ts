import { readFileSync } from 'node:fs';

function read(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    // The process has gone, or the kernel has no such freezer.
    return '';
  }
}

const SIGKILL_BIT = 0x100n;

/** False for a process that is frozen, killed or gone. A frozen one is thawed after its SIGKILL, hence this order. */
export function canRun(pid: number): boolean {
  if (isFrozen(pid)) return false;
  const pending = /^ShdPnd:\t(\w+)/m.exec(read(`/proc/${pid}/status`))?.[1];
  return pending !== undefined && (BigInt(`0x${pending}`) & SIGKILL_BIT) === 0n && read(`/proc/${pid}/cmdline`) !== '';
}

/** Whether the kernel has frozen the process with its cgroup, or stopped it. */
export function isFrozen(pid: number | undefined): boolean {
  const groups = read(`/proc/${pid}/cgroup`);
  const [v1, v2] = [/:freezer:(.*)/.exec(groups)?.[1], /^0::(.*)/m.exec(groups)?.[1]];
  return (
    read(`/proc/${pid}/status`).includes('State:\tT') ||
    read(`/sys/fs/cgroup/freezer${v1}/freezer.state`).startsWith('FROZEN') ||
    ['', '/unified'].some((root) => read(`/sys/fs/cgroup${root}${v2}/cgroup.events`).includes('frozen 1'))
  );
}
