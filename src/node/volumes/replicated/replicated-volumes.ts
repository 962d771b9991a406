/**
 * Assembles this node's components for volumes with copies on other machines. Each component is described in its own
 * file.
 */
import type { Readable } from 'node:stream';
import type { Clock } from '../../../base/clock.js';
import { CommandError, type Command } from '../../../platform/host/command.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText, type Logger } from '../../../base/log.js';
import type { Metrics } from '../../../base/metrics.js';
import type { Random } from '../../../base/random.js';
import { STORAGECLASSES } from '../../../api/resource.js';
import { allowsNode, classOfVolume, nodesOfVolume } from '../../../api/storage/claims.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import type { Node, PersistentVolume, PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import type { StorageClass } from '../../../api/types/storage-v1.js';
import type { Client } from '../../../client/client.js';
import type { EventRecorder } from '../../../client/event-recorder.js';
import { Informer, type Lister } from '../../../client/informer.js';
import { copyToSave } from '../archives/final-copy.js';
import { loadingNameOf } from '../archives/volume-archives.js';
import type { MachinePool } from '../pool/machine-pool.js';
import { PoolError } from '../pool/volume-pool.js';
import type { Disposal } from '../trash/trash.js';
import { WriterGuard } from '../../../platform/host/writer-guard.js';
import { Freezes } from './freezes.js';
import type { SnapshotSet } from './groups.js';
import { isRolledBack, LEASE_NAMESPACE, leaseNameOf, newestKnownOf, termOf, volumeOfLease } from './lease-plan.js';
import type { LocalReplica } from './local-replica.js';
import { receiptFiles } from './receipts.js';
import { PoolReplicaDisk, type PoolReplicaDiskDeps } from './replica-disk.js';
import { createReplication, isDriversVolume, type Replication, type ReplicationDeps } from './replication.js';
import { newestOf, type SnapshotNumber } from './snapshot-number.js';
import { Snapshots } from './snapshots.js';
import { CopyTransport, ONLY, Refused, type Receiver } from './transfer.js';
import { volumeUses } from './volume-users.js';
import { sizeOfCopy, type CopySizeDeps } from './worker-copies.js';
import type { WriteLeases } from './write-leases.js';
import { poolWriters } from '../../../platform/host/writers.js';
import { workerIdOf } from '../../../api/workers/nodes.js';
import type { NodeCalls } from '../../../client/node-calls/calls.js';

export interface ReplicatedVolumesDeps extends Pick<ReplicationDeps, 'leaveAlone'> {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly command: Command;
  readonly pool: MachinePool;
  readonly random: Random;
  readonly trash: PoolReplicaDiskDeps['trash'];
  readonly integrity: ReplicationDeps['integrity'];
  readonly instance: ReplicationDeps['instance'];
  readonly registeredPeers: ReplicationDeps['registeredPeers'];
  readonly hasMajority: ReplicationDeps['hasMajority'];
  readonly nodes: Informer<Node>;
  readonly volumes: Informer<PersistentVolume>;
  readonly claims: Lister<PersistentVolumeClaim>;
  readonly contents: CopySizeDeps['contents'];
  readonly calls: NodeCalls;
  readonly events: EventRecorder;
  /** What processes that have a CSI driver's volume are known by; undefined when it is none, or not here. */
  readonly sharedWriters: (volume: string) => Promise<string | undefined>;
}

/** Begins the names of snapshots that are there only while a volume is copied. */
const CLONE = 'clone-';
const NEVER = new AbortController().signal;

/** What a new volume begins with: a snapshot, or a volume as it is now. */
export interface VolumeSource {
  readonly snapshot?: string;
  readonly volume?: string;
  readonly homes: readonly string[];
}

export class ReplicatedVolumes implements Receiver {
  /** The services, in start order. */
  readonly services: readonly Service[];
  readonly freezes: Freezes;
  readonly leases: WriteLeases;
  readonly replicator: Replication['replicator'];
  private readonly informer: Informer<Lease>;
  private readonly guard: WriterGuard;
  private readonly disk: PoolReplicaDisk;
  private readonly replica: LocalReplica;
  private readonly transport: CopyTransport;
  private opened: Promise<Snapshots> | undefined;
  private archives = 0;

  constructor(
    private readonly deps: ReplicatedVolumesDeps,
    private readonly node: string,
    dataDir: string,
  ) {
    const { clock, pool } = deps;
    const isShared = (volume: string) => isDriversVolume(deps.volumes.get('', volume));
    const writersOf = (volume: string) =>
      isShared(volume) ? deps.sharedWriters(volume) : poolWriters(pool.mount, volume);
    const subvolumeOf = async (volume: string) => {
      const path = isShared(volume) ? undefined : await pool.find(volume);
      return path?.startsWith(pool.mount) ? path : undefined;
    };
    this.guard = new WriterGuard({ ...deps, monotonicMs: () => clock.monotonicMs(), writersOf, subvolumeOf }, dataDir);
    this.freezes = new Freezes(clock);
    this.disk = new PoolReplicaDisk({ ...deps, snapshots: () => this.snapshots() });
    this.transport = new CopyTransport(deps.calls);
    const classes = new Informer<StorageClass>(deps, STORAGECLASSES);
    const { services, informer, leases, replica, replicator } = createReplication(
      {
        ...deps,
        disk: this.disk,
        guard: this.guard,
        receipts: receiptFiles(dataDir),
        transport: this.transport,
        allowsCopy: (volume, { metadata }) => {
          const storageClass = classes.get('', classOfVolume(volume));
          return storageClass ? allowsNode(storageClass, metadata.labels) : classes.hasSynced;
        },
        used: () => volumeUses(dataDir),
        // Those that wait for the disk cannot exit, but never return to their program.
        killWriters: async (volume) =>
          this.guard.kill(volume, await poolWriters(pool.mount, volume)).catch((error: unknown) => {
            if (!(error instanceof CommandError) || error.result.code !== 1) throw error;
          }),
      },
      node,
    );
    [this.informer, this.leases, this.replica, this.replicator] = [informer, leases, replica, replicator];
    this.services = [...services, classes];
  }

  /** Whether the volume is read-only because this node may not write to it, and not because of its disk. */
  async isFenced(volume: string): Promise<boolean> {
    return this.leaseOf(volume) !== undefined && !this.leases.holding().has(volume) && !(await this.disk.isReadOnly());
  }

  /** See {@link WriterGuard.endedAtMs}. */
  endedAtMs(volume: string): Promise<number> {
    return this.guard.endedAtMs(volume);
  }

  /** The volumes that have frozen writers here. */
  async paused(): Promise<string[]> {
    return [...this.freezes.noticeable(), ...(await this.guard.paused())];
  }

  /** See {@link WriterGuard.kill}. */
  killUsers(volume: string, mounts: string): Promise<void> {
    return this.guard.kill(volume, mounts);
  }

  get leasesSynced(): Promise<void> {
    return this.informer.synced;
  }

  /** The node that holds each volume's Lease, by volume; empty for a volume that was released. */
  holders(): ReadonlyMap<string, string> {
    const holders = new Map<string, string>();
    for (const { metadata, spec } of this.informer.list()) {
      const volume = volumeOfLease(metadata.name ?? '');
      if (volume !== undefined) holders.set(volume, spec?.holderIdentity ?? '');
    }
    return holders;
  }

  homesOf(name: string): readonly string[] {
    const volume = this.deps.volumes.get('', name);
    return volume ? nodesOfVolume(volume) : [];
  }

  leaseOf(volume: string): Lease | undefined {
    return this.informer.get(LEASE_NAMESPACE, leaseNameOf(volume));
  }

  list(volume: string): Promise<SnapshotNumber[]> {
    return this.disk.list(volume);
  }

  receive(
    volume: string,
    number: SnapshotNumber,
    content: Readable,
    isTrusted = true,
    set?: SnapshotSet,
  ): Promise<void> {
    return this.replica.receive(
      volume,
      number,
      content,
      async () => (isTrusted ? undefined : { clock: this.deps.clock, bytes: await sizeOfCopy(this.deps, volume) }),
      set,
    );
  }

  async read(volume: string, number: SnapshotNumber): Promise<Readable> {
    return (await this.snapshots()).send(volume, number, undefined, NEVER);
  }

  async clone(volume: string, as: string): Promise<Readable> {
    if (!(await this.has(volume))) throw new Refused(`node ${this.node} does not have the volume ${volume}`);
    if (!as.startsWith(CLONE)) throw new Refused(`not a name of a clone: ${as}`);
    await this.checkSubvolume(volume);
    return (await this.snapshots()).clones.send(volume, as, ONLY, (error) => {
      this.deps.log.warn('failed to delete the temporary snapshot of a clone', { name: as, error: errorText(error) });
    });
  }

  // ---- Snapshots that users take

  /**
   * A machine that writes to a volume, or did last, has it; others have snapshots of it, or what it was when they were
   * lost.
   */
  async has(volume: string): Promise<boolean> {
    if ((await this.othersLease(volume)) || !(await this.disk.hasVolume(volume))) return false;
    const lease = this.leaseOf(volume);
    return !lease || !isRolledBack(lease, { hasVolume: true, snapshots: await this.list(volume) });
  }

  private async othersLease(volume: string): Promise<Lease | undefined> {
    await this.informer.synced;
    return this.leases.isMine(volume) ? undefined : this.informer.get(LEASE_NAMESPACE, leaseNameOf(volume));
  }

  /** See `VolumeArchivesDeps`. */
  async isCopy(volume: string): Promise<boolean> {
    if (await this.has(volume)) return false;
    // Whoever it names: a Lease out of a backup may name a machine that has had only copies since.
    return (
      this.informer.get(LEASE_NAMESPACE, leaseNameOf(volume)) !== undefined && (await this.list(volume)).length > 0
    );
  }

  /**
   * See `VolumeArchivesDeps`. Beside another machine's Lease only a snapshot counts: the files alone would pass for a
   * former holder's.
   */
  async unpacked(volume: string): Promise<void> {
    const isOthers = (await this.othersLease(volume)) !== undefined;
    const lease = this.leaseOf(volume);
    // The files descend from none of the copies, which therefore go to the trash when they are replaced.
    if (lease) await this.disk.saveLineage(volume, []);
    // The holder's own count starts over, below that of the copies from before. Without a snapshot its files would pass
    // for a rolled-back disk.
    if (!lease || !(isOthers || newestKnownOf(lease))) return this.leases.surpass(volume, termOf(lease));
    const number = { term: termOf(lease) + 1, count: 1 };
    await (await this.snapshots()).take(loadingNameOf(volume), number, volume);
    if (!isOthers) this.leases.surpass(volume, number.term);
  }

  /**
   * See `VolumeArchivesDeps`. The Lease refers to snapshots that no longer exist, so the node that acquires the volume
   * takes and sends a new one.
   */
  async loaded(volume: string): Promise<void> {
    if (!this.informer.get(LEASE_NAMESPACE, leaseNameOf(volume))) return;
    await this.leases.acquire(volume).catch((error: unknown) => {
      this.deps.log.info('lease of a loaded volume not acquired; its first pod will acquire it', {
        volume,
        error: errorText(error),
      });
    });
  }

  async take(volume: string, snapshot: string): Promise<void> {
    await this.checkSubvolume(volume);
    await (await this.snapshots()).take(volume, ONLY, snapshot);
  }

  private async checkSubvolume(volume: string): Promise<void> {
    const path = await this.deps.pool.find(volume);
    if (path?.startsWith(this.deps.pool.mount) === false)
      throw new PoolError('ERR_POOL', `volume ${volume} is a plain directory: there are no snapshots of it`);
  }

  async hasSnapshot(snapshot: string): Promise<boolean> {
    // Replication keeps its own snapshots under the names of volumes.
    if (snapshot.startsWith(CLONE) || this.deps.volumes.get('', snapshot)) return false;
    return (await this.list(snapshot)).length > 0;
  }

  async send(snapshot: string, node: string): Promise<void> {
    const content = await (await this.snapshots()).send(snapshot, ONLY, undefined, NEVER);
    await this.transport.send(node, snapshot, ONLY, content);
  }

  /** See `VolumeArchivesDeps`. */
  async frozen<T>(volume: string, path: string, use: (path: string) => Promise<T>): Promise<T> {
    if (!path.startsWith(this.deps.pool.mount)) return use(path);
    const snapshots = await this.snapshots();
    const name = `${CLONE}archive-${++this.archives}-${volume}`;
    await snapshots.take(volume, ONLY, name);
    try {
      return await use(await snapshots.pathOf(name, ONLY));
    } finally {
      await snapshots.forget(name);
    }
  }

  /** See `VolumeArchivesDeps`. It gets a name of its own, because replication prunes copies. */
  async frozenCopy(volume: string, orOutdated: boolean, use: (path: string) => Promise<void>): Promise<boolean> {
    await this.informer.synced;
    const here = await this.list(volume);
    const lineage = here.length > 0 ? await this.disk.lineageOf(volume) : [];
    const number = copyToSave(this.leaseOf(volume), { snapshots: here, lineage }, orOutdated);
    if (!number) return false;
    const snapshots = await this.snapshots();
    const name = `${CLONE}archive-${++this.archives}-${volume}`;
    await snapshots.duplicate(volume, number, name, ONLY);
    try {
      await use(await snapshots.pathOf(name, ONLY));
      return true;
    } finally {
      await snapshots.forget(name);
    }
  }

  /** Moves the newest snapshot of that name to the trash, and erases the earlier ones. */
  async remove(name: string, disposal: Disposal): Promise<void> {
    const newest = newestOf(await this.list(name));
    if (newest) await this.deps.trash.putSnapshot(await (await this.snapshots()).pathOf(name, newest), name, disposal);
    if (await this.deps.pool.hasBtrfs()) await (await this.snapshots()).forget(name);
  }

  /** Makes a volume with the content of a snapshot, or of another volume, that one of these machines has. */
  async fill(volume: string, bytes: number, source: VolumeSource): Promise<void> {
    if (await this.deps.pool.find(volume)) return;
    const { pool } = await this.deps.pool.btrfs();
    await pool.checkRoom(bytes);
    const snapshots = await this.snapshots();
    const name = source.snapshot ?? `${CLONE}${volume}`;
    const isHere = (await snapshots.list(name)).length > 0;
    if (!isHere && source.volume !== undefined && (await this.has(source.volume))) {
      await this.take(source.volume, name);
    } else if (!isHere) await this.bring(name, bytes, source);
    await pool.restore(volume, bytes, await snapshots.pathOf(name, ONLY));
    if (!isHere || source.volume !== undefined) await snapshots.forget(name);
  }

  private async bring(name: string, bytes: number, { snapshot, volume, homes }: VolumeSource): Promise<void> {
    const snapshots = await this.snapshots();
    let failure: unknown = new Error(`no machine has the data of ${snapshot ?? volume}`);
    for (const home of homes) {
      if (home === this.node) continue;
      try {
        // The Node is read before the request: a worker can delete its own Node before it responds.
        const sender = this.deps.nodes.get('', home);
        const isTrusted = sender !== undefined && workerIdOf(sender) === undefined;
        const content = await (snapshot === undefined
          ? this.transport.clone(home, volume ?? '', name)
          : this.transport.fetch(home, snapshot, ONLY));
        const fromWorker = isTrusted ? undefined : { clock: this.deps.clock, bytes };
        return await snapshots.receive(name, ONLY, content, undefined, fromWorker).finally(() => content.destroy());
      } catch (error) {
        failure = error;
      }
    }
    throw failure;
  }

  /** Moves the volume, or this machine's newest copy of it, to the trash, and removes everything else of it. */
  async forget(volume: string, disposal: Disposal): Promise<void> {
    const note = disposal.note ?? 'This is a copy. It may lack the last writes.';
    if (!(await this.has(volume))) await this.remove(volume, { ...disposal, note });
    await this.deps.trash.put(volume, disposal);
    await this.deps.trash.eraseScratch(loadingNameOf(volume));
    if (await this.deps.pool.hasBtrfs()) await (await this.snapshots()).forget(volume);
    await this.disk.saveLineage(volume, []);
    await this.guard.release(volume);
  }

  private snapshots(): Promise<Snapshots> {
    this.opened ??= this.open().catch((error: unknown) => {
      this.opened = undefined;
      throw error;
    });
    return this.opened;
  }

  private async open(): Promise<Snapshots> {
    const { root } = await this.deps.pool.btrfs();
    const snapshots = new Snapshots(this.deps.command, root, (parts) =>
      this.freezes.freeze(
        parts.map(({ volume }) => volume),
        () => this.guard.snapshotFrozen(parts),
      ),
    );
    await snapshots.prepare();
    // Removes what an interrupted run left behind.
    await snapshots.forgetAll(CLONE);
    return snapshots;
  }
}
