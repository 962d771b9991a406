/** A {@link Majority} that a test switches. It starts as held. */
import type { Majority } from '../../src/control/controllers/majority.js';

export class ManualMajority implements Majority {
  /** See {@link Majority.lacks}. */
  readonly missing = new Set<string>();
  private readonly listeners = new Set<() => void>();
  private isHeld = true;
  private isReachable = true;

  held(): boolean {
    return this.isHeld;
  }

  confirm(): Promise<boolean> {
    return Promise.resolve(this.isHeld && this.isReachable);
  }

  lacks(node: string): boolean {
    return this.missing.has(node);
  }

  /** Its tests know no peers. */
  includes(): boolean {
    return false;
  }

  onChange(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  set(held: boolean): void {
    this.isReachable = held;
    if (held === this.isHeld) return;
    this.isHeld = held;
    for (const listener of this.listeners) listener();
  }

  /** The first seconds of a partition: `held` is still true, but `confirm` fails. */
  loseUnnoticed(): void {
    this.isReachable = false;
  }
}
