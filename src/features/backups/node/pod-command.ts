/** Runs a command in a container before a backup. */
import { BackupError } from '../../../api/backups/resources.js';
import { execInPod, type ExecDeps, type PodCommand } from '../../../cluster/network/pod-exec.js';

export type { PodCommand };

const KEPT_LENGTH = 200;

/** Throws unless it ends with 0. */
export async function runInPod(deps: ExecDeps, command: PodCommand, signal: AbortSignal): Promise<void> {
  let kept = '';
  const stderr = (bytes: Buffer) => void (kept = (kept + bytes.toString()).slice(-KEPT_LENGTH));
  const why = await execInPod(deps, command, { stderr }, signal);
  if (why !== undefined) throw new BackupError([why.slice(0, KEPT_LENGTH), kept.trim()].filter(Boolean).join(': '));
}
