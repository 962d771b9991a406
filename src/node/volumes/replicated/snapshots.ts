/**
 * The snapshots of replicated volumes on one machine's btrfs: those made here, in `snapshots/`, and those that others sent, in `copies/`. A
 * sent one has the ending `.done` once it is complete; whatever has not is the remains of a transfer that was broken off.
 *
 * `btrfs send` and `receive` stream; all else goes through the launcher.
 */
import { spawn } from 'node:child_process';
import { mkdir, readdir, stat, statfs } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { Transform, type Readable } from 'node:stream';
import { runOrThrow, type Command } from '../../../host/command.js';
import { renameForGood } from '../../../base/directories.js';
import { feed } from '../feed.js';
import { checkVolumeName, PoolError } from '../pool/volume-pool.js';
import { writeBack } from '../write-back.js';
import { compareNumbers, numberText, parseNumber, type SnapshotNumber } from './snapshot-number.js';
import { sendSnapshot, snapshotRemover } from './subvolumes.js';
import { checkedStream, confinedReceive, foreignUuids } from './untrusted-stream.js';

const TIMEOUT_MS = 60_000;
const DONE = '.done';
/** Snapshots of a volume that stay: the last one sent, and the one before in case that did not arrive. */
const KEPT = 2;
/** Copies leave so much of the pool free, or so many bytes if that is less; small ones are always tried. */
const SPARED_SHARE = 0.1;
const SPARED_BYTES = 2 ** 30;
const SMALL_BYTES = 4 * 2 ** 20;

interface Found {
  readonly number: SnapshotNumber;
  readonly path: string;
}

export class Snapshots {
  private readonly own: string;
  private readonly received: string;
  private readonly receiving = new Set<string>();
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
  }

  /** Also removes what was on its way when the agent ended. */
  async prepare(): Promise<void> {
    for (const directory of [this.own, this.received]) await mkdir(directory, { recursive: true, mode: 0o700 });
    for (const name of await readdir(this.received)) {
      if (!name.endsWith(DONE)) await this.delete(join(this.received, name));
    }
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

  /** Takes in what {@link send} made elsewhere. Complete and on the disk when this resolves. `isWanted` is asked when all is there. What a worker sends is not trusted. */
  async receive(
    volume: string,
    number: SnapshotNumber,
    content: Readable,
    isWanted: () => boolean = () => true,
    isTrusted = true,
  ): Promise<void> {
    checkVolumeName(volume);
    const path = join(this.received, `${volume}@${numberText(number)}`);
    if (await exists(`${path}${DONE}`)) {
      content.resume();
      return;
    }
    const name = basename(path);
    if (this.receiving.has(name)) throw new Error(`${name} is being received already`);
    this.receiving.add(name);
    try {
      if (await exists(path)) await this.delete(path);
      await this.receiveInto(content, isTrusted ? undefined : { volume, name });
      // A copy with holes would pass for a whole one, and so would all that are made from it by differences.
      await writeBack(this.command, path);
      if (!isWanted()) throw new Error(`${name} is no longer needed`);
      await renameForGood(path, `${path}${DONE}`);
    } catch (error) {
      if (await exists(path)) await this.delete(path);
      throw error;
    } finally {
      this.receiving.delete(name);
    }
  }

  /** With `confinedTo`, the stream may create that snapshot and touch nothing else. */
  private async receiveInto(
    content: Readable,
    confinedTo: { readonly volume: string; readonly name: string } | undefined,
  ): Promise<void> {
    const listing = confinedTo ? await this.btrfs('subvolume', 'list', '-u', '-R', this.root) : '';
    const checked = await this.whileThereIsRoom();
    const mountPoint = join(this.root, 'confined');
    if (confinedTo !== undefined) await mkdir(mountPoint, { recursive: true, mode: 0o700 });
    const [program, ...args] =
      confinedTo === undefined
        ? ['btrfs', 'receive', '-q', '-e', this.received]
        : confinedReceive(this.received, mountPoint);
    const safe =
      confinedTo === undefined ? checked : checkedStream(confinedTo.name, foreignUuids(listing, confinedTo.volume));
    const child = spawn(program, args, { stdio: ['pipe', 'ignore', 'pipe'] });
    let said = '';
    child.stderr.on('data', (text: Buffer) => (said = (said + text.toString()).slice(-500)));
    const ended = new Promise<number | null>((resolve, reject) => child.on('error', reject).on('close', resolve));
    try {
      await Promise.all([
        feed(content, checked, ended),
        ...(safe === checked ? [] : [feed(checked, safe, ended)]),
        feed(safe, child.stdin, ended),
      ]);
    } catch (error) {
      child.kill('SIGKILL');
      await ended.catch(() => undefined);
      if (said === '') throw error;
    }
    const code = await ended;
    if (code !== 0) throw new Error(`btrfs receive ended with ${code}: ${said.trim()}`);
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
