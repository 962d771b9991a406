/** Runs the kubelet's import command in a pod, over one exec connection for each request. */
import { once } from 'node:events';
import type WebSocket from 'ws';
import type { Status } from '../../../api/errors.js';
import type { ImportReply, ImportResults } from '../../../api/storage/imports.js';
import type { Clock } from '../../../base/clock.js';
import { CliError } from '../../failure.js';
import { printable } from '../../printers/printable.js';

const CHANNEL = { stdin: 0, stdout: 1, error: 3, close: 255 } as const;
/** The kubelet writes a line every second. */
const SILENCE_MS = 120_000;

export type Send = (data: Uint8Array) => Promise<void>;

export interface Exchange {
  /** Produces standard input. If it fails, the connection is broken off. */
  readonly input?: (send: Send) => Promise<void>;
  readonly onProgress?: (bytes: number) => void;
}

function resultOf<A extends keyof ImportResults>(socket: WebSocket, clock: Clock, { onProgress }: Exchange) {
  return new Promise<ImportResults[A]>((resolve, reject) => {
    const fail = (text: string) => reject(new CliError(printable(text)));
    const awaitLine = () => clock.timer(SILENCE_MS, () => fail('the machine has stopped answering'));
    let [cancel, rest] = [awaitLine(), ''];
    const take = (message: Buffer) => {
      const text = message.toString('utf8', 1);
      const { status, message: why = '' } = message[0] === CHANNEL.error ? (JSON.parse(text) as Partial<Status>) : {};
      if (status === 'Failure') fail(why);
      if (message[0] !== CHANNEL.stdout) return;
      const lines = (rest + text).split('\n');
      rest = lines.pop() ?? '';
      for (const { bytes, result } of lines.map((line) => JSON.parse(line) as ImportReply<A>)) {
        if (result) resolve(result);
        else onProgress?.(bytes ?? 0);
      }
    };
    socket.on('message', (message: Buffer) => {
      cancel();
      cancel = awaitLine();
      try {
        take(message);
      } catch {
        fail('the machine has sent a malformed answer');
      }
    });
    socket.on('unexpected-response', (_, response) => {
      let body = '';
      response.on('data', (part: Buffer) => (body = (body + part.toString()).slice(0, 2_000)));
      response.on('close', () => fail(refusalText(body) || `the server answers ${response.statusCode}`));
    });
    socket.on('error', (error) => fail(`the connection to the machine failed: ${error.message}`));
    socket.on('close', () => {
      cancel();
      fail('the connection to the machine broke');
    });
  });
}

function refusalText(body: string): string {
  if (body.includes('container not found')) return 'the machine runs a release that cannot import; upgrade it first';
  try {
    return (JSON.parse(body) as Partial<Status>).message ?? '';
  } catch {
    return body.trim();
  }
}

/** `socket` is a new exec connection whose command carries a request with the action `A`. */
export async function exchange<A extends keyof ImportResults>(
  socket: WebSocket,
  clock: Clock,
  options: Exchange,
): Promise<ImportResults[A]> {
  const result = resultOf<A>(socket, clock, options);
  // A write fails only when the connection has ended, and the result then has the better reason.
  const write = (channel: number, data: Uint8Array) =>
    new Promise<void>((resolve, reject) => {
      const stop = () => result.then(() => reject(new CliError('the machine took only a part of the files')), reject);
      socket.send(Buffer.concat([Buffer.of(channel), data]), (error) => (error ? void stop() : resolve()));
    });
  const feed = async () => {
    if (!options.input) return;
    await once(socket, 'open').catch(() => result);
    await options.input((data) => write(CHANNEL.stdin, data));
    await write(CHANNEL.close, Buffer.of(CHANNEL.stdin));
  };
  try {
    return (await Promise.all([result, feed()]))[0];
  } finally {
    socket.terminate();
  }
}
