/** Networks that are no LAN, for histories: peers that can never dial each other, and peers at a distance. */
import type { Random } from '../../src/base/random.js';
import type { SimCluster, SimClusterOptions } from '../simulator/sim-cluster.js';

export interface Topology {
  readonly name: string;
  /** The loss of one peer can split it. */
  readonly splits?: true;
  readonly options: Partial<SimClusterOptions>;
  /** Called before the cluster is founded. No repair undoes it. */
  arrange(cluster: SimCluster, random: Random): void;
}

/** @param isLinked of the peers with these indexes; `i < j`. */
const graph = (
  name: string,
  isLinked: (count: number, random: Random) => (i: number, j: number) => boolean,
): Topology => ({
  name,
  splits: true,
  options: { relays: true },
  arrange({ peers, network }, random) {
    const order = peers.map(({ id }) => ({ id, at: random.next() })).toSorted((a, b) => a.at - b.at);
    const linked = isLinked(order.length, random);
    for (const [j, b] of order.entries())
      for (const [i, a] of order.slice(0, j).entries()) if (!linked(i, j)) network.separate(a.id, b.id);
  },
});

const GRAPHS: readonly Topology[] = [
  graph('star', () => (i) => i === 0),
  graph('two-hubs', () => (i) => i < 2),
  graph('chain', () => (i, j) => j === i + 1),
  graph('sparse-graph', (count, random) => {
    const parents = Array.from({ length: count }, (_, j) => random.int(Math.max(j, 1)));
    return (i, j) => parents[j] === i || random.int(4) === 0;
  }),
];

/** A LAN whose peers use relays around cut links. */
const RELAYING: Topology = { name: 'relays', options: { relays: true }, arrange: () => undefined };

/** The founder is far away, and sequencers move as soon and as often as they can. */
const DISTANT: Topology = {
  name: 'distant-founder',
  options: { settings: { handoverAfterMs: 200, handoverPauseMs: 200 } },
  arrange({ peers: [founder, ...others], network }, random) {
    const link = { delayMs: 10 + random.int(30), jitterMs: random.int(20) };
    if (founder) for (const { id } of others) network.setLink(founder.id, id, link);
  },
};

/** Three in eight histories have one. */
export function topologyOf(seed: number): Topology | undefined {
  return { 1: GRAPHS[Math.floor(seed / 8) % GRAPHS.length], 2: RELAYING, 4: DISTANT }[seed % 8];
}
