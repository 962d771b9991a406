/**
 * The journals of one machine put together, on its real pool: which pods get their volume through a daemon, and what
 * the rest of replication must do first. `keeper.ts` has the protocol.
 */
import { existsSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { Cancel, Clock } from '../../base/clock.js';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Random } from '../../base/random.js';
import { JOURNAL_LEVEL } from '../../api/previous-release.js';
import { capacityOf, claimNamesOf, isSharedOverNfs } from '../../api/storage/claims.js';
import { journalOf, markOf } from '../../api/storage/journal.js';
import type { ClaimSource } from '../../api/storage/max-loss.js';
import type { Node, PersistentVolume, Pod } from '../../api/types/core-v1.js';
import { takesVolumeCopies } from '../../api/workers/nodes.js';
import type { EventRecorder } from '../../client/event-recorder.js';
import type { Informer, Lister } from '../../client/informer.js';
import type { NodeHandlers } from '../../client/node-calls/calls.js';
import type { Command } from '../../platform/host/command.js';
import { journalSource, journalWriters } from '../../platform/host/writers.js';
import type { MachinePool } from '../pool/machine-pool.js';
import { mountedVolumes } from '../pool/pool-mounts.js';
import { warnClaim } from '../replicated/claim-events.js';
import type { PoolReplicaDisk, ReplicaDisk } from '../replicated/replica-disk.js';
import type { Replication } from '../replicated/replication.js';
import { parseNumber } from '../replicated/snapshot-number.js';
import { Refused } from '../replicated/transfer.js';
import { recordUse, usingDirectories, volumesInUse } from '../replicated/volume-users.js';
import { roomForCopies } from '../subvolumes/receiver.js';
import { VolumeError } from '../volume-error.js';
import { CopyLogs } from './copy-logs.js';
import { Daemons } from './daemons.js';
import type { DaemonSet } from './keeper.js';
import { distrustPool, recover } from './recovery.js';
import { checkReplays, Replays } from './replays.js';

export interface JournalsDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly random: Random;
  readonly command: Command;
  readonly events: EventRecorder;
  readonly pool: MachinePool;
  readonly disk: PoolReplicaDisk;
  readonly nodes: Lister<Node>;
  readonly volumes: Informer<PersistentVolume>;
  readonly claims: ClaimSource;
  readonly instance: { readonly id: string };
  /** A node's address on the bridge of its pods. */
  readonly podNetworkAddress?: (node: Node) => string | undefined;
  readonly replication: () => Pick<Replication, 'leases' | 'level' | 'journal'>;
  readonly killUsers: (volume: string, mounts: string) => Promise<void>;
}

/** In a pod's directory: the pod has the subvolume itself, so no daemon may start beside it. */
const DIRECT = 'direct';
const SWEEP_MS = 1_000;
const SWEEP_LOGS_MS = 10_000;

export class Journals implements Service {
  readonly name = 'volumes/journals';
  readonly daemons: Daemons;
  readonly logs: CopyLogs;
  private readonly replays: Replays;
  /** A daemon starts and stops only in its volume's turn. Work in a turn may wait for the Lease. */
  private readonly turns = new KeyedMutex();
  /** The Lease may wait for these, which wait only for the disk. */
  private readonly recoveries = new KeyedMutex();
  /** The volumes whose users may still have a dead mount. */
  private readonly orphaned = new Set<string>();
  private readonly refusals = new Map<string, string | undefined>();
  private readonly cancels: Cancel[] = [];

  constructor(
    private readonly deps: JournalsDeps,
    private readonly node: string,
    private readonly dataDir: string,
  ) {
    const { disk, pool } = deps;
    const snapshots = () => disk.snapshots();
    this.replays = new Replays({ ...deps, snapshots, bytesOf: this.bytesOf });
    const onDeath = (volume: string) => void this.orphaned.add(volume);
    this.daemons = new Daemons({ ...deps, onDeath, pid: process.pid }, join(dataDir, 'volumes', 'journals'));
    const parts = { ...deps, snapshots, replays: this.replays };
    const roomBytes = async () => roomForCopies(await pool.space());
    this.logs = new CopyLogs(
      { ...parts, roomBytes, snapshotsOf: (volume) => disk.list(volume) },
      join(dataDir, 'volumes', 'journal-copies'),
    );
  }

  start(): Promise<void> {
    this.repeat(
      SWEEP_MS,
      async () => {
        await this.daemons.adopt();
        const inUse = this.daemons.known.size > 0 ? await volumesInUse(this.dataDir) : new Set();
        return [...this.daemons.known].filter((volume) => !inUse.has(volume) || this.orphaned.has(volume));
      },
      (volume) => this.release(volume),
    );
    this.repeat(
      SWEEP_LOGS_MS,
      () => this.logs.volumes(),
      (volume) => this.logs.sweep(volume, markOf(this.deps.replication().leases.leaseOf(volume))?.log),
    );
    return Promise.resolve();
  }

  stop(): Promise<void> {
    for (const cancel of this.cancels.splice(0)) cancel();
    this.daemons.leave();
    this.logs.leave();
    return Promise.resolve();
  }

  get daemonSet(): DaemonSet {
    const { daemons } = this;
    return {
      statusOf: (volume) => daemons.statusOf(volume),
      ask: (volume, method, request) => daemons.ask(volume, method, request),
      onChange: (listener) => daemons.onChange(listener),
      whyNone: (volume) => this.refusals.get(volume),
      address: () => this.address(),
    };
  }

  /** The disk as replication may use it: a volume is recovered before it counts, and made with what its logs add. */
  guarded(disk: ReplicaDisk): ReplicaDisk {
    const overrides: Partial<ReplicaDisk> = {
      hasVolume: async (volume) => {
        await this.recover(volume).catch((error: unknown) => {
          // Another node has gone on, and this data is on its way to the trash.
          if (this.deps.replication().leases.isMine(volume)) throw error;
        });
        return disk.hasVolume(volume);
      },
      removeVolume: async (volume, disposal) => {
        await this.daemons.kill(volume);
        await disk.removeVolume(volume, disposal);
        await this.recoveries.take(volume, () => this.daemons.dropLog(volume));
      },
      restore: async (volume, from, bytes) => {
        const path = await this.logs.replay({ volume, number: from });
        if (path === undefined) return disk.restore(volume, from, bytes);
        await this.deps.disk.restoreFrom(volume, path, bytes);
        await this.logs.unstage(volume);
      },
    };
    return Object.assign(Object.create(disk) as ReplicaDisk, overrides);
  }

  /**
   * Where a pod finds a volume whose Lease this node has acquired for it.
   * @param directory of the pod's volume.
   */
  pathFor(volume: string, subvolume: string, pod: Pod, directory: string): Promise<string> {
    const { daemons } = this;
    return this.turns.take(volume, async () => {
      await daemons.adopt();
      const device = daemons.statusOf(volume)?.device;
      if (device !== undefined && device !== (await stat(subvolume)).dev) await this.replace(volume);
      if (daemons.isRunning(volume)) return daemons.mountOf(volume);
      await this.endOrphans(volume);
      await this.recover(volume);
      if (existsSync(join(directory, DIRECT))) return subvolume;
      await this.deps.replication().journal?.goAlone(volume);
      if (await this.tryToStart(volume, subvolume, pod)) return daemons.mountOf(volume);
      await recordUse(directory, volume, DIRECT);
      return subvolume;
    });
  }

  /** Where the agent itself writes to a volume that a pod may have. */
  async mountOf(volume: string): Promise<string | undefined> {
    await this.daemons.adopt();
    return this.daemons.isRunning(volume) ? this.daemons.mountOf(volume) : undefined;
  }

  /** Stops the volume's daemon, unless a pod has the volume. */
  async release(volume: string): Promise<void> {
    const { daemons } = this;
    await daemons.adopt();
    if (!daemons.known.has(volume)) return;
    await this.turns.take(volume, async () => {
      await this.endOrphans(volume);
      if ((await volumesInUse(this.dataDir)).has(volume)) return;
      await daemons.stop(volume);
      // A dead mount must not outlast a log that cannot be recovered, or it would keep the volume in use.
      await daemons.unmount(volume);
      await this.recover(volume);
      await daemons.remove(volume);
    });
  }

  /** Before a pool that has failed is unmounted. */
  async abandonPool(volume: string): Promise<void> {
    await this.daemons.kill(volume);
    if (this.daemons.known.has(volume)) await distrustPool(this.daemons.directoryOf(volume));
  }

  /** Before the volume, or its copy, goes to the trash for good. Resolves with what removes the rest. */
  async forget(volume: string): Promise<() => Promise<void>> {
    await this.daemons.kill(volume);
    await this.recover(volume).catch((error: unknown) =>
      this.deps.log.warn('failed to recover a volume that goes to the trash', { volume, error: errorText(error) }),
    );
    this.refusals.delete(volume);
    return async () => {
      await this.recoveries.take(volume, () => this.daemons.dropLog(volume));
      await this.logs.drop(volume);
    };
  }

  readonly handlers: NodeHandlers = {
    'journals.open': async ({ volume, log, source }, { caller }) => {
      const { disk, replication } = this.deps;
      const [{ leases }, host] = [replication(), this.address()];
      const writer = leases.leaseOf(volume)?.spec?.holderIdentity;
      if (leases.isMine(volume) || (await disk.list(volume)).length === 0)
        throw new Refused('it has no copy of the volume');
      if (caller.worker && caller.worker.name !== writer)
        throw new Refused('only the holder of a volume sends its log');
      if (host === undefined) throw new Refused('it has no address in the pod network');
      await checkReplays(this.deps.command, this.deps.pool.mount);
      return this.logs.open(volume, { log, host, source });
    },
    'journals.audit': async ({ volume, log, ...numbers }) => {
      const [from, to] = [parseNumber(numbers.from), parseNumber(numbers.to)];
      const difference = from && to && (await this.logs.audit(volume, log, from, to));
      return difference === undefined ? {} : { difference };
    },
  };

  private readonly bytesOf = async (volume: string): Promise<number> => {
    await this.deps.volumes.synced;
    const object = this.deps.volumes.get('', volume);
    if (!object) throw new VolumeError(`there is no PersistentVolume ${volume}`);
    return capacityOf(object).value;
  };

  private address(): string | undefined {
    const own = this.deps.nodes.get('', this.node);
    return own && this.deps.podNetworkAddress?.(own);
  }

  private async recover(volume: string): Promise<void> {
    const { daemons, deps, replays, bytesOf } = this;
    await daemons.adopt();
    if (!daemons.known.has(volume) || daemons.isRunning(volume)) return;
    const parts = { ...deps, replays, bytesOf, poolMount: deps.pool.mount, bootId: deps.instance.id };
    await this.recoveries
      .take(volume, async () => daemons.isRunning(volume) || recover(parts, volume, daemons.directoryOf(volume)))
      .catch((cause: unknown) => {
        const text = `Node ${this.node} cannot recover the last writes to volume ${volume} from its log: ${errorText(cause)}. Stop its agent to fail over to the copy.`;
        warnClaim(deps.events, deps.volumes.get('', volume), 'JournalNotRecovered', text);
        throw new VolumeError(text, { cause });
      });
  }

  /** The subvolume that the daemon serves is no longer the volume. */
  private async replace(volume: string): Promise<void> {
    await this.daemons.kill(volume);
    this.orphaned.add(volume);
  }

  /** A dead mount answers nothing, so its containers start again. */
  private async endOrphans(volume: string): Promise<void> {
    const { events, killUsers, pool, volumes } = this.deps;
    if (!this.orphaned.has(volume)) return;
    if (await this.daemons.isMounted(volume)) {
      await killUsers(volume, journalWriters(pool.mount, volume));
      const text = `The journal of volume ${volume} on node ${this.node} has ended, so its containers start again.`;
      warnClaim(events, volumes.get('', volume), 'JournalEnded', text);
    }
    this.orphaned.delete(volume);
  }

  private async tryToStart(volume: string, subvolume: string, pod: Pod): Promise<boolean> {
    const { claims, instance, pool, volumes } = this.deps;
    await volumes.synced;
    const object = volumes.get('', volume);
    // The claims of a pod fail over together, so one that asks for a journal gets all of them one.
    const others = claimNamesOf(pod).map((name) => claims.get(pod.metadata.namespace ?? '', name)?.spec?.volumeName);
    const together = [object, ...others.map((name) => volumes.get('', name ?? ''))];
    this.refusals.delete(volume);
    if (!object || !together.some((one) => one && journalOf(one, claims))) return false;
    const refusal = await this.refusalOf(object, subvolume, pod);
    this.refusals.set(volume, refusal);
    const isDirect = async () =>
      (await usingDirectories(this.dataDir, DIRECT)).has(volume) ||
      (await mountedVolumes(pool.mount, 'subvolumes')).includes(volume);
    if (refusal !== undefined || !this.hasPlaceForCopy() || (await isDirect())) return false;
    try {
      await checkReplays(this.deps.command, pool.mount);
      await this.daemons.start(volume, { subvolume, source: journalSource(pool.mount, volume), bootId: instance.id });
      return true;
    } catch (error) {
      this.refusals.set(volume, `its journal cannot start, which needs FUSE and Linux 5.13: ${errorText(error)}`);
      return this.daemons.isRunning(volume);
    }
  }

  private hasPlaceForCopy(): boolean {
    return this.deps.nodes.list().some((one) => one.metadata.name !== this.node && takesVolumeCopies(one));
  }

  private async refusalOf(volume: PersistentVolume, subvolume: string, pod: Pod): Promise<string | undefined> {
    const { pool, replication } = this.deps;
    if (replication().level.current < JOURNAL_LEVEL)
      return 'a journal needs the upgrade to be finished (skein upgrade --finish), and a restart of its pods';
    if (isSharedOverNfs(volume)) return 'a journal cannot serve a volume that is shared over NFS';
    if (pod.spec?.hostUsers === false) return 'a journal cannot serve a pod with hostUsers: false';
    if (existsSync('/sys/fs/selinux/enforce')) return 'a journal cannot serve containers under SELinux';
    if ((await pool.extents.quotas(subvolume)).nested.length > 0) return 'a journal cannot serve btrfs subvolumes';
    return undefined;
  }

  /** Works on each volume that `list` names, unless the last such work on it is under way. */
  private repeat(ms: number, list: () => Promise<Iterable<string>>, work: (volume: string) => Promise<void>): void {
    const { clock, log } = this.deps;
    const busy = new Set<string>();
    const attempt = (key: string, task: () => Promise<void>) => {
      if (busy.has(key)) return;
      busy.add(key);
      task()
        .catch((error: unknown) => log.debug('failed to sweep a journal', { volume: key, error: errorText(error) }))
        .finally(() => busy.delete(key));
    };
    const all = async () => [...(await list())].forEach((volume) => attempt(volume, () => work(volume)));
    this.cancels.push(clock.interval(ms, () => attempt('', all)));
  }
}
