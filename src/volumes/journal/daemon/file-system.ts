/**
 * Serves a subvolume on /dev/fuse, one request at a time. Reads are answered at once. Changes wait, in their order,
 * during a cut, while the log is behind, and while the guard has made the subvolume read-only.
 */
import { constants, fdatasync, fsync } from 'node:fs';
import type { Clock } from '../../../base/clock.js';
import type { Random } from '../../../base/random.js';
import { readNumber } from '../log/commands.js';
import { FileChanges } from './file-changes.js';
import {
  hasExtendedSetxattr,
  IN,
  initReply,
  MAX_MESSAGE_BYTES,
  nodeIdOf,
  numberReply,
  OP,
  opcodeOf,
  reply,
  threadOf,
  uniqueOf,
  type Handler,
  type Outcome,
} from './fuse.js';
import type { Inode, Inodes } from './inodes.js';
import { NameChanges } from './name-changes.js';
import { readHandlers } from './reads.js';
import type { Recorder } from './recorder.js';
import type { Session } from './session.js';
import { call, checked, errno, isReadOnly, SYS } from './syscalls.js';
import { errorOf, type Wait } from './waits.js';

const DIRECT_AND_DURABLE = constants.O_DIRECT | constants.O_DSYNC;
/** Answers from the copy get their turn after so many requests. */
const REQUESTS_IN_TURN = 32;
const FENCED_RETRY_MS = 200;
const END_WAITS_MS = 1_000;

export interface FileSystemDeps {
  readonly clock: Clock;
  readonly random: Random;
  /** /dev/fuse, which does not block. */
  readonly device: number;
  readonly inodes: Inodes;
  readonly recorder: Recorder;
  readonly onUnmounted: () => void;
}

export class FileSystem {
  session: Session | undefined;
  /** A snapshot is being taken. */
  isHeld = false;
  /** The process of the agent. */
  agent: number | undefined;
  private isFenced = false;
  private isWatching = false;
  private readonly input = Buffer.alloc(MAX_MESSAGE_BYTES);
  private parked: (Wait & { readonly request: Buffer })[] = [];
  /** Each replies if its request is done, and returns whether it is. */
  private waiting: (Wait & { readonly finish: () => boolean })[] = [];
  private readonly reads: Record<number, Handler | undefined>;
  private readonly changes: Record<number, Handler | undefined>;
  private readonly files: FileChanges;

  constructor(private readonly deps: FileSystemDeps) {
    const { device, inodes, random, recorder } = deps;
    this.files = new FileChanges(inodes, recorder, device);
    const sync: Handler = (request, node) => this.sync(request, node, (request.readUInt32LE(IN + 8) & 1) !== 0);
    this.reads = { ...readHandlers(inodes, device), [OP.fsync]: sync, [OP.fsyncdir]: sync };
    this.changes = {
      ...new NameChanges(inodes, recorder, random).handlers(),
      ...this.files.handlers(),
      [OP.write]: (request, node) => this.write(request, node),
    };
  }

  /** Must be called when the device is readable. */
  receive(): void {
    const { device, onUnmounted } = this.deps;
    for (let count = 0; count < REQUESTS_IN_TURN; count++) {
      const length = call(SYS.read, device, this.input, this.input.length);
      if (length === -errno.ENODEV || length === -errno.ECONNABORTED) return onUnmounted();
      if (length === -errno.EAGAIN || length === -errno.ENOENT || length === -errno.EINTR) return;
      const request = this.input.subarray(0, checked('a read of /dev/fuse', length));
      if (!this.changes[opcodeOf(request)]) this.answer(request, this.read(request));
      else if (this.parked.length > 0 || !this.change(request))
        this.parked.push({ ...this.waitOf(request), request: Buffer.from(request) });
    }
  }

  /** Must be called when something that requests wait for may have happened. */
  wake(): void {
    if (this.waiting.length > 0) this.waiting = this.waiting.filter(({ finish }) => !finish());
    for (let [next] = this.parked; next && this.change(next.request); [next] = this.parked) this.parked.shift();
  }

  private waitOf(request: Buffer): Wait {
    if (!this.isWatching) this.deps.clock.timer(END_WAITS_MS, () => this.endWaits());
    this.isWatching = true;
    return { unique: uniqueOf(request), thread: threadOf(request), sinceMs: this.deps.clock.monotonicMs() };
  }

  /** An error acknowledges nothing. */
  private endWaits(): void {
    const { clock, device } = this.deps;
    const stuckAgent = this.isFenced || this.session?.status.trouble !== undefined ? this.agent : undefined;
    const goesOn = (wait: Wait) => {
      const error = errorOf(wait, clock.monotonicMs(), stuckAgent);
      if (error !== 0) reply(device, wait.unique, error);
      return error === 0;
    };
    [this.waiting, this.parked] = [this.waiting.filter(goesOn), this.parked.filter(goesOn)];
    this.isWatching = this.waiting.length + this.parked.length > 0;
    if (this.isWatching) clock.timer(END_WAITS_MS, () => this.endWaits());
  }

  private answer(request: Buffer, outcome: Outcome): void {
    if (outcome !== undefined) reply(this.deps.device, uniqueOf(request), outcome);
  }

  private read(request: Buffer): Outcome {
    const opcode = opcodeOf(request);
    const handler = this.reads[opcode];
    const node = this.deps.inodes.get(nodeIdOf(request));
    if (handler) return node ? handler(request, node) : -errno.ESTALE;
    if (opcode === OP.init) return hasExtendedSetxattr(request) ? initReply(request) : -errno.EPROTO;
    if (opcode === OP.forget) this.forget(nodeIdOf(request), readNumber(request, IN));
    else if (opcode === OP.batchForget)
      for (let at = IN + 8; at < request.length; at += 16)
        this.forget(readNumber(request, at), readNumber(request, at + 8));
    // A database takes an interrupted fsync for a broken disk. The kernel does without all other requests.
    else if (opcode !== OP.interrupt) return -errno.ENOSYS;
    return undefined;
  }

  private forget(id: number, lookups: number): void {
    const { inodes, recorder } = this.deps;
    const node = inodes.get(id);
    if (!node || (node.lookups -= lookups) > 0) return;
    // The directories above it may go too.
    recorder.recordAllTimes();
    inodes.collect(node);
    if (recorder.isFull) this.session?.changed();
  }

  /** Returns false if the request has to wait. */
  private change(request: Buffer): boolean {
    const { clock, inodes } = this.deps;
    if (this.isHeld || this.isFenced || this.session?.isBehind) return false;
    const node = inodes.get(nodeIdOf(request));
    const outcome = node ? inodes.prepare(node) || this.changes[opcodeOf(request)]?.(request, node) : -errno.ESTALE;
    this.session?.changed();
    if (outcome !== -errno.EROFS || isReadOnly(inodes.rootFd)) {
      this.answer(request, outcome);
      return true;
    }
    // The writer is frozen, and must find no error and no lost page if it is thawed.
    this.isFenced = true;
    clock.timer(FENCED_RETRY_MS, () => {
      this.isFenced = false;
      this.wake();
    });
    return false;
  }

  private write(request: Buffer, node: Inode): Outcome {
    const before = this.deps.recorder.bytes;
    const length = this.files.write(request, node);
    if (length < 0) return length;
    const done = () => numberReply(length);
    // No fsync follows such a write if it is asynchronous.
    if ((request.readUInt32LE(IN + 32) & DIRECT_AND_DURABLE) === DIRECT_AND_DURABLE)
      return this.sync(request, node, true, done);
    const hasRoom = this.session?.throttle(node, this.deps.recorder.bytes - before);
    return hasRoom ? this.replyWhen(request, hasRoom, done) : done();
  }

  /** The flush of btrfs and those of the log run side by side. */
  private sync(request: Buffer, node: Inode, isData: boolean, done = () => 0): Outcome {
    const { session } = this;
    const isFlushed = session?.flush();
    const isLogged = () => this.session !== session || (isFlushed?.() ?? true);
    if (session?.local?.replacesFsync) return this.replyWhen(request, isLogged, done);
    const fd = this.deps.inodes.fdOf(node);
    if (fd < 0) return fd;
    let result: number | undefined;
    node.busy++;
    (isData ? fdatasync : fsync)(fd, (error) => {
      node.busy--;
      result = error ? (error.errno ?? -errno.EIO) : 0;
      this.wake();
    });
    const isDone = () => result !== undefined && isLogged();
    return this.replyWhen(request, isDone, () => result || done());
  }

  private replyWhen(request: Buffer, isDone: () => boolean, result: () => number): Outcome {
    if (isDone()) return result();
    const wait = this.waitOf(request);
    this.waiting.push({ ...wait, finish: () => isDone() && (reply(this.deps.device, wait.unique, result()), true) });
    return undefined;
  }
}
