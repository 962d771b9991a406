/**
 * Who may write to a volume, on whole agents: pods that want it on several machines at once, while agents are killed and frozen and lines
 * are cut. What a machine runs outlives its agent; a guard beside it, as the real one, knows only until when writers may go on.
 */
import assert from 'node:assert/strict';
import { LEASES } from '../../src/api/resource.js';
import { seededRandom, type Random } from '../../src/base/random.js';
import { silentLogger } from '../../src/base/log.js';
import { Informer } from '../../src/client/informer.js';
import { LEASE_NAMESPACE } from '../../src/volumes/replicated/lease-plan.js';
import type { SnapshotNumber } from '../../src/volumes/replicated/snapshot-number.js';
import { WriteLeases } from '../../src/volumes/replicated/write-leases.js';
import { memoryReceipts } from '../simulator/sim-receipts.js';
import { WholeCluster } from '../simulator/sim-agent.js';
import type { Life, SimCluster, SimPeer } from '../simulator/sim-cluster.js';

const VOLUME = 'data';
const SEEDS = [1, 2, 3, 4, 5, 6];
/** A guard looks once a second. */
const GUARD_MS = 1_000;
/** The longest that an engine takes to start a container. */
const START_MS = 2_000;

/** What there is of the volume on one machine, and who writes there. */
class Holder {
  hasVolume: boolean;
  snapshots: SnapshotNumber[] = [];
  /** True while a container of the machine has the volume. */
  writes = false;
  isFrozen = false;
  wants = false;
  leases: WriteLeases | undefined;
  private untilMs = Infinity;
  private readonly receipts = memoryReceipts();

  constructor(
    private readonly sim: SimCluster,
    readonly peer: SimPeer,
    private readonly random: Random,
    isFirst: boolean,
  ) {
    this.hasVolume = isFirst;
    sim.every(GUARD_MS, () => {
      if (sim.clock.monotonicMs() >= this.untilMs) this.freeze();
    });
  }

  private freeze(): void {
    this.isFrozen ||= this.writes;
    this.writes = false;
  }

  async serve(life: Life, cluster: WholeCluster): Promise<void> {
    const { clock } = life;
    const deps = { client: cluster.clientOf(this.peer), clock, log: silentLogger, random: this.random };
    const leases = new Informer(deps, LEASES, { namespace: LEASE_NAMESPACE });
    const own = new WriteLeases(
      {
        ...deps,
        leases,
        local: () => Promise.resolve({ hasVolume: this.hasVolume, snapshots: this.snapshots }),
        isGone: () => false,
        instance: { id: this.peer.id, uptimeMs: () => 0 },
        receipts: this.receipts,
        saveLineage: () => Promise.resolve(),
        isInEveryMajority: () => false,
        isRemoved: () => false,
        hasMajority: () => true,
        pauseWriters: () => Promise.resolve(this.freeze()),
        pausedVolumes: () => Promise.resolve(this.isFrozen ? [VOLUME] : []),
        onPaused: () => undefined,
        onFenced: () => undefined,
        ensureDeadline: () => Promise.resolve(),
        level: { current: 2 },
        ownerOf: () => undefined,
        discard: async () => {
          await clock.sleep(50);
          this.writes = false;
          this.hasVolume = false;
        },
        restore: async () => {
          await clock.sleep(50);
          this.hasVolume = true;
        },
        stopWriters: async () => {
          await clock.sleep(50);
          this.writes = this.isFrozen = false;
        },
        onRenewed: (_, forMs) => {
          this.writes ||= this.isFrozen;
          this.isFrozen = false;
          this.untilMs = this.sim.clock.monotonicMs() + forMs;
          return Promise.resolve();
        },
        onReleased: () => {
          this.untilMs = Infinity;
          return Promise.resolve();
        },
      },
      this.peer.id,
    );
    await own.start();
    await leases.start();
    this.leases = own;
    void this.run(life, own);
  }

  /** The kubelet's part: a pod that is wanted here gets the volume, and then its container. */
  private async run({ clock }: Life, leases: WriteLeases): Promise<void> {
    for (;;) {
      await clock.sleep(200);
      if (this.wants && !this.writes && !this.isFrozen) {
        const isMine = await leases.acquire(VOLUME).then(
          () => true,
          () => false,
        );
        if (!isMine) continue;
        await clock.sleep(this.random.int(START_MS));
        this.writes = true;
      } else if (!this.wants && leases.holding().has(VOLUME)) {
        this.writes = false;
        await leases.release(VOLUME, undefined).catch(() => undefined);
      }
    }
  }
}

async function disturb(cluster: WholeCluster, random: Random): Promise<void> {
  const { sim } = cluster;
  const peer = sim.peers[random.int(sim.peers.length)] as SimPeer;
  switch (random.int(5)) {
    case 0:
      peer.crash();
      return;
    case 1:
      peer.freeze(random.int(20_000));
      return;
    case 2:
      peer.jump(random.int(200_000) - 100_000);
      return;
    case 3:
      return sim.network.partition([[peer.id], sim.peers.filter((one) => one !== peer).map(({ id }) => id)]);
    default:
      sim.network.partition([sim.peers.map(({ id }) => id)]);
      for (const one of sim.peers) if (!one.isUp) await sim.until(one.start());
  }
}

describe('a volume that one machine at a time may write to', function () {
  this.timeout(120_000);

  for (const seed of SEEDS) {
    it(`has never two writers, and one in the end (seed ${seed})`, async () => {
      const random = seededRandom(seed * 31 + 7);
      const cluster = new WholeCluster({ seed, peers: 3 });
      const { sim } = cluster;
      const holders = new Map(sim.peers.map((peer, i) => [peer, new Holder(sim, peer, random, i === 0)]));
      const all = [...holders.values()];
      for (const one of all) one.snapshots = [{ term: 0, count: 1 }];
      sim.onStart = (peer, life) => void holders.get(peer)?.serve(life, cluster);
      let most = 0;
      const served = new Set<string>();
      sim.every(10, () => {
        // Copying is not the subject here: every machine has a snapshot of every term at once.
        const term = Math.max(...all.map(({ leases }) => leases?.holding().get(VOLUME) ?? 0));
        for (const one of all) if (term > (one.snapshots[0]?.term ?? 0)) one.snapshots = [{ term, count: 1 }];
        const writing = all.filter(({ writes }) => writes);
        most = Math.max(most, writing.length);
        for (const { peer } of writing) served.add(peer.id);
      });
      try {
        await sim.found();
        await sim.clock.run(3_000);
        for (let round = 0; round < 25; round++) {
          // Whoever cannot be told goes on wanting it.
          const wanted = all[random.int(all.length)];
          for (const one of all) if (one === wanted || random.int(3) > 0) one.wants = one === wanted;
          await sim.clock.run(random.int(12_000));
          await disturb(cluster, random);
          assert.ok(most < 2, `two machines wrote at once, in round ${round}`);
        }
        sim.network.partition([sim.peers.map(({ id }) => id)]);
        for (const one of sim.peers) if (!one.isUp) await sim.until(one.start());
        const [last] = all;
        for (const one of all) one.wants = one === last;
        await sim.clock.run(() => last?.writes === true, { limitMs: 60_000, what: 'the one that wants it has it' });
        assert.equal(most, 1);
        assert.ok(served.size > 1, 'it never moved');
      } finally {
        for (const peer of sim.peers) peer.crash();
      }
    });
  }
});
