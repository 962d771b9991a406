/** Sending, receiving and deleting btrfs snapshots, wherever in the pool they are. */
import { spawn } from 'node:child_process';
import { dirname } from 'node:path';
import { PassThrough, type Readable, type Transform } from 'node:stream';
import { runOrThrow, type Command } from '../../../host/command.js';
import { feed } from '../feed.js';

const OPTIONS = { timeoutMs: 60_000 };
const SWEEP_EVERY = 100;

/** The stream of a snapshot, or of its difference from `parent`. Ends with an error when btrfs does. `onExit` is called once btrfs is gone. */
export function sendSnapshot(
  path: string,
  parent: string | undefined,
  signal: AbortSignal,
  onExit?: () => void,
): Readable {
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
    onExit?.();
  });
  return content;
}

/** Runs a `btrfs receive` on what comes out of the last stage. When a stage fails or `signal` aborts, it is killed. The stages are destroyed in the end. */
export async function receiveThrough(
  content: Readable,
  stages: readonly Transform[],
  [program, ...args]: readonly [string, ...string[]],
  signal?: AbortSignal,
): Promise<void> {
  const child = spawn(program, args, { stdio: ['pipe', 'ignore', 'pipe'] });
  signal?.addEventListener('abort', () => child.kill('SIGKILL'));
  let said = '';
  child.stderr.on('data', (text: Buffer) => (said = (said + text.toString()).slice(-500)));
  const ended = new Promise<number | null>((resolve, reject) => child.on('error', reject).on('close', resolve));
  try {
    await Promise.all([content, ...stages].map((from, at) => feed(from, stages[at] ?? child.stdin, ended)));
    await ended;
  } catch (error) {
    child.kill('SIGKILL');
    await ended.catch(() => undefined);
    if (said === '') throw error;
  } finally {
    for (const stage of stages) stage.destroy();
  }
  const code = await ended;
  if (code === null) signal?.throwIfAborted();
  if (code !== 0) throw new Error(`btrfs receive ended with ${code}: ${said.trim()}`);
}

export function snapshotRemover(command: Command): (path: string) => Promise<void> {
  let deleted = 0;
  return async (path) => {
    await runOrThrow(command, 'btrfs', ['subvolume', 'delete', path], OPTIONS);
    // Kernels before 6.11 keep the quota group of each, which makes every write slower in the end.
    if (++deleted % SWEEP_EVERY === 0) await command.run('btrfs', ['qgroup', 'clear-stale', dirname(path)], OPTIONS);
  };
}
