/**
 * A limit that callers share, such as bytes or connections. Anybody may use all of it while nobody else needs it. Past
 * the limit, the caller that holds the most loses its largest holding, so a small caller is never the one to pay.
 */
import { meterMemory, shareOf } from './memory-budget.js';

export interface Holder {
  readonly caller: string;
  /** What it holds now. This may shrink without notice, as a socket's buffer does. */
  size(): number;
  /** Frees what it holds. The pool has forgotten it by then. */
  evict(): void;
}

export class FairPool {
  private readonly sizes = new Map<Holder, number>();
  /** Never less than the truth. */
  private total = 0;

  constructor(private readonly limit: () => number) {}

  get used(): number {
    for (const holder of this.sizes.keys()) this.record(holder, holder.size());
    return this.total;
  }

  /** Call it whenever the holder has grown. It may be evicted before this returns. */
  charge(holder: Holder): void {
    this.record(holder, holder.size());
    if (this.total <= this.limit() || this.used <= this.limit()) return;
    for (let next = this.largest(); next; next = this.total > this.limit() ? this.largest() : undefined) {
      this.release(next);
      next.evict();
    }
  }

  release(holder: Holder): void {
    this.record(holder, 0);
  }

  private record(holder: Holder, size: number): void {
    this.total += size - (this.sizes.get(holder) ?? 0);
    if (size > 0) this.sizes.set(holder, size);
    else this.sizes.delete(holder);
  }

  /** Among equals it is the newest. */
  private largest(): Holder | undefined {
    const totals = new Map<string, number>();
    for (const [{ caller }, size] of this.sizes) totals.set(caller, (totals.get(caller) ?? 0) + size);
    let found: { holder: Holder; total: number; size: number } | undefined;
    for (const [holder, size] of this.sizes) {
      const total = totals.get(holder.caller) ?? 0;
      if (!found || total > found.total || (total === found.total && size >= found.size))
        found = { holder, total, size };
    }
    return found?.holder;
  }
}

/** The bytes that this thread keeps for all of its clients: requests that wait, and answers that were not read yet. */
export const clientMemory = new FairPool(() => shareOf('clients'));
meterMemory('clients', () => clientMemory.used);
