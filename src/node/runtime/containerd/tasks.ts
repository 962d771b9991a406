/** Ends of containers' processes, as containerd wants them. */
import { METHODS } from './api.js';
import { unlessGone, type ContainerdClient } from './client.js';

const SIGKILL = 9;
/** How long a killed process may take to be gone, in milliseconds. */
export const KILL_MS = 30_000;

/** Ends a process, also one that waits for its start, and lets go of it; does nothing where there is none. */
export async function discardTask(client: Pick<ContainerdClient, 'call'>, containerId: string): Promise<void> {
  const end = client.call(METHODS.wait, { containerId }, { timeoutMs: KILL_MS }).catch(unlessGone);
  // The process may have exited, which some versions report as not found and others as a failure.
  await client.call(METHODS.kill, { containerId, signal: SIGKILL }).catch(() => undefined);
  await end;
  await releaseTask(client, containerId);
}

/**
 * Releases an exited process and its shim. If two callers do so at once, one gets a broken connection; on a retry,
 * containerd reports that there is no such task.
 */
export async function releaseTask(client: Pick<ContainerdClient, 'call'>, containerId: string): Promise<void> {
  const release = () => client.call(METHODS.deleteTask, { containerId }).catch(unlessGone);
  await release().catch(release);
}
