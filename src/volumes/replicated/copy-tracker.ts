/**
 * What the machine that has a volume knows of its copies: what arrived where, and who takes none. Times are monotonic.
 */
import { REPLACE_MS, type Refusals } from './copy-plan.js';
import { beyond, VOLUME_FENCE_MS } from './lease-plan.js';
import { newestOf, oldestOf, type SnapshotNumber } from './snapshot-number.js';

/** Writers go on for this long after the last renewal, which may not know of the last two seconds. */
const BEYOND_LEASE_MS = VOLUME_FENCE_MS + 2_000;
/** A Lease may go this long without a write if its least snapshot has only advanced: see `changeOf`. */
const UNWRITTEN_MS = 9_000;

/** Whether a failover to a copy of this age could lose more than `maxLossMs` of writes. */
const isTooOld = (ageMs: number, maxLossMs: number): boolean => ageMs >= maxLossMs - BEYOND_LEASE_MS;

export class CopyTracker {
  private readonly copies = new Map<string, { readonly number: SnapshotNumber; readonly takenMs: number }>();
  /** The machines that copies fail to reach, and since when; the most recent failure is last. */
  private readonly failing = new Map<string, { readonly sinceMs: number; readonly nextMs: number }>();
  private replacedMs = -Infinity;

  /** @param sinceMs the copies that the Lease allows to take over have all that was written until then. */
  constructor(private readonly sinceMs: number) {}

  /** The data was replaced, so no copy from before may take over, however young it is. */
  outdate(nowMs: number): void {
    this.replacedMs = nowMs;
  }

  private ageOf(takenMs: number, atMs: number): number {
    return takenMs >= this.replacedMs ? atMs - takenMs : Infinity;
  }

  /**
   * A copy is as old as its snapshot, however late that arrived.
   * @param takenMs when the snapshot was taken, or last found to be up to date.
   */
  arrived(node: string, number: SnapshotNumber, takenMs: number): void {
    this.copies.set(node, { number, takenMs });
    this.failing.delete(node);
  }

  /** A journal has brought the copy up to date. */
  confirm(node: string, nowMs: number): void {
    const copy = this.copies.get(node);
    if (copy && copy.takenMs >= this.replacedMs) this.copies.set(node, { ...copy, takenMs: nowMs });
  }

  failed(node: string, nowMs: number, restMs: number): void {
    const sinceMs = this.failing.get(node)?.sinceMs ?? nowMs;
    this.failing.delete(node);
    this.failing.set(node, { sinceMs, nextMs: nowMs + restMs });
  }

  rests(node: string, nowMs: number): boolean {
    return nowMs < (this.failing.get(node)?.nextMs ?? nowMs);
  }

  newestAt(node: string): SnapshotNumber | undefined {
    return this.copies.get(node)?.number;
  }

  /** The newest snapshot that any machine has got. */
  newest(): SnapshotNumber | undefined {
    return newestOf([...this.copies.values()].map(({ number }) => number));
  }

  /** Whether the last copy that ended there did arrive, however late. */
  follows(node: string): boolean {
    return this.copies.has(node) && !this.failing.has(node);
  }

  /** Whether the machine has a copy that is recent enough to take over. */
  isRecent(node: string, maxLossMs: number, nowMs: number): boolean {
    return !isTooOld(this.ageOf(this.copies.get(node)?.takenMs ?? this.sinceMs, nowMs), maxLossMs);
  }

  refusals(nowMs: number): Refusals {
    const lasting = [...this.failing].filter(([, { sinceMs }]) => nowMs - sinceMs >= REPLACE_MS);
    return { all: [...this.failing.keys()], lasting: lasting.map(([node]) => node) };
  }

  /**
   * Returns the oldest snapshot from which another machine may take over without losing more than `maxLossMs` of
   * writes, or one that no machine has if all copies are outdated. Returns undefined if it is too early to know.
   */
  least(term: number, maxLossMs: number, nowMs: number): SnapshotNumber | undefined {
    const recentAt = (atMs: number) =>
      [...this.copies.values()]
        .filter(({ takenMs }) => !isTooOld(this.ageOf(takenMs, atMs), maxLossMs))
        .map(({ number }) => number);
    return (
      oldestOf(recentAt(nowMs + UNWRITTEN_MS)) ??
      newestOf(recentAt(nowMs)) ??
      (isTooOld(this.ageOf(this.sinceMs, nowMs), maxLossMs) ? beyond(term) : undefined)
    );
  }
}
