/**
 * The snapshots of replicated volumes on one machine's btrfs: those made here, in `snapshots/`, and those that others sent, in `copies/`. A
 * sent one has the ending `.done` once it is complete; whatever has not is the remains of a transfer that was broken off.
 *
 * `btrfs send` and `receive` stream; all else goes through the launcher.
 */
import { mkdir, readdir, stat, statfs } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { Transform, type Readable } from 'node:stream';
import { runOrThrow, type Command } from '../../../host/command.js';
import type { Cancel, Clock } from '../../../base/clock.js';
import { renameForGood } from '../../../base/directories.js';
import { KeyedMutex } from '../keyed-mutex.js';
import { checkVolumeName, PoolError } from '../pool/volume-pool.js';
import { writeBack } from '../write-back.js';
import { OutgoingClones } from './outgoing-clones.js';
import { paced, STALL_MS } from './pace.js';
import { compareNumbers, numberText, parseNumber, type SnapshotNumber } from './snapshot-number.js';
import { receiveThrough, sendSnapshot, snapshotRemover } from './subvolumes.js';
import { checkedStream, confinedReceive, foreignUuids } from './untrusted-stream.js';

const TIMEOUT_MS = 60_000;
const DONE = '.done';
/** Snapshots of a volume that stay: the last one sent, and the one before in case that did not arrive. */
const KEPT = 2;
/** Copies leave so much of the pool free, or so many bytes if that is less; small ones are always tried. */
const SPARED_SHARE = 0.1;
const SPARED_BYTES = 2 ** 30;
const SMALL_BYTES = 4 * 2 ** 20;
/** A worker's copy may take so many times the size of its volume, and so many bytes more: btrfs reserves more than it writes. */
const QUOTA_FACTOR = 2;
const QUOTA_SLACK_BYTES = 32 * 2 ** 20;
const CREATION_POLL_MS = 10;

/** What it takes to receive a copy from a worker, which is not trusted. */
export interface FromWorker {
  readonly clock: Pick<Clock, 'sleep' | 'timer'>;
  /** The size of the volume. */
  readonly bytes: number;
}

interface Confinement extends FromWorker {
  readonly volume: string;
  readonly path: string;
  readonly abort: AbortController;
}

interface Found {
  readonly number: SnapshotNumber;
  readonly path: string;
}

export class Snapshots {
  readonly clones: OutgoingClones;
  private readonly own: string;
  private readonly received: string;
  private readonly receiving = new Set<string>();
  /** By volume, the newest copy that a worker sends. */
  private readonly fromWorkers = new Map<string, AbortController>();
  private readonly turns = new KeyedMutex();
  /** Of all copies: those that come at the same time share the room. */
  private bytesReceived = 0;
  private readonly delete: (path: string) => Promise<void>;

  /** @param root of the btrfs that also holds the volumes, in `volumes/`. */
  constructor(
    private readonly command: Command,
    private readonly root: string,
  ) {
    this.own = join(root, 'snapshots');
    this.received = join(root, 'copies');
    this.delete = snapshotRemover(command);
    this.clones = new OutgoingClones(command, root);
  }

  /** Also removes what was on its way when the agent ended. */
  async prepare(): Promise<void> {
    for (const directory of [this.own, this.received]) await mkdir(directory, { recursive: true, mode: 0o700 });
    for (const name of await readdir(this.received)) {
      if (!name.endsWith(DONE)) await this.delete(join(this.received, name));
    }
    await this.clones.prepare();
  }

  /** Removes all whose volumes have such names. */
  async forgetAll(prefix: string): Promise<void> {
    for (const directory of [this.own, this.received]) {
      for (const name of await readdir(directory))
        if (name.startsWith(prefix)) await this.delete(join(directory, name));
    }
  }

  /** All complete ones of a volume. */
  async list(volume: string): Promise<SnapshotNumber[]> {
    return (await this.find(volume)).map(({ number }) => number);
  }

  /** Freezes the volume as it is now, all of it at one instant. `as`: under another name than the volume's. */
  async take(volume: string, number: SnapshotNumber, as = volume): Promise<void> {
    checkVolumeName(volume);
    checkVolumeName(as);
    const path = join(this.own, `${as}@${numberText(number)}`);
    if (await exists(path)) return;
    await this.btrfs('subvolume', 'snapshot', '-r', join(this.root, 'volumes', volume), path);
  }

  /** Gives a snapshot a second name and number. */
  async duplicate(volume: string, number: SnapshotNumber, as: string, asNumber: SnapshotNumber): Promise<void> {
    checkVolumeName(as);
    const path = join(this.own, `${as}@${numberText(asNumber)}`);
    await this.btrfs('subvolume', 'snapshot', '-r', await this.pathOf(volume, number), path);
  }

  /** Whether anything was written to the volume since a snapshot of it was taken here. */
  async hasChanged(volume: string, since: SnapshotNumber): Promise<boolean> {
    const snapshot = join(this.own, `${volume}@${numberText(since)}`);
    if (!(await exists(snapshot))) return true;
    const path = join(this.root, 'volumes', volume);
    // What is not committed yet does not show. Where there is nothing to commit, this costs nothing.
    await this.btrfs('filesystem', 'sync', path);
    const written = /^[ \t]*Generation:\s*(\d+)/m.exec(await this.btrfs('subvolume', 'show', path))?.[1];
    const taken = /^[ \t]*Gen at creation:\s*(\d+)/m.exec(await this.btrfs('subvolume', 'show', snapshot))?.[1];
    return written === undefined || taken === undefined || BigInt(written) > BigInt(taken);
  }

  async pathOf(volume: string, number: SnapshotNumber): Promise<string> {
    const found = (await this.find(volume)).find((one) => compareNumbers(one.number, number) === 0);
    if (found) return found.path;
    throw new Error(`there is no snapshot ${numberText(number)} of ${volume} on this machine`);
  }

  /** The stream of a snapshot, of its difference from an earlier one if told. Ends with an error when btrfs does. */
  async send(
    volume: string,
    number: SnapshotNumber,
    base: SnapshotNumber | undefined,
    signal: AbortSignal,
  ): Promise<Readable> {
    const found = await this.find(volume);
    const pathOf = (wanted: SnapshotNumber) => found.find((one) => compareNumbers(one.number, wanted) === 0)?.path;
    const kept = pathOf(number);
    if (!kept) throw new Error(`there is no snapshot ${numberText(number)} of ${volume} on this machine`);
    // Its name goes along: with the ending of a copy it would count as complete there from the first byte on.
    const path = join(this.own, basename(kept, DONE));
    if (path !== kept) await this.btrfs('subvolume', 'snapshot', '-r', kept, path);
    return sendSnapshot(path, base && pathOf(base), signal);
  }

  /**
   * Takes in what {@link send} made elsewhere. Complete and on the disk when this resolves. `isWanted` is asked when all is there.
   * Workers share one quota for a volume: a new copy ends the one before, whose connection may be dead.
   */
  async receive(
    volume: string,
    number: SnapshotNumber,
    content: Readable,
    isWanted: () => boolean | Promise<boolean> = () => true,
    fromWorker?: FromWorker,
  ): Promise<void> {
    checkVolumeName(volume);
    const path = join(this.received, `${volume}@${numberText(number)}`);
    if (!fromWorker) return this.keep(path, content, isWanted, () => this.receiveFromPeer(content));
    const abort = new AbortController();
    this.fromWorkers.get(volume)?.abort(new Error(`another copy of ${volume} is arriving`));
    this.fromWorkers.set(volume, abort);
    const confinement = { ...fromWorker, volume, path, abort };
    try {
      await this.turns.take(volume, () =>
        this.keep(path, content, isWanted, () => this.receiveFromWorker(content, confinement)),
      );
    } finally {
      if (this.fromWorkers.get(volume) === abort) this.fromWorkers.delete(volume);
    }
  }

  private async keep(
    path: string,
    content: Readable,
    isWanted: () => boolean | Promise<boolean>,
    receive: () => Promise<void>,
  ): Promise<void> {
    if (await exists(`${path}${DONE}`)) {
      content.resume();
      return;
    }
    const name = basename(path);
    if (this.receiving.has(name)) throw new Error(`${name} is being received already`);
    this.receiving.add(name);
    try {
      if (await exists(path)) await this.delete(path);
      await receive();
      // A copy with holes would pass for a whole one, and so would all that are made from it by differences.
      await writeBack(this.command, path);
      if (!(await isWanted())) throw new Error(`${name} is no longer needed`);
      await renameForGood(path, `${path}${DONE}`);
    } catch (error) {
      if (await exists(path)) await this.delete(path);
      throw error;
    } finally {
      this.receiving.delete(name);
    }
  }

  private async receiveFromPeer(content: Readable): Promise<void> {
    await receiveThrough(content, [await this.whileThereIsRoom()], ['btrfs', 'receive', '-q', '-e', this.received]);
  }

  /** The stream may create that snapshot and touch nothing else. The kernel's quota also counts metadata, and what the parent has. */
  private async receiveFromWorker(
    content: Readable,
    { volume, path, clock, bytes, abort }: Confinement,
  ): Promise<void> {
    const foreign = foreignUuids(await this.btrfs('subvolume', 'list', '-u', '-R', this.root), volume);
    const room = await this.whileThereIsRoom();
    const mountPoint = join(this.root, 'confined');
    await mkdir(mountPoint, { recursive: true, mode: 0o700 });
    abort.signal.throwIfAborted();
    const checked: Transform = checkedStream(basename(path), foreign, async () => {
      while (!checked.destroyed && !(await exists(path))) await clock.sleep(CREATION_POLL_MS);
      if (checked.destroyed) return;
      await this.btrfs('qgroup', 'limit', String(Math.ceil(QUOTA_FACTOR * bytes + QUOTA_SLACK_BYTES)), path);
    });
    // A complete stream can still make btrfs wait for ever, at a named pipe.
    let cancel: Cancel | undefined;
    const pace = paced(clock).once('end', () => {
      cancel = clock.timer(STALL_MS, () => abort.abort(new Error('btrfs receive does not end')));
    });
    try {
      await receiveThrough(content, [pace, room, checked], confinedReceive(this.received, mountPoint), abort.signal);
    } finally {
      cancel?.();
    }
    // Snapshots of it would inherit the limit, also after the volume has grown.
    await this.btrfs('qgroup', 'limit', 'none', path);
  }

  /** Passes bytes on, and fails before they take the last room from the volumes of this machine. */
  private async whileThereIsRoom(): Promise<Transform> {
    // Counted here: btrfs does not tell of what it has not written yet.
    const { bavail, blocks, bsize } = await statfs(this.root);
    const limit = this.bytesReceived + bavail * bsize - Math.min(blocks * bsize * SPARED_SHARE, SPARED_BYTES);
    let own = 0;
    return new Transform({
      transform: (chunk: Buffer, _encoding, done) => {
        own += chunk.length;
        this.bytesReceived += chunk.length;
        const isFull = own > SMALL_BYTES && this.bytesReceived > limit;
        done(isFull ? new PoolError('ERR_POOL_FULL', 'not enough free space for a copy on this machine') : null, chunk);
      },
    });
  }

  /** Removes all but the newest of a volume, and remains of transfers. `keep`: also those that others still need. */
  async prune(volume: string, keep: readonly SnapshotNumber[] = []): Promise<void> {
    const found = (await this.find(volume)).sort((a, b) => compareNumbers(b.number, a.number));
    for (const { number, path } of found.slice(KEPT)) {
      if (!keep.some((one) => compareNumbers(one, number) === 0)) await this.delete(path);
    }
    await this.sweep(volume);
  }

  /** Nothing happens if there is none. */
  async remove(volume: string, number: SnapshotNumber): Promise<void> {
    for (const one of await this.find(volume))
      if (compareNumbers(one.number, number) === 0) await this.delete(one.path);
  }

  /** Removes all of a volume. */
  async forget(volume: string): Promise<void> {
    for (const { path } of await this.find(volume)) await this.delete(path);
    await this.sweep(volume);
  }

  /** What transfers left that were broken off. */
  private async sweep(volume: string): Promise<void> {
    for (const name of await readdir(this.received)) {
      if (!name.startsWith(`${volume}@`) || name.endsWith(DONE) || this.receiving.has(name)) continue;
      await this.delete(join(this.received, name));
    }
  }

  private async find(volume: string): Promise<Found[]> {
    checkVolumeName(volume);
    const found: Found[] = [];
    for (const [directory, ending] of [
      [this.own, ''],
      [this.received, DONE],
    ] as const) {
      for (const name of await readdir(directory)) {
        if (!name.startsWith(`${volume}@`) || !name.endsWith(ending)) continue;
        const number = parseNumber(name.slice(volume.length + 1, name.length - ending.length));
        if (number) found.push({ number, path: join(directory, name) });
      }
    }
    return found;
  }

  private btrfs(...args: readonly string[]): Promise<string> {
    return runOrThrow(this.command, 'btrfs', args, { timeoutMs: TIMEOUT_MS });
  }
}

const exists = (path: string) =>
  stat(path).then(
    () => true,
    () => false,
  );
