/** What archives mean for a volume's snapshots and Lease. `VolumeArchivesDeps` has the contract. */
import { poll } from '../../base/poll.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Clock } from '../../base/clock.js';
import { nodesOfVolume } from '../../api/storage/claims.js';
import { mayLackWrites } from '../../api/storage/lease-notes.js';
import { maxLossSecondsOf, type ClaimSource } from '../../api/storage/max-loss.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import type { Node, PersistentVolume } from '../../api/types/core-v1.js';
import type { Lister } from '../../client/informer.js';
import { copyToSave } from '../archives/final-copy.js';
import { loadingNameOf } from '../archives/volume-archives.js';
import type { MachinePool } from '../pool/machine-pool.js';
import type { HeldInstants } from '../snapshots/held-instants.js';
import { VolumeError } from '../volume-error.js';
import { lastHolderOf, newestKnownOf, termOf } from './lease-plan.js';
import type { PoolReplicaDisk } from './replica-disk.js';
import type { Replicator } from './replicator.js';
import { CLONE } from './snapshots.js';
import { ONLY } from './transfer.js';
import type { WriteLeases } from './write-leases.js';

export interface ArchiveDataDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly nodes: Lister<Node>;
  readonly volumes: Lister<PersistentVolume>;
  readonly claims: ClaimSource;
  readonly replicator: Pick<Replicator, 'outdateCopies'>;
  readonly pool: Pick<MachinePool, 'mount'>;
  readonly disk: PoolReplicaDisk;
  readonly informer: { readonly synced: Promise<void> };
  readonly leases: Pick<WriteLeases, 'leaseOf' | 'raiseTerm' | 'acquire' | 'isMine'>;
  readonly instants: Pick<HeldInstants, 'read'>;
  readonly has: (volume: string) => Promise<boolean>;
  /** The volume's Lease, if it names another node. */
  readonly othersLease: (volume: string) => Promise<Lease | undefined>;
}

/** Long enough for the Lease of an earlier boot to run out, and for an election. */
const ACQUIRE_MS = 45_000;
const RETRY_MS = 1_000;

export class ArchiveData {
  private serial = 0;

  constructor(private readonly deps: ArchiveDataDeps) {}

  async isCopy(volume: string): Promise<boolean> {
    if (await this.deps.has(volume)) return false;
    // Whoever it names: a Lease out of a backup may name a machine that has had only copies since.
    return this.deps.leases.leaseOf(volume) !== undefined && (await this.deps.disk.list(volume)).length > 0;
  }

  /**
   * Beside another machine's Lease only a snapshot counts: the files alone would pass for a
   * former holder's.
   */
  async unpacked(volume: string): Promise<void> {
    const isOthers = (await this.deps.othersLease(volume)) !== undefined;
    const lease = this.deps.leases.leaseOf(volume);
    // The files descend from none of the copies, which therefore go to the trash when they are replaced.
    if (lease) await this.deps.disk.saveLineage(volume, []);
    // The holder's own count starts over, below that of the copies from before. Without a snapshot its files would pass
    // for a rolled-back disk.
    if (!lease || !(isOthers || newestKnownOf(lease))) return this.deps.leases.raiseTerm(volume, termOf(lease));
    const number = { term: termOf(lease) + 1, count: 1 };
    await (await this.deps.disk.snapshots()).take(loadingNameOf(volume), number, volume);
    if (!isOthers) this.deps.leases.raiseTerm(volume, number.term);
  }

  /**
   * The Lease refers to snapshots that no longer exist, so the node that acquires the volume takes and sends a new one.
   * Throws if a copy from before the load could still take the volume.
   */
  async loaded(volume: string): Promise<void> {
    const { clock, leases, log } = this.deps;
    if (!leases.leaseOf(volume)) return;
    await poll(clock, RETRY_MS, ACQUIRE_MS, async (isLate) => {
      try {
        await leases.acquire(volume);
        await this.deps.replicator.outdateCopies(volume);
      } catch (error) {
        const fields = { volume, error: errorText(error) };
        if (this.couldBeUndone(volume)) {
          if (!isLate()) return undefined;
          const text = `the files of ${volume} are loaded, but an older copy could replace them: ${fields.error}`;
          throw new VolumeError(text, { cause: error });
        }
        log.info('lease of a loaded volume not acquired; its first pod will acquire it', fields);
      }
      return true;
    });
  }

  private couldBeUndone(volume: string): boolean {
    const { claims, leases, nodes, volumes } = this.deps;
    const [object, lease] = [volumes.get('', volume), leases.leaseOf(volume)];
    if (!object || !leases.isMine(volume)) return false;
    const hasCopy = nodesOfVolume(object).some((home) => home !== lastHolderOf(lease) && nodes.get('', home));
    return hasCopy && (!mayLackWrites(lease) || maxLossSecondsOf(object, claims) > 0);
  }

  async frozen<T>(volume: string, path: string, use: (path: string) => Promise<T>): Promise<T> {
    if (!path.startsWith(this.deps.pool.mount)) return use(path);
    const snapshots = await this.deps.disk.snapshots();
    const name = `${CLONE}archive-${++this.serial}-${volume}`;
    await snapshots.take(volume, ONLY, name);
    try {
      return await use(await snapshots.pathOf(name, ONLY));
    } finally {
      await snapshots.forget(name);
    }
  }

  /** It gets a name of its own, because replication prunes copies. */
  async frozenCopy(volume: string, orOutdated: boolean, use: (path: string) => Promise<void>): Promise<boolean> {
    if (await this.deps.instants.read(volume, use)) return true;
    await this.deps.informer.synced;
    const here = await this.deps.disk.list(volume);
    const lineage = here.length > 0 ? await this.deps.disk.lineageOf(volume) : [];
    const number = copyToSave(this.deps.leases.leaseOf(volume), { snapshots: here, lineage }, orOutdated);
    if (!number) return false;
    const snapshots = await this.deps.disk.snapshots();
    const name = `${CLONE}archive-${++this.serial}-${volume}`;
    await snapshots.duplicate(volume, number, name, ONLY);
    try {
      await use(await snapshots.pathOf(name, ONLY));
      return true;
    } finally {
      await snapshots.forget(name);
    }
  }
}
