/** Runs commands in containers, and handles the input and output of a running program. */
import { randomUUID } from 'node:crypto';
import { mkdir, rm } from 'node:fs/promises';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { finished } from 'node:stream/promises';
import { waitAtMost } from '../../../base/at-most.js';
import type { Clock } from '../../../base/clock.js';
import { killSession } from '../kill-session.js';
import { OutputQueue } from '../output-queue.js';
import { RuntimeError, type ExecOptions, type TakeOutput } from '../runtime.js';
import { jsonAny, METHODS, type Any, type FileSystemMount } from './api.js';
import { unlessGone, type ContainerdClient } from './client.js';
import { mayWriteLog, type TrackedContainer } from './containers.js';
import { FifoReader, makeFifos, openFifoWriter } from './fifos.js';
import { rlimitValue } from './specification.js';
import { followOutput } from './logs.js';
import { SNAPSHOTTER } from './unpacking.js';
import { findUser } from './users.js';

const PROCESS_TYPE = 'types.containerd.io/opencontainers/runtime-spec/1/Process';
/** How long to wait for output that a command's leftover processes hold open, in milliseconds. */
const LINGER_MS = 2_000;
const LINGER_STEP_MS = 100;

interface Process {
  readonly args: readonly string[];
  readonly env: readonly string[];
}

export class Commands {
  constructor(
    private readonly client: ContainerdClient,
    private readonly clock: Clock,
    private readonly folderOf: (id: string) => string,
  ) {}

  /** Runs a command and resolves with its exit code. An abort closes the streams; the process stays by default. */
  async exec(known: TrackedContainer, options: ExecOptions): Promise<number> {
    const { command, tty, stdin, signal } = options;
    const containerId = known.id;
    const process = await this.processOf(containerId);
    const other = options.user === undefined ? {} : { user: await this.userOf(known, options.user) };
    const execId = randomUUID();
    const folder = join(this.folderOf(containerId), execId);
    const [input, output, errors] = ['stdin', 'stdout', 'stderr'].map((name) => join(folder, name)) as [
      string,
      string,
      string,
    ];
    await mkdir(folder, { mode: 0o700 });
    const outputs = tty ? [output] : [output, errors];
    await makeFifos([...outputs, ...(stdin ? [input] : [])]);
    const readers = await Promise.all(outputs.map((path) => FifoReader.open(path)));
    const state = { begun: false };
    options.observe?.(() => Promise.resolve(state.begun));
    const takes = [options.onStdout, options.onStderr];
    const queue = new OutputQueue(signal);
    const read = readers.map((reader, at) => take(reader.socket, takes[at] ?? options.onStdout, queue));
    const request = { containerId, execId };
    let pid = 0;
    let ended: Promise<{ exitStatus: number }> | undefined;
    try {
      const env = tty ? [...process.env.filter((text) => !text.startsWith('TERM=')), 'TERM=xterm'] : process.env;
      await this.client.call(
        METHODS.exec,
        {
          ...request,
          ...(stdin ? { stdin: input } : {}),
          stdout: output,
          ...(tty ? {} : { stderr: errors }),
          terminal: tty,
          spec: jsonAny(PROCESS_TYPE, { ...process, ...other, env, args: command, terminal: tty }),
        },
        { code: 'ERR_EXEC' },
      );
      ended = this.client.call<{ exitStatus: number }>(METHODS.wait, request, { timeoutMs: 0 });
      ended.catch(() => undefined);
      ({ pid } = await this.client.call<{ pid: number }>(METHODS.start, request, { code: 'ERR_EXEC' }));
      state.begun = true;
      for (const reader of readers) reader.begin();
      const fed = stdin ? this.feed(input, stdin, signal) : undefined;
      if (fed) void Promise.allSettled([fed]).then(() => this.closeInput(request));
      if (tty && options.resize) void this.resize(options.resize, request);
      const { exitStatus } = await abortable(ended, signal, fed);
      queue.setReadAhead(true);
      await this.linger(Promise.all(read));
      for (const reader of readers) reader.destroy();
      await queue.flush();
      return exitStatus;
    } catch (error) {
      const code = failureCode(error);
      if (code === undefined || state.begun) throw error;
      await options.onStderr(Buffer.from(`${(error as Error).message}\n`));
      return code;
    } finally {
      if (signal.aborted && options.killOnAbort && pid > 0) killSession(pid);
      // A process that is still running continues, and its output is discarded.
      const over = (ended ?? Promise.resolve()).catch(() => undefined);
      void over.then(async () => {
        for (const reader of readers) reader.destroy();
        await this.client.call(METHODS.deleteProcess, request).catch(() => undefined);
        await rm(folder, { recursive: true, force: true });
      });
    }
  }

  async attach(known: TrackedContainer, options: Omit<ExecOptions, 'command'>): Promise<void> {
    const { stdin, signal } = options;
    const { id: containerId, facts } = known;
    const folder = this.folderOf(containerId);
    if (options.tty && options.resize) void this.resize(options.resize, { containerId });
    const failed = new AbortController();
    // Input is passed only once the output is followed: the reply to the first line may come immediately.
    const passInput = () => {
      if (!stdin || !facts.container?.stdin) return;
      const fed = this.feed(join(folder, 'stdin'), stdin, signal).catch((error: unknown) => failed.abort(error));
      // With `stdinOnce`, only the first client that attaches can send input.
      if (facts.container.stdinOnce) void fed.then(() => this.closeInput({ containerId }));
    };
    const output = followOutput(
      this.clock,
      folder,
      () => mayWriteLog(known),
      AbortSignal.any([signal, failed.signal]),
      passInput,
    );
    for await (const { stream, data } of output) {
      await (stream === 'stderr' ? options.onStderr(data) : options.onStdout(data));
    }
    failed.signal.throwIfAborted();
  }

  /** A program's settings, without its arguments. */
  /** Names are looked up in the image alone, because the container could swap its own files for links meanwhile. */
  private async userOf({ snapshot: key }: TrackedContainer, wanted: string) {
    const { mounts } = await this.client.call<{ mounts: FileSystemMount[] }>(METHODS.snapshotMounts, {
      snapshotter: SNAPSHOTTER,
      key,
    });
    const image = mounts
      .filter(({ type }) => type === 'overlay')
      .map((one) => ({ ...one, options: one.options.filter((option) => option.startsWith('lowerdir=')) }));
    return findUser(image, wanted, []);
  }

  private async processOf(id: string): Promise<Process> {
    const { container } = await this.client.call<{ container: { spec: Any } }>(METHODS.getContainer, { id });
    const exact = (key: string, value: unknown) =>
      (key === 'soft' || key === 'hard') && typeof value === 'number' ? rlimitValue(value) : value;
    return (JSON.parse(Buffer.from(container.spec.value).toString(), exact) as { process: Process }).process;
  }

  /** Passes input on until it ends. Rejects if the pipe cannot be opened. */
  private async feed(path: string, input: NonNullable<ExecOptions['stdin']>, signal: AbortSignal): Promise<void> {
    const writer = await openFifoWriter(this.clock, path, signal);
    if (!writer) return;
    try {
      await finished(input.pipe(writer), { readable: false, signal });
    } catch {
      // The program reads no more, or the client is gone.
    } finally {
      writer.destroy();
    }
  }

  /** Waits in short steps, so that a pause of the agent does not use up the time in which it should read. */
  private async linger(read: Promise<unknown>): Promise<void> {
    const isRead = read.then(() => true);
    for (let waitedMs = 0; waitedMs < LINGER_MS; waitedMs += LINGER_STEP_MS)
      if (await waitAtMost(this.clock, LINGER_STEP_MS, isRead)) return;
  }

  private async closeInput(request: { readonly containerId: string; readonly execId?: string }): Promise<void> {
    await this.client.call(METHODS.closeIo, { ...request, stdin: true }).catch(() => undefined);
  }

  private async resize(
    sizes: NonNullable<ExecOptions['resize']>,
    request: { readonly containerId: string; readonly execId?: string },
  ): Promise<void> {
    for await (const { columns, rows } of sizes) {
      await this.client
        .call(METHODS.resize, { ...request, width: columns, height: rows })
        .catch(unlessGone)
        .catch(() => undefined);
    }
  }
}

async function take(socket: Socket, give: TakeOutput, queue: OutputQueue): Promise<void> {
  try {
    for await (const data of socket) await queue.put(give, data as Buffer);
  } catch {
    // The socket was closed, or the reader failed, which the queue reports.
  }
}

/** Also rejects if `input` does, because a command that did not get its input may still exit with 0. */
function abortable<T>(work: Promise<T>, signal: AbortSignal, input: Promise<void> | undefined): Promise<T> {
  return new Promise((resolve, reject) => {
    input?.catch(reject);
    const abort = () => reject(signal.reason as Error);
    if (signal.aborted) abort();
    signal.addEventListener('abort', abort, { once: true });
    work.then(resolve, reject).finally(() => signal.removeEventListener('abort', abort));
  });
}

/** Shells' codes for programs that are not there and that may not run; undefined for other failures. */
export function failureCode(error: unknown): number | undefined {
  if (!(error instanceof RuntimeError)) return undefined;
  if (/no such file or directory|executable file not found/i.test(error.message)) return 127;
  return /permission denied|exec format error|is a directory/i.test(error.message) ? 126 : undefined;
}
