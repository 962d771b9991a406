/**
 * Finds out whether this machine's pool has failed, by waiting for its pending writes. At most one check is under way.
 * A pool hangs only if its disk completes no writes meanwhile: a slow one may take any time.
 */
import { errorText, type Logger } from '../../base/log.js';
import { ProgressMeter } from '../../base/progress.js';
import type { ReplicaDisk } from './replica-disk.js';

export type PoolFailure = 'is read-only' | 'cannot be read' | 'does not answer';

/** A remount that succeeds within this time loses nothing. */
const REFUSING_MS = 20_000;
/** Long, because a failover loses writes. */
const HUNG_MS = 60_000;
const STALLED_MS = 10_000;
export const CHECK_MS = 5_000;

/** It counts checks instead of reading a clock, so a pause of the agent is not blamed on the pool. */
export class PoolHealth {
  /** The check that is under way, and for how long it has made no progress. */
  private waiting: { readonly meter: ProgressMeter; stalledMs: number } | undefined;
  private refusal: { readonly failure: PoolFailure; readonly forMs: number } | undefined;

  constructor(
    private readonly disk: Pick<ReplicaDisk, 'isReadOnly' | 'probe' | 'writeProgress'>,
    private readonly log: Logger,
  ) {}

  /** Whether the pool completes no writes, which may pass. */
  get isStalled(): boolean {
    return this.refusal?.failure === 'is read-only' || (this.waiting?.stalledMs ?? 0) >= STALLED_MS;
  }

  get failure(): PoolFailure | undefined {
    if ((this.waiting?.stalledMs ?? 0) >= HUNG_MS) return 'does not answer';
    return this.refusal && this.refusal.forMs >= REFUSING_MS ? this.refusal.failure : undefined;
  }

  /**
   * Must be called every {@link CHECK_MS}. Never rejects.
   * @param writes false lets the disk sleep, where no volume is in use.
   */
  async check(writes: boolean): Promise<void> {
    const { waiting } = this;
    if (waiting) return void (waiting.stalledMs = waiting.meter.read() ? 0 : waiting.stalledMs + CHECK_MS);
    this.waiting = { meter: new ProgressMeter(this.disk.writeProgress()), stalledMs: 0 };
    const failure = await this.probe(writes);
    this.refusal = failure && { failure, forMs: this.refusal ? this.refusal.forMs + CHECK_MS : 0 };
    this.waiting = undefined;
  }

  /** Whether the pool fails at this moment, however briefly. Never rejects. */
  async isFailing(): Promise<boolean> {
    return this.isStalled || (await this.probe(false)) !== undefined;
  }

  private async probe(writes: boolean): Promise<PoolFailure | undefined> {
    try {
      if (await this.disk.isReadOnly()) return 'is read-only';
      await this.disk.probe(writes);
      return undefined;
    } catch (error) {
      if (!this.refusal) this.log.warn('the volume pool cannot be read', { error: errorText(error) });
      return 'cannot be read';
    }
  }
}
