/** Files that a program wrote are in memory for half a minute, while their names may be on the disk at once. */
import { runOrThrow, type Command } from '../platform/host/command.js';

/** Long, because some file systems show no progress. */
const STALL_MS = 30 * 60_000;

/** Resolves when all that was written to the file system of that path would outlast a power failure. */
export async function writeBack(command: Command, path: string): Promise<void> {
  await runOrThrow(command, 'sync', ['-f', path], { timeoutMs: STALL_MS, disk: path });
}
