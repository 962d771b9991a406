/**
 * Looks after the points of this machine: takes the scheduled ones, copies them, lets them expire, and gives them up
 * when room is short. Without points or claims that want them, a tick reads only memory.
 */
import { classOfVolume, nodesOfVolume, SKEIN_DRIVER } from '../../../api/storage/claims.js';
import { PROJECT_LABEL } from '../../../api/skein/compose-labels.js';
import { DEFAULT_POINTS, MAX_POINTS, pointsOf, type PointChoice } from '../../../api/storage/points.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import type { StorageClass } from '../../../api/types/storage-v1.js';
import type { Cancel, Clock } from '../../../base/clock.js';
import { groupBy } from '../../../base/group-by.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText, type Logger } from '../../../base/log.js';
import type { EventRecorder } from '../../../client/event-recorder.js';
import type { Lister } from '../../../client/informer.js';
import { warnClaim } from '../replicated/claim-events.js';
import type { LocalPoints } from './local-points.js';
import type { PointCopies } from './point-copies.js';
import { ownerOf, type Point } from './point.js';
import type { PoolPointDisk } from './pool-point-disk.js';
import { dueSlotOf, expiredOf, MAX_POINTS_OF_NODE, roomForPoints, yieldingOf } from './retention.js';
import type { Rewinder } from './rewinder.js';

type Cache<T extends PersistentVolume | PersistentVolumeClaim | StorageClass> = Lister<T> & {
  readonly hasSynced: boolean;
};

export interface PointKeeperDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly events: EventRecorder;
  readonly points: LocalPoints;
  readonly disk: Pick<PoolPointDisk, 'settle' | 'finishErasing' | 'finishReplacing'>;
  readonly copies: PointCopies;
  readonly rewinder: Pick<Rewinder, 'take'>;
  readonly volumes: Cache<PersistentVolume>;
  readonly claims: Cache<PersistentVolumeClaim>;
  readonly classes: Cache<StorageClass>;
  readonly has: (volume: string) => Promise<boolean>;
  readonly hasBtrfs: () => Promise<boolean>;
}

const TICK_MS = 1_000;
/** The pause between two looks at the room while it shrinks. */
const BUSY_MS = 200;
const TEND_MS = 5_000;
const RETRY_MS = 60_000;
/** When the copies are next asked whether they have the points. */
const NEXT_SPREAD_MS = { early: TEND_MS, failed: RETRY_MS, done: 10 * 60_000 };
/** Erased points give their room back within about this time. */
const FREEING_MS = 5_000;
const NOTICEABLE_BYTES = 2 ** 20;

export class PointKeeper implements Service {
  readonly name = 'volumes/points';
  private readonly cancels: Cancel[] = [];
  private readonly running = new Set<string>();
  private isStopped = false;
  private hasRecovered = false;
  private retryAtMs = -Infinity;
  private hasPoints = false;
  private seen = { atMs: -Infinity, bytes: 0 };
  /** By volume, the interval in which it was found idle or unfit. */
  private skipped = new Map<string, number>();
  /** By volume, the points and homes when they were last sent, and when to look again. */
  private spread = new Map<string, { readonly state: string; nextMs: number }>();

  constructor(
    private readonly deps: PointKeeperDeps,
    private readonly node: string,
  ) {}

  start(): Promise<void> {
    const { clock } = this.deps;
    this.cancels.push(
      clock.interval(TICK_MS, () => this.hasPoints && this.run('room', () => this.watchRoom())),
      clock.interval(TEND_MS, () => clock.monotonicMs() >= this.retryAtMs && this.run('upkeep', () => this.tend())),
    );
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.isStopped = true;
    for (const cancel of this.cancels.splice(0)) cancel();
    this.deps.copies.stop();
    return Promise.resolve();
  }

  /** A point was taken or received, so the room must be watched from now on. */
  notePoint(): void {
    this.hasPoints = true;
  }

  /** Undefined while the claim is not known, as on a worker that has only a copy. */
  choiceOf(volume: PersistentVolume): PointChoice | undefined {
    const claim = this.claimOf(volume);
    return claim && pointsOf(claim, this.deps.classes.get('', classOfVolume(volume)));
  }

  private claimOf({ spec }: PersistentVolume): PersistentVolumeClaim | undefined {
    const { namespace = '', name = '', uid } = spec?.claimRef ?? {};
    const claim = this.deps.claims.get(namespace, name);
    return claim?.metadata.uid === uid ? claim : undefined;
  }

  private run(what: string, work: () => Promise<void>): void {
    if (this.running.has(what)) return;
    this.running.add(what);
    work()
      .catch((error: unknown) => {
        this.retryAtMs = this.deps.clock.monotonicMs() + RETRY_MS;
        this.deps.log.debug('failed to look after the points of volumes', { what, error: errorText(error) });
      })
      .finally(() => this.running.delete(what));
  }

  private async watchRoom(): Promise<void> {
    const { clock, disk, points } = this.deps;
    while (!this.isStopped) {
      const room = await points.disk.room();
      const before = this.seen;
      const now = { atMs: clock.monotonicMs(), bytes: roomForPoints(room) };
      const usedBytes = Math.max(0, before.bytes - now.bytes);
      const comingBytes = (usedBytes * FREEING_MS) / Math.max(TICK_MS, now.atMs - before.atMs);
      this.seen = now;
      const yielding = now.bytes < comingBytes ? yieldingOf(await points.disk.list(), room, comingBytes) : [];
      if (yielding.length > 0) await this.giveUp(yielding).then(() => disk.settle());
      else if (usedBytes < NOTICEABLE_BYTES) return;
      else await clock.sleep(BUSY_MS);
    }
  }

  private async giveUp(yielding: readonly Point[]): Promise<void> {
    const { events, points, volumes } = this.deps;
    for (const point of yielding) await points.disk.erase(point);
    for (const [volume, { length }] of groupBy(yielding, (point) => point.volume)) {
      const text = `Node ${this.node} is short of room, so it dropped ${length} ${length === 1 ? 'point' : 'points'} of this claim.`;
      warnClaim(events, volumes.get('', volume), 'VolumePointsDropped', text);
    }
  }

  private async tend(): Promise<void> {
    const { claims, classes, disk, hasBtrfs, points, volumes } = this.deps;
    if (!volumes.hasSynced || !claims.hasSynced || !classes.hasSynced) return;
    const wanting = volumes
      .list()
      .filter((one) => one.spec?.csi?.driver === SKEIN_DRIVER && nodesOfVolume(one).includes(this.node))
      .filter((one) => this.choiceOf(one)?.type === 'on');
    if ((this.hasRecovered && !this.hasPoints && wanting.length === 0) || !(await hasBtrfs())) return;
    if (!this.hasRecovered) await disk.finishReplacing();
    this.hasRecovered = true;
    await disk.finishErasing();
    const byVolume = groupBy(await points.disk.list(), ({ volume }) => volume);
    this.hasPoints = byVolume.size > 0;

    this.skipped = new Map([...this.skipped].filter(([volume]) => volumes.get('', volume)));
    this.spread = new Map([...this.spread].filter(([volume]) => byVolume.has(volume)));
    for (const [volume, own] of byVolume) await this.tendVolume(volume, own);
    const projectOf = (one: PersistentVolume) =>
      `${one.spec?.claimRef?.namespace} ${this.claimOf(one)?.metadata.labels?.[PROJECT_LABEL]}`;
    for (const project of groupBy(wanting, projectOf).values()) await this.takeDue(project, byVolume);
  }

  private async tendVolume(volume: string, own: readonly Point[]): Promise<void> {
    const { clock, copies, points, volumes } = this.deps;
    const object = volumes.get('', volume);
    const choice = object && this.choiceOf(object);
    if (choice?.type === 'invalid') return;
    // The point of a rewind lets that be undone, also for a claim that has no other points.
    const unwanted = own.filter(
      ({ cause, owner }) =>
        choice && object && (owner !== ownerOf(object) || (choice.type === 'off' && cause !== 'rewind')),
    );
    // Nothing goes on a guess about the settings of a claim that exists, but is not known here.
    const unknown = !choice && object?.status?.phase === 'Bound' ? MAX_POINTS : DEFAULT_POINTS;
    const settings = choice?.type === 'on' ? choice.settings : unknown;
    const expired = new Set([...unwanted, ...expiredOf(own, settings, clock.nowMs())]);
    // A rewind may be about to use one.
    if (expired.size > 0)
      return points.locked([volume], async () => {
        for (const point of expired) await points.disk.erase(point);
      });
    const state = [...own.map(({ atMs }) => atMs), ...(object ? nodesOfVolume(object) : [])].join();
    const last = this.spread.get(volume);
    if (last?.state === state && clock.monotonicMs() < last.nextMs) return;
    const attempt = { state, nextMs: Infinity };
    this.spread.set(volume, attempt);
    void copies.spread(volume).then((outcome) => (attempt.nextMs = clock.monotonicMs() + NEXT_SPREAD_MS[outcome]));
  }

  /** An idle volume gets no point, but only if it was still idle at the instant of the others. */
  private async takeDue(project: readonly PersistentVolume[], byVolume: ReadonlyMap<string, readonly Point[]>) {
    const { clock, has, points, rewinder } = this.deps;
    const changed: string[] = [];
    const idle: Point[] = [];
    for (const object of project) {
      const volume = object.spec?.csi?.volumeHandle ?? '';
      const choice = this.choiceOf(object);
      const own = (byVolume.get(volume) ?? []).filter(({ cause }) => cause === 'scheduled');
      const createdMs = Date.parse(object.metadata.creationTimestamp ?? '');
      const slotMs = choice?.type === 'on' ? dueSlotOf(own, choice.settings, createdMs, clock.nowMs()) : undefined;
      if (slotMs === undefined || this.skipped.get(volume) === slotMs || !(await has(volume))) continue;
      if (roomForPoints(await points.disk.room()) < 0) return;
      const last = own.toSorted((a, b) => a.atMs - b.atMs).at(-1);
      const isUnfit = (await points.disk.refusalOf(volume)) !== undefined;
      const isIdle = !isUnfit && last !== undefined && (await points.disk.isUnchangedSince(last));
      if (isUnfit || isIdle) this.skipped.set(volume, slotMs);
      else changed.push(volume);
      if (isIdle) idle.push(last);
    }
    if (changed.length === 0 || (await points.disk.list()).length >= MAX_POINTS_OF_NODE) return;
    const occasion = { atMs: Math.floor(clock.nowMs()), cause: 'scheduled', version: '' } as const;
    this.notePoint();
    await rewinder.take(changed, occasion);
    const woken = [];
    for (const point of idle) if (!(await points.disk.isUnchangedSince(point))) woken.push(point.volume);
    if (woken.length === 0) return;
    for (const point of await points.disk.list())
      if (changed.includes(point.volume) && point.atMs === occasion.atMs) await points.disk.erase(point);
    await rewinder.take([...changed, ...woken], occasion);
  }
}
