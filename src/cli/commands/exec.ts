/** `skein exec`: a command in a running container, as `kubectl exec` runs it, over one WebSocket. */
import type { Command } from 'commander';
import type { RawData, WebSocket } from 'ws';
import type { Status } from '../../api/errors.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext, TextSink } from '../context.js';
import { execSocket } from '../exec-socket.js';
import { CliError, SilentExit, UsageError } from '../failure.js';
import { defaultContainer, podOf } from './logs.js';

interface Flags extends ConnectionFlags {
  readonly namespace?: string;
  readonly container?: string;
  readonly stdin?: true;
  readonly tty?: true;
}

const CHANNEL = { stdin: 0, stdout: 1, stderr: 2, error: 3, resize: 4, close: 255 } as const;

export function configure(command: Command, context: CliContext): void {
  addConnectionOptions(command)
    .description('Run a command in a container: `skein exec web-0 -- ls /`, `skein exec -it deploy/web -- sh`.')
    .argument('<pod|type/name>', 'A pod, or a workload whose first pod is used')
    .argument('<command...>', 'Command to run, after --')
    .option('-n, --namespace <name>', 'Namespace (default: from the kubeconfig)')
    .option('-c, --container <name>', 'Container name (default: the first)')
    .option('-i, --stdin', 'Pass standard input to the container')
    .option('-t, --tty', 'Allocate a TTY')
    .action((target: string, words: string[], flags: Flags) => exec(target, words, flags, context));
}

async function exec(target: string, words: readonly string[], flags: Flags, context: CliContext): Promise<void> {
  if (flags.tty && !process.stdin.isTTY) throw new UsageError('--tty needs a terminal as standard input: leave it out');
  const connected = await connect(flags, context);
  const namespace = flags.namespace ?? connected.namespace;
  const pod = await podOf(connected.client, namespace, target, context);
  const container = flags.container ?? defaultContainer(pod, context) ?? '';
  const query = new URLSearchParams({ container, stdout: 'true', stderr: String(!flags.tty) });
  if (flags.stdin) query.set('stdin', 'true');
  if (flags.tty) query.set('tty', 'true');
  for (const word of words) query.append('command', word);
  const socket = execSocket(pod, query, flags, context);
  const exitCode = await new Promise<number>((resolve, reject) => run(socket, flags, context, resolve, reject));
  if (exitCode !== 0) throw new SilentExit(exitCode);
}

const frame = (channel: number, data: Uint8Array | string) =>
  Buffer.concat([Buffer.from([channel]), typeof data === 'string' ? Buffer.from(data) : data]);

function run(
  socket: WebSocket,
  { stdin, tty }: Flags,
  context: CliContext,
  resolve: (exitCode: number) => void,
  reject: (error: Error) => void,
): void {
  const decoders = { [CHANNEL.stdout]: new TextDecoder(), [CHANNEL.stderr]: new TextDecoder() };
  // The slower side sets the pace, both ways.
  const onInput = (data: Buffer) => {
    context.stdin.pause();
    socket.send(frame(CHANNEL.stdin, data), () => context.stdin.resume());
  };
  const print = (sink: TextSink, text: string) => {
    if (sink.write(text)) return;
    socket.pause();
    sink.once('drain', () => socket.resume());
  };
  const onInputEnd = () => socket.send(frame(CHANNEL.close, Buffer.from([CHANNEL.stdin])));
  const onResize = () => {
    const { columns: Width, rows: Height } = process.stdout;
    socket.send(frame(CHANNEL.resize, JSON.stringify({ Width, Height })));
  };
  const restore = () => {
    context.stdin.off('data', onInput).off('end', onInputEnd).pause();
    process.off('SIGWINCH', onResize);
    if (tty) process.stdin.setRawMode(false);
  };
  socket.on('open', () => {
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
    if (channel === CHANNEL.stdout) print(context.stdout, decoders[channel].decode(data, { stream: true }));
    else if (channel === CHANNEL.stderr) print(context.stderr, decoders[channel].decode(data, { stream: true }));
    else if (channel === CHANNEL.error)
      outcome = () => judge(JSON.parse(data.toString()) as Partial<Status>, resolve, reject);
  });
  socket.on('unexpected-response', (request, response) => {
    restore();
    let text = '';
    response.on('data', (part: Buffer) => (text += part.toString()));
    response.on('end', () => {
      request.destroy();
      reject(new CliError(messageOf(text) ?? `the server answers ${response.statusCode}`));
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
