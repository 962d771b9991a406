/**
 * Snapshots that exist only while another machine fetches a volume. That machine chooses the snapshot's name, which is
 * part of the stream. So each is in a directory of its own, where no name can meet that of another volume's snapshot.
 */
import { mkdir, readdir, rmdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { checkVolumeName } from '../pool/volume-pool.js';
import type { Subvolumes } from '../subvolumes/subvolumes.js';
import { numberText, type SnapshotNumber } from './snapshot-number.js';

/** Below the root of the pool's btrfs. */
export const OUTGOING = 'outgoing';

export class OutgoingClones {
  private readonly directory: string;
  private serial = 0;

  constructor(
    private readonly subvolumes: Subvolumes,
    private readonly root: string,
  ) {
    this.directory = join(root, OUTGOING);
  }

  /** Also removes what was being sent when the agent exited. */
  async prepare(): Promise<void> {
    await mkdir(this.directory, { recursive: true, mode: 0o700 });
    for (const name of await readdir(this.directory)) await this.remove(join(this.directory, name));
  }

  /**
   * Streams the volume's current content as the given snapshot of `as`. The snapshot is deleted afterwards; `onLeft` is
   * called if that fails.
   */
  async send(volume: string, as: string, number: SnapshotNumber, onLeft: (error: unknown) => void): Promise<Readable> {
    checkVolumeName(volume);
    checkVolumeName(as);
    const directory = join(this.directory, String(++this.serial));
    const path = join(directory, `${as}@${numberText(number)}`);
    const remove = () => this.remove(directory).catch(onLeft);
    await mkdir(directory);
    try {
      await this.subvolumes.take(join(this.root, 'volumes', volume), path);
    } catch (error) {
      await remove();
      throw error;
    }
    // The kernel does not delete a snapshot that is still being sent.
    return this.subvolumes.send(path, undefined, undefined, () => void remove());
  }

  private async remove(directory: string): Promise<void> {
    for (const name of await readdir(directory)) await this.subvolumes.erase(join(directory, name));
    await rmdir(directory);
  }
}
