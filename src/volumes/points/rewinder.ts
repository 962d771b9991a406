/**
 * Takes points, and gives volumes that no pod uses the data of one.
 *
 * To replication a rewind is one large write: it happens under the volume's Lease, and the next round sends the
 * difference. Until then no copy takes over by itself. The claim, its volume and its other points stay. Each step can
 * be repeated.
 */
import { poll, pollUntil } from '../../base/poll.js';
import { waitAtMost } from '../../base/at-most.js';
import { annotationOf, COPIES, isSharedOverNfs } from '../../api/storage/claims.js';
import { MAX_GROUP } from '../../api/storage/lease-notes.js';
import { pointText } from '../../api/storage/points.js';
import type { PersistentVolume } from '../../api/types/core-v1.js';
import type { Clock } from '../../base/clock.js';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import type { Lister } from '../../client/informer.js';
import { VolumeBusyError } from '../mounts/payloads.js';
import type { Replicator } from '../replicated/replicator.js';
import { newestOf, type SnapshotNumber } from '../replicated/snapshot-number.js';
import { Refused } from '../replicated/transfer.js';
import type { WriteLeases } from '../replicated/write-leases.js';
import type { Entry } from '../trash/purge-plan.js';
import { isWithin, type LocalPoints } from './local-points.js';
import type { PointCopies } from './point-copies.js';
import type { Source } from './point-disk.js';
import { ownerOf, parseReplaced, type Point } from './point.js';

export interface RewinderDeps {
  readonly clock: Clock;
  readonly points: LocalPoints;
  readonly copies: Pick<PointCopies, 'spread'>;
  readonly volumes: Lister<PersistentVolume>;
  readonly leases: Pick<WriteLeases, 'acquire' | 'holding' | 'groupOf'>;
  readonly replicator: Pick<Replicator, 'copyNow' | 'outdateCopies'>;
  /** Whether this machine has the volume itself, not a copy. */
  readonly has: (volume: string) => Promise<boolean>;
  readonly snapshotsOf: (volume: string) => Promise<SnapshotNumber[]>;
  /** Whether a pod or a process may have the volume. */
  readonly isUsed: (volume: PersistentVolume) => Promise<boolean>;
  readonly trashed: () => Promise<readonly Entry[]>;
  readonly leaveAlone?: ((volume: string) => Promise<void>) | undefined;
}

export type Occasion = Pick<Point, 'atMs' | 'cause' | 'version'>;
export interface Target {
  readonly volume: string;
  readonly toMs: number;
  readonly orCopy?: boolean | undefined;
}
export type Offer = Occasion & { readonly source: Source };

/** A command waits this long for the copies. They follow later if they need longer. */
const COPY_WAIT_MS = 5_000;
/**
 * The same for a rewind and its point together, while the services are stopped. Small volumes are copied by then. For a
 * large database the difference can be most of its files, because btrfs sends an extent whole if a part of it differs.
 */
const STOPPED_WAIT_MS = 3_000;
/** Long enough for the Lease of a lost machine to run out. */
const ACQUIRE_MS = 45_000;
/** A pod's mounts outlast its object for a moment. */
const UNUSED_WAIT_MS = 15_000;
const POLL_MS = 100;

export class Rewinder {
  private readonly turns = new KeyedMutex();
  /** By volume, the time of the last rewind that was called off. */
  private readonly calledOff = new Map<string, number>();
  private readonly rewinding = new Set<readonly string[]>();

  constructor(
    private readonly deps: RewinderDeps,
    private readonly node: string,
  ) {}

  /** The groups whose Leases a rewind needs. They count as a pod's volumes do, so they are not released. */
  uses(): (readonly string[])[] {
    return [...this.rewinding];
  }

  /** No pod may get the volume before this resolves. */
  whenSettled(volume: string): Promise<void> {
    return this.turns.take(volume, () => Promise.resolve());
  }

  /**
   * What the volume's present claim can be rewound to, oldest first. Throws unless the volume is here. With `orCopy`,
   * a copy will do, and offers what it would have after a failover.
   */
  async offers(volume: string, orCopy = false): Promise<Offer[]> {
    const copy = orCopy && !(await this.deps.has(volume)) ? newestOf(await this.deps.snapshotsOf(volume)) : undefined;
    const object = copy ? this.objectOf(volume) : await this.need(volume);
    const points = (await this.deps.points.of(volume)).filter(
      (point) => point.owner === ownerOf(object) && (!copy || isWithin(point, copy)),
    );
    const offers = new Map(points.map((point): [number, Offer] => [point.atMs, { ...point, source: point }]));
    for (const { id, claim, volume: name } of await this.deps.trashed()) {
      const { volume: of, atMs = 0 } = parseReplaced(name) ?? {};
      if (of !== volume || offers.has(atMs) || claim?.uid !== object.spec?.claimRef?.uid) continue;
      offers.set(atMs, { atMs, cause: 'rewind', version: '', source: { volume, entry: id } });
    }
    return [...offers.values()].sort((a, b) => a.atMs - b.atMs);
  }

  async sourceOf(volume: string, toMs: number, orCopy = false): Promise<Source> {
    const offer = (await this.offers(volume, orCopy)).find(({ atMs }) => atMs === toMs);
    if (!offer) throw new Refused(`node ${this.node} has no point ${pointText(toMs)} of ${volume}`);
    return offer.source;
  }

  /** The writers of a volume that is shared over NFS cannot be frozen, so it has an instant of its own. */
  async take(volumes: readonly string[], occasion: Occasion): Promise<void> {
    const { points } = this.deps;
    const wanted = [];
    for (const volume of volumes) {
      const object = await this.need(volume);
      const why = await points.disk.refusalOf(volume);
      if (why !== undefined) throw new Refused(`the volume ${volume} can have no point: ${why}`);
      wanted.push({ ...occasion, volume, owner: ownerOf(object), alone: isSharedOverNfs(object) ? volume : '' });
    }
    for (const set of Map.groupBy(wanted, ({ alone }) => alone).values())
      for (let at = 0; at < set.length; at += MAX_GROUP) await points.take(set.slice(at, at + MAX_GROUP));
  }

  /** Sends the points of this time to the copies. Resolves with the volumes for which that takes too long. */
  async secure(volumes: readonly string[], atMs: number, waitMs = COPY_WAIT_MS): Promise<string[]> {
    const { clock, copies, points, replicator } = this.deps;
    const arrives = async (volume: string) => {
      const wanted = (await points.of(volume)).filter((one) => one.atMs === atMs);
      const state = replicator.copyNow(volume);
      return poll(clock, 2 * POLL_MS, waitMs, async (isLate) => {
        const isLast = isLate() || state() !== 'pending';
        const outcome = await copies.spread(volume, wanted);
        return outcome !== 'early' || isLast ? outcome === 'done' : undefined;
      });
    };
    const arrived = await Promise.all(volumes.map((one) => waitAtMost(clock, waitMs, arrives(one))));
    return volumes.filter((_, at) => !arrived[at]);
  }

  /**
   * Today's data becomes the point of `occasion`, and goes to the trash. Resolves with the volumes whose copies do not
   * have the rewound data yet. With `orCopy`, this machine takes a volume over from its lost writer, as for a pod.
   */
  rewind(targets: readonly Target[], occasion: Omit<Occasion, 'cause'>): Promise<string[]> {
    const { leases, points, replicator, leaveAlone } = this.deps;
    const volumes = targets.map(({ volume }) => volume);
    return this.turns.takeAll(volumes, async () => {
      const replicated = [];
      for (const { volume, toMs, orCopy } of targets) {
        if (this.calledOff.get(volume) === occasion.atMs) throw new Refused('the rewind was cancelled');
        await this.sourceOf(volume, toMs, orCopy);
        const object = await this.untilUnused(volume);
        if (annotationOf(object, COPIES) !== undefined) replicated.push(volume);
      }
      const groups = replicated.map((volume) => leases.groupOf(volume).volumes);
      for (const group of groups) this.rewinding.add(group);
      try {
        for (const volume of replicated) await this.acquire(volume);
        for (const volume of volumes) await leaveAlone?.(volume);
        await this.take(volumes, { ...occasion, cause: 'rewind' });
        await points.locked(volumes, async () => {
          const sources = await Promise.all(targets.map(({ volume, toMs }) => this.sourceOf(volume, toMs)));
          await points.disk.replace(sources, occasion.atMs, (volume) => this.checkHeld(volume, groups.flat()));
        });
        for (const volume of replicated) await replicator.outdateCopies(volume);
        return await this.untilCopied(replicated, occasion.atMs);
      } finally {
        for (const group of groups) this.rewinding.delete(group);
      }
    });
  }

  /**
   * Waits for the rewinds whose own points are those of `targets`, and keeps them from beginning later. Resolves with
   * the targets that they may have changed.
   */
  async callOff<T extends Target>(targets: readonly T[]): Promise<T[]> {
    for (const { volume, toMs } of targets) this.calledOff.set(volume, toMs);
    const reached: T[] = [];
    for (const target of targets) {
      await this.whenSettled(target.volume);
      const offers = await this.offers(target.volume, target.orCopy);
      if (offers.some(({ atMs }) => atMs === target.toMs)) reached.push(target);
    }
    return reached;
  }

  private async acquire(volume: string): Promise<void> {
    const { clock, leases } = this.deps;
    for (const untilMs = clock.monotonicMs() + ACQUIRE_MS; ;) {
      try {
        return await leases.acquire(volume);
      } catch (error) {
        if (!(error instanceof VolumeBusyError) || clock.monotonicMs() > untilMs) throw error;
      }
    }
  }

  private checkHeld(volume: string, replicated: readonly string[]): void {
    if (replicated.includes(volume) && !this.deps.leases.holding().has(volume))
      throw new Refused(`node ${this.node} has lost the Lease of ${volume}`);
  }

  private async untilCopied(volumes: readonly string[], atMs: number): Promise<string[]> {
    const { clock, replicator } = this.deps;
    const untilMs = clock.monotonicMs() + STOPPED_WAIT_MS;
    const states = volumes.map((volume) => replicator.copyNow(volume));
    await pollUntil(clock, POLL_MS, STOPPED_WAIT_MS, () => states.every((state) => state() !== 'pending'));
    for (const volume of volumes) this.checkHeld(volume, volumes);
    const copied = volumes.filter((_, at) => states[at]?.() === 'copied');
    await this.secure(copied, atMs, Math.max(0, untilMs - clock.monotonicMs()));
    const hasCopies = (volume: string) => annotationOf(this.objectOf(volume), COPIES)?.includes(',');
    return volumes.filter((volume) => !copied.includes(volume) && hasCopies(volume));
  }

  private async untilUnused(volume: string): Promise<PersistentVolume> {
    const { clock, isUsed } = this.deps;
    const object = this.objectOf(volume);
    if (!(await pollUntil(clock, POLL_MS, UNUSED_WAIT_MS, async () => !(await isUsed(object)))))
      throw new Refused(`the claim ${object.spec?.claimRef?.name} is still in use`);
    return object;
  }

  private async need(volume: string): Promise<PersistentVolume> {
    if (!(await this.deps.has(volume))) throw new Refused(`node ${this.node} does not have the volume ${volume}`);
    return this.objectOf(volume);
  }

  private objectOf(volume: string): PersistentVolume {
    const object = this.deps.volumes.get('', volume);
    if (!object) throw new Refused(`there is no PersistentVolume ${volume}`);
    return object;
  }
}
