/**
 * The snapshots in one machine's btrfs, by path: taking, comparing, sending, receiving and deleting them. Replicated
 * volumes and copies for linked clusters each decide what their snapshots are called, and which of them to keep.
 *
 * `btrfs send` and `receive` stream; all else goes through the launcher.
 */
import { spawn } from 'node:child_process';
import { dirname } from 'node:path';
import { PassThrough, pipeline, Transform, type Readable } from 'node:stream';
import { callbackify } from 'node:util';
import { runOrThrow, type Command, type CommandOptions } from '../../platform/host/command.js';
import { clearStaleGroups } from '../pool/btrfs-quotas.js';
import { writeBack } from '../write-back.js';
import { fixedSpace } from '../pool/file-blocks.js';
import type { PoolSpace } from '../pool/volume-pool.js';
import { IdlePool } from './idle-pool.js';
import { Receiver, type Sender } from './receiver.js';
import { isEmptyStream } from './send-stream.js';
import type { Ticket } from './shared-step.js';

const SWEEP_EVERY = 100;
const MAX_EMPTY_BYTES = 1024;
const UUID_LENGTH = 36;
/** A difference of up to this size is sent without a look at its snapshot. */
const SMALL_BYTES = 8 * 2 ** 20;

export class Subvolumes {
  private readonly receiver: Receiver;
  private readonly idle: IdlePool;
  private readonly options: CommandOptions;
  private deleted = 0;

  /** @param root is where the btrfs is mounted. */
  constructor(
    private readonly command: Command,
    private readonly root: string,
    private readonly room: PoolSpace = fixedSpace(root),
  ) {
    this.receiver = new Receiver((...args) => this.btrfs(...args), root, room);
    this.options = { timeoutMs: 60_000, disk: root };
    this.idle = new IdlePool(command, root);
  }

  /** Makes a read-only snapshot, of one instant. */
  async take(source: string, path: string): Promise<void> {
    await this.btrfs('subvolume', 'snapshot', '-r', source, path);
  }

  /**
   * Whether another snapshot is worth taking. It compares transaction ids, which do not show a write that is under way,
   * and which rise with every snapshot. Nothing may be erased on its word: see {@link isSame}.
   */
  async differs(volume: string, snapshot: string): Promise<boolean> {
    return !(await this.idle.stillHolds(`${volume}\n${snapshot}`, async () => {
      const now = await this.show(volume);
      const then = await this.show(snapshot);
      const isOfVolume = now.has('UUID') && then.get('Parent UUID') === now.get('UUID');
      return isOfVolume && Number(now.get('Generation')) <= Number(then.get('Gen at creation'));
    }));
  }

  /** Whether the kernel finds no difference between the trees of two snapshots. */
  async isSame(snapshot: string, parent: string): Promise<boolean> {
    const exited = Promise.withResolvers<void>();
    let start = Buffer.of();
    try {
      for await (const chunk of this.send(snapshot, parent, undefined, () => exited.resolve())) {
        start = Buffer.concat([start, chunk as Buffer]);
        if (start.length > MAX_EMPTY_BYTES) return false;
      }
      return isEmptyStream(start);
    } finally {
      // The kernel does not delete a snapshot that is still being sent.
      await exited.promise;
    }
  }

  /** Whether the snapshot was taken of this very subvolume, whatever that is called now. */
  async isTakenOf(snapshot: string, subvolume: string): Promise<boolean> {
    const uuid = (await this.show(subvolume)).get('UUID');
    return uuid !== undefined && (await this.show(snapshot)).get('Parent UUID') === uuid;
  }

  async isReceived(snapshot: string): Promise<boolean> {
    return (await this.show(snapshot)).get('Received UUID')?.length === UUID_LENGTH;
  }

  /** Returns the UUID by which `btrfs receive` finds the snapshot. */
  async uuidOf(snapshot: string): Promise<Uint8Array> {
    const fields = await this.show(snapshot);
    const uuid = [fields.get('Received UUID'), fields.get('UUID')].find((text) => text?.length === UUID_LENGTH);
    if (uuid === undefined) throw new Error(`btrfs shows no UUID for ${snapshot}`);
    return Buffer.from(uuid.replaceAll('-', ''), 'hex');
  }

  /**
   * Returns the stream of a snapshot, or of its difference from `parent`. It fails when btrfs does. `onExit` is called
   * once btrfs is gone.
   */
  send(path: string, parent?: string, signal?: AbortSignal, onExit?: () => void): Readable {
    const child = spawn('btrfs', ['send', '-q', ...(parent ? ['-p', parent] : []), path], {
      stdio: ['ignore', 'pipe', 'pipe'],
      signal,
      killSignal: 'SIGKILL',
    });
    let said = '';
    child.stderr.on('data', (text: Buffer) => (said = (said + text.toString()).slice(-500)));
    // Node.js discards the output of a child that exits before anybody reads it. A later reader still sees an error.
    const content = new PassThrough().on('error', () => undefined).on('close', () => child.stdout.destroy());
    child.stdout.pipe(content, { end: false });
    child.on('error', (error) => content.destroy(error));
    child.on('close', (code) => {
      if (code === 0) content.end();
      else content.destroy(new Error(`btrfs send ended with ${code}: ${said.trim()}`));
      onExit?.();
    });
    return content;
  }

  /**
   * Like {@link send}, but fails once the difference is far larger than the snapshot, which should then be sent whole.
   * In a difference, a hole that covers any earlier data travels as zeros, and takes that room at the receiver.
   */
  sendDifference(path: string, parent: string, signal?: AbortSignal, onExit?: () => void): Readable {
    let sent = 0;
    let most: number | undefined;
    const pass = async (chunk: Buffer) => {
      if ((sent += chunk.length) <= SMALL_BYTES) return chunk;
      most ??= SMALL_BYTES + 2 * ((await this.bytesOf(path)) ?? Infinity);
      if (sent > most) throw new Error('the difference is larger than the volume');
      return chunk;
    };
    const bounded = new Transform({ transform: (chunk: Buffer, _encoding, done) => callbackify(pass)(chunk, done) });
    // A failure propagates to the reader.
    return pipeline(this.send(path, parent, signal, onExit), bounded, () => undefined);
  }

  /** The room that a snapshot takes, shared or not. Undefined if that is unknown. */
  async bytesOf(path: string): Promise<number | undefined> {
    const { stdout, stderr } = await this.command.run('btrfs', ['qgroup', 'show', '-f', '--raw', path], this.options);
    const referenced = /^0\/\d+ +(\d+)/m.exec(stdout)?.[1];
    return referenced === undefined || stderr !== '' ? this.room.uncountedBytes?.(path) : Number(referenced);
  }

  /** Resolves when the snapshot is complete and on disk. The caller deletes what a failure leaves. */
  async receive(path: string, content: Readable, sender: Sender, ticket?: Ticket): Promise<void> {
    await this.receiver.receive(path, content, sender);
    // A copy with holes would pass for a whole one, and so would all that are made from it by differences.
    const sync = () => writeBack(this.command, path);
    await (ticket ? ticket.share(sync) : sync());
  }

  async erase(path: string): Promise<void> {
    await this.btrfs('subvolume', 'delete', path);
    if (++this.deleted % SWEEP_EVERY === 0) await clearStaleGroups(this.command, dirname(path));
  }

  /** The kernel otherwise frees the data of erased snapshots only with its next periodic commit, after up to 30 s. */
  async wakeCleaner(): Promise<void> {
    await this.btrfs('filesystem', 'sync', this.root);
  }

  private async show(subvolume: string): Promise<ReadonlyMap<string, string>> {
    const lines = (await this.btrfs('subvolume', 'show', subvolume)).split('\n').map((line) => line.split(':'));
    // The first line with a key counts, because the names of snapshots follow, which a pod can choose.
    return new Map(lines.reverse().map(([key = '', value = '']) => [key.trim(), value.trim()]));
  }

  private btrfs(...args: readonly string[]): Promise<string> {
    return runOrThrow(this.command, 'btrfs', args, this.options);
  }
}
