/** A machine's volumes in memory. They outlive the agent's process; a disk may be full, or fail. */
import { checkVolumeName, PoolError, type VolumePool, type VolumeUse } from '../../src/volumes/pool/volume-pool.js';

/** Where the volumes appear to be on a simulated machine. */
export const VOLUMES_PATH = '/volumes/';

export class SimPool implements VolumePool {
  readonly unlimited = undefined;
  /** By name: the size of each. */
  readonly volumes = new Map<string, number>();
  /** By name: the records that pods wrote. The array is the identity of the data, and moves with it. */
  readonly contents = new Map<string, string[]>();
  /** Something else has filled the disk: nothing can be created or written. */
  isFull = false;
  /** Those that were asked for as plain directories. */
  readonly directories = new Set<string>();
  /** Thrown by everything that changes something, while it is set. */
  broken: Error | undefined;

  constructor(readonly capacityBytes: number) {}

  create(name: string, bytes: number, isDirectory = false): Promise<void> {
    return this.change(name, () => {
      if (this.volumes.has(name)) return;
      if (bytes > this.freeBytes) throw new PoolError('ERR_POOL_FULL', `not enough free space for ${bytes} bytes`);
      this.volumes.set(name, bytes);
      if (isDirectory) this.directories.add(name);
    });
  }

  find(name: string): Promise<string | undefined> {
    return Promise.resolve(this.volumes.has(name) ? VOLUMES_PATH + name : undefined);
  }

  resize(name: string, bytes: number): Promise<void> {
    return this.change(name, () => {
      if (!this.volumes.has(name)) throw new PoolError('ERR_POOL', `there is no volume ${name} on this machine`);
      this.volumes.set(name, bytes);
    });
  }

  remove(name: string): Promise<void> {
    return this.change(name, () => {
      this.volumes.delete(name);
      this.contents.delete(name);
    });
  }

  /** A pod's write. It fails without a trace if the volume is gone or the disk is full. */
  append(name: string, record: string): void {
    if (!this.volumes.has(name) || this.isFull) return;
    const records = this.contents.get(name) ?? [];
    this.contents.set(name, records);
    records.push(record);
  }

  listEmpty(): Promise<string[]> {
    return Promise.resolve([...this.volumes.keys()].filter((name) => !this.contents.has(name)));
  }

  use(name: string): Promise<VolumeUse> {
    const capacityBytes = this.volumes.get(name);
    if (capacityBytes === undefined) {
      return Promise.reject(new PoolError('ERR_POOL', `there is no volume ${name} on this machine`));
    }
    return Promise.resolve({ usedBytes: 0, capacityBytes, availableBytes: capacityBytes });
  }

  get freeBytes(): number {
    if (this.isFull) return 0;
    return [...this.volumes.values()].reduce((free, bytes) => free - bytes, this.capacityBytes);
  }

  private async change(name: string, work: () => void): Promise<void> {
    await Promise.resolve();
    checkVolumeName(name);
    if (this.broken) throw this.broken;
    work();
  }
}
