/**
 * Keeps the copies of the volumes that this node writes to: every `syncSeconds` a snapshot, sent as its difference from the newest one that the
 * other machine has; where nothing was written since, that one is as good as new. A machine that is gone for {@link REPLACE_MS} has its copy made anew elsewhere. When no pod here uses a volume any more, a last
 * snapshot is sent and the volume given back, so that the pod finds everything wherever it goes. A machine that was away then gets it when it is back.
 */
import type { Cancel, Clock } from '../../../base/clock.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText, type Logger } from '../../../base/log.js';
import type { Labels, Metrics } from '../../../base/metrics.js';
import { PERSISTENTVOLUMES } from '../../../api/resource.js';
import { COPIES, homesOf, SKEIN_DRIVER } from '../../../api/storage/claims.js';
import type { Node, PersistentVolume } from '../../../api/types/core-v1.js';
import type { Client } from '../../../client/client.js';
import type { Lister } from '../../../client/informer.js';
import { isAway, planCopies } from './copy-plan.js';
import { mostBehindMs, type LastCopy } from './lag.js';
import { commonNumber, compareNumbers, newestOf, type SnapshotNumber } from './snapshot-number.js';
import type { Snapshots } from './snapshots.js';
import { listAt, sendTo, type NodeRequest } from './transfer.js';
import type { WriteLeases } from './write-leases.js';

export interface ReplicatorDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly nodes: Lister<Node>;
  readonly volumes: Lister<PersistentVolume>;
  readonly leases: Pick<WriteLeases, 'holding' | 'returned' | 'release'>;
  readonly snapshots: () => Promise<Snapshots>;
  readonly request: NodeRequest;
  /** Volumes that pods on this machine use. */
  readonly used: () => Promise<ReadonlySet<string>>;
  /** Told again and again how far behind the copies may be, in milliseconds; undefined while there is none. */
  readonly onLag: (volume: PersistentVolume, behindMs: number | undefined) => Promise<void>;
}

interface Progress {
  busy: boolean;
  telling: boolean;
  /** Labels of its lag among the metrics. */
  shownAs?: Labels;
  readonly sinceMs: number;
  nextMs: number;
  /** The newest that some other machine has. */
  copied: LastCopy | undefined;
  /** Set while nothing is written: what the copies have, where they are, and since when nobody looked whether they are still there. */
  quiet: { readonly number: SnapshotNumber; readonly targets: readonly string[]; readonly sinceMs: number } | undefined;
}

/** Where the last snapshot of a volume is that was given back. */
interface Delivery {
  readonly number: SnapshotNumber;
  readonly reached: Set<string>;
  busy: boolean;
  nextMs: number;
}

/** A first copy that takes longer is missed. */
const FIRST_COPY_MS = 10_000;

/** The difference between two snapshots has fewer bytes when there is none. */
const QUIET_BYTES = 256;
/** A copy is sent that often, in milliseconds, whether anything was written or not: the other machine may have lost the last one. */
const QUIET_MS = 60_000;

const TICK_MS = 500;
/** After a copy that reached nobody. */
const RETRY_MS = 1_000;
/** Nothing is sent any more to a machine that is not ready for so long: a connection that was cut may take minutes to end. */
const GIVE_UP_MS = 15_000;
/** A full copy of a large volume takes its time. */
const SEND_TIMEOUT_MS = 6 * 3_600_000;

export class Replicator implements Service {
  readonly name = 'volumes/replicator';
  private readonly progress = new Map<string, Progress>();
  private readonly deliveries = new Map<string, Delivery>();
  private readonly abort = new AbortController();
  private cancel: Cancel | undefined;
  private ticking = false;
  private readonly sending = new Set<{ readonly target: string; readonly abort: AbortController }>();
  private readonly lag;

  constructor(
    private readonly deps: ReplicatorDeps,
    private readonly node: string,
  ) {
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

  private async tick(): Promise<void> {
    if (this.ticking) return;
    this.ticking = true;
    const { clock, nodes } = this.deps;
    for (const { target, abort } of this.sending) {
      if (isAway(nodes.get('', target), GIVE_UP_MS, clock.nowMs())) abort.abort(new Error(`node ${target} is away`));
    }
    try {
      this.deliverAll();
      const holding = this.deps.leases.holding();
      for (const [name, { shownAs }] of this.progress) {
        if (holding.has(name)) continue;
        this.progress.delete(name);
        if (shownAs) this.lag.remove(shownAs);
      }
      if (holding.size === 0) return;
      const used = await this.deps.used();
      const now = clock.monotonicMs();
      for (const [name, term] of holding) {
        const volume = this.deps.volumes.get('', name);
        // Data of a driver's is the driver's affair.
        if (volume?.spec?.csi?.driver !== SKEIN_DRIVER) continue;
        const state = this.stateOf(name, now);
        this.show(volume, state, now);
        void this.tell(volume, state, now);
        const leaving = !used.has(name);
        if (state.busy || (!leaving && now < state.nextMs)) continue;
        state.busy = true;
        void this.sync(volume, term, state, leaving).finally(() => (state.busy = false));
      }
    } catch (error) {
      this.deps.log.warn('copies of volumes were not looked after', { error: errorText(error) });
    } finally {
      this.ticking = false;
    }
  }

  private deliverAll(): void {
    const returned = this.deps.leases.returned();
    for (const name of this.deliveries.keys()) if (!returned.has(name)) this.deliveries.delete(name);
    const now = this.deps.clock.monotonicMs();
    for (const [name, number] of returned) {
      const volume = this.deps.volumes.get('', name);
      if (volume?.spec?.csi?.driver !== SKEIN_DRIVER || volume.metadata.deletionTimestamp) continue;
      let delivery = this.deliveries.get(name);
      if (!delivery || compareNumbers(delivery.number, number) !== 0) {
        delivery = { number, reached: new Set(), busy: false, nextMs: now };
        this.deliveries.set(name, delivery);
      }
      if (delivery.busy || now < delivery.nextMs) continue;
      delivery.busy = true;
      const current = delivery;
      void this.deliver(volume, current).finally(() => (current.busy = false));
    }
  }

  /** The pod may be placed wherever a copy is, also where nobody was when the volume was given back. */
  private async deliver(volume: PersistentVolume, delivery: Delivery): Promise<void> {
    const { clock, log, nodes } = this.deps;
    const { name = '' } = volume.metadata;
    const { number, reached } = delivery;
    try {
      const plan = planCopies(homesOf(volume), this.node, nodes.list(), settingsOf(volume).copies, clock.nowMs());
      const missing = plan.targets.filter((target) => !reached.has(target));
      if (missing.length === 0) return;
      delivery.nextMs = clock.monotonicMs() + RETRY_MS;
      const snapshots = await this.deps.snapshots();
      for (const target of missing) {
        await this.sendOne(snapshots, name, number, target);
        reached.add(target);
      }
      await this.noteHomes(volume, [this.node, ...plan.kept, ...reached]);
    } catch (error) {
      delivery.nextMs = clock.monotonicMs() + settingsOf(volume).syncMs;
      log.warn('the last copy of a volume was not sent', { volume: name, error: errorText(error) });
    }
  }

  private stateOf(name: string, now: number): Progress {
    let state = this.progress.get(name);
    if (!state) {
      state = { busy: false, telling: false, sinceMs: now, nextMs: now, copied: undefined, quiet: undefined };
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
      this.deps.log.debug('a claim does not say yet how old its copies are', { error: errorText(error) });
    } finally {
      state.telling = false;
    }
  }

  private async sync(volume: PersistentVolume, term: number, state: Progress, leaving: boolean): Promise<void> {
    const { clock, log } = this.deps;
    const { name = '', deletionTimestamp } = volume.metadata;
    const { copies, syncMs } = settingsOf(volume);
    const began = clock.monotonicMs();
    state.nextMs = began + syncMs;
    try {
      if (deletionTimestamp && leaving) return await this.deps.leases.release(name, undefined);
      const plan = planCopies(homesOf(volume), this.node, this.deps.nodes.list(), copies, clock.nowMs());
      if (plan.targets.length === 0 && !leaving) {
        // The first machine that is back gets its copy at once.
        if (copies > 0) state.nextMs = began;
        return;
      }
      const snapshots = await this.deps.snapshots();
      if (!leaving && (await this.isUpToDate(snapshots, name, plan.targets, state, began))) {
        state.copied = { takenMs: began, tookMs: clock.monotonicMs() - began };
        return;
      }
      const present = await snapshots.list(name);
      const newest = newestOf(present);
      const number = { term, count: newest?.term === term ? newest.count + 1 : 1 };
      await snapshots.take(name, number);
      const reached: string[] = [];
      const kept: SnapshotNumber[] = [];
      let bytes = 0;
      await Promise.all(
        plan.targets.map(async (target) => {
          try {
            const { base, sent } = await this.sendOne(snapshots, name, number, target);
            bytes = Math.max(bytes, sent);
            reached.push(target);
            if (base) kept.push(base);
          } catch (error) {
            log.warn('a volume was not copied', { volume: name, to: target, error: errorText(error) });
          }
        }),
      );
      await snapshots.prune(name, kept);
      const isQuiet = reached.length === plan.targets.length && bytes < QUIET_BYTES;
      state.quiet = isQuiet ? { number, targets: reached, sinceMs: began } : undefined;
      if (reached.length > 0) state.copied = { takenMs: began, tookMs: clock.monotonicMs() - began };
      else state.nextMs = Math.min(state.nextMs, clock.monotonicMs() + RETRY_MS);
      await this.noteHomes(volume, [this.node, ...plan.kept, ...reached]);
      // Without another living machine the data is here alone, and the volume stays here.
      if (leaving && reached.length === plan.targets.length && !(await this.deps.used()).has(name)) {
        await this.deps.leases.release(name, number);
      }
    } catch (error) {
      log.warn('a volume was not copied', { volume: name, error: errorText(error) });
    }
  }

  private async isUpToDate(
    snapshots: Snapshots,
    name: string,
    targets: readonly string[],
    { quiet }: Progress,
    now: number,
  ): Promise<boolean> {
    if (!quiet || now - quiet.sinceMs >= QUIET_MS || !targets.every((one) => quiet.targets.includes(one))) return false;
    return !(await snapshots.hasChanged(name, quiet.number));
  }

  private async sendOne(
    snapshots: Snapshots,
    name: string,
    number: SnapshotNumber,
    target: string,
  ): Promise<{ readonly base: SnapshotNumber | undefined; readonly sent: number }> {
    const { request, log } = this.deps;
    const entry = { target, abort: new AbortController() };
    const signal = AbortSignal.any([this.abort.signal, entry.abort.signal, AbortSignal.timeout(SEND_TIMEOUT_MS)]);
    this.sending.add(entry);
    try {
      const there = await listAt(request, target, name, signal);
      if (there.some((one) => compareNumbers(one, number) === 0)) return { base: number, sent: 0 };
      const base = commonNumber(await snapshots.list(name), there);
      const send = async (from: SnapshotNumber | undefined) =>
        sendTo(request, target, name, number, await snapshots.send(name, number, from, signal), signal);
      try {
        return { base, sent: await send(base) };
      } catch (error) {
        if (!base || signal.aborted) throw error;
        log.info('sending all of a volume, a difference did not do', {
          volume: name,
          to: target,
          error: errorText(error),
        });
        return { base, sent: await send(undefined) };
      }
    } finally {
      this.sending.delete(entry);
    }
  }

  private async noteHomes(volume: PersistentVolume, homes: readonly string[]): Promise<void> {
    const wanted = [...new Set(homes)].sort();
    const before = homesOf(volume).sort();
    if (wanted.join(',') === before.join(',')) return;
    const metadata = { annotations: { [COPIES]: wanted.join(',') } };
    await this.deps.client.patch<PersistentVolume>(PERSISTENTVOLUMES, '', volume.metadata.name ?? '', 'merge', {
      metadata,
    });
  }
}

export function settingsOf({ spec }: PersistentVolume): { readonly copies: number; readonly syncMs: number } {
  const { copies, syncSeconds } = spec?.csi?.volumeAttributes ?? {};
  return { copies: Number(copies ?? 0), syncMs: Number(syncSeconds ?? 5) * 1000 };
}
