/**
 * The process seam: programs of this machine (`ip`, `iptables-restore`) are run through an injected {@link Command}.
 */
import { spawn } from 'node:child_process';
import { systemClock, type Cancel } from '../../base/clock.js';
import { watchProgress } from '../../base/progress.js';
import { diskProgress } from './disk-progress.js';
import type { Program } from './programs.js';

export interface CommandResult {
  /** Exit code; -1 when a signal ended it. */
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

export interface CommandOptions {
  /** Written to standard input, which is then closed. */
  readonly input?: string;
  /** Lines of the output that begin with one of these are left out: for output that is too large to hold. */
  readonly omitLines?: readonly string[];
  /** The program is killed after this many milliseconds; 30,000 by default. */
  readonly timeoutMs?: number;
  /**
   * A path on the disk for which the program waits. `timeoutMs` then counts only while that disk makes no progress, so
   * a slow disk does not pass for a hung one.
   */
  readonly disk?: string;
  /** The program gets SIGTERM when this aborts. */
  readonly signal?: AbortSignal;
}

export interface Command {
  /** Runs a program without a shell. Resolves for every exit code; rejects when it cannot be started (`ENOENT`). */
  run(program: Program, args: readonly string[], options?: CommandOptions): Promise<CommandResult>;
}

/** Calls `onLate` when a program has used up the time that its options allow. */
export function limitProgram({ timeoutMs = 30_000, disk }: CommandOptions, onLate: () => void): Cancel {
  if (disk === undefined) return systemClock.timer(timeoutMs, onLate);
  return watchProgress(systemClock, { stallMs: timeoutMs, gauge: diskProgress(disk) }, onLate).end;
}

/** A program ended with a code other than 0. */
export class CommandError extends Error {
  readonly code = 'ERR_COMMAND_FAILED';

  constructor(
    program: string,
    args: readonly string[],
    readonly result: CommandResult,
  ) {
    super(`${[program, ...args].join(' ')} ended with ${result.code}: ${result.stderr.trim().slice(0, 500)}`);
  }
}

/** Runs and returns the standard output. Throws {@link CommandError} unless the program ended with 0. */
export async function runOrThrow(
  command: Command,
  program: Program,
  args: readonly string[],
  options: CommandOptions = {},
): Promise<string> {
  const result = await command.run(program, args, options);
  if (result.code !== 0) throw new CommandError(program, args, result);
  return result.stdout;
}

/** Applies {@link CommandOptions.omitLines}. */
export function withoutLines(text: string, prefixes: readonly string[] | undefined): string {
  if (!prefixes) return text;
  const isKept = (line: string) => !prefixes.some((prefix) => line.startsWith(prefix));
  const lines = text.split('\n');
  const last = lines.pop() ?? '';
  return [...lines.filter(isKept), isKept(last) ? last : ''].join('\n');
}

/**
 * Programs of this machine, each a child of this process; {@link launchedCommand} (launcher.ts) is cheaper from a large
 * one.
 */
export const systemCommand: Command = {
  run(program, args, options = {}) {
    return new Promise((resolve, reject) => {
      const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'pipe'] });
      const end = () => child.kill('SIGTERM');
      // As with the timeout of `spawn`, 0 means no limit.
      const cancel = options.timeoutMs === 0 ? () => undefined : limitProgram(options, end);
      child.once('exit', cancel).once('error', cancel);
      options.signal?.addEventListener('abort', end);
      child.on('exit', () => options.signal?.removeEventListener('abort', end));
      const out: Buffer[] = [];
      const err: Buffer[] = [];
      child.stdout.on('data', (chunk: Buffer) => out.push(chunk));
      child.stderr.on('data', (chunk: Buffer) => err.push(chunk));
      // A program that ends without reading its input (EPIPE) is judged by its exit code.
      child.stdin.on('error', () => undefined);
      child.on('error', reject);
      child.on('close', (code) =>
        resolve({
          code: code ?? -1,
          stdout: withoutLines(Buffer.concat(out).toString(), options.omitLines),
          stderr: Buffer.concat(err).toString(),
        }),
      );
      child.stdin.end(options.input ?? '');
    });
  },
};
