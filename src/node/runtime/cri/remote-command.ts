/**
 * The client of a runtime's streaming server: Kubernetes' remote command protocol, version 4, over SPDY. WebSockets
 * would not do: before version 5, which containerd 1.x lacks, they cannot end the input alone.
 *
 * The server ignores SPDY's windows, so flow control is TCP's: nothing is read while the taker of output is busy.
 */
import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { Writable } from 'node:stream';
import { errorText } from '../../../base/log.js';
import {
  controlFrame,
  dataFrame,
  FrameDecoder,
  FrameType,
  streamIdOf,
  words,
} from '../../../platform/net/spdy/frames.js';
import { HeaderEncoder } from '../../../platform/net/spdy/headers.js';
import { RuntimeError, type ExecOptions } from '../runtime.js';
import { infoReader } from './profile.js';

export type Streams = Omit<ExecOptions, 'command'>;

const STREAM = { error: 1, stdin: 3, stdout: 5, stderr: 7, resize: 9 } as const;
const CONNECT_TIMEOUT_MS = 30_000;
const MAX_STATUS_BYTES = 64 * 1024;
const FRAME_BYTES = 32 * 1024;

/** The streams to declare in the request to the runtime. */
export const wantedStreams = ({ stdin, tty }: Streams) => ({
  stdin: stdin !== undefined,
  stdout: true,
  stderr: !tty,
  tty,
});

/** Resolves with the exit code. Rejects with the signal's reason, or with the error that the runtime reports. */
export async function remoteCommand(url: string, streams: Streams): Promise<number> {
  const { signal } = streams;
  let status: string;
  try {
    status = await converse(await upgrade(url, signal), streams);
  } catch (cause) {
    signal.throwIfAborted();
    throw new RuntimeError('ERR_EXEC', `the runtime's streaming server: ${errorText(cause)}`, { cause });
  }
  const field = infoReader(status);
  if (field('status') === 'Success') return 0;
  const causes = field('details', 'causes');
  const exit = (Array.isArray(causes) ? (causes as { reason?: string; message?: string }[]) : []).find(
    ({ reason }) => reason === 'ExitCode',
  );
  if (exit) return Number(exit.message);
  const message = field('message');
  throw new RuntimeError('ERR_EXEC', typeof message === 'string' ? message : 'the runtime closed the stream');
}

async function upgrade(url: string, signal: AbortSignal): Promise<Socket> {
  if (!url.startsWith('http://')) throw new Error('only plain HTTP is supported: turn its TLS streaming off');
  const headers = { Connection: 'Upgrade', Upgrade: 'SPDY/3.1', 'X-Stream-Protocol-Version': 'v4.channel.k8s.io' };
  const sent = request(url, { method: 'POST', headers, agent: false, timeout: CONNECT_TIMEOUT_MS });
  sent.on('error', () => undefined).on('timeout', () => sent.destroy(new Error('no answer')));
  sent.on('response', ({ statusCode }) => sent.destroy(new Error(`it answers ${statusCode}`)));
  try {
    const [, socket, head] = (await once(sent.end(), 'upgrade', { signal })) as [IncomingMessage, Socket, Buffer];
    // A command may be silent for any time.
    sent.removeAllListeners('timeout');
    socket.setNoDelay().unshift(head);
    return socket.on('error', () => undefined);
  } catch (error) {
    sent.destroy();
    throw error;
  }
}

/** Resolves with the content of the error stream. */
async function converse(socket: Socket, streams: Streams): Promise<string> {
  const { signal, stdin } = streams;
  const wanted = { error: true, ...wantedStreams(streams), resize: streams.tty };
  const unanswered = new Set<number>();
  const encoder = new HeaderEncoder();
  for (const [name, id] of Object.entries(STREAM)) {
    if (!wanted[name as keyof typeof STREAM]) continue;
    unanswered.add(id);
    const fields = [words(id, 0), Buffer.alloc(2), encoder.encode({ streamtype: name })];
    socket.write(controlFrame(FrameType.synStream, Buffer.concat(fields)));
  }
  const input = inputTo(socket);
  const abort = () => socket.destroy(new Error('aborted'));
  signal.addEventListener('abort', abort, { once: true });
  const frames = new FrameDecoder();
  let status = '';
  try {
    signal.throwIfAborted();
    for await (const chunk of socket) {
      for (const frame of frames.decode(chunk as Buffer)) {
        if (frame.kind === 'data') {
          const { stream, payload } = frame;
          if (stream === STREAM.error) status = (status + payload.toString()).slice(0, MAX_STATUS_BYTES);
          else if (payload.length > 0) await (stream === STREAM.stderr ? streams.onStderr : streams.onStdout)(payload);
          // The status is the last thing that the server writes.
          if (stream === STREAM.error && (frame.fin || infoReader(status)() !== undefined)) return status;
        } else if (frame.type === FrameType.ping) socket.write(controlFrame(FrameType.ping, frame.payload));
        else if (frame.type === FrameType.reset && streamIdOf(frame.payload) === STREAM.error) return status;
        else if (frame.type === FrameType.synReply && unanswered.delete(streamIdOf(frame.payload))) {
          // The server drops data for a stream that it has not accepted yet.
          if (unanswered.size > 0) continue;
          stdin?.pipe(input);
          if (streams.tty && streams.resize) sendSizes(socket, streams.resize).catch(() => undefined);
        }
      }
    }
    return status;
  } finally {
    signal.removeEventListener('abort', abort);
    stdin?.unpipe(input);
    socket.destroy();
  }
}

const inputTo = (socket: Socket): Writable =>
  new Writable({
    write(data: Buffer, _encoding, done) {
      const frames: Buffer[] = [];
      for (let at = 0; at < data.length; at += FRAME_BYTES)
        frames.push(dataFrame(STREAM.stdin, data.subarray(at, at + FRAME_BYTES)));
      socket.write(Buffer.concat(frames), () => done());
    },
    final: (done) => void socket.write(dataFrame(STREAM.stdin, Buffer.alloc(0), true), () => done()),
  });

async function sendSizes(socket: Socket, sizes: NonNullable<Streams['resize']>): Promise<void> {
  for await (const { columns, rows } of sizes) {
    if (socket.destroyed) return;
    const size = Buffer.from(`${JSON.stringify({ Width: columns, Height: rows })}\n`);
    await new Promise((resolve) => socket.write(dataFrame(STREAM.resize, size), resolve));
  }
}
