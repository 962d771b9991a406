/**
 * Docker's multiplexed stream (an 8-byte head with stream number and length before each piece) and what is built on it:
 * logs, exec and attach.
 */
import { once } from 'node:events';
import type { Duplex, Readable } from 'node:stream';
import type Docker from 'dockerode';
import { backoffMs } from '../../../base/backoff.js';
import type { Clock } from '../../../base/clock.js';
import type { ExecOptions, LogChunk, LogOptions, TakeOutput } from '../runtime.js';
import { RuntimeError } from '../runtime.js';
import { killSession } from '../kill-session.js';
import { OutputQueue } from '../output-queue.js';
import type { DockerEngine } from './engine.js';
import { LossWatch } from './loss-watch.js';

/** A piece longer than this means that the stream is out of step; Docker's own are at most 16 KiB plus a time. */
const MAX_PIECE_BYTES = 16 << 20;
const HEAD_BYTES = 8;

/** Splits a multiplexed stream. Reads no faster than the consumer. */
export async function* demultiplex(stream: Readable): AsyncGenerator<LogChunk> {
  let buffer: Buffer = Buffer.alloc(0);
  for await (const chunk of stream) {
    buffer = buffer.length === 0 ? (chunk as Buffer) : Buffer.concat([buffer, chunk as Buffer]);
    while (buffer.length >= HEAD_BYTES) {
      const length = buffer.readUInt32BE(4);
      if (length > MAX_PIECE_BYTES) throw new RuntimeError('ERR_RUNTIME', 'docker sent a malformed stream');
      if (buffer.length < HEAD_BYTES + length) break;
      const data = buffer.subarray(HEAD_BYTES, HEAD_BYTES + length);
      yield { stream: buffer[0] === 2 ? 'stderr' : 'stdout', data };
      buffer = buffer.subarray(HEAD_BYTES + length);
    }
  }
}

async function* plain(stream: Readable): AsyncGenerator<LogChunk> {
  for await (const chunk of stream) yield { stream: 'stdout', data: chunk as Buffer };
}

/** A container's log; ends without an error when the signal aborts. */
export async function* readLogs(
  engine: DockerEngine,
  id: string,
  tty: boolean,
  options: LogOptions,
): AsyncGenerator<LogChunk> {
  const query: Record<string, string | number | boolean> = {
    stdout: true,
    stderr: true,
    follow: options.follow,
    timestamps: options.timestamps,
    tail: options.tailLines === undefined ? 'all' : options.tailLines,
  };
  if (options.sinceMs !== undefined) query['since'] = (options.sinceMs / 1000).toFixed(3);
  let stream: Readable | undefined;
  try {
    // This avoids `logs`, which without `follow` reads the whole log into memory.
    const request = { method: 'GET', path: `/containers/${id}/logs`, query, answer: 'stream' } as const;
    stream = await engine.dial<Readable>(request, { signal: options.signal });
    yield* tty ? plain(stream) : demultiplex(stream);
  } catch (error) {
    if (!options.signal.aborted) throw error;
  } finally {
    stream?.destroy();
  }
}

/** How many times the engine is polled for a pending exit code, and the interval in milliseconds. */
const EXIT_CODE_TRIES = 50;
const EXIT_CODE_PAUSE_MS = 20;
/** How long to wait for an abandoned command to start, so that it can be killed, in milliseconds. */
const LATE_START_MS = 5 * 60_000;
const KILLED = 137;

/**
 * Runs a command in a container and resolves with its exit code. An abort closes the streams; the process stays by
 * default.
 */
export async function runExec(engine: DockerEngine, clock: Clock, id: string, options: ExecOptions): Promise<number> {
  const made: { id?: string } = {};
  options.observe?.(async () => made.id !== undefined && hasBegun(await stateOf(engine, made.id)));
  const settings = {
    AttachStdin: options.stdin !== undefined,
    AttachStdout: true,
    AttachStderr: true,
    Tty: options.tty,
    Cmd: [...options.command],
    ...(options.user !== undefined && { User: options.user }),
  };
  const created = await engine.call(
    (docker, cancellable) => docker.getContainer(id).exec({ ...settings, ...cancellable }),
    {
      signal: options.signal,
      code: 'ERR_EXEC',
    },
  );
  made.id = created.id;
  const isForgotten = async () => (await isUnknown(engine, created.id)) && isStopped(engine, id);
  try {
    const start = { Detach: false, Tty: options.tty, hijack: true, stdin: true };
    const connection = await engine.call((_, cancellable) => created.start({ ...start, ...cancellable }), {
      code: 'ERR_EXEC',
    });
    const hasExited = async () => !(await stateOf(engine, created.id)).Running;
    await relay(engine, clock, connection, { terminal: () => created, hasExited, isForgotten }, options);
  } finally {
    if (options.signal.aborted && options.killOnAbort) await killExec(engine, clock, created.id);
  }
  options.signal.throwIfAborted();
  for (let tries = 0; tries < EXIT_CODE_TRIES; tries++) {
    const state = await stateOf(engine, created.id).catch(async (error: unknown) => {
      if (await isForgotten()) return { Running: false, ExitCode: KILLED };
      throw error;
    });
    if (!state.Running && state.ExitCode !== null) return state.ExitCode;
    await clock.sleep(EXIT_CODE_PAUSE_MS, options.signal);
  }
  throw new RuntimeError('ERR_EXEC', 'docker did not report the exit code of the command');
}

interface ExecState {
  readonly Running: boolean;
  readonly ExitCode: number | null;
  /** The process id on this host. */
  readonly Pid: number;
}

/** The engine knows the process once it runs the command. */
const hasBegun = ({ Pid, ExitCode }: ExecState): boolean => Pid > 0 || ExitCode !== null;

const stateOf = (engine: DockerEngine, execId: string) =>
  engine.call<ExecState>((docker, cancellable) => docker.getExec(execId).inspect(cancellable));

const isNotFound = (error: unknown) => error instanceof RuntimeError && error.code === 'ERR_NOT_FOUND';

const isUnknown = (engine: DockerEngine, execId: string) => stateOf(engine, execId).then(() => false, isNotFound);

/**
 * The engine has no call that kills a command, but it reports the command's process, which leads its own session. On a
 * busy machine the process may start long after the caller has stopped waiting.
 */
async function killExec(engine: DockerEngine, clock: Clock, execId: string): Promise<void> {
  const untilMs = clock.monotonicMs() + LATE_START_MS;
  for (let attempt = 1; clock.monotonicMs() < untilMs; attempt++) {
    try {
      const { Running, ExitCode, Pid } = await stateOf(engine, execId);
      if (Running && Pid > 0) return killSession(Pid);
      if (ExitCode !== null) return;
    } catch (error) {
      // The command went with its container; whatever else it is may pass.
      if (isNotFound(error)) return;
    }
    await clock.sleep(backoffMs(attempt, { baseMs: EXIT_CODE_PAUSE_MS, maxMs: 1_000 }));
  }
}

/** How long an attach waits for output of a container that has stopped. */
const STOPPED_OUTPUT_MS = 250;

export function dialAttach(engine: DockerEngine, id: string, options: Pick<ExecOptions, 'stdin'>): Promise<Duplex> {
  const query = { stream: true, stdout: true, stderr: true, stdin: options.stdin !== undefined };
  // This avoids `attach`, which also sends its options as a body that the engine passes to the container as input.
  const request = { method: 'POST', path: `/containers/${id}/attach`, query, answer: 'connection' } as const;
  return engine.dial<Duplex>(request, { code: 'ERR_EXEC' });
}

/** Connects to the main process of a container until it ends or the signal aborts. */
export async function runAttach(
  engine: DockerEngine,
  clock: Clock,
  id: string,
  tty: boolean,
  options: Omit<ExecOptions, 'command'>,
): Promise<void> {
  const connection = await dialAttach(engine, id, options);
  const done = new AbortController();
  const signal = AbortSignal.any([options.signal, done.signal]);
  const output = { isSeen: false };
  const noting = (take: TakeOutput) => (data: Uint8Array) => {
    output.isSeen = true;
    return take(data);
  };
  // The engine accepts an attach to a stopped container, and keeps it open for the next start. Output proves that this
  // one was in time.
  void isStopped(engine, id).then(
    (stopped) => stopped && clock.timer(STOPPED_OUTPUT_MS, () => output.isSeen || done.abort()),
  );
  const takers = { onStdout: noting(options.onStdout), onStderr: noting(options.onStderr) };
  await relay(engine, clock, connection, mainProcess(engine, id), { ...options, ...takers, tty, signal });
}

const isStopped = (engine: DockerEngine, id: string): Promise<boolean> =>
  engine
    .call((docker, cancellable) => docker.getContainer(id).inspect(cancellable))
    .then(({ State }) => !State.Running, isNotFound);

/** What has the terminal: a container or an exec. */
type Terminal = (docker: Docker) => { resize(options: object): Promise<unknown> };

interface Program {
  readonly terminal: Terminal;
  readonly hasExited: () => Promise<boolean>;
  /**
   * Where a pod shares its process namespace, a command is killed only after its container has exited. The engine has
   * forgotten the command by then, and never closes its connection.
   */
  readonly isForgotten?: () => Promise<boolean>;
}

export const mainProcess = (engine: DockerEngine, id: string): Program => ({
  terminal: (docker) => docker.getContainer(id),
  hasExited: () => isStopped(engine, id),
});

const EXIT_POLL_MS = 400;

/**
 * The engine discards the output that it could not buffer within two seconds of a program's exit. It may not answer
 * about that program meanwhile, so a late answer counts as an exit.
 */
async function readAheadAtExit(clock: Clock, program: Program, queue: OutputQueue, ended: AbortSignal): Promise<void> {
  for (await clock.sleep(EXIT_POLL_MS); !ended.aborted; await clock.sleep(EXIT_POLL_MS)) {
    if (queue.isEmpty) continue;
    const cancel = clock.timer(EXIT_POLL_MS, () => queue.setReadAhead(true));
    queue.setReadAhead(await program.hasExited().catch(() => true));
    cancel();
  }
}

const FORGOTTEN_POLL_MS = 1_000;

/** Closes the connection of a forgotten program once all of its output is read. */
async function closeIfForgotten(
  clock: Clock,
  { isForgotten }: Program,
  { connection, queue, chunks }: { connection: Duplex; queue: OutputQueue; chunks: () => number },
): Promise<void> {
  while (isForgotten && !connection.destroyed) {
    const [before, wasEmpty] = [chunks(), queue.isEmpty];
    const isSilent = () => wasEmpty && chunks() === before && !connection.destroyed;
    await clock.sleep(FORGOTTEN_POLL_MS);
    if (isSilent() && (await isForgotten()) && isSilent()) connection.destroy();
  }
}

/** Copies both ways until the engine closes its side. Rejects if the end of the output may be missing. */
export async function relay(
  engine: DockerEngine,
  clock: Clock,
  connection: Duplex,
  program: Program,
  options: Omit<ExecOptions, 'command'>,
): Promise<void> {
  const close = () => connection.destroy();
  options.signal.addEventListener('abort', close, { once: true });
  if (options.signal.aborted) close();
  // A connection that the far side resets while we still write ends like one that was closed.
  connection.on('error', () => undefined);
  const ended = new AbortController();
  const input = options.stdin ? copyInput(options.stdin, connection, ended.signal) : undefined;
  const sizes = options.resize ? applySizes(engine, program.terminal, options.resize, ended.signal) : undefined;
  const queue = new OutputQueue(options.signal);
  void readAheadAtExit(clock, program, queue, ended.signal);
  let chunks = 0;
  void closeIfForgotten(clock, program, { connection, queue, chunks: () => chunks });
  const losses = new LossWatch(clock, program.hasExited);
  const stopWatching = losses.start();
  try {
    for await (const chunk of options.tty ? plain(connection) : demultiplex(connection)) {
      chunks++;
      await losses.received(chunk.data.length);
      await queue.put(chunk.stream === 'stderr' ? options.onStderr : options.onStdout, chunk.data);
    }
  } catch (error) {
    if (!options.signal.aborted && !isClosed(error)) throw error;
  } finally {
    stopWatching();
    ended.abort();
    options.signal.removeEventListener('abort', close);
    connection.destroy();
    await input;
    void sizes;
  }
  await queue.flush();
  if (losses.isInDoubt && !options.signal.aborted)
    throw new RuntimeError(
      'ERR_EXEC',
      'the output may be incomplete, because the agent was paused as the program exited',
    );
}

/** Matches Node's errors for a stream that was closed prematurely; the exit code shows the outcome. */
function isClosed(error: unknown): boolean {
  const code = error instanceof Error && 'code' in error ? error.code : undefined;
  return code === 'ERR_STREAM_PREMATURE_CLOSE' || code === 'ECONNRESET' || code === 'EPIPE';
}

async function copyInput(source: Readable, connection: Duplex, ended: AbortSignal): Promise<void> {
  const stop = () => {
    if (!source.destroyed) source.destroy();
  };
  ended.addEventListener('abort', stop, { once: true });
  try {
    for await (const chunk of source) {
      if (ended.aborted || connection.destroyed) return;
      if (!connection.write(chunk)) await once(connection, 'drain', { signal: ended });
    }
    connection.end();
  } catch {
    // The reader went away or the command ended: both end the copying.
  } finally {
    ended.removeEventListener('abort', stop);
  }
}

async function applySizes(
  engine: DockerEngine,
  terminal: Terminal,
  sizes: NonNullable<ExecOptions['resize']>,
  ended: AbortSignal,
): Promise<void> {
  for await (const size of sizes) {
    if (ended.aborted) return;
    // Resizing fails if the terminal is already gone, which is harmless.
    await engine
      .call((docker, cancellable) => terminal(docker).resize({ h: size.rows, w: size.columns, ...cancellable }))
      .catch(() => undefined);
  }
}
