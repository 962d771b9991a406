/**
 * Looks after the points of this machine: takes the scheduled ones, copies them, lets them expire, and gives them up
 * when room is short. Without points or claims that want them, a tick reads only memory. What fails for one project or
 * volume costs no other its points.
 */
import { classOfVolume, nodesOfVolume, SKEIN_DRIVER } from '../../api/storage/claims.js';
import { PROJECT_LABEL } from '../../api/skein/compose-labels.js';
import { DEFAULT_POINTS, MAX_POINTS, pointsOf, type PointChoice } from '../../api/storage/points.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../api/types/core-v1.js';
import type { StorageClass } from '../../api/types/storage-v1.js';
import type { Cancel, Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { EventRecorder } from '../../client/event-recorder.js';
import type { Lister } from '../../client/informer.js';
import type { MachinePool } from '../pool/machine-pool.js';
import { warnClaim } from '../replicated/claim-events.js';
import type { LocalPoints } from './local-points.js';
import type { PointCopies } from './point-copies.js';
import { nameOf, ownerOf, type Point } from './point.js';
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
  readonly pool: Pick<MachinePool, 'hasBtrfs' | 'canPauseCounting'>;
  /** {@link PointKeeper.whyMissing} has changed for a volume. */
  readonly onNews?: () => void;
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
const FAILED = 'failed to look after the points of volumes';

const handleOf = ({ spec }: PersistentVolume) => spec?.csi?.volumeHandle ?? '';

export class PointKeeper implements Service {
  readonly name = 'volumes/points';
  private readonly cancels: Cancel[] = [];
  private readonly running = new Set<string>();
  private isStopped = false;
  private hasRecovered = false;
  /** By the name of the work, what has failed and when it is tried again. */
  private readonly failures = new Map<string, { readonly why: string; readonly retryAtMs: number }>();
  private missing = new Map<string, string>();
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
      clock.interval(
        TICK_MS,
        () => this.hasPoints && this.run('room', () => this.attempt('room', () => this.watchRoom(), TEND_MS)),
      ),
      clock.interval(TEND_MS, () => this.run('upkeep', () => this.tend())),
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

  /** Why the volume does not get its scheduled points, although it should. */
  whyMissing(volume: string): string | undefined {
    return this.missing.get(volume);
  }

  /** Whether the volume goes without the default schedule here, because its points could halt a database (ADR 86). */
  isUnscheduled(volume: string): boolean {
    const object = this.deps.volumes.get('', volume);
    const choice = object && this.choiceOf(object);
    return !this.deps.pool.canPauseCounting() && choice?.type === 'on' && !choice.hasSchedule;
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

  private run(what: string, work: () => Promise<unknown>): void {
    if (this.running.has(what)) return;
    this.running.add(what);
    work()
      .catch((error: unknown) => this.deps.log.warn(FAILED, { what, error: errorText(error) }))
      .finally(() => this.running.delete(what));
  }

  /** Resolves with why the work has failed, now or so recently that it was not repeated. */
  private async attempt(what: string, work: () => Promise<void>, retryMs = RETRY_MS): Promise<string | undefined> {
    const { clock, log } = this.deps;
    const last = this.failures.get(what);
    if (last && clock.monotonicMs() < last.retryAtMs) return last.why;
    try {
      await work();
      this.failures.delete(what);
      return undefined;
    } catch (error) {
      const why = errorText(error);
      if (why !== last?.why && !this.isStopped) log.warn(FAILED, { what, error: why });
      this.failures.set(what, { why, retryAtMs: clock.monotonicMs() + retryMs });
      return why;
    }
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

  /** Throws only if no point could be erased. */
  private async giveUp(yielding: readonly Point[]): Promise<void> {
    const { events, points, volumes } = this.deps;
    const erased: Point[] = [];
    for (const point of yielding)
      if ((await this.attempt(nameOf(point), () => points.disk.erase(point), TEND_MS)) === undefined)
        erased.push(point);
    if (erased.length === 0) throw new Error('no point could be erased');
    for (const [volume, { length }] of Map.groupBy(erased, (point) => point.volume)) {
      const text = `Node ${this.node} is short of room, so it dropped ${length} ${length === 1 ? 'point' : 'points'} of this claim.`;
      warnClaim(events, volumes.get('', volume), 'VolumePointsDropped', text);
    }
  }

  private async tend(): Promise<void> {
    const { claims, classes, clock, volumes } = this.deps;
    if (!volumes.hasSynced || !claims.hasSynced || !classes.hasSynced) return;
    for (const [what, { retryAtMs }] of this.failures)
      if (clock.monotonicMs() > retryAtMs + RETRY_MS) this.failures.delete(what);
    const here = volumes
      .list()
      .filter((one) => one.spec?.csi?.driver === SKEIN_DRIVER && nodesOfVolume(one).includes(this.node));
    const wanting = here.filter((one) => this.choiceOf(one)?.type === 'on');
    const missing = new Map<string, string>();
    const failure = await this.attempt('upkeep', () => this.tendAll(wanting, missing));
    for (const one of here) {
      const choice = this.choiceOf(one);
      if (choice?.type === 'invalid') missing.set(handleOf(one), choice.why);
      else if (choice?.type === 'on' && failure !== undefined) missing.set(handleOf(one), this.failedText(failure));
    }
    const hasChanged = [...missing.keys()].join() !== [...this.missing.keys()].join();
    this.missing = missing;
    if (hasChanged) this.deps.onNews?.();
  }

  private failedText(why: string): string {
    return `node ${this.node} failed to take the scheduled point: ${why}`;
  }

  private async tendAll(wanting: readonly PersistentVolume[], missing: Map<string, string>): Promise<void> {
    const { disk, points, pool, volumes } = this.deps;
    if ((this.hasRecovered && !this.hasPoints && wanting.length === 0) || !(await pool.hasBtrfs())) return;
    this.hasRecovered ||= (await this.attempt('recovery', () => disk.finishReplacing())) === undefined;
    await disk.finishErasing();
    const byVolume = Map.groupBy(await points.disk.list(), ({ volume }) => volume);
    this.hasPoints = byVolume.size > 0;

    this.skipped = new Map([...this.skipped].filter(([volume]) => volumes.get('', volume)));
    this.spread = new Map([...this.spread].filter(([volume]) => byVolume.has(volume)));
    for (const [volume, own] of byVolume) await this.attempt(`volume ${volume}`, () => this.tendVolume(volume, own));
    const projectOf = (one: PersistentVolume) =>
      `project ${one.spec?.claimRef?.namespace}/${this.claimOf(one)?.metadata.labels?.[PROJECT_LABEL] ?? ''}`;
    const scheduled = wanting.filter((one) => !this.isUnscheduled(handleOf(one)));
    for (const [name, project] of Map.groupBy(scheduled, projectOf)) {
      const why = await this.attempt(name, () => this.takeDue(project, byVolume));
      if (why !== undefined) for (const one of project) missing.set(handleOf(one), this.failedText(why));
    }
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
    // No later one would let the last of these expire.
    const left = this.isUnscheduled(volume) ? own.filter(({ atMs }) => clock.nowMs() - atMs > settings.keepMs) : [];
    const expired = new Set([...unwanted, ...left, ...expiredOf(own, settings, clock.nowMs())]);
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

  /** An idle project gets no point. Otherwise every volume does, and an idle one shares all its data with the last. */
  private async takeDue(project: readonly PersistentVolume[], byVolume: ReadonlyMap<string, readonly Point[]>) {
    const { clock, has, points, rewinder } = this.deps;
    const changed: string[] = [];
    const idle = new Map<string, number>();
    for (const object of project) {
      const volume = handleOf(object);
      const choice = this.choiceOf(object);
      const own = (byVolume.get(volume) ?? []).filter(({ cause }) => cause === 'scheduled');
      const createdMs = Date.parse(object.metadata.creationTimestamp ?? '');
      const slotMs = choice?.type === 'on' ? dueSlotOf(own, choice.settings, createdMs, clock.nowMs()) : undefined;
      if (slotMs === undefined || this.skipped.get(volume) === slotMs || !(await has(volume))) continue;
      const last = own.toSorted((a, b) => a.atMs - b.atMs).at(-1);
      const isUnfit = (await points.disk.refusalOf(volume)) !== undefined;
      const isIdle = !isUnfit && last !== undefined && (await points.disk.isUnchangedSince(last));
      if (isUnfit) this.skipped.set(volume, slotMs);
      else if (isIdle) idle.set(volume, slotMs);
      else changed.push(volume);
    }
    if (changed.length === 0) return idle.forEach((slotMs, volume) => this.skipped.set(volume, slotMs));
    if (roomForPoints(await points.disk.room()) < 0) throw new Error('its volume pool is short of room');
    if ((await points.disk.list()).length >= MAX_POINTS_OF_NODE) throw new Error(`it has ${MAX_POINTS_OF_NODE} points`);
    const occasion = { atMs: Math.floor(clock.nowMs()), cause: 'scheduled', version: '' } as const;
    this.notePoint();
    await rewinder.take([...changed, ...idle.keys()], occasion);
  }
}
