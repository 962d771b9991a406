/** Runs a command in a container before a backup, through its node's exec endpoint. */
import type { RawData } from 'ws';
import { BackupError } from '../../../api/backups/resources.js';
import type { Clock } from '../../../base/clock.js';
import { isRecord } from '../../../base/is-record.js';
import { webSockets } from '../../../platform/net/web-sockets.js';
import type { NodeServers } from '../../../cluster/network/node-servers.js';

export interface PodCommand {
  readonly node: string;
  readonly namespace: string;
  readonly pod: string;
  readonly container: string;
  readonly command: readonly string[];
  readonly timeoutMs: number;
}

const [STDERR, STATUS] = [2, 3];
const KEPT_LENGTH = 200;
const MAX_FRAME_BYTES = 4 * 2 ** 20;

/** Throws unless it ends with 0. A command that takes too long is not waited for, but may go on. */
export async function runInPod(
  { clock, servers }: { readonly clock: Clock; readonly servers: Pick<NodeServers, 'kubelet'> },
  { node, namespace, pod, container, command, timeoutMs }: PodCommand,
  signal: AbortSignal,
): Promise<void> {
  signal.throwIfAborted();
  const server = servers.kubelet(node);
  if (!server) throw new BackupError(`no address is known for node ${node}`);
  const query = new URLSearchParams([
    ['stderr', 'true'],
    ...command.map((word): [string, string] => ['command', word]),
  ]);
  const path = ['exec', namespace, pod, container].map(encodeURIComponent).join('/');
  const host = server.host.includes(':') ? `[${server.host}]` : server.host;
  const socket = new (webSockets().WebSocket)(
    `wss://${host}:${server.port}/${path}?${query.toString()}`,
    'v4.channel.k8s.io',
    {
      ...(server as object),
      maxPayload: MAX_FRAME_BYTES,
    },
  );
  let [stderr, status, failure] = ['', '', 'the connection to the container broke'];
  const end = (why: string) => {
    failure = why;
    socket.terminate();
  };
  const interrupt = () => end('it was interrupted');
  const cancel = clock.timer(timeoutMs, () => end(`it took longer than ${Math.round(timeoutMs / 1000)} s`));
  signal.addEventListener('abort', interrupt);
  socket.on('error', (error) => (failure = error.message));
  socket.on('message', (raw: RawData) => {
    const frame = raw as Buffer;
    if (frame[0] === STDERR) stderr = (stderr + frame.subarray(1).toString()).slice(-KEPT_LENGTH);
    else if (frame[0] === STATUS) status = frame.subarray(1).toString();
  });
  await new Promise((resolve) => socket.once('close', resolve));
  cancel();
  signal.removeEventListener('abort', interrupt);
  const outcome: unknown = status === '' ? { message: failure } : JSON.parse(status);
  if (isRecord(outcome) && outcome['status'] === 'Success') return;
  const why = isRecord(outcome) ? String(outcome['message']).slice(0, KEPT_LENGTH) : failure;
  throw new BackupError([why, stderr.trim()].filter(Boolean).join(': '));
}
