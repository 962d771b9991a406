/** Faults that end by themselves: pauses, cuts, one-way loss and flapping, with lengths on a log scale. */
import type { SimCluster, SimPeer } from '../simulator/sim-cluster.js';
import type { Clients } from './clients.js';
import type { Fault, FaultContext } from './faults.js';
import type { Trait } from './trait.js';

const SHORTEST_MS = 100;
/** Faults up to this length must cost nothing. */
export const HICCUP_MS = 5_000;
const LONGEST_MS = 180_000;
/** Clients rest in the middle of a longer fault, which keeps the history small enough to check. */
const BUSY_MS = 15_000;

/** Begins a fault of that length for some of the peers. A cut lasts until the network is healed. */
type Outage = (context: FaultContext, some: readonly SimPeer[], others: readonly SimPeer[], ms: number) => void;

function cutAll({ network }: SimCluster, from: readonly SimPeer[], to: readonly SimPeer[], isOneWay: boolean): void {
  for (const a of from) for (const b of to) if (a !== b) network.cut(a.id, b.id, isOneWay);
}

const OUTAGES: Readonly<Record<string, Outage>> = {
  paused: (_, some, __, ms) => some.forEach((peer) => peer.freeze(ms)),
  'cut-off': ({ cluster }, some, others) => cutAll(cluster, some, others, false),
  mute: ({ cluster }, some, others) => cutAll(cluster, some, others, true),
  deaf: ({ cluster }, some, others) => cutAll(cluster, others, some, true),
  'all-apart': ({ cluster }) => cutAll(cluster, cluster.peers, cluster.peers, false),
};

/** A history that is checked as a whole cluster gets hiccups, and any other gets faults of up to minutes. */
export class Outages implements Trait {
  readonly problems: string[] = [];
  readonly faults: readonly Fault[] = [{ weight: 30, run: (context) => this.series(context, LONGEST_MS) }];
  readonly wholeFaults: readonly Fault[] = [{ weight: 1, run: (context) => this.series(context, HICCUP_MS) }];

  constructor(
    private readonly cluster: SimCluster,
    private readonly clients: Clients,
    private readonly isHarmless: boolean,
  ) {}

  beforeMending(): void {}

  isDone(): boolean {
    return true;
  }

  finish(): void {
    if (!this.isHarmless) return;
    const { options, peers } = this.cluster;
    // A peer that falls behind a log of a few frames is resynchronized, which may report its last seconds as conflicts.
    const conflicts = options.settings?.logFrames === undefined ? (peers[0] as SimPeer).replica.conflicts : [];
    for (const { object, conflict } of conflicts)
      this.problems.push(`conflicts: ${object} ${JSON.stringify(conflict)}`);
    for (const { n, kind, code } of this.clients.operations) {
      // A half with the tie-breaker goes on, and refuses what needs a majority.
      if (kind !== 'vote' && (code === 0 || code === 503)) this.problems.push(`hiccups made ${kind} ${n} fail`);
    }
  }

  /** One fault, or flapping: several that strike during the recovery from each other, `limitMs` in all. */
  private async series(context: FaultContext, limitMs: number): Promise<void> {
    const { cluster, random, note } = context;
    const draw = (mostMs: number) => Math.round(SHORTEST_MS * (mostMs / SHORTEST_MS) ** random.next());
    let leftMs = limitMs;
    for (let count = 1 + random.int(4); count > 0 && leftMs > SHORTEST_MS; count--) {
      // The longer of two draws, because the peers do not even notice most faults under a second.
      const ms = limitMs === HICCUP_MS ? Math.max(draw(leftMs), draw(leftMs)) : draw(leftMs);
      const some = cluster.peers.filter((peer) => random.int(3) < (peer === cluster.leader ? 2 : 1));
      const others = cluster.peers.filter((peer) => !some.includes(peer));
      const kinds = Object.entries(OUTAGES);
      const [name, begin] = kinds[random.int(kinds.length)] as [string, Outage];
      note(`${name} ${some.map(({ id }) => id).join('')} ${ms}`);
      begin(context, some, others, ms);
      await this.last(ms);
      cluster.network.heal();
      const gapMs = random.int(600);
      await cluster.clock.sleep(gapMs);
      leftMs -= ms + gapMs;
    }
  }

  private async last(ms: number): Promise<void> {
    const { cluster, clients } = this;
    if (ms > BUSY_MS) cluster.clock.timer(BUSY_MS, () => clients.rest(ms - BUSY_MS));
    await cluster.clock.sleep(ms);
  }
}
