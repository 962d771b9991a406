/** Sending and deleting btrfs snapshots, wherever in the pool they are. */
import { spawn } from 'node:child_process';
import { dirname } from 'node:path';
import { PassThrough, type Readable } from 'node:stream';
import { runOrThrow, type Command } from '../../../host/command.js';

const OPTIONS = { timeoutMs: 60_000 };
const SWEEP_EVERY = 100;

/** The stream of a snapshot, or of its difference from `parent`. Ends with an error when btrfs does. */
export function sendSnapshot(path: string, parent: string | undefined, signal: AbortSignal): Readable {
  const child = spawn('btrfs', ['send', '-q', ...(parent ? ['-p', parent] : []), path], {
    stdio: ['ignore', 'pipe', 'pipe'],
    signal,
    killSignal: 'SIGKILL',
  });
  let said = '';
  child.stderr.on('data', (text: Buffer) => (said = (said + text.toString()).slice(-500)));
  // Node.js discards the output of a child that exits before anybody reads it. A later reader still sees an error.
  const content = new PassThrough().on('error', () => undefined).on('close', () => child.stdout.destroy());
  child.stdout.pipe(content, { end: false });
  child.on('error', (error) => content.destroy(error));
  child.on('close', (code) => {
    if (code === 0) content.end();
    else content.destroy(new Error(`btrfs send ended with ${code}: ${said.trim()}`));
  });
  return content;
}

export function snapshotRemover(command: Command): (path: string) => Promise<void> {
  let deleted = 0;
  return async (path) => {
    await runOrThrow(command, 'btrfs', ['subvolume', 'delete', path], OPTIONS);
    // Kernels before 6.11 keep the quota group of each, which makes every write slower in the end.
    if (++deleted % SWEEP_EVERY === 0) await command.run('btrfs', ['qgroup', 'clear-stale', dirname(path)], OPTIONS);
  };
}
