/**
 * One round of copies for a group that this node holds: snapshots of one instant and one number, recorded in its Lease,
 * sent, and noted on the PersistentVolumes. Where nothing was written since the last round, that one is as good as new.
 * Afterwards the group is released if no pod uses it, or split if pods no longer join all its members.
 */
import type { Clock } from '../../base/clock.js';
import type { Stored } from '../../api/object.js';
import { isShuttingDown } from '../../api/skein/maintenance.js';
import type { Node, PersistentVolume } from '../../api/types/core-v1.js';
import type { Lister } from '../../client/informer.js';
import { behindOf, lacksCopy, settingsOf, type CopyHomes, type Original } from './copy-homes.js';
import { copiesAfter, lastCopiesAfter, type CopyPlan } from './copy-plan.js';
import { RECHECK_MS, type CopySender } from './copy-sender.js';
import type { FinalCopies } from './final-copies.js';
import type { Member } from './groups.js';
import type { LastCopy } from './lag.js';
import type { ReceivedLogs } from './lease-taker.js';
import type { SnapshotStore } from './replica-disk.js';
import { newestOf, oldestOf, type SnapshotNumber } from './snapshot-number.js';
import type { Staleness } from './stale-snapshots.js';
import type { WriteLeases } from './write-leases.js';

export interface CopyRoundsDeps {
  readonly clock: Clock;
  readonly nodes: Lister<Node>;
  readonly leases: Pick<
    WriteLeases,
    'holding' | 'release' | 'isRenewed' | 'record' | 'raiseTerm' | 'split' | 'tryAcquire'
  >;
  readonly snapshots: () => Promise<SnapshotStore>;
  readonly isHere: (volume: string) => Promise<boolean>;
  /** Resolves when skein itself has stopped changing the volume, so that its final snapshot has all of it. */
  readonly leaveAlone?: (volume: string) => Promise<void>;
  readonly isPoolFailing?: () => Promise<boolean>;
  readonly logs?: Pick<ReceivedLogs, 'list'> | undefined;
}

/** A volume while this node holds it. Times are monotonic. */
export interface Progress extends Original {
  object: Stored<PersistentVolume>;
  term: number;
  /** The members of its record. What is known about the copies holds only for this group. */
  readonly group: readonly string[];
  nextMs: number;
  /** Not even a final copy is tried before then. */
  pausedUntilMs: number;
  /** The newest that some other machine has. */
  copied: LastCopy | undefined;
  /** By node, the instant that its copy has, by the wall clock. */
  readonly instants: Map<string, number>;
  quiet: Quiet | undefined;
  /** Its snapshots hold too much room, which the next round is to free. */
  stale?: Staleness | undefined;
}

/** Nothing was written since this snapshot, which these machines have. */
interface Quiet {
  readonly number: SnapshotNumber;
  readonly targets: readonly string[];
  /** By the wall clock. */
  readonly takenAtMs: number;
  /** When the machines last said that they have it. */
  askedMs: number;
}

export interface Round {
  readonly members: readonly Progress[];
  /** Those that no pod uses, and what `WriteLeases.grants` was before that was found. */
  readonly leaving: readonly Progress[];
  readonly grants: number;
  /** The groups that the members are to form after this round. */
  readonly split: readonly (readonly string[])[];
  /** Whether a pod has got a further volume beside the members meanwhile. */
  readonly hasGrown: () => Promise<boolean>;
  readonly beforeRelease: () => void;
  /** Called before the write that records the snapshots, so that it can carry what else has changed. */
  readonly beforeRecord: () => void;
}

interface Taken extends Member, Original {
  readonly state: Progress;
  /** The snapshots that were here before. */
  readonly present: readonly SnapshotNumber[];
}

/** The difference between two snapshots has fewer bytes when there is none. */
const QUIET_BYTES = 256;
/** The retry delay after a copy that reached no machine. */
const RETRY_MS = 1_000;

/**
 * The rounds of all volumes with one interval begin together, so that they share the commits of the pool and the store.
 */
const nextRoundMs = (nowMs: number, syncMs: number) => (Math.floor(nowMs / syncMs) + 1) * syncMs;

export class CopyRounds {
  constructor(
    private readonly deps: CopyRoundsDeps & { homes: CopyHomes; sender: CopySender; finals: FinalCopies },
    private readonly node: string,
  ) {}

  async run(round: Round): Promise<void> {
    const stale = round.members.filter((one) => one.stale !== undefined);
    const needsSnapshot = stale.some((one) => one.stale === 'newest');
    for (const one of stale) one.stale = undefined;
    let isTaken = false;
    try {
      await this.copy(round, () => (isTaken = true));
    } finally {
      if (stale.length > 0) await this.shed(round, stale, needsSnapshot && !isTaken);
    }
  }

  /**
   * Frees the room of stale snapshots. A new snapshot that replaces them never leaves this machine, so it needs neither
   * a majority nor a note in the Lease.
   */
  private async shed(round: Round, stale: readonly Progress[], needsSnapshot: boolean): Promise<void> {
    const { homes, leases, sender } = this.deps;
    const { members, leaving } = round;
    // A snapshot after the final one would look diverged.
    if (leaving.length > 0 || !members.every(({ volume }) => leases.holding().has(volume))) return;
    const { targets } = homes.plan(members);
    try {
      for (const part of needsSnapshot ? await this.take(round) : [])
        await this.prune(part, homes.othersOf(part), targets);
    } finally {
      // A full pool may have refused the snapshot.
      for (const { volume, tracker } of stale) {
        const bases = targets.flatMap((target) => (tracker.follows(target) && tracker.newestAt(target)) || []);
        await (await this.deps.snapshots()).shed(volume, [...bases, ...sender.inUse(volume)]);
      }
    }
  }

  private async copy(round: Round, onTaken: () => void): Promise<void> {
    const { clock, homes, isHere, leases, sender } = this.deps;
    const { members, leaving } = round;
    const began = clock.monotonicMs();
    const takenAtMs = clock.nowMs();
    for (const one of members) one.nextMs = nextRoundMs(began, settingsOf(one.object).syncMs);
    const plan = homes.plan(members);
    const isLast = leaving.length > 0;
    const awaited = this.awaited(plan, members);
    const targets = sender.free(members, leaving.length === members.length ? awaited : plan.targets);
    if (targets.length === 0 && (!isLast || awaited.length > 0)) {
      for (const one of members) {
        // The first machine that is back gets its copy at once.
        if (plan.copies > 0) one.nextMs = began;
        await homes.dropWorkers(one, isHere);
      }
      return;
    }
    // Without a majority nothing could be sent or released, and a snapshot after the final one would look diverged.
    if (!members.every(({ volume }) => leases.isRenewed(volume))) return;
    const isSplitting = round.split.length > 1;
    if (!isLast && !isSplitting && (await this.renewQuiet(members, plan, began))) return;
    for (const one of members) one.quiet = undefined;
    const parts = await this.take(round);
    const [first] = parts;
    if (!first) return;
    onTaken();
    round.beforeRecord();
    // A machine that has lost a Lease sends nothing, and a disk that is rolled back later is known by the snapshot that
    // it lacks.
    const maySend = (await leases.record(first.volume, first.number)) && !(await round.hasGrown());
    if (!maySend) for (const one of members) one.pausedUntilMs = clock.monotonicMs() + RETRY_MS;
    const isAnyWaiting = () => !isLast && sender.free(members, homes.plan(members).targets).length > 0;
    const onArrived = (target: string) => members.forEach((one) => this.noteCopy(one, target, began));
    const { reached, bytes } = await sender.send(
      { parts, takenMs: began, isNew: true, isAnyWaiting, onArrived },
      maySend ? targets : [],
    );
    // If this pool is at fault, the copies stay current as after a power cut. Otherwise the volume could not fail over.
    if (reached.length === 0 && targets.length > 0 && (await this.deps.isPoolFailing?.())) return;
    const isQuiet = reached.length === plan.targets.length && bytes < QUIET_BYTES;
    const isHolder = () => maySend && members.every(({ volume }) => leases.holding().has(volume));
    const outcomes = parts.map((part) => {
      const following = plan.targets.filter((target) => part.tracker.follows(target));
      return { part, following, others: (isLast ? lastCopiesAfter : copiesAfter)(homes.planOf(part, plan), following) };
    });
    // Until all members are noted, they may have no listed copy in common. So none waits for another.
    const notes = outcomes.map(async ({ part, following, others }) => {
      const { state, number } = part;
      state.quiet = isQuiet ? { number, targets: reached, takenAtMs, askedMs: began } : undefined;
      if (reached.length === 0) state.nextMs = Math.min(state.nextMs, clock.monotonicMs() + RETRY_MS);
      const arrived = reached.length > 0 ? reached : following;
      const recent = arrived.filter((target) => homes.hasRecentCopy(part, target));
      // Where the copies are is for the next holder to say.
      if (isHolder()) await homes.note(state.object, others, isLast ? reached : recent);
      if (leaving.includes(state) && reached.length === 0 && others.length > 0) this.deps.finals.owe(part);
    });
    await Promise.allSettled(notes);
    // The pool may have failed by now, and a pod can leave it only for a copy that has been noted.
    for (const { part, others } of outcomes) await this.prune(part, others, plan.targets);
    await Promise.all(notes);
    if (!isHolder() || (reached.length === 0 && (!isLast || awaited.length > 0))) return;
    const volumes = members.map(({ volume }) => volume);
    if (leaving.length === members.length) {
      round.beforeRelease();
      await leases.release(first.volume, first.number, round.grants, volumes);
    } else if (isSplitting) await leases.split(round.split, round.grants);
  }

  /**
   * One of these machines must have the final copy. Those that are slower, unavailable or without a copy so far get it
   * later, unless this machine shuts down.
   */
  private awaited({ targets, kept }: CopyPlan, members: readonly Progress[]): string[] {
    if (!isShuttingDown(this.deps.nodes.get('', this.node))) return targets.filter((target) => kept.includes(target));
    const lasting = members.flatMap(({ tracker }) => tracker.refusals(this.deps.clock.monotonicMs()).lasting);
    return targets.filter((target) => !lasting.includes(target));
  }

  /** Counts the copies as new if nothing was written since. Returns whether it did. */
  private async renewQuiet(members: readonly Progress[], { targets }: CopyPlan, now: number): Promise<boolean> {
    const snapshots = await this.deps.snapshots();
    for (const one of members) {
      const { quiet } = one;
      if (!quiet) return false;
      if (targets.some((target) => !quiet.targets.includes(target) || lacksCopy(one, target))) return false;
      if (behindOf(one.object).some((node) => targets.includes(node))) return false;
      if (await snapshots.hasChanged(one.volume, quiet.number)) return false;
      if (now - quiet.askedMs < RECHECK_MS) continue;
      if (!(await this.deps.sender.allHave({ volume: one.volume, number: quiet.number }, quiet.targets))) return false;
      quiet.askedMs = now;
    }
    for (const one of members) {
      if (!one.quiet) continue;
      for (const target of one.quiet.targets) {
        one.tracker.arrived(target, one.quiet.number, now);
        this.noteCopy(one, target, now);
      }
    }
    return true;
  }

  /** Empty if a member cannot have a snapshot now. */
  private async take({ members, leaving, grants }: Round): Promise<Taken[]> {
    const { isHere, leases } = this.deps;
    const snapshots = await this.deps.snapshots();
    for (const { volume } of leaving) await this.deps.leaveAlone?.(volume);
    const found: Taken[] = [];
    for (const state of members) {
      const { volume, object, tracker, term } = state;
      const present = await snapshots.list(volume);
      const newest = newestOf(present);
      if (!(await isHere(volume))) {
        // The Lease is out of a backup, or the pod went before the volume was made from the copy. Without a copy, see
        // `lost-volumes.ts`.
        if (!newest) continue;
        // In a group it needs a snapshot of this term: the former writer may have a later one of the old.
        // So it does if a log has writes that this snapshot lacks.
        if (state.group.length > 1 || (await this.deps.logs?.list(volume))?.length) await leases.tryAcquire(volume);
        else if (leaving.includes(state)) await leases.release(volume, newest, grants);
      } else if (newest && newest.term > term) leases.raiseTerm(volume, newest.term);
      else {
        const number = { term, count: newest?.term === term ? newest.count + 1 : 1 };
        found.push({ volume, object, tracker, state, present, number });
      }
    }
    const [first] = found;
    const number = newestOf(found.map((one) => one.number));
    if (!first || !number || found.length < members.length) return [];
    const parts = found.map((one) => ({ ...one, number }));
    await (parts.length > 1 ? snapshots.takeTogether(parts) : snapshots.take(first.volume, number));
    return parts;
  }

  /** If the snapshot that a machine has were pruned here, that machine would need a full copy again. */
  private async prune({ volume, tracker, present }: Taken, others: readonly string[], targets: readonly string[]) {
    const bases = [
      ...others.map((other) => tracker.newestAt(other) ?? oldestOf(present)),
      ...targets.filter((target) => !others.includes(target)).map((target) => tracker.newestAt(target)),
    ];
    const kept = [...bases.filter((base) => base !== undefined), ...this.deps.sender.inUse(volume)];
    const snapshots = await this.deps.snapshots();
    // Without another machine, the snapshot before the newest is the base of nothing.
    await snapshots.prune(volume, kept, others.length + targets.length === 0 ? 1 : undefined);
  }

  private noteCopy(state: Progress, target: string, takenMs: number): void {
    const { clock } = this.deps;
    state.instants.set(target, clock.nowMs() - (clock.monotonicMs() - takenMs));
    if (state.copied && state.copied.takenMs >= takenMs) return;
    state.copied = { takenMs, tookMs: clock.monotonicMs() - takenMs };
  }
}
