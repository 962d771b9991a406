/** Runs a command in a container, through its node's exec endpoint. */
import type { RawData } from 'ws';
import type { Clock } from '../../base/clock.js';
import { isRecord } from '../../base/is-record.js';
import { webSockets } from '../../platform/net/web-sockets.js';
import type { NodeServers } from './node-servers.js';

export interface PodCommand {
  readonly node: string;
  readonly namespace: string;
  readonly pod: string;
  readonly container: string;
  readonly command: readonly string[];
  readonly timeoutMs: number;
}

export interface ExecDeps {
  readonly clock: Clock;
  readonly servers: Pick<NodeServers, 'kubelet'>;
}

export type Output = Partial<Record<'stdout' | 'stderr', (bytes: Buffer) => void>>;

const [STDOUT, STDERR, STATUS] = [1, 2, 3];
const MAX_FRAME_BYTES = 4 * 2 ** 20;

/** Resolves with why it has failed, if it has. A command that takes too long is not waited for, but may go on. */
export async function execInPod(
  { clock, servers }: ExecDeps,
  { node, namespace, pod, container, command, timeoutMs }: PodCommand,
  output: Output,
  signal: AbortSignal,
): Promise<string | undefined> {
  signal.throwIfAborted();
  const server = servers.kubelet(node);
  if (!server) return `no address is known for node ${node}`;
  const query = new URLSearchParams([
    ...Object.keys(output).map((stream): [string, string] => [stream, 'true']),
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
  let [status, failure] = ['', 'the connection to the container broke'];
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
    if (frame[0] === STDOUT) output.stdout?.(frame.subarray(1));
    else if (frame[0] === STDERR) output.stderr?.(frame.subarray(1));
    else if (frame[0] === STATUS) status = frame.subarray(1).toString();
  });
  await new Promise((resolve) => socket.once('close', resolve));
  cancel();
  signal.removeEventListener('abort', interrupt);
  const outcome: unknown = status === '' ? { message: failure } : JSON.parse(status);
  if (!isRecord(outcome)) return failure;
  return outcome['status'] === 'Success' ? undefined : String(outcome['message']);
}
