/** Named pipes, through which containerd's shims take and give what programs read and write. */
import { execFile } from 'node:child_process';
import { close, constants, open as openFile } from 'node:fs';
import { Socket } from 'node:net';
import { promisify } from 'node:util';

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

/** Opens the write end; a reader must already exist. */
export const openFifoWriter = async (path: string): Promise<Socket> =>
  new Socket({ fd: await open(path, O_WRONLY | O_NONBLOCK), readable: false, writable: true });
