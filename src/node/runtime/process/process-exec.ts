/** A command beside a container's program, with its streams: what `exec` is without an engine. */
import { execFile, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import type { Readable } from 'node:stream';
import { promisify } from 'node:util';
import type { Clock } from '../../../base/clock.js';
import { pollUntil } from '../../../base/poll.js';
import { shellWords } from '../../../platform/host/shell-words.js';
import { killSession } from '../kill-session.js';
import { RuntimeError, type ExecOptions, type TakeOutput } from '../runtime.js';

/**
 * Node.js cannot make a terminal, so util-linux's `script` does. It runs its command with `$SHELL`, which the program
 * must find unchanged. Where it is missing, the program runs on pipes.
 */
const IN_TERMINAL = 'command -v script >/dev/null && SHELL=/bin/sh exec script -qefc "$0" /dev/null; exec "$@"';

function inTerminal(words: readonly string[], env: Record<string, string>): string[] {
  const shell = env['SHELL'] === undefined ? 'unset SHELL' : `SHELL=${shellWords([env['SHELL']])}`;
  return ['/bin/sh', '-c', IN_TERMINAL, `${shell}; exec ${shellWords(words)}`, ...words];
}

/**
 * Runs the program in a session of its own and resolves with its exit code: 127 where there is no such program, 137
 * when it was killed. Rejects with the signal's reason when that aborts, and with {@link RuntimeError}.
 */
export async function runBeside(
  words: readonly string[],
  { command, stdin, onStdout, onStderr, tty, resize, signal }: ExecOptions,
  { env, cwd, clock }: { readonly env: Record<string, string>; readonly cwd: string; readonly clock: Clock },
): Promise<number> {
  const [program = '', ...args] = tty ? inTerminal(words, env) : words;
  const place = { cwd, env: tty ? { TERM: 'xterm', ...env } : env };
  const child = spawn(program, args, { ...place, detached: true, stdio: ['pipe', 'pipe', 'pipe'] });
  // A terminal that is gone needs no size.
  if (tty && resize) applySizes(child, resize, clock).catch(() => undefined);
  const onAbort = () => child.pid !== undefined && killSession(child.pid);
  signal.addEventListener('abort', onAbort, { once: true });
  child.stdin.on('error', () => undefined);
  const outputs = [deliver(child.stdout, onStdout), deliver(child.stderr, tty ? onStdout : onStderr)];
  if (stdin) stdin.pipe(child.stdin);
  else child.stdin.end();
  try {
    const [code] = (await once(child, 'close')) as [number | null];
    await Promise.all(outputs);
    signal.throwIfAborted();
    return code ?? 137;
  } catch (error) {
    signal.throwIfAborted();
    const missing = error instanceof Error && 'code' in error && error.code === 'ENOENT';
    if (!missing) throw new RuntimeError('ERR_EXEC', `exec failed: ${String(error)}`, { cause: error });
    await onStderr(Buffer.from(`exec: "${command[0] ?? ''}": executable file not found in $PATH\n`));
    return 127;
  } finally {
    signal.removeEventListener('abort', onAbort);
  }
}

/** The terminal is the input of the child of `script`, which starts a moment after `script` itself. */
async function applySizes(
  script: ChildProcess,
  sizes: NonNullable<ExecOptions['resize']>,
  clock: Clock,
): Promise<void> {
  for await (const { columns, rows } of sizes) {
    await pollUntil(clock, 20, 2_000, async () => {
      const [pid] = (await readFile(`/proc/${script.pid}/task/${script.pid}/children`, 'utf8')).split(' ');
      return promisify(execFile)('stty', ['-F', `/proc/${pid}/fd/0`, 'rows', `${rows}`, 'cols', `${columns}`]).then(
        () => true,
        () => false,
      );
    });
  }
}

/** Gives a program's output on, no faster than it is taken. */
async function deliver(output: Readable, take: TakeOutput): Promise<void> {
  try {
    for await (const data of output) await take(data as Buffer);
  } catch {
    // The program was killed; its exit code shows the outcome.
  }
}
