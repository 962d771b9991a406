/** The controllers' {@link Majority}, from this peer's replica. */
import type { Cancel, Clock } from '../base/clock.js';
import type { Service } from '../base/lifecycle.js';
import { errorText, type Logger } from '../base/log.js';
import { uuid, type Random } from '../base/random.js';
import type { Majority } from '../control/controllers/majority.js';
import { MAJORITY_SETTLE_MS } from '../store/replication/peer-registry.js';
import { holdsMajority } from '../store/replication/quorum.js';
import type { Replica } from '../store/replication/replica.js';
import { CONFIRM_MAJORITY } from './majority.js';

/** The registered peers also change without a new view, by `skein peer remove --force`. */
const RECHECK_MS = 1_000;

interface Deps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly replica: Pick<Replica, 'view' | 'registry' | 'subscribe' | 'write'>;
}

export class MajorityWatch implements Majority, Service {
  readonly name = 'majority-watch';
  private readonly listeners = new Set<() => void>();
  private isHeld = false;
  /** When this peer was last seen in a minority, by the monotonic clock. */
  private minorityMs = -Infinity;
  private wasMinority = false;
  private asking: Promise<unknown> = Promise.resolve();
  private nextAnswer: Promise<boolean> | undefined;
  private cancel: Cancel | undefined;
  private unsubscribe: (() => void) | undefined;

  constructor(private readonly deps: Deps) {}

  start(): Promise<void> {
    this.unsubscribe = this.deps.replica.subscribe({ onView: () => this.update() });
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.unsubscribe?.();
    this.cancel?.();
    this.isHeld = false;
    return Promise.resolve();
  }

  held(): boolean {
    return this.isHeld;
  }

  lacks(node: string): boolean {
    const { registry, view } = this.deps.replica;
    return registry?.peers.some(({ id, name }) => name === node && view?.voters.includes(id) !== true) ?? false;
  }

  includes(node: string): boolean {
    const { registry, view } = this.deps.replica;
    return registry?.peers.some(({ id, name }) => name === node && view?.voters.includes(id) === true) ?? false;
  }

  onChange(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  confirm(): Promise<boolean> {
    if (!this.isHeld) return Promise.resolve(false);
    // A request that is in flight was sent before the caller's evidence, so the caller waits for the next one.
    this.nextAnswer ??= this.asking.then(() => {
      this.nextAnswer = undefined;
      return this.ask();
    });
    this.asking = this.nextAnswer;
    return this.nextAnswer;
  }

  private async ask(): Promise<boolean> {
    const { replica, random, log } = this.deps;
    const before = this.minorityMs;
    try {
      const { code } = await replica.write(uuid(random), CONFIRM_MAJORITY);
      return code === 200 && this.isHeld && this.minorityMs === before;
    } catch (error) {
      log.debug('could not confirm the majority', { error: errorText(error) });
      return false;
    }
  }

  private update(): void {
    const { clock, replica } = this.deps;
    const { view, registry } = replica;
    const nowMs = clock.monotonicMs();
    // During an election there is no view, so the last one still applies: `confirm` waits for the next sequencer.
    const inMinority = view ? !holdsMajority(registry, view.voters) : this.wasMinority;
    // A peer that has no registry yet has guessed nothing.
    if (registry && (inMinority || this.wasMinority)) this.minorityMs = nowMs;
    this.wasMinority = inMinority && registry !== undefined;
    const held = view ? !inMinority && nowMs - this.minorityMs >= MAJORITY_SETTLE_MS : this.isHeld;
    this.cancel?.();
    this.cancel = held ? undefined : clock.timer(RECHECK_MS, () => this.update());
    if (held === this.isHeld) return;
    this.isHeld = held;
    for (const listener of this.listeners) listener();
  }
}
