/** Faults of whole agents that end by themselves, with lengths on a log scale. */
import type { Random } from '../../src/base/random.js';
import type { WholeCluster } from '../simulator/sim-agent.js';
import type { SimPeer } from '../simulator/sim-cluster.js';

const SHORTEST_MS = 100;

/** Each order of magnitude from 100 ms on is as likely as any other. */
export const faultLengthMs = (random: Random, longestMs = 180_000): number =>
  Math.round(SHORTEST_MS * (longestMs / SHORTEST_MS) ** (random.int(1_001) / 1_000));

interface Strike {
  readonly cluster: WholeCluster;
  readonly random: Random;
  readonly peer: SimPeer;
  readonly ms: number;
}

const othersOf = ({ cluster, peer }: Strike) => cluster.sim.peers.filter((other) => other !== peer);

function pause({ cluster, ms }: Strike, peers: readonly SimPeer[]): Promise<void> {
  for (const peer of peers) peer.freeze(ms);
  return cluster.sim.clock.sleep(ms);
}

async function cut(strike: Strike, direction: 'both' | 'out' | 'in'): Promise<void> {
  const { network, clock } = strike.cluster.sim;
  const { id } = strike.peer;
  for (const other of othersOf(strike)) {
    if (direction !== 'in') network.cut(id, other.id, true);
    if (direction !== 'out') network.cut(other.id, id, true);
  }
  await clock.sleep(strike.ms);
  for (const other of othersOf(strike)) network.heal(id, other.id);
}

/** Each resolves when the fault has ended. */
export const HICCUPS = {
  pause: (strike) => pause(strike, [strike.peer]),
  'pause of all others': (strike) => pause(strike, othersOf(strike)),
  cut: (strike) => cut(strike, 'both'),
  'loss of outgoing packets': (strike) => cut(strike, 'out'),
  'loss of incoming packets': (strike) => cut(strike, 'in'),
  async 'pulled cable'(strike) {
    const machine = strike.cluster.machineOf(strike.peer.id);
    machine.hasLink = false;
    await cut(strike, 'both');
    machine.hasLink = true;
  },
  async flapping(strike) {
    for (let i = 0; i < 5; i++) {
      await cut({ ...strike, ms: Math.min(strike.ms, 15_000) }, 'both');
      await strike.cluster.sim.clock.sleep(2_000 + strike.random.int(4_000));
    }
  },
  /** The ports of a switch come back one by one: the others meet up to 8 s before the peer does. */
  async 'all apart'(strike) {
    const { network, clock, peers } = strike.cluster.sim;
    const lateMs = strike.random.int(Math.min(8_000, Math.ceil(strike.ms / 3)));
    network.partition(peers.map(({ id }) => [id]));
    await clock.sleep(strike.ms - lateMs);
    for (const a of othersOf(strike)) for (const b of othersOf(strike)) if (a !== b) network.heal(a.id, b.id);
    await clock.sleep(lateMs);
    network.heal();
  },
} satisfies Record<string, (strike: Strike) => Promise<void>>;

export type Hiccup = keyof typeof HICCUPS;
export const HICCUP_NAMES = Object.keys(HICCUPS) as Hiccup[];
export const anyHiccup = (random: Random) => HICCUP_NAMES[random.int(HICCUP_NAMES.length)] as Hiccup;
