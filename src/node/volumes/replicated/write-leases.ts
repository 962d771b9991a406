/** This node's part in who may write to replicated volumes: takes, renews and gives back their Leases as {@link planAcquisition} says, and stops writers in time. */
import { rfc3339Micro, type Cancel, type Clock } from '../../../base/clock.js';
import { deferred } from '../../../base/deferred.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText, type Logger } from '../../../base/log.js';
import { KeyedMutex } from '../keyed-mutex.js';
import { isAlreadyExists, isConflict, isNotFound } from '../../../api/errors.js';
import type { OwnerReference } from '../../../api/object.js';
import { LEASES } from '../../../api/resource.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import type { Client } from '../../../client/client.js';
import type { Informer } from '../../../client/informer.js';
import { VolumeBusyError } from '../payloads.js';
import {
  FINAL_SNAPSHOT,
  finalSnapshotOf,
  LAST_HOLDER,
  lastHolderOf,
  LEASE_NAMESPACE,
  LEAST_SNAPSHOT,
  leaseNameOf,
  planAcquisition,
  RENEW_MS,
  STOP_MS,
  TAKE_MS,
  volumeOfLease,
  type Claimed,
  type Local,
} from './lease-plan.js';
import { numberText, type SnapshotNumber } from './snapshot-number.js';
import { VolumeError } from '../volume-error.js';

export interface WriteLeasesDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
  /** Of all Leases in kube-system. */
  readonly leases: Informer<Lease>;
  /** What this machine has of a volume. */
  readonly local: (volume: string) => Promise<Omit<Local, 'node' | 'isLastGone'>>;
  /** The PersistentVolume, with which the Lease goes. */
  readonly ownerOf: (volume: string) => OwnerReference | undefined;
  /** Whether there was a node of that name, and is none any more. */
  readonly isGone: (node: string) => boolean;
  /** Removes the volume itself; its snapshots stay. */
  readonly discard: (volume: string) => Promise<void>;
  /** Makes the volume from a snapshot. */
  readonly restore: (volume: string, from: SnapshotNumber) => Promise<void>;
  /** Kills what writes to the volume here; resolves when it is dead. */
  readonly stopWriters: (volume: string) => Promise<void>;
  /** The right to write lasts so long from now. */
  readonly onRenewed: (volume: string, forMs: number) => Promise<void>;
  readonly onReleased: (volume: string) => Promise<void>;
}

interface Held {
  lease: Lease;
  /** When the newest successful renewal was asked for; undefined after a restart: until there is one, the guard knows how long writers may go on. */
  renewedMs: number | undefined;
  renewing: boolean;
  stopping: boolean;
  /** It may have been given back: nobody knows before the next renewal. */
  releasing?: boolean;
  /** What {@link WriteLeases.grants} was when a pod last got it. */
  grant?: number;
  /** For the next renewal to say. */
  least?: SnapshotNumber | undefined;
  term?: number;
}

/** A pod waits here for a volume that is about to be free, rather than to come back later each time. */
const WAIT_MS = 8_000;
const CHECK_MS = 500;
/** Nobody tells when a copy has arrived. */
const LOOK_MS = 1_000;

export class WriteLeases implements Service {
  readonly name = 'volumes/leases';
  private readonly held = new Map<string, Held>();
  private readonly seen = new Map<string, { readonly revision: string; readonly atMs: number }>();
  private readonly cancels: Cancel[] = [];
  private readonly turns = new KeyedMutex();
  private granted = 0;
  /** Volumes that a pod or a load has had since this agent started. */
  private readonly used = new Set<string>();
  private changed = deferred();

  constructor(
    private readonly deps: WriteLeasesDeps,
    private readonly node: string,
  ) {}

  start(): Promise<void> {
    const { clock, leases } = this.deps;
    leases.addHandler({
      onUpsert: (lease) => {
        const volume = volumeOfLease(lease.metadata.name ?? '');
        if (volume === undefined) return;
        this.see(volume, lease);
        // After a restart: what was held goes on being held.
        if (lease.spec?.holderIdentity === this.node && !this.held.has(volume)) {
          this.held.set(volume, {
            lease,
            renewedMs: undefined,
            renewing: false,
            stopping: false,
          });
        }
        this.wake();
      },
      onDelete: ({ metadata }) => {
        const volume = volumeOfLease(metadata.name ?? '');
        if (volume === undefined) return;
        this.seen.delete(volume);
        this.used.delete(volume);
        this.held.delete(volume);
        this.wake();
      },
    });
    this.cancels.push(clock.interval(CHECK_MS, () => this.check()));
    return Promise.resolve();
  }

  stop(): Promise<void> {
    for (const cancel of this.cancels.splice(0)) cancel();
    return Promise.resolve();
  }

  /** Volumes that this node may write to now, with how often each had another holder before. */
  holding(): ReadonlyMap<string, number> {
    const valid = [...this.held].filter(([, held]) => this.isValid(held));
    return new Map(valid.map(([volume, { lease }]) => [volume, lease.spec?.leaseTransitions ?? 0]));
  }

  /** Volumes that this node gave back, and nobody has taken since; with the snapshot that has all of each. */
  returned(): ReadonlyMap<string, SnapshotNumber> {
    const returned = new Map<string, SnapshotNumber>();
    for (const lease of this.deps.leases.list()) {
      const volume = volumeOfLease(lease.metadata.name ?? '');
      const final = finalSnapshotOf(lease);
      const isMine = lease.metadata.annotations?.[LAST_HOLDER] === this.node && !lease.spec?.holderIdentity;
      if (volume !== undefined && final && isMine) returned.set(volume, final);
    }
    return returned;
  }

  /** Resolves when this node may write to the volume and has its data. Throws {@link VolumeError} when that takes longer. */
  async acquire(volume: string): Promise<void> {
    const { clock } = this.deps;
    const untilMs = clock.monotonicMs() + WAIT_MS;
    for (;;) {
      const step = await this.turns.take(volume, () => this.approach(volume));
      if (!step) return;
      if (step.type !== 'wait') continue;
      const left = untilMs - clock.monotonicMs();
      if (left <= 0) throw new VolumeBusyError(`Multi-Attach error for volume "${volume}" ${step.why}`);
      await this.event(Math.min(left, (step.forMs ?? LOOK_MS) + 10));
    }
  }

  /** Takes one step towards the right to write, and says which; none is needed when this node has it. */
  private async approach(volume: string): Promise<Claimed | undefined> {
    const held = this.held.get(volume);
    if (held && !held.releasing && this.isValid(held) && (await this.deps.local(volume)).hasVolume) {
      held.grant = ++this.granted;
      this.used.add(volume);
      return undefined;
    }
    const lease = await this.read(volume);
    const now = this.deps.clock.monotonicMs();
    const idleMs = lease ? now - this.see(volume, lease) : 0;
    const isLastGone = this.deps.isGone(lastHolderOf(lease) ?? this.node);
    const step = planAcquisition(lease, { node: this.node, isLastGone, ...(await this.deps.local(volume)) }, idleMs);
    if (step.type === 'held') await this.write(volume, lease, undefined);
    if (step.type !== 'take') return step;
    const { from } = step;
    // What was written here before others had the volume must be gone first: an agent that is killed between the two would go on with it.
    if (from) await this.deps.discard(volume);
    const isTaken = await this.write(volume, lease, from ?? (lease && finalSnapshotOf(lease)));
    if (isTaken && from) await this.deps.restore(volume, from);
    return step;
  }

  /** Rises whenever a pod gets a volume. */
  get grants(): number {
    return this.granted;
  }

  /** From the next renewal on, no machine with an older copy takes the volume unasked. */
  demand(volume: string, least: SnapshotNumber): void {
    const held = this.held.get(volume);
    if (held) held.least = least;
  }

  /** From the next renewal on, the term is a later one than this: a Lease out of a backup is older than the snapshots that machines have. */
  surpass(volume: string, term: number): void {
    const held = this.held.get(volume);
    if (held) held.term = Math.max(held.term ?? 0, term + 1);
    // What only lay here since before a restore is older than what the other machine has.
    else if (this.used.has(volume))
      this.turns
        .take(volume, () => this.takeBack(volume, term))
        .catch((error: unknown) => {
          this.deps.log.warn('failed to reacquire a volume lease for a later term', {
            volume,
            error: errorText(error),
          });
        });
  }

  /** Only a holder can give what a volume has a higher number. Does nothing when another has taken it meanwhile. */
  private async takeBack(volume: string, term: number): Promise<void> {
    const lease = this.deps.leases.get(LEASE_NAMESPACE, leaseNameOf(volume));
    if (!lease || !this.returned().has(volume) || !(await this.deps.local(volume)).hasVolume) return;
    const leaseTransitions = Math.max(lease.spec?.leaseTransitions ?? 0, term);
    await this.write(volume, { ...lease, spec: { ...lease.spec, leaseTransitions } }, finalSnapshotOf(lease));
  }

  /** Whether this node has the newest data of the volume. */
  isMine(volume: string): boolean {
    const lease = this.deps.leases.get(LEASE_NAMESPACE, leaseNameOf(volume));
    const held = this.held.get(volume);
    return lastHolderOf(lease) === this.node || (held !== undefined && this.isValid(held));
  }

  /** Does something that would harm the volume unless {@link isMine}, which does not become so meanwhile. */
  async unlessMine(volume: string, work: () => Promise<void>): Promise<void> {
    await this.turns.take(volume, async () => {
      if (!this.isMine(volume)) await work();
    });
  }

  /** For a volume whose writers can be told only since a driver brought it here. Throws {@link VolumeError} when the right to write was lost. */
  async guard(volume: string): Promise<void> {
    const held = this.held.get(volume);
    if (!held || !this.isValid(held)) throw new VolumeError(`the write lease of volume ${volume} was lost`);
    await this.deps.onRenewed(volume, STOP_MS - (this.deps.clock.monotonicMs() - (held.renewedMs ?? 0)));
  }

  /**
   * Nobody writes any more, and the snapshot with all data is where the copies are.
   * @param grants as they were before that was found: a volume that a pod has got since is kept.
   */
  release(volume: string, final: SnapshotNumber | undefined, grants = this.granted): Promise<void> {
    return this.turns.take(volume, async () => {
      const held = this.held.get(volume);
      // A machine has other data under a number that is as high.
      if (final && final.term < (held?.term ?? 0)) return;
      if (held && (held.grant ?? 0) <= grants) await this.giveBack(volume, held, final);
    });
  }

  private async giveBack(volume: string, held: Held, final: SnapshotNumber | undefined): Promise<void> {
    held.releasing = true;
    const { lease } = held;
    const annotations = { [LAST_HOLDER]: this.node, ...(final ? { [FINAL_SNAPSHOT]: numberText(final) } : {}) };
    await this.deps.client.update<Lease>(LEASES, {
      ...lease,
      metadata: { ...lease.metadata, annotations },
      spec: { ...lease.spec, holderIdentity: '' },
    });
    this.held.delete(volume);
    await this.deps.onReleased(volume);
  }

  private isValid({ renewedMs, stopping }: Held): boolean {
    return !stopping && renewedMs !== undefined && this.deps.clock.monotonicMs() - renewedMs < STOP_MS;
  }

  /** When this version of the Lease was first seen here. */
  private see(volume: string, { metadata: { resourceVersion = '' } }: Lease): number {
    const known = this.seen.get(volume);
    if (known && BigInt(known.revision || 0) >= BigInt(resourceVersion || 0)) return known.atMs;
    const atMs = this.deps.clock.monotonicMs();
    this.seen.set(volume, { revision: resourceVersion, atMs });
    return atMs;
  }

  private async read(volume: string): Promise<Lease | undefined> {
    try {
      return await this.deps.client.get<Lease>(LEASES, LEASE_NAMESPACE, leaseNameOf(volume));
    } catch (error) {
      if (isNotFound(error)) return undefined;
      throw new VolumeError(`cannot read the write lease of volume ${volume}: ${errorText(error)}`, { cause: error });
    }
  }

  /** Takes or renews. False when somebody was faster. */
  private async write(volume: string, lease: Lease | undefined, least: SnapshotNumber | undefined): Promise<boolean> {
    const { client, clock } = this.deps;
    const askedMs = clock.monotonicMs();
    const mine = lease?.spec?.holderIdentity === this.node;
    const renewTime = rfc3339Micro(clock.nowMs());
    const spec = {
      ...lease?.spec,
      holderIdentity: this.node,
      leaseDurationSeconds: TAKE_MS / 1000,
      renewTime,
      ...(mine ? {} : { acquireTime: renewTime }),
      leaseTransitions: Math.max(
        (lease?.spec?.leaseTransitions ?? 0) + (mine ? 0 : 1),
        this.held.get(volume)?.term ?? 0,
      ),
    };
    const owner = this.deps.ownerOf(volume);
    const owned = owner ? { ownerReferences: [owner] } : {};
    const told = least ? { annotations: { ...lease?.metadata.annotations, [LEAST_SNAPSHOT]: numberText(least) } } : {};
    let written: Lease;
    try {
      written = lease
        ? await client.update<Lease>(LEASES, { ...lease, metadata: { ...lease.metadata, ...owned, ...told }, spec })
        : await client.create<Lease>(LEASES, {
            metadata: { namespace: LEASE_NAMESPACE, name: leaseNameOf(volume), ...owned },
            spec,
          });
    } catch (error) {
      if (isConflict(error) || isAlreadyExists(error) || isNotFound(error)) return false;
      throw new VolumeError(`cannot acquire the write lease of volume ${volume}: ${errorText(error)}`, {
        cause: error,
      });
    }
    const leftMs = STOP_MS - (clock.monotonicMs() - askedMs);
    // Told first: whoever writes from now on is known to be stopped.
    if (leftMs > 0) await this.deps.onRenewed(volume, leftMs);
    const held = this.held.get(volume);
    if (held)
      Object.assign(held, { lease: written, renewedMs: askedMs, releasing: false }, mine ? {} : { least: undefined });
    else this.held.set(volume, { lease: written, renewedMs: askedMs, renewing: false, stopping: false });
    return true;
  }

  private check(): void {
    const now = this.deps.clock.monotonicMs();
    for (const [volume, held] of this.held) {
      const age = held.renewedMs === undefined ? undefined : now - held.renewedMs;
      if (age !== undefined && age >= STOP_MS && !held.stopping) void this.lapse(volume, held);
      if (!held.renewing && (age === undefined || age >= RENEW_MS)) void this.renew(volume, held);
    }
  }

  private async renew(volume: string, held: Held): Promise<void> {
    held.renewing = true;
    try {
      if (await this.write(volume, held.lease, held.least)) return;
      const lease = await this.read(volume);
      if (lease?.spec?.holderIdentity === this.node) held.lease = lease;
      else if (this.held.get(volume) === held) {
        this.deps.log.warn('another node took over a volume lease', {
          volume,
          holder: lease?.spec?.holderIdentity ?? '',
        });
        await this.lapse(volume, held);
        this.held.delete(volume);
      }
    } catch (error) {
      this.deps.log.debug('failed to renew a volume lease', { volume, error: errorText(error) });
    } finally {
      held.renewing = false;
    }
  }

  private async lapse(volume: string, held: Held): Promise<void> {
    held.stopping = true;
    try {
      await this.deps.stopWriters(volume);
    } catch (error) {
      this.deps.log.error('failed to fence the writers of a volume', { volume, error: errorText(error) });
    } finally {
      held.stopping = false;
    }
  }

  private wake(): void {
    this.changed.resolve();
    this.changed = deferred();
  }

  private event(ms: number): Promise<void> {
    const { promise } = this.changed;
    const cancel = this.deps.clock.timer(ms, () => this.wake());
    return promise.finally(cancel);
  }
}
