/**
 * Runs `btrfs receive`, as far as the sender is trusted. The caller deletes what a failure leaves.
 *
 * | sender | the stream may read | its own UUID | must make progress within | and |
 * |---|---|---|---|---|
 * | `peer` | anything | stays | no limit | |
 * | `worker` | the snapshots of its volume | stays, unless another volume has it | 2 min | keep the pace of `pace.ts` |
 * | `linked` cluster | the one base, whichever it names | is replaced | 10 min | end within four times its volume's bytes |
 *
 * A worker's UUID stays because any machine of the volume may later send a difference from that snapshot, and names it
 * by this UUID.
 *
 * Guarantees: a part of the pool stays free. An untrusted stream writes only inside the one new subvolume, which has a
 * quota before its first file. While the kernel does not count, the subvolume is measured every second and at the end.
 */
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { Transform, type Readable } from 'node:stream';
import { callbackify } from 'node:util';
import type { Cancel, Clock } from '../../base/clock.js';
import { STALL_MS, watchedStream } from '../../base/progress.js';
import { nativeScript } from '../../platform/host/native.js';
import { feed } from '../feed.js';
import { PoolError, type PoolSpace } from '../pool/volume-pool.js';
import { paced } from './pace.js';
import { checkedStream, pinnedTo, pinnedToVolume, type Pins } from './send-stream.js';

const MIB = 2 ** 20;
/**
 * An overwritten extent counts until all of it is replaced, so the copy of a full volume can be larger than the volume.
 */
export const quotaOfCopy = (volumeBytes: number): number => 2 * Math.ceil(volumeBytes) + 32 * MIB;
/** A stream also carries names, and zeros for holes. */
const maxLinkedBytes = (volumeBytes: number) => 4 * volumeBytes + 256 * MIB;
/** Copies leave this share of the pool free. */
const SPARED_SHARE = 0.1;
/** Takes the place of that share if it is less. */
const SPARED_BYTES = 2 ** 30;
export const roomForCopies = ({ freeBytes, totalBytes }: { freeBytes: number; totalBytes: number }): number =>
  freeBytes - Math.min(totalBytes * SPARED_SHARE, SPARED_BYTES);
/** Within a cluster, a copy of up to this size is tried even if it takes from that reserve. */
const SMALL_BYTES = 4 * MIB;
/** A stream waits for the pool to grow each time that this much has arrived. */
const GROW_BYTES = 32 * MIB;
const LINKED_STALL_MS = 600_000;
const CREATION_POLL_MS = 10;
const MEASURE_MS = 1_000;
const TOO_LARGE = 'the copy is refused: it is larger than its claim';

/** The code of the error when btrfs cannot apply a stream. */
export const UNUSABLE_STREAM = 'ERR_STREAM_UNUSABLE';

export interface Untrusted {
  readonly clock: Pick<Clock, 'sleep' | 'timer'>;
  /** The size of the volume. */
  readonly bytes: number;
  readonly signal: AbortSignal;
  /** How long btrfs may take after the end of the stream, instead of the sender's limit. */
  readonly endMs?: number;
}

export type Sender =
  | { readonly trust: 'peer' }
  | (Untrusted & { readonly trust: 'worker'; readonly volume: string })
  | (Untrusted & { readonly trust: 'linked'; readonly uuid: Uint8Array; readonly baseUuid: Uint8Array | undefined });

export class Receiver {
  /** The bytes of all streams: those that come at the same time share the room. */
  private bytesReceived = 0;
  private growAtBytes = GROW_BYTES;

  constructor(
    private readonly btrfs: (...args: readonly string[]) => Promise<string>,
    private readonly root: string,
    private readonly room: PoolSpace,
  ) {}

  async receive(path: string, content: Readable, sender: Sender): Promise<void> {
    if (sender.trust === 'peer')
      return runReceive(content, [await this.meter(sender)], ['btrfs', 'receive', '-q', '-e', dirname(path)]);
    const pins =
      sender.trust === 'linked'
        ? pinnedTo(sender.uuid, sender.baseUuid)
        : pinnedToVolume(await this.btrfs('subvolume', 'list', '-u', '-R', this.root), sender.volume);
    await this.receiveConfined(path, content, sender, pins);
    // Snapshots of it would inherit the limit, also after the volume has grown.
    await this.btrfs('qgroup', 'limit', 'none', path);
  }

  /** The kernel's quota also counts metadata, and what the parent snapshot has. */
  private async receiveConfined(
    path: string,
    content: Readable,
    sender: Sender & Untrusted,
    pins: Pins,
  ): Promise<void> {
    const { clock, bytes, signal } = sender;
    const meter = await this.meter(sender);
    const mountPoint = join(this.root, 'confined');
    await mkdir(mountPoint, { recursive: true, mode: 0o700 });
    signal.throwIfAborted();
    const checked: Transform = checkedStream(basename(path), pins, async () => {
      while (!checked.destroyed && !existsSync(path)) await clock.sleep(CREATION_POLL_MS);
      if (!checked.destroyed) await this.btrfs('qgroup', 'limit', String(quotaOfCopy(bytes)), path);
    });
    const stallMs = sender.trust === 'linked' ? LINKED_STALL_MS : STALL_MS;
    const { endMs = stallMs } = sender;
    // A complete stream can still make btrfs wait for ever, at a named pipe.
    const stuck = new AbortController();
    let cancel: Cancel | undefined;
    const pace = sender.trust === 'linked' ? watchedStream(clock, { stallMs }) : paced(clock);
    pace.once('end', () => {
      cancel = clock.timer(endMs, () => stuck.abort(new Error('btrfs receive does not end')));
    });
    const script = ['sh', '-c', nativeScript('shell/confined-receive.sh'), 'sh', dirname(path), mountPoint];
    const stopMeasuring = this.watchSize(path, sender, stuck);
    try {
      await runReceive(content, [pace, meter, checked], ['unshare', '--mount', ...script], [signal, stuck.signal]);
    } finally {
      cancel?.();
      await stopMeasuring();
    }
    await this.checkSize(path, sender);
  }

  /** Returns the function that ends the watch. */
  private watchSize(path: string, sender: Untrusted, failed: AbortController): () => Promise<void> {
    let measuring = Promise.resolve();
    const measure = async () => {
      if (existsSync(path)) await this.checkSize(path, sender);
      cancel = sender.clock.timer(MEASURE_MS, start);
    };
    const start = () => void (measuring = measure().catch((error: unknown) => failed.abort(error)));
    let cancel = sender.clock.timer(MEASURE_MS, start);
    return async () => {
      cancel();
      await measuring;
      cancel();
    };
  }

  private async checkSize(path: string, { bytes, signal }: Untrusted): Promise<void> {
    const found = (await this.room.uncountedBytes?.(path, signal)) ?? 0;
    if (found > quotaOfCopy(bytes)) throw new Error(TOO_LARGE);
  }

  /** Passes bytes on, and fails before they take the last room from the volumes of this machine. */
  private async meter(sender: Sender): Promise<Transform> {
    // The bytes are counted here, because btrfs does not report what it has not written yet.
    const room = roomForCopies(await this.room.space());
    const limit = this.bytesReceived + room;
    const [small, most] = sender.trust === 'linked' ? [0, maxLinkedBytes(sender.bytes)] : [SMALL_BYTES, Infinity];
    let own = 0;
    const pass = async (chunk: Buffer, _encoding: BufferEncoding) => {
      own += chunk.length;
      this.bytesReceived += chunk.length;
      if (own > most) throw new Error(TOO_LARGE);
      if (own > small && this.bytesReceived > limit)
        throw new PoolError('ERR_POOL_FULL', 'not enough free space for a copy on this machine');
      if (this.bytesReceived >= this.growAtBytes) {
        this.growAtBytes = this.bytesReceived + GROW_BYTES;
        await this.room.makeRoom(2 * GROW_BYTES);
      }
      return chunk;
    };
    return new Transform({ transform: callbackify(pass) });
  }
}

/**
 * Pipes the output of the last stage to the program, and kills the program when a stage fails or a signal aborts.
 * Destroys the stages.
 */
async function runReceive(
  content: Readable,
  stages: readonly Transform[],
  [program, ...args]: readonly [string, ...string[]],
  signals: readonly AbortSignal[] = [],
): Promise<void> {
  const child = spawn(program, args, { stdio: ['pipe', 'ignore', 'pipe'] });
  for (const signal of signals) signal.addEventListener('abort', () => child.kill('SIGKILL'));
  let said = '';
  child.stderr.on('data', (text: Buffer) => (said = (said + text.toString()).slice(-500)));
  const ended = new Promise<number | null>((resolve, reject) => child.on('error', reject).on('close', resolve));
  try {
    await Promise.all([content, ...stages].map((from, at) => feed(from, stages[at] ?? child.stdin, ended)));
    await ended;
  } catch (error) {
    child.kill('SIGKILL');
    // error-exempt: the first failure is the cause.
    await ended.catch(() => undefined);
    if (said === '') throw error;
  } finally {
    for (const stage of stages) stage.destroy();
  }
  const code = await ended;
  if (code === 0) return;
  if (code === null) for (const signal of signals) signal.throwIfAborted();
  const failure = new Error(`btrfs receive ended with ${code}: ${said.trim()}`);
  throw code === null ? failure : Object.assign(failure, { code: UNUSABLE_STREAM });
}
