/**
 * Shares a thread's time between callers. Work runs at once until a slice of time is used up. Then the event loop gets
 * a turn, and the caller that has used the least time goes next. Only the synchronous part of work is counted, and one
 * piece of work is never interrupted, so long work has to come in steps.
 */
import type { Clock } from './clock.js';
import { clientMemory, type Holder } from './fair-pool.js';

const SLICE_MS = 4;
/** What one caller may have waiting. */
export const MAX_WAITING_BYTES = 8 * 2 ** 20;
/** What a waiting piece of work takes besides its input. */
const WORK_BYTES = 1024;

export class OverloadError extends Error {
  readonly code = 'ERR_CALLER_OVERLOAD';
}
/** One instance is enough, and a flood pays for no stack traces. */
const OVERLOAD = new OverloadError('too much work of this caller is waiting');

interface Waiting {
  readonly bytes: number;
  run(): void;
  refuse(): void;
}

class Account implements Holder {
  readonly waiting: Waiting[] = [];
  bytes = 0;

  constructor(
    readonly caller: string,
    public usedMs: number,
  ) {}

  size(): number {
    return this.bytes;
  }

  evict(): void {
    this.bytes = 0;
    for (const work of this.waiting.splice(0)) work.refuse();
  }
}

export class Turns {
  private readonly accounts = new Map<string, Account>();
  private sliceMs = 0;
  /** The time on the account that was served last. A newcomer starts there, so being idle earns no credit. */
  private levelMs = 0;
  private isBusy = false;

  constructor(private readonly clock: Pick<Clock, 'monotonicMs' | 'timer'>) {}

  /** `bytes` is the size of the work's input. Rejects with an {@link OverloadError} if the work is dropped. */
  run<T>(caller: string, work: () => T | Promise<T>, bytes = 0): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      const run = () => {
        try {
          resolve(work());
        } catch (error) {
          reject(error as Error);
        }
      };
      if (this.isBusy) return this.enqueue(caller, { bytes: bytes + WORK_BYTES, run, refuse: () => reject(OVERLOAD) });
      const tookMs = this.timed(run);
      if (this.sliceMs < SLICE_MS) return;
      this.accountOf(caller).usedMs += tookMs;
      this.pause();
    });
  }

  private accountOf(caller: string): Account {
    const account = this.accounts.get(caller) ?? new Account(caller, this.levelMs);
    this.accounts.set(caller, account);
    return account;
  }

  private enqueue(caller: string, work: Waiting): void {
    const account = this.accountOf(caller);
    if (account.bytes + work.bytes > MAX_WAITING_BYTES) return work.refuse();
    account.bytes += work.bytes;
    account.waiting.push(work);
    clientMemory.charge(account);
  }

  private timed(run: () => void): number {
    const beganMs = this.clock.monotonicMs();
    run();
    const tookMs = this.clock.monotonicMs() - beganMs;
    this.sliceMs += tookMs;
    return tookMs;
  }

  private pause(): void {
    if (!this.isBusy) this.clock.timer(0, () => this.resume());
    this.isBusy = true;
  }

  private resume(): void {
    this.sliceMs = 0;
    while (this.sliceMs < SLICE_MS) {
      const account = this.next();
      const work = account?.waiting.shift();
      if (!account || !work) break;
      this.levelMs = account.usedMs;
      account.bytes -= work.bytes;
      clientMemory.charge(account);
      account.usedMs += this.timed(() => work.run());
    }
    this.isBusy = false;
    if (this.sliceMs >= SLICE_MS) this.pause();
    else this.accounts.clear();
  }

  private next(): Account | undefined {
    let least: Account | undefined;
    for (const account of this.accounts.values()) {
      if (account.waiting.length > 0) least = least && least.usedMs <= account.usedMs ? least : account;
      else if (account.usedMs <= this.levelMs) this.accounts.delete(account.caller);
    }
    return least;
  }
}

const byClock = new WeakMap<object, Turns>();

/** All listeners of an agent take turns together. An agent has one clock, also in a simulation. */
export function turnsOf(clock: Pick<Clock, 'monotonicMs' | 'timer'>): Turns {
  const turns = byClock.get(clock) ?? new Turns(clock);
  byClock.set(clock, turns);
  return turns;
}
