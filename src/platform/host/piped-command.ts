/**
 * Runs a program through the launcher with what a plain {@link Command} lacks: streamed input and output, and secrets.
 * Those travel as environment and as files in a private working directory, never as arguments. See
 * native/shell/piped.sh.
 */
import { spawn } from 'node:child_process';
import { createWriteStream } from 'node:fs';
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { PassThrough, Readable, type Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { runOrThrow, type Command, type CommandResult } from './command.js';
import { nativeScript } from './native.js';
import type { Program } from './programs.js';

export type Bytes = AsyncIterable<Uint8Array>;
export type FileContent = string | Iterable<string> | Bytes;

export interface PipedDeps {
  readonly command: Command;
  /** Where working directories are made. */
  readonly scratch: string;
}

export interface PipedOptions {
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  readonly env?: Readonly<Record<string, string>>;
  /** Files in the working directory, by name. */
  readonly files?: Readonly<Record<string, FileContent>>;
  /** If this fails, the program is interrupted: it never sees the end of a part of its input. */
  readonly input?: Bytes;
  /** Must read to the end. The content fails if the program does. */
  readonly output?: (content: Bytes) => Promise<void>;
}

/** Exit codes that are not the program's own. */
export const TIMED_OUT = 124;
export const NOT_INSTALLED = 127;

/** The launcher kills only if the script's own deadline has failed. */
const GRACE_MS = 30_000;

/** Resolves for every exit code. Rejects with what `input` or `output` threw, or with the signal's reason. */
export async function runPiped(
  deps: PipedDeps,
  program: Program,
  args: readonly string[],
  options: PipedOptions,
): Promise<CommandResult> {
  options.signal.throwIfAborted();
  await mkdir(deps.scratch, { recursive: true, mode: 0o700 });
  const directory = await mkdtemp(resolve(deps.scratch, 'skein-piped-'));
  try {
    for (const [name, content] of Object.entries(options.files ?? {}))
      await pipeline(Readable.from(content), createWriteStream(join(directory, name), { mode: 0o600 }));
    const pipes = [...(options.input ? ['.in'] : []), ...(options.output ? ['.out'] : [])];
    if (pipes.length > 0)
      await runOrThrow(
        deps.command,
        'mkfifo',
        pipes.map((name) => join(directory, name)),
      );
    return await runIn(deps, directory, [program, ...args], options);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

async function runIn(
  { command }: PipedDeps,
  directory: string,
  words: readonly string[],
  { timeoutMs, signal, env = {}, input, output }: PipedOptions,
): Promise<CommandResult> {
  const environment = environmentText(env);
  const failed = new AbortController();
  const seconds = String(Math.ceil(timeoutMs / 1000));
  const running = command.run('sh', ['-c', nativeScript('shell/piped.sh'), 'sh', directory, seconds, ...words], {
    input: environment,
    timeoutMs: timeoutMs + GRACE_MS,
    signal: AbortSignal.any([signal, failed.signal]),
  });
  let hasEnded = false;
  const fail = (error: unknown) => (hasEnded ? undefined : failed.abort(error));
  const writer = input && relay('exec cat >"$0"', join(directory, '.in'), fail);
  const reader = output && relay('exec cat "$0"', join(directory, '.out'), fail);
  async function* whole(content: Bytes): Bytes {
    yield* content;
    if ((await running).code !== 0) throw new Error(`${words[0]} failed`);
  }
  if (writer) feed(input, writer.input).catch(fail);
  const reading = reader && output(whole(reader.output));
  reading?.catch(fail);
  try {
    const result = await running;
    hasEnded = true;
    signal.throwIfAborted();
    failed.signal.throwIfAborted();
    if (result.code === 0) await reading;
    return result;
  } finally {
    hasEnded = true;
    await Promise.all([writer?.end(), reader?.end(), reading?.catch(() => undefined)]);
  }
}

function environmentText(env: Readonly<Record<string, string>>): string {
  const lines = Object.entries(env).map(([name, value]) => {
    if (/[\n\0]/.test(value)) throw new Error(`the value of ${name} has more than one line`);
    return `${name}=${value}\n`;
  });
  return lines.join('');
}

/**
 * A `cat` at one end of a named pipe. Node would block a thread on the pipe itself, and a worker thread that hands a
 * descriptor to a socket closes that number once more when it exits.
 */
function relay(script: string, pipe: string, onError: (error: Error) => void) {
  const child = spawn('sh', ['-c', script, pipe], { stdio: ['pipe', 'pipe', 'ignore'] });
  const exited = new Promise((resolve) => child.on('error', onError).once('error', resolve).once('exit', resolve));
  // The output is piped immediately: Node discards unread output when a child exits.
  const output = child.stdout.pipe(new PassThrough());
  return {
    input: child.stdin.on('error', () => undefined),
    output,
    async end(): Promise<void> {
      child.kill('SIGKILL');
      for (const stream of [child.stdin, child.stdout, output]) stream.destroy();
      await exited;
    },
  };
}

/** A program that stops reading is judged by its exit code, so only a failure of `input` rejects. */
async function feed(input: Bytes, pipe: Writable): Promise<void> {
  for await (const chunk of input) {
    if (await new Promise((written) => pipe.write(chunk, written))) break;
  }
  pipe.end();
}
