import assert from 'node:assert/strict';
import { EventLoopLoad } from '../../../src/base/event-loop-load.js';
import { silentLogger } from '../../../src/base/log.js';
import { seededRandom } from '../../../src/base/random.js';
import { heapPauseMs } from '../../../src/platform/host/heap-pauses.js';
import { Membership, type MembershipOptions } from '../../../src/p2p/membership.js';
import type { Liveness } from '../../../src/p2p/membership-view.js';
import { RoundTripTime } from '../../../src/p2p/round-trip-time.js';
import type { PeerId, Transport } from '../../../src/p2p/transport.js';
import { SimClock, type PeerClock } from '../../simulator/sim-clock.js';
import { SimNetwork, type SimNetworkOptions } from '../../simulator/sim-network.js';

const id = (index: number) => `p${String(index).padStart(2, '0')}` as PeerId;

async function cluster(
  count: number,
  options: MembershipOptions | ((index: number) => MembershipOptions) = {},
  net: Partial<SimNetworkOptions> = {},
  apart: readonly (readonly [number, number])[] = [],
) {
  const clock = new SimClock();
  const network = new SimNetwork({ clock, random: seededRandom(count), ...net });
  for (const [a, b] of apart) network.separate(id(a), id(b));
  const peers: { membership: Membership; clock: PeerClock; transport: Transport }[] = [];
  const log: string[] = [];
  const add = async (index: number) => {
    const own = clock.skewed(index * 1000);
    const transport = network.transport({ id: id(index), name: `n${index}`, addresses: [] });
    const membership = new Membership(
      { clock: own, log: silentLogger },
      transport,
      typeof options === 'function' ? options(index) : options,
    );
    const seen = new Map<PeerId, Liveness>();
    membership.onChange(() => {
      for (const m of membership.members()) {
        if (seen.get(m.id) === m.liveness) continue;
        seen.set(m.id, m.liveness);
        log.push(`${index}: ${m.id} ${m.liveness}`);
      }
    });
    await membership.start();
    await transport.start();
    peers[index] = { membership, clock: own, transport };
  };
  for (let i = 0; i < count; i++) await add(i);
  const liveness = (at: number, of: number) => peers[at]!.membership.members().find((m) => m.id === id(of))?.liveness;
  const others = (of: number) => peers.map((_, i) => i).filter((i) => i !== of);
  const untilSeen = async (of: number, wanted: Liveness, by = others(of), limitMs = 10_000) => {
    const begun = clock.monotonicMs();
    await clock.run(() => by.every((at) => liveness(at, of) === wanted), { limitMs, what: `${of} ${wanted}` });
    return clock.monotonicMs() - begun;
  };
  await clock.run(() => peers.every(({ membership }) => membership.members().length === count));
  await clock.run(1000);
  log.length = 0;
  const crash = (index: number, silent: boolean) => {
    network.crash(id(index), { silent });
    peers[index]!.clock.halt();
  };
  return { clock, network, peers, log, add, liveness, untilSeen, crash };
}

describe('Membership', () => {
  it('sees a killed process as dead within 100 ms, with two peers and with more', async () => {
    for (const count of [2, 3, 7]) {
      const { untilSeen, crash, peers } = await cluster(count);
      crash(0, false);
      const tookMs = await untilSeen(0, 'dead');
      assert.ok(tookMs <= 100, `${count} peers: ${tookMs} ms`);
      assert.ok(!peers[1]!.membership.alive().includes(id(0)));
    }
  });

  it('sees a machine that is cut off as dead within 1.5 s', async () => {
    for (const count of [2, 3, 7]) {
      const { untilSeen, crash } = await cluster(count);
      crash(0, true);
      const tookMs = await untilSeen(0, 'dead');
      assert.ok(tookMs > 500 && tookMs <= 1500, `${count} peers: ${tookMs} ms`);
    }
  });

  it('allows for the pauses of a large heap, but no more than for a long link', async () => {
    for (const [heapMiB, leastMs, mostMs] of [
      [100, 500, 1_500],
      [250, 2_000, 3_000],
      [4_000, 2_800, 4_000],
    ] as const) {
      const { untilSeen, crash } = await cluster(3, { pauseMs: () => heapPauseMs(heapMiB * 2 ** 20) });
      crash(0, true);
      const tookMs = await untilSeen(0, 'dead');
      assert.ok(tookMs > leastMs && tookMs <= mostMs, `${heapMiB} MiB: ${tookMs} ms`);
    }
    const { untilSeen, crash } = await cluster(3, { pauseMs: () => 2_000 });
    crash(0, false);
    assert.ok((await untilSeen(0, 'dead')) <= 600, 'a killed process');
  });

  it('waits longer for a peer that has reported an overload, but only for that one and for a while', async () => {
    for (const [crashed, afterMs, leastMs, mostMs] of [
      [0, 1_000, 2_800, 4_000],
      [1, 1_000, 500, 1_500],
      [0, 30_000, 2_800, 4_000],
      [0, 61_000, 500, 1_500],
    ] as const) {
      const load = new EventLoopLoad();
      const { clock, untilSeen, crash } = await cluster(3, (index) => (index === 0 ? { load } : {}));
      await clock.run(3_000);
      load.noteOverload();
      await clock.run(afterMs);
      crash(crashed, true);
      const tookMs = await untilSeen(crashed, 'dead', [2]);
      assert.ok(tookMs > leastMs && tookMs <= mostMs, `${crashed} after ${afterMs} ms: ${tookMs} ms`);
    }
  });

  it('expects pauses after repeated lag, and not after its start or a single stop', () => {
    const load = new EventLoopLoad();
    for (let count = 0; count < 12; count++) load.sample(400, 0);
    load.sample(5_000, 5_000);
    assert.equal(load.pauseMs, 0);
    for (let count = 1; count <= 5; count++) load.sample(400, 5_000 + count * 650);
    assert.ok(load.pauseMs > 1_500);
    load.sample(0, 30_000);
    assert.equal(load.pauseMs, 0);
  });

  it('does not take a busy peer for a distant one', () => {
    const link = new RoundTripTime();
    link.received(0, 0, 1);
    for (let count = 0; count < 100; count++) link.received(0, 0, 200, true);
    assert.equal(link.floorMs, 1);
  });

  it('forgets the round trips of a peer that was starting, but not those of a congested link', () => {
    const slackAfter = (samples: readonly number[]) => {
      const link = new RoundTripTime();
      for (const sampleMs of samples) link.received(0, 0, sampleMs);
      return link.slackMs;
    };
    assert.equal(slackAfter([161, 121, 82, 42, 14]), slackAfter([14]));
    assert.equal(slackAfter([91, 90, 121, 140, 20, 30]), slackAfter([20, 30]));
    assert.equal(slackAfter([30, 200, 600, 900, 40]), 2_000);
    assert.equal(slackAfter([...Array<number>(20).fill(600), 30]), 2_000);
  });

  it('declares nobody dead on a healthy network', async () => {
    const { clock, log } = await cluster(7, {}, { link: { delayMs: 20, jitterMs: 150 } });
    await clock.run(60_000);
    assert.deepEqual(log, []);
  });

  it('only suspects a peer that a third one still hears, and takes the suspicion back', async () => {
    const { clock, network, liveness, untilSeen, log, peers } = await cluster(3);
    network.cut(id(0), id(1));
    await untilSeen(0, 'suspect', [1]);
    await clock.run(5000);
    assert.equal(liveness(1, 0), 'suspect');
    assert.equal(peers[1]!.membership.detour(id(0)), id(2));
    assert.equal(peers[1]!.membership.detour(id(2)), undefined);
    assert.equal(peers[1]!.membership.alive().length, 3);
    network.heal();
    await untilSeen(0, 'alive', [1]);
    assert.equal(peers[1]!.membership.detour(id(0)), undefined);
    assert.ok(!log.some((line) => line.endsWith('dead')));
  });

  it('keeps a peer alive whose connection merely breaks', async () => {
    const { clock, network, log } = await cluster(3);
    network.setLink(id(0), id(1), { breakChance: 1 });
    await clock.run(() => log.length > 0);
    network.setLink(id(0), id(1), {});
    await clock.run(3000);
    assert.ok(log.includes('0: p01 suspect'));
    assert.ok(!log.some((line) => line.endsWith('dead')), log.join());
  });

  it('does not take its own standstill for the silence of others', async () => {
    const { clock, network, peers, log } = await cluster(3);
    peers[0]!.clock.freeze(3000);
    network.freeze(id(0), 3000);
    await clock.run(10_000);
    assert.ok(log.includes('1: p00 dead') && log.includes('2: p00 dead'));
    assert.ok(!log.some((line) => line.startsWith('0:') && line.endsWith('dead')), log.join());
    assert.ok(peers.every(({ membership }) => membership.members().every((m) => m.liveness === 'alive')));
  });

  it('buries who is silent also when it stood still itself in the meantime', async () => {
    for (const standstillMs of [60, 100, 400]) {
      const { clock, crash, untilSeen, peers } = await cluster(2);
      crash(0, true);
      await untilSeen(0, 'suspect');
      await clock.run(30);
      peers[1]!.clock.freeze(standstillMs);
      const tookMs = await untilSeen(0, 'dead');
      assert.ok(tookMs <= 500 + 2 * standstillMs, `${standstillMs} ms: ${tookMs} ms`);
    }
  });

  describe('of two peers that talk through one of two relays', () => {
    async function relayed() {
      const all = await cluster(4, {}, { relays: true }, [[2, 3]]);
      const relayId = () => all.peers[2]!.transport.pathOf(id(3))?.relay;
      const [relay, spare] = relayId() === id(0) ? [0, 1] : [1, 0];
      assert.equal(relayId(), id(relay));
      return { ...all, relay, spare, relayId };
    }

    it('keeps both alive when the relay dies, even if the other relay or one of them stalls meanwhile', async () => {
      for (const silent of [true, false])
        for (const stalled of ['spare', 'end'])
          for (let afterMs = 0; afterMs <= 1_600; afterMs += 200) {
            const { clock, network, peers, log, crash, relay, spare, relayId } = await relayed();
            const who = stalled === 'spare' ? spare : 3;
            crash(relay, silent);
            await clock.run(afterMs);
            network.freeze(id(who), 750);
            peers[who]!.clock.freeze(750);
            await clock.run(6_000);
            const deaths = log.filter((line) => line.endsWith('dead') && !line.includes(id(relay)));
            assert.deepEqual(deaths, [], JSON.stringify({ silent, stalled, afterMs }));
            assert.equal(relayId(), id(spare));
          }
    }).timeout(60_000);

    it('sees one as dead within 1.5 s while the relay works, and within 3.1 s if it died with the relay', async () => {
      for (const withRelay of [false, true]) {
        const { crash, untilSeen, relay } = await relayed();
        if (withRelay) crash(relay, true);
        crash(3, true);
        const tookMs = await untilSeen(3, 'dead', [2]);
        assert.ok(tookMs <= (withRelay ? 3_100 : 1_500), `${tookMs} ms`);
      }
    });

    it('does not wait for a new relay when no peer is left to be one', async () => {
      const { crash, untilSeen } = await relayed();
      for (const index of [0, 1]) crash(index, true);
      const tookMs = await untilSeen(3, 'dead', [2]);
      assert.ok(tookMs <= 1_500, `${tookMs} ms`);
    });
  });

  it('splits and heals', async () => {
    const { network, untilSeen, peers, clock } = await cluster(5);
    network.partition([
      [id(0), id(1)],
      [id(2), id(3), id(4)],
    ]);
    await untilSeen(0, 'dead', [2, 3, 4], 1500);
    await untilSeen(4, 'dead', [0, 1], 1500);
    await clock.run(500);
    assert.deepEqual(peers[0]!.membership.alive(), [id(0), id(1)]);
    assert.deepEqual(peers[3]!.membership.alive(), [id(2), id(3), id(4)]);
    network.heal();
    await clock.run(() => peers.every(({ membership }) => membership.alive().length === 5), { limitMs: 2500 });
  });

  it('welcomes a restarted peer', async () => {
    const { crash, untilSeen, add } = await cluster(3);
    crash(2, false);
    await untilSeen(2, 'dead');
    await add(2);
    await untilSeen(2, 'alive');
  });

  it('spreads attributes when they change, and again to who restarts', async () => {
    const { clock, peers, crash, add, untilSeen } = await cluster(3);
    const seenBy = (at: number) => peers[at]!.membership.members().find((m) => m.id === id(0))?.attributes;
    peers[0]!.membership.setAttributes({ load: 0.5 });
    await clock.run(50);
    assert.deepEqual([seenBy(0), seenBy(1), seenBy(2)], [{ load: 0.5 }, { load: 0.5 }, { load: 0.5 }]);
    crash(2, false);
    await untilSeen(2, 'dead');
    await add(2);
    await clock.run(() => (seenBy(2) as { load?: number } | undefined)?.load === 0.5);
    assert.throws(() => peers[0]!.membership.setAttributes({ big: 'x'.repeat(5000) }), /4096 bytes/);
  });

  it('repairs attributes that were lost on the way', async () => {
    const { clock, network, peers } = await cluster(2);
    network.setLink(id(0), id(1), { lossChance: 1 });
    peers[0]!.membership.setAttributes({ a: 1 });
    await clock.run(50);
    network.setLink(id(0), id(1), {});
    await clock.run(500);
    assert.deepEqual(peers[1]!.membership.members().find((m) => m.id === id(0))?.attributes, { a: 1 });
  });

  it('watches only neighbours in a large cluster, yet everybody learns of a death', async () => {
    const { clock, untilSeen, crash, log } = await cluster(16, { fullMeshUpTo: 8, neighbours: 2 });
    crash(5, true);
    const tookMs = await untilSeen(5, 'dead');
    assert.ok(tookMs < 2000, `${tookMs} ms`);
    await clock.run(3000);
    assert.ok(
      log.every((line) => line.includes('p05')),
      log.filter((line) => !line.includes('p05')).join(),
    );
  });

  it('remembers only so many dead members', async () => {
    const { crash, untilSeen, clock, peers } = await cluster(6, { maxDead: 2 });
    for (const index of [5, 4, 3, 2]) {
      crash(index, false);
      await untilSeen(index, 'dead', [0, 1]);
      await clock.run(10);
    }
    const dead = peers[0]!.membership.members().filter((m) => m.liveness === 'dead');
    assert.deepEqual(
      dead.map((m) => m.id),
      [id(2), id(3)],
    );
    peers[0]!.membership.forget(id(2));
    assert.equal(peers[0]!.membership.members().length, 3);
  });
});
