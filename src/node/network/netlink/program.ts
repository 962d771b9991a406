/**
 * Asks the kernel by rtnetlink(7), in any network namespace, through one small program that stays (relay.c). Starting
 * `ip` and `nsenter` for the same takes a tenth of all that a pod costs.
 *
 * Guarantees: questions are answered in order, each within {@link ANSWER_MS}; a program that ended or hangs is
 * restarted for the next one. It ends with this process, and does not keep it alive by itself.
 */
import { spawn, type ChildProcessByStdio } from 'node:child_process';
import type { Socket } from 'node:net';
import type { Readable, Writable } from 'node:stream';
import { getSystemErrorMap } from 'node:util';
import type { Cancel, Clock } from '../../../base/clock.js';
import { putProgram } from '../../../platform/host/put-program.js';
import { repliesIn, showLink, type Message, type Reply } from './messages.js';
import { nativeProgram } from '../../../platform/host/native.js';

const ANSWER_MS = 30_000;
/** The greatest size of a question; relay.c knows it, too. */
const MAX_BYTES = 32_768;
const KIND = { messages: 0, setting: 1 } as const;
const ANSWER_HEADER_BYTES = 8;

/** The network namespace of a process; undefined: that of the machine. */
export type Namespace = number | undefined;

export interface Netlink {
  /** All messages are attempted. Throws {@link NetlinkError} with the first that the kernel refused. */
  send(namespace: Namespace, messages: readonly Message[]): Promise<Reply[]>;
  /** Works like `sysctl -w`; the name is written with slashes. */
  set(namespace: Namespace, name: `net/${string}`, value: string): Promise<void>;
}

export class NetlinkError extends Error {
  readonly code = 'ERR_NETLINK';
}

const refusal = (what: string, error: number) =>
  new NetlinkError(`${what}: ${getSystemErrorMap().get(-error)?.[1] ?? `error ${error}`}`);

interface Answer {
  readonly error: number;
  readonly bytes: Buffer;
}

/** One run of the program. */
class Running {
  private readonly child: ChildProcessByStdio<Writable, Readable, null>;
  private readonly waiting: { resolve(answer: Answer): void; reject(error: Error): void; cancel: Cancel }[] = [];
  private rest: Buffer = Buffer.alloc(0);
  isOver = false;

  constructor(
    path: string,
    private readonly clock: Clock,
  ) {
    // A Ctrl-C that shuts this process down gracefully must not reach the child.
    this.child = spawn(path, [], { stdio: ['pipe', 'pipe', 'ignore'], detached: true });
    this.child.on('error', () => undefined);
    // Without free file descriptors there are not even streams.
    if (!(this.child.stdout as Readable | undefined)) throw new NetlinkError(`${path} could not be started`);
    this.child.on('error', (error) => this.end(error.message)).on('close', () => this.end('it ended'));
    this.child.stdin.on('error', () => undefined);
    this.child.stdout.on('data', (data: Buffer) => this.read(data));
    this.child.unref();
    (this.child.stdin as Socket).unref();
    this.hold();
  }

  ask(question: Buffer): Promise<Answer> {
    return new Promise((resolve, reject) => {
      const cancel = this.clock.timer(ANSWER_MS, () => this.end(`no answer in ${ANSWER_MS / 1000} s`));
      this.waiting.push({ resolve, reject, cancel });
      this.hold();
      this.child.stdin.write(question);
    });
  }

  end(why: string): void {
    this.isOver = true;
    this.child.kill('SIGKILL');
    for (const waiting of this.waiting.splice(0)) {
      waiting.cancel();
      waiting.reject(new NetlinkError(`the netlink relay failed: ${why}`));
    }
    this.hold();
  }

  private read(data: Buffer): void {
    this.rest = this.rest.length > 0 ? Buffer.concat([this.rest, data]) : data;
    while (this.rest.length >= ANSWER_HEADER_BYTES) {
      const end = ANSWER_HEADER_BYTES + this.rest.readUInt32LE(4);
      if (this.rest.length < end) break;
      const waiting = this.waiting.shift();
      waiting?.cancel();
      waiting?.resolve({ error: this.rest.readInt32LE(0), bytes: this.rest.subarray(ANSWER_HEADER_BYTES, end) });
      this.rest = this.rest.subarray(end);
    }
    this.hold();
  }

  /** Keeps this process alive while a request is pending. */
  private hold(): void {
    for (const handle of [this.child, this.child.stdout as Socket]) {
      if (this.waiting.length > 0) handle.ref();
      else handle.unref();
    }
  }
}

export class NetlinkProgram implements Netlink {
  private running: Running | undefined;

  private constructor(
    private readonly path: string,
    private readonly clock: Clock,
  ) {}

  /**
   * Puts the program at that path and tries it. Throws where there is none for the machine, or none may run from there.
   */
  static async open(path: string, clock: Clock): Promise<NetlinkProgram> {
    const program = nativeProgram('relay', process.arch);
    if (!program) throw new NetlinkError(`no program for the architecture ${process.arch}`);
    await putProgram(path, program);
    const relay = new NetlinkProgram(path, clock);
    try {
      await relay.send(undefined, [showLink('lo')]);
    } catch (error) {
      relay.close();
      throw error;
    }
    return relay;
  }

  async send(namespace: Namespace, messages: readonly Message[]): Promise<Reply[]> {
    const { error, bytes } = await this.ask(KIND.messages, namespace, Buffer.concat(messages.map((one) => one.bytes)));
    if (error !== 0) throw refusal(networkOf(namespace), error);
    const replies = repliesIn(bytes);
    for (const [at, { text }] of messages.entries()) {
      const reply = replies[at];
      if (!reply) throw new NetlinkError(`${text}: no reply`);
      if (reply.error !== 0) throw refusal(text, reply.error);
    }
    return replies;
  }

  async set(namespace: Namespace, name: `net/${string}`, value: string): Promise<void> {
    const { error } = await this.ask(KIND.setting, namespace, Buffer.from(`/proc/sys/${name}\0${value}`));
    if (error !== 0) throw refusal(`${name} in ${networkOf(namespace)}`, error);
  }

  /** Callers that are still waiting are notified. */
  close(): void {
    this.running?.end('it was stopped');
  }

  private async ask(kind: number, namespace: Namespace, bytes: Buffer): Promise<Answer> {
    // The program would take 0 for the machine: a container that has ended has that for a process.
    if (namespace === 0) throw new NetlinkError('no process is given for the network namespace');
    if (bytes.length > MAX_BYTES) throw new NetlinkError(`a request is longer than ${MAX_BYTES} bytes`);
    if (!this.running || this.running.isOver) this.running = new Running(this.path, this.clock);
    const header = Buffer.from(Uint32Array.of(kind, namespace ?? 0, bytes.length).buffer);
    return this.running.ask(Buffer.concat([header, bytes]));
  }
}

const networkOf = (namespace: Namespace) =>
  `the network of ${namespace === undefined ? 'the machine' : `process ${namespace}`}`;
