/**
 * How a container starts that holds its pod's namespaces itself. Its network can be connected only when it has a
 * process, and its program must not run before. So its first process is one of ours (start.c), which becomes the
 * program when it hears so on a socket. Both are in a directory of the container's, mounted below its own `/dev`.
 */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { link, mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer, type Server, type Socket } from 'node:net';
import { basename, join } from 'node:path';
import { promisify } from 'node:util';
import { poll } from '../../../base/poll.js';
import { waitAtMost } from '../../../base/at-most.js';
import type { Clock } from '../../../base/clock.js';
import { putProgram } from '../../../platform/host/put-program.js';
import { RuntimeError } from '../runtime.js';
import { nativeProgram } from '../../../platform/host/native.js';

/** Where the container has its directory; start.c knows it, too. */
export const START_TARGET = '/dev/.skein';
const PROGRAM = 'start';
const SOCKET = 'socket';
/** Why there was no program to start, for as long as the container is there. */
const FAILURE = 'failure';
/** Longest path of a socket, in bytes (unix(7)). */
const MAX_SOCKET_PATH = 107;
const LOOK_MS = 50;

export class GatedStarts {
  private readonly failures = new Map<string, string>();

  constructor(
    private readonly directory: string,
    private readonly clock: Clock,
  ) {}

  /** False where containers cannot be started so: no program for the machine, or none may run from here. */
  async prepare(architecture: string): Promise<boolean> {
    const program = nativeProgram('start', architecture);
    if (!program || Buffer.byteLength(join(this.pathOf(''), SOCKET)) > MAX_SOCKET_PATH) return false;
    await mkdir(this.directory, { recursive: true });
    const path = join(this.directory, PROGRAM);
    try {
      await putProgram(path, program);
      await promisify(execFile)(path);
    } catch {
      return false;
    }
    for (const name of await readdir(this.directory)) {
      const text = await readFile(join(this.directory, name, FAILURE), 'utf8').catch(() => undefined);
      if (text !== undefined) this.failures.set(join(this.directory, name), text);
    }
    return true;
  }

  /** The directory for a container of this name, which is to be made. */
  async make(name: string): Promise<string> {
    const path = this.pathOf(name);
    await orAfter(
      'EEXIST',
      () => this.remove(path),
      () => mkdir(path, { mode: 0o755 }),
    );
    await link(join(this.directory, PROGRAM), join(path, PROGRAM));
    return path;
  }

  /** Listens for a container that is about to start. */
  async open(path: string): Promise<GatedStart> {
    if (!this.owns(path))
      throw new RuntimeError('ERR_RUN_CONTAINER', "the container's start directory is not this agent's");
    const start = new GatedStart(this.clock);
    const socket = join(path, SOCKET);
    await orAfter(
      'EADDRINUSE',
      () => rm(socket, { force: true }),
      () => start.listen(socket),
    );
    return start;
  }

  async fail(path: string, text: string): Promise<void> {
    this.failures.set(path, text);
    await writeFile(join(path, FAILURE), text);
  }

  /** Why the container of this directory has no program. */
  failureOf(path: string | undefined): string | undefined {
    return path === undefined ? undefined : this.failures.get(path);
  }

  async remove(path: string): Promise<void> {
    this.failures.delete(path);
    if (this.owns(path)) await rm(path, { recursive: true, force: true });
  }

  /** Removes the directories of containers that are gone. */
  async sweep(used: ReadonlySet<string>): Promise<void> {
    for (const entry of await readdir(this.directory, { withFileTypes: true })) {
      const path = join(this.directory, entry.name);
      if (entry.isDirectory() && !used.has(path)) await this.remove(path);
    }
  }

  /** A path comes from a label, which a container without a directory inherits from its image. */
  private owns(path: string): boolean {
    return /^[\da-f]{16}$/.test(basename(path)) && path === join(this.directory, basename(path));
  }

  private pathOf(name: string): string {
    return join(this.directory, createHash('sha256').update(name).digest('hex').slice(0, 16));
  }
}

/** Does something, and where that fails for what an earlier life has left, again after it was removed. */
async function orAfter(code: string, remove: () => Promise<void>, act: () => Promise<unknown>): Promise<void> {
  try {
    await act();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== code) throw error;
    await remove();
    await act();
  }
}

/** Tracks one container from the start of its first process until its program runs. */
export class GatedStart {
  private server: Server | undefined;
  private waiting: Socket | undefined;
  private readonly arrived = Promise.withResolvers<void>();

  constructor(private readonly clock: Clock) {}

  async listen(path: string): Promise<void> {
    const server = createServer((socket) => {
      socket.on('error', () => undefined);
      this.waiting = socket;
      this.arrived.resolve();
    });
    this.server = server;
    // Whatever user the container has.
    await new Promise<void>((resolve, reject) => {
      server.once('error', reject);
      server.listen({ path, writableAll: true }, resolve);
    });
  }

  /** Lets the program begin; resolves with the error number when there is none. */
  async go(pid: number): Promise<number | undefined> {
    const socket = await this.first(pid);
    let problem: number | undefined;
    socket.on('data', (data: Buffer) => (problem = data[0]));
    const closed = new Promise<void>((resolve) => socket.once('close', () => resolve()));
    socket.write('+');
    await closed;
    return problem;
  }

  close(): void {
    this.waiting?.destroy();
    this.server?.close();
  }

  private async first(pid: number): Promise<Socket> {
    for (;;) {
      if (this.waiting) return this.waiting;
      if (!(await isAlive(pid))) {
        throw new RuntimeError('ERR_RUN_CONTAINER', 'the container exited before its command started');
      }
      await waitAtMost(this.clock, LOOK_MS, this.arrived.promise);
    }
  }
}

/** A process has a state until its parent has heard of its end; `Z` and `X` are those of ended ones. */
const isAlive = async (pid: number) => {
  const stat = await readFile(`/proc/${pid}/stat`, 'utf8').catch(() => '');
  return /^\) [^ZX]/.test(stat.slice(stat.lastIndexOf(')')));
};

/** What runc and crun call a container's first process before it becomes one. */
// regex-exempt: it is given the first 4,096 characters of a command line.
const ENGINE_PROCESS = /^\S*(?:runc\0init|crun\0(?:\S*\0)?create)\0/;

/**
 * Whether a container's first process still waits. While it becomes another program it has no command line, or the
 * engine's.
 */
export function isWaiting(pid: number, clock: Clock): Promise<boolean> {
  return poll(clock, LOOK_MS, Infinity, async () => {
    const command = await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '');
    if (command !== '' && !ENGINE_PROCESS.test(command.slice(0, 4096)))
      return command.startsWith(`${START_TARGET}/${PROGRAM}\0`);
    return (await isAlive(pid)) ? undefined : false;
  });
}

/** The command line by which a container starts so. */
export const startCommand = (program: readonly string[]): string[] => [`${START_TARGET}/${PROGRAM}`, ...program];

const ENOENT = 2;
const EACCES = 13;
const ENOEXEC = 8;

/** Formats the error as the engine does for containers that it starts itself. */
export function startFailure(program: string, problem: number): string {
  const texts: Readonly<Record<number, string>> = {
    [ENOENT]: program.includes('/')
      ? `stat ${program}: no such file or directory`
      : 'executable file not found in $PATH',
    [EACCES]: 'permission denied',
    [ENOEXEC]: 'exec format error',
  };
  return `unable to start container process: exec: "${program}": ${texts[problem] ?? `error ${problem}`}`;
}
