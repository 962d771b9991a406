/** exec and attach over one WebSocket, with this process's terminal. Output is passed on byte for byte. */
import type { RawData, WebSocket } from 'ws';
import type { Status } from '../api/errors.js';
import type { Pod } from '../api/types/core-v1.js';
import type { ConnectionFlags } from './connection.js';
import type { CliContext, TextSink } from './context.js';
import { execSocket } from './exec-socket.js';
import { CliError, UsageError } from './failure.js';

const CHANNEL = { stdin: 0, stdout: 1, stderr: 2, error: 3, resize: 4, close: 255 } as const;

export interface RemoteCommand {
  readonly pod: Pod;
  readonly container: string;
  /** Without one, it attaches to the container's own process. */
  readonly command?: readonly string[];
  readonly stdin: boolean;
  readonly tty: boolean;
  /** Closes the connection. */
  readonly signal?: AbortSignal;
}

/** The server did not accept the connection, so no input was read. */
export class RefusedCommand extends CliError {
  constructor(
    message: string,
    readonly code: number,
  ) {
    super(message);
  }
}

const isTerminal = (stream: object) => 'isTTY' in stream && stream.isTTY === true;

/** Whether to allocate a TTY. If no flag decides, `isDefault` gives one to a user at a terminal. */
export function wantsTerminal(flag: boolean | undefined, isDefault: boolean, { stdin, stdout }: CliContext): boolean {
  if (flag && !isTerminal(stdin)) throw new UsageError('--tty needs a terminal as standard input: leave it out');
  return flag ?? (isDefault && isTerminal(stdin) && isTerminal(stdout));
}

/** Resolves with the command's exit code; that of an attach is 0. */
export function runRemote(remote: RemoteCommand, flags: ConnectionFlags, context: CliContext): Promise<number> {
  const { pod, container, command, stdin, tty } = remote;
  const query = new URLSearchParams({ container, stdout: 'true', stderr: String(!tty) });
  if (stdin) query.set('stdin', 'true');
  if (tty) query.set('tty', 'true');
  for (const word of command ?? []) query.append('command', word);
  const socket = execSocket(pod, query, flags, context);
  return new Promise<number>((resolve, reject) => relay(socket, remote, context, resolve, reject));
}

const frame = (channel: number, data: Uint8Array | string) =>
  Buffer.concat([Buffer.from([channel]), typeof data === 'string' ? Buffer.from(data) : data]);

function relay(
  socket: WebSocket,
  { stdin, tty, command, signal }: RemoteCommand,
  context: CliContext,
  resolve: (exitCode: number) => void,
  reject: (error: Error) => void,
): void {
  // The slower side sets the pace, both ways.
  const onInput = (data: Buffer) => {
    context.stdin.pause();
    socket.send(frame(CHANNEL.stdin, data), () => context.stdin.resume());
  };
  // A container that has not started yet has no terminal to resize.
  let lacksSize = tty && !command;
  const print = (sink: TextSink, data: Buffer) => {
    if (data.length === 0) return;
    if (lacksSize) onResize();
    lacksSize = false;
    if (sink.write(data) || socket.isPaused) return;
    socket.pause();
    sink.once('drain', () => socket.resume());
  };
  const onInputEnd = () => socket.send(frame(CHANNEL.close, Buffer.from([CHANNEL.stdin])));
  const onResize = () => {
    const { columns: Width, rows: Height } = process.stdout;
    socket.send(frame(CHANNEL.resize, JSON.stringify({ Width, Height })));
  };
  const close = () => socket.terminate();
  signal?.addEventListener('abort', close, { once: true });
  let hasTerminal = false;
  const restore = () => {
    signal?.removeEventListener('abort', close);
    // A refused connection must leave the input to the next one.
    if (!hasTerminal) return;
    hasTerminal = false;
    context.stdin.off('data', onInput).off('end', onInputEnd).pause();
    process.off('SIGWINCH', onResize);
    if (tty) process.stdin.setRawMode(false);
  };
  socket.on('open', () => {
    hasTerminal = true;
    if (tty) {
      process.stdin.setRawMode(true);
      process.on('SIGWINCH', onResize);
      onResize();
    }
    if (stdin) context.stdin.on('data', onInput).on('end', onInputEnd);
  });
  let outcome: (() => void) | undefined;
  socket.on('message', (raw: RawData) => {
    const bytes = Buffer.isBuffer(raw) ? raw : Buffer.concat(Array.isArray(raw) ? raw : [Buffer.from(raw)]);
    const [channel] = bytes;
    const data = bytes.subarray(1);
    if (channel === CHANNEL.stdout) print(context.stdout, data);
    else if (channel === CHANNEL.stderr) print(context.stderr, data);
    else if (channel === CHANNEL.error)
      outcome = () => judge(JSON.parse(data.toString()) as Partial<Status>, resolve, reject);
  });
  socket.on('unexpected-response', (request, response) => {
    restore();
    let text = '';
    response.on('data', (part: Buffer) => (text += part.toString()));
    response.on('end', () => {
      request.destroy();
      const { statusCode = 0 } = response;
      reject(new RefusedCommand(messageOf(text) ?? `the server answers ${statusCode}`, statusCode));
    });
  });
  socket.on('error', (error) => {
    restore();
    reject(new CliError(`cannot run it: ${error.message}`, 1, { cause: error }));
  });
  socket.on('close', () => {
    restore();
    if (outcome) outcome();
    else reject(new CliError('the connection to the container broke'));
  });
}

function messageOf(body: string): string | undefined {
  try {
    return (JSON.parse(body) as Partial<Status>).message;
  } catch {
    return body.trim() || undefined;
  }
}

function judge(status: Partial<Status>, resolve: (code: number) => void, reject: (error: Error) => void): void {
  if (status.status === 'Success') return resolve(0);
  const code = status.details?.causes?.find(({ reason }) => reason === 'ExitCode')?.message;
  if (code !== undefined) return resolve(Number(code));
  reject(new CliError(status.message ?? 'the command could not be run'));
}
