/**
 * Starts the native guard of a directory and sends it requests, which native/src/guard/guard.c describes. Once it runs,
 * a request needs neither a new process nor a disk. The guard outlives this process, and the next one replaces it.
 */
import { spawn } from 'node:child_process';
import type { Socket } from 'node:net';
import { constants } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Command } from './command.js';
import { GUARD_PROGRAM, withGuardDirectory } from './guard-directory.js';
import { nativeProgram } from './native.js';
import { putProgram } from './put-program.js';

/** The guard's buffer has 256 KiB. */
const MAX_BYTES = 250_000;

export type Verb = 'ping' | 'settle' | 'seal' | 'kill' | 'release' | 'freeze' | 'thaw' | 'snapshot';
export type Field = string | number;

export interface Answer {
  /** A name from errno(3); undefined after a success. */
  readonly error: string | undefined;
  readonly text: string;
}

export class GuardError extends Error {
  readonly code = 'ERR_GUARD';

  /** @param reason a name from errno(3) */
  constructor(
    message: string,
    readonly reason: string,
  ) {
    super(`${message} (${reason})`);
  }
}

/** Makes a request or a file of fields. */
export function joinFields(fields: readonly Field[], separator: '\t' | '\n'): string {
  const text = `${fields.join(separator)}\n`;
  if (Buffer.byteLength(text) > MAX_BYTES || fields.some((field) => /[\t\n\0]/.test(String(field))))
    throw new GuardError('a path or pattern is too long for the guard, or has a control character', 'EINVAL');
  return text;
}

const errorName = (errno: number): string =>
  Object.entries(constants.errno).find(([, number]) => number === errno)?.[0] ?? `error ${errno}`;

class Connection {
  isOpen = true;
  private readonly waiting = new Map<number, { resolve(answer: Answer): void; reject(error: Error): void }>();
  private lastId = 0;
  private readonly input: Socket;
  private readonly output: Socket;

  constructor(program: string, directory: string) {
    const child = spawn(program, [directory], { detached: true, stdio: ['pipe', 'pipe', 'ignore'] });
    child.on('error', (error) => child.stdin && this.close(error));
    child.unref();
    // Without descriptors, spawn leaves the streams undefined.
    if (!child.stdin) throw new GuardError('the guard could not be started', 'EMFILE');
    [this.input, this.output] = [child.stdin as Socket, child.stdout as Socket];
    const lost = () => this.close(new GuardError('the guard has exited', 'EPIPE'));
    this.input.on('error', lost).unref();
    createInterface({ input: this.output })
      .on('line', (line) => this.receive(line))
      .on('error', lost)
      .on('close', lost);
  }

  ask(verb: Verb, fields: readonly Field[]): Promise<Answer> {
    return new Promise((resolve, reject) => {
      if (!this.isOpen) throw new GuardError('the guard has exited', 'EPIPE');
      this.input.write(joinFields([++this.lastId, verb, ...fields], '\t'));
      this.waiting.set(this.lastId, { resolve, reject });
      this.output.ref();
    });
  }

  close(error: Error): void {
    this.isOpen = false;
    this.input.destroy();
    this.output.destroy();
    for (const request of this.waiting.values()) request.reject(error);
    this.waiting.clear();
  }

  private receive(line: string): void {
    const [id, errno, ...words] = line.split(' ');
    const error = errno === '0' ? undefined : errorName(Number(errno));
    this.waiting.get(Number(id))?.resolve({ error, text: words.join(' ') });
    this.waiting.delete(Number(id));
    if (this.waiting.size === 0) this.output.unref();
  }
}

export class GuardProcess {
  private connection: Connection | undefined;
  private starting: Promise<Connection> | undefined;

  constructor(
    private readonly command: Command,
    private readonly directory: string,
  ) {}

  get isRunning(): boolean {
    return this.connection?.isOpen === true;
  }

  /** Does nothing while the guard runs. */
  async start(): Promise<void> {
    await this.connected();
  }

  /** Rejects only if the guard cannot be started, or exits. */
  async ask(verb: Verb, ...fields: readonly Field[]): Promise<Answer> {
    return (await this.connected()).ask(verb, fields);
  }

  /** The guard runs on. */
  disconnect(): void {
    this.connection?.close(new GuardError('the guard was disconnected', 'EPIPE'));
  }

  private connected(): Promise<Connection> {
    if (this.connection?.isOpen) return Promise.resolve(this.connection);
    return (this.starting ??= this.launch().finally(() => (this.starting = undefined)));
  }

  private async launch(): Promise<Connection> {
    const { command, directory } = this;
    const program = nativeProgram('guard', process.arch);
    if (!program) throw new GuardError(`there is no guard for ${process.arch}`, 'ENOEXEC');
    const connection = await withGuardDirectory(command, directory, async () => {
      await putProgram(join(directory, GUARD_PROGRAM), program);
      const started = new Connection(join(directory, GUARD_PROGRAM), directory);
      await started.ask('ping', []);
      return started;
    });
    return (this.connection = connection);
  }
}
