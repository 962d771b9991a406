/** Commands in containers, and attaching to a container's own process. */
import { failureCode } from '../containerd/commands.js';
import type { ExecOptions } from '../runtime.js';
import { CRI } from './api.js';
import { isUnanswered, type CriClient } from './client.js';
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
 * The only way to have a command killed. containerd kills it when the call is cancelled; CRI-O needs a timeout beforehand, which is set
 * to come after the caller's own. Neither kills what the command has started, and the output comes at the end.
 */
async function execSync(client: CriClient, id: string, options: ExecOptions): Promise<number> {
  const { command, signal, abortsAfterMs } = options;
  const timeoutSeconds = abortsAfterMs === undefined ? 0 : Math.ceil(abortsAfterMs / 1000) + 1;
  const request = { id, command, timeoutSeconds };
  const { stdout, stderr, exitCode } = await client.call(CRI.execSync, request, {
    code: 'ERR_EXEC',
    timeoutMs: 0,
    signal,
  });
  if (stdout.length > 0) await options.onStdout(stdout);
  if (stderr.length > 0) await options.onStderr(stderr);
  return exitCode;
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
