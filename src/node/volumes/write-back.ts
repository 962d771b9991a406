/** Files that a program wrote are in memory for half a minute, while their names may be on the disk at once. */
import { runOrThrow, type Command } from '../../platform/host/command.js';

/** Long enough to write a fifth of a large machine's memory to a slow disk. */
const TIMEOUT_MS = 30 * 60_000;

/** Resolves when all that was written to the file system of that path would outlast a power failure. */
export async function writeBack(command: Command, path: string): Promise<void> {
  await runOrThrow(command, 'sync', ['-f', path], { timeoutMs: TIMEOUT_MS });
}
