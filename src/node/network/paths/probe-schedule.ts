/**
 * Which pairs a node works on at a tick. Every node has a pair with every other, and probes of failing paths pass
 * through the peers, so the whole cluster's work would be quadratic if each pair had every tick.
 *
 * The pairs take turns. One that is looking for a path has every tick for a while after something has changed for it.
 */
import { isRelay } from './pair.js';
import type { Remote } from './remote.js';

/** So many pairs have their turn at one tick, and at most as many others are served because they are urgent. */
export const PAIRS_PER_TICK = 25;
/** Enough to try every kind of path and to find its MTU. */
const URGENT_TICKS = 30;

interface Urgency {
  readonly cause: string;
  readonly key: Remote['key'];
  ticksLeft: number;
}

function isSettled({ pair, mtus }: Remote): boolean {
  const path = pair.current;
  if (path === undefined || isRelay(path) || !pair.works(path) || pair.missed(path) > 0) return false;
  return pair.probed.length === 1 && mtus.get(path)?.result !== undefined;
}

export class ProbeSchedule {
  private readonly urgencies = new WeakMap<Remote, Urgency>();
  private ticks = 0;

  constructor(private readonly remotes: ReadonlyMap<string, Remote>) {}

  /** Returns the pairs of the next tick. */
  next(): Remote[] {
    const turns = Math.ceil(this.remotes.size / PAIRS_PER_TICK);
    if (turns <= 1) return [...this.remotes.values()];
    let [place, room] = [this.ticks++, PAIRS_PER_TICK];
    return [...this.remotes.values()].filter((remote) => {
      const hasTurn = place++ % turns === 0;
      const urgency = this.urgencyOf(remote);
      if (!urgency || urgency.ticksLeft === 0 || (!hasTurn && room === 0)) return hasTurn;
      urgency.ticksLeft--;
      if (!hasTurn) room--;
      return true;
    });
  }

  /** False when the pair must wait for its turn. */
  isUrgent(remote: Remote): boolean {
    return this.remotes.size <= PAIRS_PER_TICK || (this.urgencyOf(remote)?.ticksLeft ?? 0) > 0;
  }

  private urgencyOf(remote: Remote): Urgency | undefined {
    const { pair, key, isRunning } = remote;
    if (!pair.policy.probed || isSettled(remote)) return void this.urgencies.delete(remote);
    const cause = `${pair.current} ${pair.current !== undefined && pair.missed(pair.current) > 0} ${isRunning}`;
    const known = this.urgencies.get(remote);
    if (known?.cause === cause && known.key === key) return known;
    const urgency = { cause, key, ticksLeft: URGENT_TICKS };
    this.urgencies.set(remote, urgency);
    return urgency;
  }
}
