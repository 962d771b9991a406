/**
 * Finds the disk that `volumeDevice` means. The kernel may number disks otherwise at each boot, so a record in the data
 * directory holds what the name led to at first: the disk's serial number, and then the UUID of the pool on it.
 *
 * While the setting stays the same, no other disk is formatted or mounted. Changing the setting, or deleting the
 * record, chooses again. Until it has a pool, a disk without a serial number cannot be told from another.
 */
import { readFile, realpath, writeFile } from 'node:fs/promises';
import { basename } from 'node:path';
import { renameForGood } from '../../base/directories.js';
import { exists, ifMissing } from '../../base/expected-errors.js';
import { signaturesOf, type PoolDisk } from './pool-disk.js';
import { PoolError } from './volume-pool.js';

interface DeviceRecord {
  readonly hardware: string;
  readonly uuid: string;
}

export class PoolDevice {
  constructor(
    private readonly disk: PoolDisk,
    /** The value of the setting. */
    readonly name: string,
    private readonly record: string,
  ) {}

  /** The device to mount, which is formatted if it is empty. Throws {@link PoolError}. */
  async toMount(): Promise<string> {
    const { uuid } = await this.read();
    if (uuid === '') return this.confirmed();
    const found = await this.holding(uuid);
    if (found === undefined) throw this.refusal(`no disk has the pool of this machine (UUID ${uuid})`);
    if (found !== this.name)
      this.disk.log.warn('volumeDevice names another disk than that of the pool', { name: this.name, pool: found });
    return found;
  }

  /** The name, if it still leads to the disk that it led to at first. Throws {@link PoolError}. */
  async confirmed(): Promise<string> {
    const before = await this.read();
    const hardware = await this.hardware();
    if (hardware === '' || hardware === before.hardware) return this.name;
    if (before.hardware !== '') throw this.refusal(`it was the disk ${before.hardware}, and is ${hardware} now`);
    await this.write({ ...before, hardware });
    return this.name;
  }

  /** The device that has the btrfs, apart from `others`. Throws {@link PoolError} if that is in doubt. */
  async holding(uuid: string, others: readonly string[] = []): Promise<string | undefined> {
    if (await this.has(uuid)) return this.name;
    const args = ['--cache-file', '/dev/null', '--output', 'device', '--match-token', `UUID=${uuid}`];
    const { stdout } = await this.disk.command.run('blkid', args);
    const found = stdout.split('\n').filter((device) => device !== '' && !others.includes(device));
    if (found.length < 2) return found[0];
    throw new PoolError('ERR_POOL', `${found.join(' and ')} have the pool of this machine: name one in volumeDevice`);
  }

  /** Whether the name leads to this btrfs. */
  async has(uuid: string): Promise<boolean> {
    if (!(await exists(this.name))) return false;
    return (await signaturesOf(this.disk.command, this.name)).some((one) => one.uuid === uuid);
  }

  /** Records that the pool is on the device. */
  async remember(uuid: string): Promise<void> {
    const before = await this.read();
    if (before.uuid !== uuid) await this.write({ ...before, uuid });
  }

  private refusal(why: string): PoolError {
    const advice = `Attach the right disk, or delete ${this.record} to use the one that has the name now`;
    return new PoolError('ERR_POOL', `${this.name} is left alone: ${why}. ${advice}`);
  }

  /** Empty if nothing is known. A loop device is known by its file. */
  private async hardware(): Promise<string> {
    const path = await realpath(this.name).catch(ifMissing(this.name));
    const file = await readFile(`/sys/class/block/${basename(path)}/loop/backing_file`, 'utf8').catch(ifMissing(''));
    const args = ['--nodeps', '--noheadings', '--raw', '--output', 'PARTUUID,SERIAL', path];
    return (file || (await this.disk.command.run('lsblk', args)).stdout).trim();
  }

  /** The record has one line each for the setting, the hardware and the UUID. */
  private async read(): Promise<DeviceRecord> {
    const [name, hardware = '', uuid = ''] = (await readFile(this.record, 'utf8').catch(ifMissing(''))).split('\n');
    return name === this.name ? { hardware, uuid } : { hardware: '', uuid: '' };
  }

  private async write({ hardware, uuid }: DeviceRecord): Promise<void> {
    await writeFile(`${this.record}.new`, `${this.name}\n${hardware}\n${uuid}\n`, { flush: true });
    await renameForGood(`${this.record}.new`, this.record);
  }
}
