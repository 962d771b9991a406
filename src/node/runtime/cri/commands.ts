/** Commands in containers, and attaching to a container's own process. */
import { once } from 'node:events';
import { failureCode } from '../containerd/commands.js';
import type { ExecOptions } from '../runtime.js';
import { CRI } from './api.js';
import { CALL_TIMEOUT_MS, isPastDeadline, isUnanswered, type CriClient } from './client.js';
import { remoteCommand, wantedStreams, type Streams } from './remote-command.js';
import type { ContainerFacts } from './requests.js';

export async function execIn(client: CriClient, id: string, options: ExecOptions): Promise<number> {
  try {
    return await (options.killOnAbort && !options.stdin && !options.tty ? execSync : execStreaming)(
      client,
      id,
      options,
    );
  } catch (error) {
    const code = failureCode(error);
    if (code === undefined || isUnanswered(error)) throw error;
    await options.onStderr(Buffer.from(`${(error as Error).message}\n`));
    return code;
  }
}

async function execStreaming(client: CriClient, id: string, options: ExecOptions): Promise<number> {
  const { command, signal } = options;
  const { url } = await client.call(CRI.exec, { id, command, ...wantedStreams(options) }, { code: 'ERR_EXEC', signal });
  return remoteCommand(url, options);
}

/**
 * This is the only way to have a command killed. Its child processes are not killed, and the output arrives at the end.
 */
async function execSync(client: CriClient, id: string, options: ExecOptions): Promise<number> {
  const { command, signal, abortsAfterMs } = options;
  const { stdout, stderr, exitCode } = await (abortsAfterMs === undefined
    ? client.call(CRI.execSync, { id, command, timeoutSeconds: 0 }, { code: 'ERR_EXEC', timeoutMs: 0, signal })
    : execWithin(client, id, options, abortsAfterMs));
  if (stdout.length > 0) await options.onStdout(stdout);
  if (stderr.length > 0) await options.onStderr(stderr);
  return exitCode;
}

/**
 * The runtime enforces the limit, as it does for the kubelet. The call is not cancelled: CRI-O would not kill the
 * command, and containerd leaves it running for ever if it was still starting it.
 */
async function execWithin(client: CriClient, id: string, { command, signal }: ExecOptions, limitMs: number) {
  signal.throwIfAborted();
  const request = { id, command, timeoutSeconds: Math.max(1, Math.ceil(limitMs / 1000)) };
  try {
    return await client.call(CRI.execSync, request, { code: 'ERR_EXEC', timeoutMs: limitMs + CALL_TIMEOUT_MS });
  } catch (error) {
    // The caller's timer began earlier, but on a busy machine this answer may be read first.
    if (isPastDeadline(error) && !signal.aborted) await once(signal, 'abort');
    signal.throwIfAborted();
    throw error;
  }
}

/** Whether there is a terminal or an input is the container's decision, whatever the client asks for. */
export async function attachTo(client: CriClient, id: string, facts: ContainerFacts, options: Streams): Promise<void> {
  const { signal } = options;
  const streams = { ...options, tty: facts.tty, stdin: facts.stdin ? options.stdin : undefined };
  try {
    const { url } = await client.call(CRI.attach, { id, ...wantedStreams(streams) }, { code: 'ERR_EXEC', signal });
    await remoteCommand(url, streams);
  } catch (error) {
    if (!signal.aborted) throw error;
  }
}
