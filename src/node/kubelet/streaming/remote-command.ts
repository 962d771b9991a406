/**
 * exec and attach on the wire: `v4.channel.k8s.io` and older over SPDY/3.1, up to `v5.channel.k8s.io` over WebSocket. A
 * client that reads slowly slows the command down. Channels: 0 stdin, 1 stdout, 2 stderr, 3 the outcome as a Status, 4
 * terminal sizes; in v5, `[255, n]` closes channel n.
 */
import type { IncomingMessage } from 'node:http';
import { PassThrough, type Duplex, type Readable, type Writable } from 'node:stream';
import type { Clock } from '../../../base/clock.js';
import type { TakeOutput } from '../../runtime/runtime.js';
import { acceptChannels, channelProtocols, type ChannelConnection } from './channel-connection.js';
import { serveSpdy } from './spdy/session.js';
import type { SpdyStream } from './spdy/stream.js';

export interface TerminalSize {
  readonly columns: number;
  readonly rows: number;
}

/** What one remote command is run with. */
export interface RemoteStreams {
  readonly stdin: Readable | undefined;
  readonly onStdout: TakeOutput;
  readonly onStderr: TakeOutput;
  readonly resize: AsyncIterable<TerminalSize>;
  /** Aborted when the client is gone. */
  readonly signal: AbortSignal;
}

export interface RemoteOptions {
  readonly stdin: boolean;
  readonly stdout: boolean;
  readonly stderr: boolean;
  readonly tty: boolean;
}

/** Runs the command; the result is its exit code. A rejection becomes a failure Status. */
export type RemoteRun = (streams: RemoteStreams) => Promise<number>;

const STREAM_WAIT_MS = 30_000;
/** The client's time to close by itself. */
const LEAVE_MS = 2_000;
const SPDY_PROTOCOLS = ['v4.channel.k8s.io', 'v3.channel.k8s.io', 'v2.channel.k8s.io', 'channel.k8s.io'];
const WS_PROTOCOLS = channelProtocols(
  'v5.channel.k8s.io',
  'v4.channel.k8s.io',
  'v4.base64.channel.k8s.io',
  'channel.k8s.io',
  'base64.channel.k8s.io',
);
/** Bytes of one message about the terminal's size; a longer one is none. */
const MAX_SIZE_MESSAGE = 1024;

export function isWebSocket(request: IncomingMessage): boolean {
  return (request.headers.upgrade ?? '').toLowerCase() === 'websocket';
}

export function serveRemoteCommand(
  request: IncomingMessage,
  socket: Duplex,
  head: Buffer,
  options: RemoteOptions,
  run: RemoteRun,
  clock: Clock,
): void {
  if (isWebSocket(request)) serveOnWebSocket(request, socket, head, options, run, clock);
  else serveOnSpdy(request, socket, head, options, run, clock);
}

interface Outcome {
  readonly metadata: object;
  readonly status: 'Success' | 'Failure';
  readonly message?: string;
  readonly reason?: string;
  readonly details?: object;
  readonly code?: number;
}

/** The outcome as kubectl reads it: Success, or NonZeroExitCode with the code as its cause. */
export function outcome(result: number | Error): Outcome {
  if (result === 0) return { metadata: {}, status: 'Success' };
  if (typeof result === 'number') {
    return {
      metadata: {},
      status: 'Failure',
      message: `command terminated with non-zero exit code: exit status ${result}`,
      reason: 'NonZeroExitCode',
      details: { causes: [{ reason: 'ExitCode', message: String(result) }] },
    };
  }
  return { metadata: {}, status: 'Failure', message: result.message, reason: 'InternalError', code: 500 };
}

async function settle(run: RemoteRun, streams: RemoteStreams): Promise<number | Error> {
  try {
    return await run(streams);
  } catch (error) {
    return error instanceof Error ? error : new Error(String(error));
  }
}

async function* sizesOf(source: Readable): AsyncGenerator<TerminalSize> {
  let text = '';
  try {
    for await (const part of source) {
      text += String(part);
      for (let end = text.indexOf('}'); end >= 0; end = text.indexOf('}')) {
        const { Width, Height } = JSON.parse(text.slice(0, end + 1)) as { Width: number; Height: number };
        text = text.slice(end + 1).trimStart();
        yield { columns: Width, rows: Height };
      }
      if (text.length > MAX_SIZE_MESSAGE) return;
    }
  } catch {
    // The terminal is gone or speaks nonsense: no more sizes.
  }
}

export function acceptSpdy(socket: Duplex, protocol: string | undefined): void {
  const version = protocol === undefined ? '' : `X-Stream-Protocol-Version: ${protocol}\r\n`;
  socket.write(`HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n${version}\r\n`);
}

/** The newest protocol both know; undefined when there is none. */
export function spdyProtocol(request: IncomingMessage, known: readonly string[]): string | undefined {
  const header = request.headers['x-stream-protocol-version'];
  const asked = String(header ?? '')
    .split(',')
    .map((one) => one.trim());
  return known.find((one) => asked.includes(one)) ?? (header === undefined ? known.at(-1) : undefined);
}

function serveOnSpdy(
  request: IncomingMessage,
  socket: Duplex,
  head: Buffer,
  options: RemoteOptions,
  run: RemoteRun,
  clock: Clock,
): void {
  const protocol = spdyProtocol(request, SPDY_PROTOCOLS);
  if (protocol === undefined) {
    socket.end('HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Length: 0\r\n\r\n');
    return;
  }
  acceptSpdy(socket, protocol);
  if (head.length > 0) socket.unshift(head);
  const abort = new AbortController();
  const streams = new Map<string, SpdyStream>();
  const wanted = new Set(['error']);
  if (options.stdin) wanted.add('stdin');
  if (options.stdout) wanted.add('stdout');
  if (options.stderr && !options.tty) wanted.add('stderr');
  if (options.tty && ['v3.channel.k8s.io', 'v4.channel.k8s.io'].includes(protocol)) wanted.add('resize');
  const late = clock.timer(STREAM_WAIT_MS, () => socket.destroy());
  const begin = async () => {
    late();
    const stdin = streams.get('stdin');
    const resize = streams.get('resize');
    const result = await settle(run, {
      stdin: stdin?.input,
      onStdout: (data) => write(streams.get('stdout'), data),
      onStderr: (data) => write(streams.get('stderr'), data),
      resize: resize ? sizesOf(resize.input) : none(),
      signal: abort.signal,
    });
    // Unread input would block the session, and a client that is blocked in a write cannot close.
    stdin?.input.destroy();
    const text =
      protocol === 'v4.channel.k8s.io'
        ? JSON.stringify(outcome(result))
        : result === 0
          ? ''
          : typeof result === 'number'
            ? `error executing command in container: Error executing in Docker Container: ${result}`
            : result.message;
    for (const name of ['stdout', 'stderr']) streams.get(name)?.end();
    const error = streams.get('error');
    if (!error) return socket.end();
    error.end(text);
    // The client closes when it has read everything; one that does not is left after all was sent.
    const leave = () => clock.timer(LEAVE_MS, () => (session.drained ? session.close() : leave()));
    leave();
    return undefined;
  };
  const session = serveSpdy(
    socket,
    (stream) => {
      const type = stream.headers['streamtype'] ?? '';
      if (!wanted.has(type) || streams.has(type)) {
        stream.destroy();
        return;
      }
      streams.set(type, stream);
      if (streams.size === wanted.size) void begin();
    },
    () => {
      late();
      abort.abort(new Error('the client is gone'));
    },
  );
}

/** Resolves when the stream accepts more data, or when no reader is left. */
function write(stream: Writable | undefined, data: Uint8Array): Promise<void> {
  if (!stream || stream.destroyed || stream.writableEnded) return Promise.resolve();
  return new Promise((resolve) => stream.write(data, () => resolve()));
}

async function* none(): AsyncGenerator<TerminalSize> {
  // No terminal, no sizes.
}

function serveOnWebSocket(
  request: IncomingMessage,
  socket: Duplex,
  head: Buffer,
  options: RemoteOptions,
  run: RemoteRun,
  clock: Clock,
): void {
  acceptChannels(request, socket, head, WS_PROTOCOLS, (connection) => {
    // client-go speaks no other version over WebSocket.
    if (connection.protocol === 'v5.channel.k8s.io') connection.keepAlive(clock);
    // Some clients wait for a first message. client-go does not, and prints an error if one arrives before it has set
    // up its streams.
    if (!isClientGo(request, connection))
      void connection.send(options.stdout ? 1 : options.stderr ? 2 : 3, new Uint8Array());
    void commandOnChannels(connection, options, run);
  });
}

function isClientGo({ headers }: IncomingMessage, { protocol }: ChannelConnection): boolean {
  return protocol === 'v5.channel.k8s.io' && (headers['user-agent'] ?? '').includes(') kubernetes/');
}

async function commandOnChannels(connection: ChannelConnection, options: RemoteOptions, run: RemoteRun): Promise<void> {
  const abort = new AbortController();
  const stdin = new PassThrough();
  const resize = new PassThrough();
  const closable = connection.protocol === 'v5.channel.k8s.io';
  connection.onData((channel, data) => {
    if (channel === 0) connection.pass(data, stdin);
    else if (channel === 4) connection.pass(data, resize);
    else if (channel === 255 && closable && data[0] === 0) stdin.end();
  });
  connection.client.on('close', () => {
    abort.abort(new Error('the client is gone'));
    stdin.end();
    resize.end();
  });
  const result = await settle(run, {
    stdin: options.stdin ? stdin : undefined,
    onStdout: (data) => (options.stdout ? connection.send(1, data) : undefined),
    onStderr: (data) => (options.stderr ? connection.send(2, data) : undefined),
    resize: sizesOf(resize),
    signal: abort.signal,
  });
  // Unread input would keep the connection paused, so that the client's close frame is never read.
  stdin.destroy();
  resize.destroy();
  // Before version 4 only a failure is reported, as text.
  const versioned = /^v[45]\./.test(connection.protocol);
  if (versioned) await connection.send(3, Buffer.from(JSON.stringify(outcome(result))));
  else if (result !== 0) await connection.send(3, Buffer.from(outcome(result).message ?? ''));
  connection.close();
}
