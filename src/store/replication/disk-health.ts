/** Judges whether a replica's disk is slow, hung or full, and reports each change. `replica.ts` acts on that. */
import type { Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Metrics } from '../../base/metrics.js';
import { StoreUnavailable, type Revision } from '../object-store.js';
import type { PeerNetwork, ReplicaOptions } from './context.js';
import { BLOCKING_MS, DiskStall, HUNG_MS } from './disk-stall.js';
import type { PeerRegistry } from './peer-registry.js';
import { canAcknowledgeWithout, holdsMajority } from './quorum.js';

/** A `slow` peer only gives up its roles. With any other trouble it takes no part. */
export type DiskTrouble = 'slow' | 'hung' | 'full' | 'failed';

interface Deps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly network: PeerNetwork;
}

interface Owner {
  voters(): readonly string[];
  registry(): PeerRegistry | undefined;
  /** Undefined when the trouble is over. */
  onTrouble(trouble: DiskTrouble | undefined): void;
}

export class DiskHealth {
  private readonly stall = new DiskStall();
  private whyFull: Error | undefined;
  private isHung = false;
  private trouble: DiskTrouble | undefined;

  constructor(
    private readonly deps: Deps,
    private readonly ack: ReplicaOptions['ack'],
    private readonly owner: Owner,
  ) {}

  /** Set while the disk is full. */
  get noRoom(): Error | undefined {
    return this.whyFull;
  }

  get isSlow(): boolean {
    return this.stall.isSlow;
  }

  get takesNothing(): boolean {
    return this.whyFull !== undefined || this.isHung;
  }

  /** The answer to a request while the disk takes nothing. */
  refusal(): StoreUnavailable {
    if (!this.whyFull)
      return new StoreUnavailable('the disk of this peer hangs: it takes part again when it works', true);
    return new StoreUnavailable(`${this.whyFull.message} of this peer: it takes part again when there is`, true);
  }

  /** Undefined when there is room again. */
  setFull(why: Error | undefined): void {
    const { log, metrics } = this.deps;
    metrics
      .gauge('skein_store_waiting', '1 while the disk of the store is full and nothing can be written')
      .set(why ? 1 : 0);
    this.whyFull = why;
    if (why) log.error('the disk is full: nothing can be written until there is room', { error: errorText(why) });
    else log.info('there is room on the disk again');
  }

  /** Must be called at every tick. See {@link DiskStall.observe} for `saved`. */
  review(saved: Revision | undefined): void {
    const { stall } = this;
    stall.observe(this.deps.clock.monotonicMs(), saved);
    this.isHung = stall.ms >= BLOCKING_MS && (this.isHung || this.shouldLeaveAfter(stall.ms));
    this.report(this.whyFull ? 'full' : this.isHung ? 'hung' : stall.isSlow ? 'slow' : undefined);
  }

  report(trouble: DiskTrouble | undefined): void {
    if (trouble === this.trouble) return;
    const { log } = this.deps;
    if (trouble === 'hung') log.error('the disk hangs: this peer takes no part until it works again');
    if (trouble === 'slow' && this.trouble === undefined) log.warn('the disk is slow: this peer gives up its roles');
    this.trouble = trouble;
    this.owner.onTrouble(trouble);
  }

  /** Leaving helps only if the others have a majority without this peer. */
  private shouldLeaveAfter(stalledMs: number): boolean {
    const { network } = this.deps;
    const voters = this.owner.voters();
    const others = voters.filter((peer) => peer !== network.self);
    if (!holdsMajority(this.owner.registry(), others)) return false;
    const isWitness = (peer: string) => network.isWitness?.(peer) ?? false;
    return stalledMs >= HUNG_MS || !canAcknowledgeWithout([network.self], voters, isWitness, this.ack);
  }
}
