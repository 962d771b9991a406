/**
 * Keeps the copies of the volumes that this node writes to: every `syncSeconds` a snapshot, sent as its difference from
 * the newest one that the other machine has; where nothing was written since, that one is as good as new. A machine
 * that is gone for {@link REPLACE_MS} has its copy recreated elsewhere. When no pod here uses a volume any more, a last
 * snapshot is sent and the volume given back, so that the pod finds everything wherever it goes. Machines that were
 * away or slower get it afterwards.
 */
import type { Cancel } from '../../../base/clock.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText } from '../../../base/log.js';
import type { Labels, Metrics } from '../../../base/metrics.js';
import { isShuttingDown } from '../../../api/maintenance.js';
import { PERSISTENTVOLUMES } from '../../../api/resource.js';
import { annotationOf, BEHIND, COPIES, nodesOfVolume, SKEIN_DRIVER } from '../../../api/storage/claims.js';
import { isBeingReclaimed } from '../../../api/storage/reclaim.js';
import type { Node, PersistentVolume } from '../../../api/types/core-v1.js';
import { takesVolumeCopies } from '../../../api/workers/nodes.js';
import type { Client } from '../../../client/client.js';
import type { Lister } from '../../../client/informer.js';
import { CopyTracker } from './copy-tracker.js';
import { copiesAfter, lastCopiesAfter, planCopies, type CopyPlan } from './copy-plan.js';
import { CopySender, type CopySenderDeps } from './copy-sender.js';
import { mayBeCutShort, type DepartureDeps } from './departures.js';
import { mostBehindMs, type LastCopy } from './lag.js';
import { compareNumbers, newestOf, oldestOf, type SnapshotNumber } from './snapshot-number.js';
import type { SnapshotStore } from './replica-disk.js';
import type { WriteLeases } from './write-leases.js';

export interface ReplicatorDeps extends CopySenderDeps, Pick<DepartureDeps, 'registeredPeers'> {
  readonly client: Client;
  readonly metrics: Metrics;
  readonly volumes: Lister<PersistentVolume>;
  readonly leases: Pick<
    WriteLeases,
    'holding' | 'returned' | 'release' | 'grants' | 'demand' | 'least' | 'isRenewed' | 'record' | 'surpass'
  >;
  /** Whether the volume's StorageClass lets a node have a copy; any node unless given. */
  readonly allowsCopy?: (volume: PersistentVolume, node: Node) => boolean;
  /** Whether the volume itself is on this machine, not only snapshots of it. */
  readonly isHere: (volume: string) => Promise<boolean>;
  /** Volumes that pods on this machine use. */
  readonly used: () => Promise<ReadonlySet<string>>;
  /** Told again and again how far behind the copies may be, in milliseconds; undefined while there is none. */
  readonly onLag: (volume: PersistentVolume, behindMs: number | undefined) => Promise<void>;
}

/** `no-machine`: none can take a copy now. `refused`: those that could have accepted none for a long time. */
export type CopyState = 'copied' | 'pending' | 'no-machine' | 'refused';

interface Progress {
  readonly tracker: CopyTracker;
  busy: boolean;
  telling: boolean;
  /** Labels of its lag among the metrics. */
  shownAs?: Labels;
  readonly sinceMs: number;
  nextMs: number;
  /** Not even a final copy is tried before then. */
  pausedUntilMs: number;
  /** The newest that some other machine has. */
  copied: LastCopy | undefined;
  /**
   * Set while nothing is written: the snapshot that the copies have, where they are, and when their presence was last
   * checked.
   */
  quiet: { readonly number: SnapshotNumber; readonly targets: readonly string[]; readonly sinceMs: number } | undefined;
}

/** Where the last snapshot of a volume is that was given back. */
interface Delivery {
  readonly number: SnapshotNumber;
  readonly tracker: CopyTracker;
  /** The number of machines that have the volume, according to the PersistentVolume. */
  noted: number;
  /** When the machines that have the snapshot were last asked whether they still do. */
  askedMs: number;
  busy: boolean;
  nextMs: number;
}

/** A first copy that takes longer is missed. */
const FIRST_COPY_MS = 10_000;

/** The difference between two snapshots has fewer bytes when there is none. */
const QUIET_BYTES = 256;
/**
 * A copy is sent that often, in milliseconds, whether anything was written or not: the other machine may have lost the
 * last one.
 */
const QUIET_MS = 60_000;

const TICK_MS = 500;
/** The retry delay after a copy that reached no machine. */
const RETRY_MS = 1_000;
/** The retry delay after a final copy that did not arrive, regardless of `syncSeconds`: a pod may be waiting for it. */
const REDELIVER_MS = 5_000;

export class Replicator implements Service {
  readonly name = 'volumes/replicator';
  private readonly progress = new Map<string, Progress>();
  private readonly deliveries = new Map<string, Delivery>();
  /** The final snapshots that had reached none of their volume's other machines when it was released. */
  private readonly unsent = new Map<string, SnapshotNumber>();
  private readonly abort = new AbortController();
  private cancel: Cancel | undefined;
  private ticking = false;
  private readonly sender: CopySender;
  private readonly lag;

  constructor(
    private readonly deps: ReplicatorDeps,
    private readonly node: string,
  ) {
    this.sender = new CopySender(deps, this.abort.signal);
    const labels = ['namespace', 'persistentvolumeclaim'];
    this.lag = deps.metrics.gauge(
      'skein_volume_copy_lag_seconds',
      'Age of what the newest copy of a volume has',
      labels,
    );
  }

  start(): Promise<void> {
    this.cancel = this.deps.clock.interval(TICK_MS, () => void this.tick());
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.cancel?.();
    this.abort.abort(new Error('the agent stops'));
    return Promise.resolve();
  }

  /**
   * Copies a volume that is written here without waiting for its interval. The result tells whether another machine has
   * what the volume had at this call.
   */
  copyNow(name: string): () => CopyState {
    const [state, sinceMs] = [this.progress.get(name), this.deps.clock.monotonicMs()];
    if (state) state.nextMs = Math.min(state.nextMs, sinceMs);
    return () => this.copyState(name, sinceMs);
  }

  /** The volumes that this node has released, and whose final copy no other machine has received. */
  undelivered(): string[] {
    const returned = this.deps.leases.returned();
    return [...this.unsent].flatMap(([name, number]) => {
      const final = returned.get(name);
      return final && compareNumbers(final, number) === 0 ? [name] : [];
    });
  }

  private copyState(name: string, sinceMs: number): CopyState {
    const [state, volume] = [this.progress.get(name), this.deps.volumes.get('', name)];
    if (!state || !volume) return 'pending';
    // A pod fails over only to a machine that the PersistentVolume lists.
    if (state.copied && state.copied.takenMs >= sinceMs && nodesOfVolume(volume).length > 1) return 'copied';
    const { targets } = this.plan(volume, state.tracker);
    const { lasting } = state.tracker.refusals(this.deps.clock.monotonicMs());
    if (!targets.every((target) => lasting.includes(target))) return 'pending';
    return lasting.length > 0 ? 'refused' : 'no-machine';
  }

  private async tick(): Promise<void> {
    if (this.ticking) return;
    this.ticking = true;
    const { clock } = this.deps;
    this.sender.giveUpWhoIsAway();
    try {
      this.deliverAll();
      const holding = this.deps.leases.holding();
      for (const [name, { shownAs }] of this.progress) {
        if (holding.has(name)) continue;
        this.progress.delete(name);
        if (shownAs) this.lag.remove(shownAs);
      }
      // Before nodes are known, every machine with a copy would seem to have left the cluster.
      if (holding.size === 0 || !this.deps.nodes.get('', this.node)) return;
      const { grants } = this.deps.leases;
      const used = await this.deps.used();
      const now = clock.monotonicMs();
      for (const [name, term] of holding) {
        const volume = this.deps.volumes.get('', name);
        // Data of a driver's is the driver's affair.
        if (volume?.spec?.csi?.driver !== SKEIN_DRIVER) continue;
        const state = this.stateOf(name, now);
        this.show(volume, state, now);
        void this.tell(volume, state, now);
        const least = mayBeCutShort(this.deps, this.node, volume)
          ? { term: term + 1, count: 0 }
          : state.tracker.least(term, settingsOf(volume).syncMs, now);
        if (least) this.deps.leases.demand(name, least);
        const leaving = used.has(name) ? undefined : { grants };
        if (state.busy || now < state.pausedUntilMs || (!leaving && now < state.nextMs)) continue;
        state.busy = true;
        void this.sync(volume, term, state, leaving).finally(() => (state.busy = false));
      }
    } catch (error) {
      this.deps.log.warn('failed to reconcile volume replication', { error: errorText(error) });
    } finally {
      this.ticking = false;
    }
  }

  /**
   * One of these machines must have the final copy. Those that are slower, unavailable or without a copy so far get it
   * later, unless this machine shuts down.
   */
  private awaited({ targets, kept }: CopyPlan, tracker: CopyTracker): string[] {
    if (!isShuttingDown(this.deps.nodes.get('', this.node))) return targets.filter((target) => kept.includes(target));
    const { lasting } = tracker.refusals(this.deps.clock.monotonicMs());
    return targets.filter((target) => !lasting.includes(target));
  }

  private deliverAll(): void {
    const returned = this.deps.leases.returned();
    for (const name of this.unsent.keys()) if (!this.deps.volumes.get('', name)) this.unsent.delete(name);
    for (const name of this.deliveries.keys()) if (!returned.has(name)) this.deliveries.delete(name);
    const now = this.deps.clock.monotonicMs();
    for (const [name, number] of returned) {
      const volume = this.deps.volumes.get('', name);
      if (volume?.spec?.csi?.driver !== SKEIN_DRIVER || isBeingReclaimed(volume)) continue;
      let delivery = this.deliveries.get(name);
      if (!delivery || compareNumbers(delivery.number, number) !== 0) {
        delivery = { number, tracker: new CopyTracker(now), noted: 0, askedMs: now, busy: false, nextMs: now };
        this.deliveries.set(name, delivery);
      }
      if (delivery.busy || now < delivery.nextMs) continue;
      delivery.busy = true;
      const current = delivery;
      void this.deliver(volume, current).finally(() => (current.busy = false));
    }
  }

  /**
   * The pod may be placed wherever there is a copy, including on machines that were absent when the volume was
   * released.
   */
  private async deliver(volume: PersistentVolume, delivery: Delivery): Promise<void> {
    const { clock, log } = this.deps;
    const { name = '' } = volume.metadata;
    const { number, tracker } = delivery;
    try {
      const plan = this.plan(volume, tracker);
      const having = () => plan.targets.filter((target) => tracker.follows(target));
      const waiting = () => this.free(volume, tracker).filter((target) => !tracker.follows(target));
      const asksAll = clock.monotonicMs() - delivery.askedMs >= QUIET_MS;
      if (asksAll) delivery.askedMs = clock.monotonicMs();
      const missing = asksAll ? this.free(volume, tracker) : waiting();
      const isCopy = missing.length > 0 && !(await this.deps.isHere(name));
      const shipment = { volume: name, number, isNew: false, isCopy, isAnyWaiting: () => waiting().length > 0 };
      const { reached } = await this.sender.send(shipment, missing, tracker);
      if (having().length > 0) this.unsent.delete(name);
      if (reached.length < missing.length) delivery.nextMs = clock.monotonicMs() + REDELIVER_MS;
      const isNews = missing.length > 0 || having().length !== delivery.noted;
      if (!isNews || !this.deps.leases.returned().has(name)) return;
      const { length } = having();
      await this.noteHomes(volume, lastCopiesAfter(plan, having()), having());
      delivery.noted = length;
    } catch (error) {
      delivery.nextMs = clock.monotonicMs() + REDELIVER_MS;
      log.warn('failed to send the final copy of a volume', { volume: name, error: errorText(error) });
    }
  }

  private stateOf(name: string, now: number): Progress {
    let state = this.progress.get(name);
    if (!state) {
      state = {
        tracker: new CopyTracker(now),
        busy: false,
        telling: false,
        sinceMs: now,
        nextMs: now,
        pausedUntilMs: now,
        copied: undefined,
        quiet: undefined,
      };
      this.progress.set(name, state);
    }
    return state;
  }

  private show({ spec }: PersistentVolume, state: Progress, now: number): void {
    if (!state.copied) return;
    const { namespace = '', name = '' } = spec?.claimRef ?? {};
    state.shownAs ??= { namespace, persistentvolumeclaim: name };
    this.lag.set((now - state.copied.takenMs) / 1000, state.shownAs);
  }

  private async tell(volume: PersistentVolume, state: Progress, now: number): Promise<void> {
    const { copied, sinceMs } = state;
    if (state.telling || (!copied && now - sinceMs < FIRST_COPY_MS)) return;
    state.telling = true;
    try {
      await this.deps.onLag(volume, copied && mostBehindMs(copied, settingsOf(volume).syncMs, now));
    } catch (error) {
      this.deps.log.debug('failed to update the replication lag of a claim', { error: errorText(error) });
    } finally {
      state.telling = false;
    }
  }

  private async sync(
    volume: PersistentVolume,
    term: number,
    state: Progress,
    leaving: { readonly grants: number } | undefined,
  ): Promise<void> {
    const { clock, log } = this.deps;
    const { name = '' } = volume.metadata;
    const { copies, syncMs } = settingsOf(volume);
    const { tracker } = state;
    const began = clock.monotonicMs();
    state.nextMs = began + syncMs;
    try {
      if (isBeingReclaimed(volume) && leaving) return await this.deps.leases.release(name, undefined, leaving.grants);
      const plan = this.plan(volume, tracker);
      const awaited = this.awaited(plan, tracker);
      const targets = this.sender.free(name, leaving ? awaited : plan.targets, tracker);
      if (targets.length === 0 && (!leaving || awaited.length > 0)) {
        // The first machine that is back gets its copy at once.
        if (copies > 0) state.nextMs = began;
        return await this.dropWorkers(volume);
      }
      // Without a majority nothing could be sent or released, so no snapshot is taken in vain.
      if (!this.deps.leases.isRenewed(name)) return;
      const snapshots = await this.deps.snapshots();
      const { quiet } = state;
      if (!leaving && quiet && (await this.isUpToDate(snapshots, name, plan.targets, quiet, began))) {
        for (const target of quiet.targets) tracker.arrived(target, quiet.number, began);
        return this.noteCopy(state, began);
      }
      const present = await snapshots.list(name);
      const newest = newestOf(present);
      if (!(await this.deps.isHere(name))) {
        // The Lease is out of a backup, or the pod went before the volume was made from the copy. Without a copy, see
        // `lost-volumes.ts`.
        if (leaving && newest) await this.deps.leases.release(name, newest, leaving.grants);
        return;
      }
      if (newest && newest.term > term) return this.deps.leases.surpass(name, newest.term);
      const number = { term, count: newest?.term === term ? newest.count + 1 : 1 };
      await snapshots.take(name, number);
      const isAnyWaiting = () => !leaving && this.free(volume, tracker).length > 0;
      const onArrived = () => this.noteCopy(state, began);
      const shipment = { volume: name, number, isNew: true, isAnyWaiting, onArrived };
      // A machine that has lost the Lease sends nothing, and a disk that is rolled back later is known by the snapshot
      // that it lacks.
      const isRecorded = await this.deps.leases.record(name, number);
      if (!isRecorded) state.pausedUntilMs = clock.monotonicMs() + RETRY_MS;
      const { reached, bytes } = await this.sender.send(shipment, isRecorded ? targets : [], tracker);
      const following = plan.targets.filter((target) => tracker.follows(target));
      const others = (leaving ? lastCopiesAfter : copiesAfter)(plan, following);
      // If the snapshot that a machine has were pruned here, that machine would need a full copy again.
      const bases = [
        ...others.map((other) => tracker.newestAt(other) ?? oldestOf(present)),
        ...plan.targets.filter((target) => !others.includes(target)).map((target) => tracker.newestAt(target)),
      ];
      await snapshots.prune(name, [...bases.filter((base) => base !== undefined), ...this.sender.inUse(name)]);
      const isQuiet = reached.length === plan.targets.length && bytes < QUIET_BYTES;
      state.quiet = isQuiet ? { number, targets: reached, sinceMs: began } : undefined;
      if (reached.length === 0) state.nextMs = Math.min(state.nextMs, clock.monotonicMs() + RETRY_MS);
      // Where the copies are is for the next holder to say.
      if (!isRecorded || !this.deps.leases.holding().has(name)) return;
      await this.noteHomes(volume, others, leaving || reached.length > 0 ? reached : following);
      if (!leaving || (reached.length === 0 && awaited.length > 0)) return;
      if (reached.length === 0 && others.length > 0) this.unsent.set(name, number);
      await this.deps.leases.release(name, number, leaving.grants);
    } catch (error) {
      log.warn('failed to replicate a volume', { volume: name, error: errorText(error) });
    }
  }

  /**
   * A worker may fetch the volume for as long as it is listed, so it is removed even if no other machine can take its
   * place.
   */
  private async dropWorkers(volume: PersistentVolume): Promise<void> {
    const others = nodesOfVolume(volume).filter((home) => home !== this.node);
    const kept = others.filter((home) => takesVolumeCopies(this.deps.nodes.get('', home)));
    if (kept.length === others.length || !(await this.deps.isHere(volume.metadata.name ?? ''))) return;
    const behind = annotationOf(volume, BEHIND)?.split(',') ?? [];
    await this.noteHomes(
      volume,
      kept,
      kept.filter((home) => !behind.includes(home)),
    );
  }

  private noteCopy(state: Progress, takenMs: number): void {
    if (state.copied && state.copied.takenMs >= takenMs) return;
    state.copied = { takenMs, tookMs: this.deps.clock.monotonicMs() - takenMs };
  }

  private free(volume: PersistentVolume, tracker: CopyTracker): string[] {
    return this.sender.free(volume.metadata.name ?? '', this.plan(volume, tracker).targets, tracker);
  }

  private async isUpToDate(
    snapshots: SnapshotStore,
    name: string,
    targets: readonly string[],
    quiet: NonNullable<Progress['quiet']>,
    now: number,
  ): Promise<boolean> {
    if (now - quiet.sinceMs >= QUIET_MS || !targets.every((one) => quiet.targets.includes(one))) return false;
    return !(await snapshots.hasChanged(name, quiet.number));
  }

  private plan(volume: PersistentVolume, tracker: CopyTracker): CopyPlan {
    const { clock, nodes } = this.deps;
    const { copies } = settingsOf(volume);
    const refusals = tracker.refusals(clock.monotonicMs());
    const isAllowed = (node: Node) => this.deps.allowsCopy?.(volume, node) ?? true;
    const isUrgent = this.deps.leases.least(volume.metadata.name ?? '')?.count === 0;
    return planCopies(
      { homes: nodesOfVolume(volume), self: this.node, copies, refusals, isUrgent, isAllowed },
      nodes.list(),
      clock.nowMs(),
    );
  }

  private async noteHomes(
    volume: PersistentVolume,
    others: readonly string[],
    reached: readonly string[],
  ): Promise<void> {
    const homes = [this.node, ...others].sort().join();
    const behind = others
      .filter((other) => !reached.includes(other))
      .sort()
      .join();
    if (homes === nodesOfVolume(volume).sort().join() && behind === (annotationOf(volume, BEHIND) ?? '')) return;
    const metadata = { annotations: { [COPIES]: homes, [BEHIND]: behind || null } };
    await this.deps.client.patch<PersistentVolume>(PERSISTENTVOLUMES, '', volume.metadata.name ?? '', 'merge', {
      metadata,
    });
  }
}

export function settingsOf({ spec }: PersistentVolume): { readonly copies: number; readonly syncMs: number } {
  const { copies, syncSeconds } = spec?.csi?.volumeAttributes ?? {};
  return { copies: Number(copies ?? 0), syncMs: Number(syncSeconds ?? 5) * 1000 };
}
