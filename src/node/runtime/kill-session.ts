/** Kills a process with its process group, of which it is the leader; does nothing when it is gone. */
export function killSession(pid: number): void {
  for (const target of [-pid, pid]) {
    try {
      process.kill(target, 'SIGKILL');
    } catch {
      // The process has just exited, or is not a group leader.
    }
  }
}
