/** The data of the snapshots and clones that users ask for, on this machine. */
import type { Readable } from 'node:stream';
import type { Clock } from '../../base/clock.js';
import { withTimeout } from '../../base/timeout.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Node, PersistentVolume } from '../../api/types/core-v1.js';
import { workerIdOf } from '../../api/workers/nodes.js';
import type { Lister } from '../../client/informer.js';
import type { MachinePool } from '../pool/machine-pool.js';
import { PoolError } from '../pool/volume-pool.js';
import type { PoolReplicaDisk } from '../replicated/replica-disk.js';
import { commonNumber, newestOf } from '../replicated/snapshot-number.js';
import { CLONE } from '../replicated/snapshots.js';
import { isNoRoom, isRefused, ONLY, Refused, type CopyTransport } from '../replicated/transfer.js';
import type { Disposal, Trash } from '../trash/trash.js';
import type { SnapshotData } from './snapshotter.js';

export interface UserSnapshotsDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly pool: MachinePool;
  readonly trash: Pick<Trash, 'putSnapshot'>;
  readonly nodes: Lister<Node>;
  readonly volumes: Lister<PersistentVolume>;
  readonly disk: Pick<PoolReplicaDisk, 'list' | 'snapshots'>;
  readonly transport: CopyTransport;
  readonly has: SnapshotData['has'];
}

/** What a new volume begins with: a snapshot, or a volume as it is now. */
export interface VolumeSource {
  readonly snapshot?: string;
  readonly volume?: string;
  readonly homes: readonly string[];
}

const ASK_MS = 10_000;

export class UserSnapshots implements SnapshotData {
  constructor(
    private readonly deps: UserSnapshotsDeps,
    private readonly node: string,
  ) {}

  has(volume: string): Promise<boolean> {
    return this.deps.has(volume);
  }

  async clone(volume: string, as: string): Promise<Readable> {
    if (!(await this.deps.has(volume))) throw new Refused(`node ${this.node} does not have the volume ${volume}`);
    if (!as.startsWith(CLONE)) throw new Refused(`not a name of a clone: ${as}`);
    await this.checkSubvolume(volume);
    return (await this.deps.disk.snapshots()).clones.send(volume, as, ONLY, (error) => {
      this.deps.log.warn('failed to delete the temporary snapshot of a clone', { name: as, error: errorText(error) });
    });
  }

  async take(volume: string, snapshot: string): Promise<void> {
    await this.checkSubvolume(volume);
    await (await this.deps.disk.snapshots()).take(volume, ONLY, snapshot);
  }

  private async checkSubvolume(volume: string): Promise<void> {
    const path = await this.deps.pool.find(volume);
    if (path?.startsWith(this.deps.pool.mount) === false)
      throw new PoolError('ERR_POOL', `volume ${volume} is a plain directory: there are no snapshots of it`);
  }

  async hasSnapshot(snapshot: string): Promise<boolean> {
    // Replication keeps its own snapshots under the names of volumes.
    if (snapshot.startsWith(CLONE) || this.deps.volumes.get('', snapshot)) return false;
    return (await this.deps.disk.list(snapshot)).length > 0;
  }

  /** Like a point, it travels as its difference from the volume's copy, if there is one. */
  async send(snapshot: string, node: string, volume: string): Promise<void> {
    const { clock, disk, log, transport } = this.deps;
    const snapshots = await disk.snapshots();
    const theirs = await withTimeout(clock, ASK_MS, (signal) => transport.list(node, volume, signal));
    const number = commonNumber(await snapshots.list(volume), theirs);
    try {
      const difference =
        number && (await snapshots.sendAgainst({ volume: snapshot, number: ONLY }, { volume, number }));
      if (difference) {
        await transport.send(node, snapshot, ONLY, difference);
        return;
      }
    } catch (error) {
      if (isNoRoom(error) || isRefused(error)) throw error;
      log.info('incremental send failed, sending the whole snapshot', { snapshot, to: node, error: errorText(error) });
    }
    await transport.send(node, snapshot, ONLY, await snapshots.send(snapshot, ONLY));
  }

  /** Moves the newest snapshot of that name to the trash, and erases the earlier ones. */
  async remove(name: string, disposal: Disposal): Promise<void> {
    const newest = newestOf(await this.deps.disk.list(name));
    if (newest)
      await this.deps.trash.putSnapshot(await (await this.deps.disk.snapshots()).pathOf(name, newest), name, disposal);
    if (await this.deps.pool.hasBtrfs()) await (await this.deps.disk.snapshots()).forget(name);
  }

  /** Makes a volume with the content of a snapshot, or of another volume, that one of these machines has. */
  async fill(volume: string, bytes: number, source: VolumeSource): Promise<void> {
    if (await this.deps.pool.find(volume)) return;
    const { pool } = await this.deps.pool.btrfs();
    await pool.checkRoom(bytes);
    const snapshots = await this.deps.disk.snapshots();
    const name = source.snapshot ?? `${CLONE}${volume}`;
    const isHere = (await snapshots.list(name)).length > 0;
    if (!isHere && source.volume !== undefined && (await this.deps.has(source.volume))) {
      await this.take(source.volume, name);
    } else if (!isHere) await this.bring(name, bytes, source);
    await pool.restore(volume, bytes, await snapshots.pathOf(name, ONLY));
    if (!isHere || source.volume !== undefined) await snapshots.forget(name);
  }

  private async bring(name: string, bytes: number, { snapshot, volume, homes }: VolumeSource): Promise<void> {
    const snapshots = await this.deps.disk.snapshots();
    let failure: unknown = new Error(`no machine has the data of ${snapshot ?? volume}`);
    for (const home of homes) {
      if (home === this.node) continue;
      try {
        // The Node is read before the request: a worker can delete its own Node before it responds.
        const sender = this.deps.nodes.get('', home);
        const isTrusted = sender !== undefined && workerIdOf(sender) === undefined;
        const content = await (snapshot === undefined
          ? this.deps.transport.clone(home, volume ?? '', name)
          : this.deps.transport.fetch(home, snapshot, ONLY));
        const fromWorker = isTrusted ? undefined : { clock: this.deps.clock, bytes };
        return await snapshots.receive(name, ONLY, content, undefined, fromWorker).finally(() => content.destroy());
      } catch (error) {
        failure = error;
      }
    }
    throw failure;
  }
}
