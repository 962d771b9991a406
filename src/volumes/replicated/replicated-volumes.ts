/**
 * Assembles this node's components for volumes with copies on other machines. Each component is described in its own
 * file.
 */
import { basename } from 'node:path';
import type { Readable } from 'node:stream';
import type { Clock } from '../../base/clock.js';
import type { Command } from '../../platform/host/command.js';
import { GuardError } from '../../platform/host/guard-process.js';
import type { Service } from '../../base/lifecycle.js';
import type { Logger } from '../../base/log.js';
import type { Metrics } from '../../base/metrics.js';
import type { Random } from '../../base/random.js';
import { STORAGECLASSES } from '../../api/resource.js';
import { allowsNode, classOfVolume, nodesOfVolume } from '../../api/storage/claims.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import type { Node, PersistentVolume, PersistentVolumeClaim } from '../../api/types/core-v1.js';
import type { StorageClass } from '../../api/types/storage-v1.js';
import type { Client } from '../../client/client.js';
import type { EventRecorder } from '../../client/event-recorder.js';
import { Informer, type Lister } from '../../client/informer.js';
import { loadingNameOf } from '../archives/volume-archives.js';
import { Journals, type JournalsDeps } from '../journal/journals.js';
import type { MachinePool } from '../pool/machine-pool.js';
import { LocalPoints } from '../points/local-points.js';
import { PoolPointDisk } from '../points/pool-point-disk.js';
import { HeldInstants } from '../snapshots/held-instants.js';
import { UserSnapshots } from '../snapshots/user-snapshots.js';
import type { Disposal } from '../trash/trash.js';
import { WriterGuard, type GuardProgram } from '../../platform/host/writer-guard.js';
import { ArchiveData } from './archive-data.js';
import { Freezes } from './freezes.js';
import type { SnapshotSet } from './groups.js';
import { volumeOfLease } from './lease-plan.js';
import type { LocalReplica } from './local-replica.js';
import { receiptFiles } from './receipts.js';
import { PoolReplicaDisk, type PoolReplicaDiskDeps, type ReplicaDisk } from './replica-disk.js';
import {
  createReplication,
  hasItself,
  isDriversVolume,
  type Replication,
  type ReplicationDeps,
} from './replication.js';
import type { SnapshotNumber } from './snapshot-number.js';
import { CLONE, Snapshots, type TakeFrozen } from './snapshots.js';
import { CopyTransport, type Receiver } from './transfer.js';
import { volumeUses } from './volume-users.js';
import { sizeOfCopy, type CopySizeDeps } from './worker-copies.js';
import type { WriteLeases } from './write-leases.js';
import { directoryWriters, poolWriters } from '../../platform/host/writers.js';
import type { NodeCalls } from '../../client/node-calls/calls.js';

export interface ReplicatedVolumesDeps
  extends
    Pick<ReplicationDeps, 'leaveAlone' | 'majorityView' | 'isRestarting'>,
    Pick<JournalsDeps, 'podNetworkAddress'> {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly command: Command;
  readonly guardOf?: (directory: string) => GuardProgram;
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
  /** Groups of volumes that the agent itself is writing to. */
  readonly otherUses?: () => readonly (readonly string[])[];
  /** What processes that have a CSI driver's volume are known by; undefined when it is none, or not here. */
  readonly sharedWriters: (volume: string) => Promise<string | undefined>;
}

export class ReplicatedVolumes implements Receiver {
  /** The services, in start order. */
  readonly services: readonly Service[];
  readonly freezes: Freezes;
  readonly journals: Journals;
  readonly leases: WriteLeases;
  readonly replicator: Replication['replicator'];
  readonly liveness: Replication['liveness'];
  readonly userSnapshots: UserSnapshots;
  readonly archives: ArchiveData;
  readonly instants: HeldInstants;
  readonly points: LocalPoints;
  readonly pointDisk: PoolPointDisk;
  readonly classes: Informer<StorageClass>;
  readonly users: Replication['users'];
  private readonly informer: Informer<Lease>;
  private readonly guard: WriterGuard;
  private readonly disk: PoolReplicaDisk;
  /** The same disk, for whatever must see the volumes as their journals leave them. */
  private readonly disks: ReplicaDisk;
  private readonly replica: LocalReplica;
  private readonly transport: CopyTransport;
  /** By their subjects, the writers of the directories that are being frozen. */
  private readonly directories = new Map<string, string>();
  private directorySerial = 0;
  private opened: Promise<Snapshots> | undefined;

  constructor(
    private readonly deps: ReplicatedVolumesDeps,
    node: string,
    dataDir: string,
  ) {
    const { clock, pool } = deps;
    const isCsi = (volume: string) => isDriversVolume(deps.volumes.get('', volume));
    const writersOf = async (volume: string) =>
      this.directories.get(volume) ?? (isCsi(volume) ? deps.sharedWriters(volume) : poolWriters(pool.mount, volume));
    const subvolumeOf = async (volume: string) => {
      const path = isCsi(volume) ? undefined : await pool.find(volume);
      return path?.startsWith(pool.mount) ? path : undefined;
    };
    this.guard = new WriterGuard({ ...deps, monotonicMs: () => clock.monotonicMs(), writersOf, subvolumeOf }, dataDir);
    this.freezes = new Freezes(clock);
    this.disk = new PoolReplicaDisk({ ...deps, snapshots: () => this.snapshots() });
    this.transport = new CopyTransport(deps.calls);
    this.pointDisk = new PoolPointDisk({ ...deps, snapshots: () => this.snapshots() });
    const killUsers = (volume: string, mounts: string) => this.guard.kill(volume, mounts);
    const journals = new Journals(
      { ...deps, disk: this.disk, killUsers, replication: () => replication },
      node,
      dataDir,
    );
    this.journals = journals;
    this.points = new LocalPoints(this.pointDisk, journals.guarded(this.disk));
    this.disks = this.points.guarded();
    const classes = (this.classes = new Informer(deps, STORAGECLASSES));
    const replication: Replication = createReplication(
      {
        ...deps,
        disk: this.disks,
        daemons: journals.daemonSet,
        logs: journals.logs,
        leaveAlone: async (volume) => {
          await journals.release(volume);
          await deps.leaveAlone?.(volume);
        },
        guard: Object.assign(Object.create(this.guard) as WriterGuard, {
          end: (volume: string) => journals.daemons.kill(volume).then(() => this.guard.end(volume)),
        }),
        beforeFreeze: () => this.freezes.commandsStarted(),
        receipts: receiptFiles(dataDir),
        transport: this.transport,
        allowsCopy: (volume, { metadata }) => {
          const storageClass = classes.get('', classOfVolume(volume));
          return storageClass ? allowsNode(storageClass, metadata.labels) : classes.hasSynced;
        },
        used: async () => [...(await volumeUses(dataDir)), ...(deps.otherUses?.() ?? [])],
        // Those that wait for the disk cannot exit, but never return to their program.
        killWriters: async (volume) => {
          await journals.daemons.kill(volume);
          await this.guard.kill(volume, await poolWriters(pool.mount, volume)).catch((error: unknown) => {
            if (!(error instanceof GuardError) || error.reason !== 'EAGAIN') throw error;
          });
        },
      },
      node,
    );
    const { services, informer, leases, liveness, replica, replicator, users } = replication;
    [this.informer, this.leases, this.replica, this.replicator] = [informer, leases, replica, replicator];
    this.liveness = liveness;
    this.users = users;
    this.services = [journals, ...services, classes];
    const has = (volume: string) => this.has(volume);
    const othersLease = (volume: string) => this.othersLease(volume);
    const parts = { ...deps, disk: this.disk, transport: this.transport, informer, leases, has, othersLease };
    this.userSnapshots = new UserSnapshots(parts, node);
    this.instants = new HeldInstants(parts);
    this.archives = new ArchiveData({ ...parts, replicator, instants: this.instants });
  }

  readonly takeFrozen: TakeFrozen = (parts) =>
    this.freezes.freeze(
      parts.map(({ volume }) => volume),
      () => this.guard.snapshotFrozen(parts),
    );

  /** Runs `work` while the containers that mount a plain directory, or something inside it, are frozen. */
  async whileDirectoryFrozen(directory: string, work: () => Promise<void>, limitMs: number): Promise<void> {
    const subject = `directory.${++this.directorySerial}`;
    this.directories.set(subject, await directoryWriters(directory));
    try {
      await this.freezes.excuse(basename(directory), () => this.guard.whileFrozen([subject], work, limitMs));
    } finally {
      this.directories.delete(subject);
    }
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
    for (const { metadata } of this.informer.list()) {
      const volume = volumeOfLease(metadata.name);
      if (volume !== undefined) holders.set(volume, this.leases.recordOf(volume)?.spec?.holderIdentity ?? '');
    }
    return holders;
  }

  homesOf(name: string): readonly string[] {
    const volume = this.deps.volumes.get('', name);
    return volume ? nodesOfVolume(volume) : [];
  }

  leaseOf(volume: string): Lease | undefined {
    return this.leases.leaseOf(volume);
  }

  list(volume: string): Promise<SnapshotNumber[]> {
    return this.disk.list(volume);
  }

  receive(
    volume: string,
    number: SnapshotNumber,
    content: Readable,
    isTrusted: boolean,
    set?: SnapshotSet,
  ): Promise<void> {
    // A user's snapshot may be a difference from a snapshot of its volume.
    const source = this.deps.contents.get('', volume)?.spec.source.volumeHandle ?? volume;
    return this.replica.receive(
      volume,
      number,
      content,
      async () =>
        isTrusted ? undefined : { clock: this.deps.clock, volume: source, bytes: await sizeOfCopy(this.deps, volume) },
      set,
    );
  }

  async read(volume: string, number: SnapshotNumber): Promise<Readable> {
    return (await this.snapshots()).send(volume, number);
  }

  clone(volume: string, as: string): Promise<Readable> {
    return this.userSnapshots.clone(volume, as);
  }

  /**
   * A machine that writes to a volume, or did last, has it; others have snapshots of it, or what it was when they were
   * lost.
   */
  async has(volume: string): Promise<boolean> {
    await this.informer.synced;
    return hasItself(volume, this.leases, this.disks);
  }

  private async othersLease(volume: string): Promise<Lease | undefined> {
    await this.informer.synced;
    return this.leases.isMine(volume) ? undefined : this.leases.leaseOf(volume);
  }

  /** Moves the volume, or this machine's newest copy of it, to the trash, and removes everything else of it. */
  async forget(volume: string, disposal: Disposal): Promise<void> {
    const note = disposal.note ?? 'This is a copy. It may lack the last writes.';
    const forgetJournal = await this.journals.forget(volume);
    await this.points.drop(volume);
    if (!(await this.has(volume))) await this.userSnapshots.remove(volume, { ...disposal, note });
    await this.deps.trash.put(volume, disposal);
    await forgetJournal();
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
    const { clock, command, pool } = this.deps;
    const snapshots = new Snapshots(command, root, this.takeFrozen, pool, clock, this.journals.daemons);
    await snapshots.prepare();
    // Removes what an interrupted run left behind.
    await snapshots.forgetAll(CLONE);
    return snapshots;
  }
}
