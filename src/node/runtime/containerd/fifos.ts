/** Named pipes, through which containerd's shims take and give what programs read and write. */
import { execFile } from 'node:child_process';
import { close, constants, open as openFile } from 'node:fs';
import { Socket } from 'node:net';
import { promisify } from 'node:util';
import { backoffMs } from '../../../base/backoff.js';
import type { Clock } from '../../../base/clock.js';
import { fallBackOn, unlessMissing } from '../../../base/expected-errors.js';

const { O_NONBLOCK, O_RDONLY, O_WRONLY } = constants;
/** Returns plain file descriptors: a socket closes the one that it was given, and nothing else may close it. */
const open = promisify(openFile);

export async function makeFifos(paths: readonly string[]): Promise<void> {
  // Node.js has no call for it.
  if (paths.length > 0) await promisify(execFile)('mkfifo', ['-m', '600', ...paths]);
}

/** The read end. It does not reach EOF before {@link begin}, although there is no writer yet. */
export class FifoReader {
  private constructor(
    readonly socket: Socket,
    private keeper: number | undefined,
  ) {}

  static async open(path: string): Promise<FifoReader> {
    const reader = await open(path, O_RDONLY | O_NONBLOCK);
    const keeper = await open(path, O_WRONLY | O_NONBLOCK);
    return new FifoReader(new Socket({ fd: reader, readable: true, writable: false }), keeper);
  }

  /** Somebody else writes now: it ends when they do. */
  begin(): void {
    if (this.keeper !== undefined) close(this.keeper, () => undefined);
    this.keeper = undefined;
  }

  destroy(): void {
    this.begin();
    this.socket.destroy();
  }
}

/**
 * Opens the write end as soon as there is a reader. A shim opens its end in the background, sometimes after it has
 * reported the program's start. Resolves with undefined if the pipe is removed or the signal aborts first.
 */
export async function openFifoWriter(clock: Clock, path: string, signal: AbortSignal): Promise<Socket | undefined> {
  for (let attempt = 1; !signal.aborted; attempt++) {
    const fd = await open(path, O_WRONLY | O_NONBLOCK)
      .catch(fallBackOn(['ENXIO'], 'no reader' as const))
      .catch(unlessMissing);
    if (fd === undefined) break;
    if (fd !== 'no reader') return new Socket({ fd, readable: false, writable: true });
    await clock.sleep(backoffMs(attempt, { baseMs: 2, maxMs: 500 }));
  }
  return undefined;
}
