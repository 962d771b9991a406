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
const SIGSTOP_BIT = 0x40000n;
const pendingIn = (status: string) => BigInt(`0x${/^ShdPnd:\t(\w+)/m.exec(status)?.[1] ?? 0}`);

/** False for a process that is frozen, killed or gone. A frozen one is thawed after its SIGKILL, hence this order. */
export function canRun(pid: number): boolean {
  if (isFrozen(pid)) return false;
  const pending = /^ShdPnd:\t(\w+)/m.exec(read(`/proc/${pid}/status`))?.[1];
  return pending !== undefined && (BigInt(`0x${pending}`) & SIGKILL_BIT) === 0n && read(`/proc/${pid}/cmdline`) !== '';
}

/**
 * Whether the process sleeps in the kernel, and its cgroup is being frozen. It cannot return to its program then. A cgroup stays in
 * that state while one of its processes waits for a journal.
 */
export function isFreezing(pid: number): boolean {
  const groups = read(`/proc/${pid}/cgroup`);
  const [v1, v2] = [/:freezer:(.*)/.exec(groups)?.[1], /^0::(.*)/m.exec(groups)?.[1]];
  const isAsked =
    read(`/sys/fs/cgroup/freezer${v1}/freezer.state`).startsWith('FREEZING') ||
    ['', '/unified'].some((root) => read(`/sys/fs/cgroup${root}${v2}/cgroup.freeze`).startsWith('1'));
  return isAsked && /^State:\t[DS]/m.test(read(`/proc/${pid}/status`));
}

/** Whether the kernel has frozen the process with its cgroup, or stopped it. */
export function isFrozen(pid: number | undefined): boolean {
  const status = read(`/proc/${pid}/status`);
  const groups = read(`/proc/${pid}/cgroup`);
  const [v1, v2] = [/:freezer:(.*)/.exec(groups)?.[1], /^0::(.*)/m.exec(groups)?.[1]];
  return (
    status.includes('State:\tT') ||
    // A parent waits in vfork(2) for its stopped child, and stops before it returns from there.
    (status.includes('State:\tD') && (pendingIn(status) & SIGSTOP_BIT) !== 0n) ||
    read(`/sys/fs/cgroup/freezer${v1}/freezer.state`).startsWith('FROZEN') ||
    ['', '/unified'].some((root) => read(`/sys/fs/cgroup${root}${v2}/cgroup.events`).includes('frozen 1'))
  );
}
