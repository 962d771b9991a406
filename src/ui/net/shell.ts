/**
 * A program in a container, over WebSocket: subprotocol `v5.channel.k8s.io`, whose messages begin with the number of
 * their channel.
 */
import { pathOf } from '../model/kinds.js';
import { PODS } from '../kinds.js';
import type { Api } from './api.js';
import type { LogSource } from './log-merge.js';

const PROTOCOL = 'v5.channel.k8s.io';
const BEARER = 'base64url.bearer.authorization.k8s.io.';
const STDIN = 0;
const STATUS = 3;
const RESIZE = 4;

/** The best shell that there is. */
const COMMAND = ['sh', '-c', 'command -v bash >/dev/null 2>&1 && exec bash || exec sh'];

export interface ShellEvents {
  output(bytes: Uint8Array): void;
  /** Why it is over; empty when the shell ended by itself. */
  ended(reason: string): void;
}

export interface Shell {
  input(text: string): void;
  resize(columns: number, rows: number): void;
  close(): void;
}

function base64url(text: string): string {
  const bytes = new TextEncoder().encode(text);
  return btoa(String.fromCharCode(...bytes))
    .replaceAll('+', '-')
    .replaceAll('/', '_')
    .replaceAll('=', '');
}

export function openShell(api: Api, { namespace, pod, container }: LogSource, events: ShellEvents): Shell {
  const query = new URLSearchParams({ container, stdin: 'true', stdout: 'true', tty: 'true' });
  for (const word of COMMAND) query.append('command', word);
  const url = api.link.socketUrl(`${pathOf(PODS, namespace, pod, 'exec')}?${query}`);
  const socket = new WebSocket(url, [PROTOCOL, `${BEARER}${base64url(api.token.value ?? '')}`]);
  socket.binaryType = 'arraybuffer';
  let reason: string | undefined;
  let opened = false;
  const waiting: Uint8Array<ArrayBuffer>[] = [];
  const send = (channel: number, text: string) => {
    const bytes = new TextEncoder().encode(text);
    const message = new Uint8Array(bytes.length + 1);
    message[0] = channel;
    message.set(bytes, 1);
    if (socket.readyState === WebSocket.OPEN) socket.send(message);
    else if (socket.readyState === WebSocket.CONNECTING) waiting.push(message);
  };
  socket.addEventListener('open', () => {
    opened = true;
    for (const message of waiting.splice(0)) socket.send(message);
  });
  socket.addEventListener('message', ({ data }: MessageEvent<ArrayBuffer>) => {
    const bytes = new Uint8Array(data);
    if (bytes[0] === STATUS) reason = endOf(new TextDecoder().decode(bytes.subarray(1)));
    else events.output(bytes.subarray(1));
  });
  socket.addEventListener('close', () =>
    events.ended(
      reason ??
        (opened ? 'the connection broke' : 'no shell could be opened: the container may not run, or not have one'),
    ),
  );
  return {
    input: (text) => send(STDIN, text),
    resize: (columns, rows) => send(RESIZE, JSON.stringify({ Width: columns, Height: rows })),
    close: () => socket.close(),
  };
}

function endOf(text: string): string {
  try {
    const { status, message } = JSON.parse(text) as { status?: string; message?: string };
    return status === 'Success' ? '' : (message ?? '');
  } catch {
    return text;
  }
}
