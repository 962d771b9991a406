/**
 * What the machine that has a volume knows of its copies: what arrived where, and who takes none. Times are monotonic.
 */
import { REPLACE_MS, type Refusals } from './copy-plan.js';
import { newestOf, oldestOf, type SnapshotNumber } from './snapshot-number.js';

/** A copy that is overdue by this many milliseconds does not replace the volume automatically. */
export const OUTDATED_MS = 60_000;

export class CopyTracker {
  private readonly copies = new Map<string, { readonly number: SnapshotNumber; readonly atMs: number }>();
  /** The machines that copies fail to reach, and since when; the most recent failure is last. */
  private readonly failing = new Map<string, { readonly sinceMs: number; readonly nextMs: number }>();

  constructor(private readonly sinceMs: number) {}

  /** Also called when the snapshot arrived earlier and is found to be still up to date. */
  arrived(node: string, number: SnapshotNumber, nowMs: number): void {
    this.copies.set(node, { number, atMs: nowMs });
    this.failing.delete(node);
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

  refusals(nowMs: number): Refusals {
    const lasting = [...this.failing].filter(([, { sinceMs }]) => nowMs - sinceMs >= REPLACE_MS);
    return { all: [...this.failing.keys()], lasting: lasting.map(([node]) => node) };
  }

  /**
   * Returns the oldest snapshot from which another machine may take over, or one that no machine has if all copies are
   * outdated. Returns undefined if it is too early to know.
   */
  least(term: number, syncMs: number, nowMs: number): SnapshotNumber | undefined {
    const isRecent = (atMs: number) => nowMs - atMs < syncMs + OUTDATED_MS;
    const recent = [...this.copies.values()].filter(({ atMs }) => isRecent(atMs));
    return (
      oldestOf(recent.map(({ number }) => number)) ??
      (isRecent(this.sinceMs) ? undefined : { term: term + 1, count: 0 })
    );
  }
}
