import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { requireAddress, requireNetwork } from '../../../../../src/base/ip-address.js';
import { seededRandom } from '../../../../../src/base/random.js';
import type { Carrier, RouteMode } from '../../../../../src/node/network/model.js';
import { routeOf } from '../../../../../src/node/network/paths/describe.js';
import type { Announcement } from '../../../../../src/node/network/paths/mesh.js';
import { Pair, TICK_MS } from '../../../../../src/node/network/paths/pair.js';
import { decodeProbe, encodeProbe } from '../../../../../src/node/network/paths/probe.js';
import { Prober } from '../../../../../src/node/network/paths/prober.js';
import { newRemote, type Remote } from '../../../../../src/node/network/paths/remote.js';
import { policyOf } from '../../../../../src/node/network/paths/policy.js';
import { newKeyPair } from '../../../../../src/node/network/wireguard/keys.js';
import { ManualClock } from '../../../../simulator/manual-clock.js';

const { publicKey } = newKeyPair(seededRandom(1));
const key = Buffer.alloc(32, 1);
const edge = (a: string, b: string, carrier: Carrier) => `${[a, b].toSorted().join('')} ${carrier}`;

/** Probers on a simulated network. `open` holds what passes, as `ab wireguard`. */
class World {
  readonly open = new Set<string>();
  readonly stopped = new Set<string>();
  delayMs = 10;
  jitterMs = 0;
  loss = 0;
  mtu = 1420;
  /** Packets by their sender. */
  readonly sent = new Map<string, number>();
  private nowMs = 0;
  private inFlight: { readonly dueMs: number; readonly deliver: () => void }[] = [];
  private readonly random = seededRandom(2);
  private readonly nodes = new Map<string, { readonly prober: Prober; readonly remotes: Map<string, Remote> }>();

  constructor(
    names: Iterable<string>,
    open: readonly string[],
    { link = '' as string | string[], workers = [] as string[], modes = {} as Record<string, RouteMode> } = {},
  ) {
    for (const one of open) this.open.add(one);
    const clock = Object.assign(new ManualClock(), { monotonicMs: () => this.nowMs });
    const side = (name: string) => {
      const says: Announcement = {
        mode: modes[name] ?? 'auto',
        probeKey: publicKey,
        publicKey,
        port: 1,
        addresses: [],
        mtu: 1420,
      };
      return { name, says };
    };
    for (const name of names) {
      const remotes = new Map<string, Remote>();
      for (const other of [...names].filter((one) => one !== name)) {
        const peer = { name: other, address: requireAddress('192.0.2.1'), podCIDR: requireNetwork('10.244.0.0/24') };
        const remote = { ...newRemote(peer, new Pair(name < other, undefined)), key, says: side(other).says };
        remote.isWorker = workers.includes(other);
        remote.link = link.includes(name) && link.includes(other) ? 'private' : 'none';
        remote.pair.setPolicy(policyOf(side(name), side(other), remote.link));
        remotes.set(other, remote);
      }
      const send = (to: Remote, carrier: Carrier, packet: Buffer) => this.send(name, to.peer.name, carrier, packet);
      const nothing = () => undefined;
      const deps = {
        clock,
        remotes,
        send,
        maxMtu: () => 1420,
        endpointOf: nothing,
        onNewEndpoint: nothing,
        touched: nothing,
      };
      this.nodes.set(name, { remotes, prober: new Prober(deps, { name, probeKey: publicKey }) });
    }
  }

  run(ms: number, each?: () => void): void {
    for (const endMs = this.nowMs + ms; this.nowMs < endMs;) {
      this.nowMs += 10;
      const due = this.inFlight.filter(({ dueMs }) => dueMs <= this.nowMs);
      this.inFlight = this.inFlight.filter(({ dueMs }) => dueMs > this.nowMs);
      for (const { deliver } of due) deliver();
      for (const [i, [name, { prober }]] of [...this.nodes].entries()) {
        if ((this.nowMs + i * 130) % TICK_MS === 0 && !this.stopped.has(name)) prober.tick();
      }
      each?.();
    }
  }

  pair(from: string, to: string): Pair {
    return this.remote(from, to).pair;
  }

  /** The path that both ends use. */
  agreedPolicy(a: string, b: string): string | undefined {
    assert.equal(this.pair(a, b).current, this.pair(b, a).current, `${a} and ${b} disagree`);
    return this.pair(a, b).current;
  }

  mtuOf(from: string, to: string): number | undefined {
    return routeOf(this.remote(from, to), this.nodes.get(from)?.remotes ?? new Map())?.mtu;
  }

  private remote(from: string, to: string): Remote {
    return this.nodes.get(from)?.remotes.get(to) as Remote;
  }

  private send(from: string, to: string, carrier: Carrier, packet: Buffer): void {
    this.sent.set(from, (this.sent.get(from) ?? 0) + 1);
    if (!this.open.has(edge(from, to, carrier)) || packet.length + 28 > this.mtu || this.random.next() < this.loss)
      return;
    const deliver = () => {
      if (!this.stopped.has(to)) this.nodes.get(to)?.prober.receive(this.remote(to, from), carrier, packet);
    };
    this.inFlight.push({ dueMs: this.nowMs + this.delayMs + this.random.next() * this.jitterMs, deliver });
  }
}

const VIA_H = ['ah wireguard', 'bh wireguard'];

describe('the choice of a path', () => {
  it('tries nothing but the link while that works', () => {
    const world = new World('ab', ['ab direct', 'ab wireguard'], { link: 'ab' });
    world.run(30_000, () =>
      assert.deepEqual([world.pair('a', 'b').probed, world.pair('b', 'a').probed], [['direct'], ['direct']]),
    );
    assert.equal(world.agreedPolicy('a', 'b'), 'direct');
  });

  it('starts through a relay, takes the direct tunnel when it opens, and falls back within 3 s', () => {
    const world = new World('abh', VIA_H);
    world.run(2_000);
    assert.equal(world.agreedPolicy('a', 'b'), 'relay:h');
    world.open.add('ab wireguard');
    world.run(3_000);
    assert.equal(world.agreedPolicy('a', 'b'), 'wireguard');
    world.open.delete('ab wireguard');
    world.run(2_700);
    assert.equal(world.agreedPolicy('a', 'b'), 'relay:h');
  });

  it('finds another relay within 3 s when one dies', () => {
    const world = new World('abhi', [...VIA_H, 'ai wireguard', 'bi wireguard']);
    world.run(3_000);
    const first = world.agreedPolicy('a', 'b');
    world.stopped.add(first?.slice(-1) ?? '');
    world.run(2_700);
    assert.equal(world.agreedPolicy('a', 'b'), first === 'relay:h' ? 'relay:i' : 'relay:h');
  });

  it('prefers a relay to a stream', () => {
    const world = new World('abh', ['ab stream']);
    world.run(3_000);
    assert.equal(world.agreedPolicy('a', 'b'), 'stream');
    for (const one of VIA_H) world.open.add(one);
    world.run(4_000);
    assert.equal(world.agreedPolicy('a', 'b'), 'relay:h');
  });

  it('changes nothing while either agent is down, whenever it stops', () => {
    for (const name of 'ab') {
      for (let offsetMs = 0; offsetMs < TICK_MS; offsetMs += 50) {
        const world = new World('abh', [...VIA_H, 'ab wireguard', 'ab stream']);
        world.run(3_000 + offsetMs);
        world.stopped.add(name);
        world.run(6_000, () => assert.equal(world.agreedPolicy('a', 'b'), 'wireguard'));
      }
    }
  });

  it('does not relay over a link in clear text for a node in the mode wireguard', () => {
    const open = ['ah wireguard', 'bh direct'];
    const [auto, strict] = [{}, { a: 'wireguard' } as const].map(
      (modes) => new World('abh', open, { link: 'bh', modes }),
    );
    for (const world of [auto, strict]) world?.run(5_000);
    assert.equal(auto?.agreedPolicy('a', 'b'), 'relay:h');
    assert.equal(strict?.agreedPolicy('a', 'b'), 'wireguard');
  });

  it('keeps its path and MTU for ten minutes at 150 ± 50 ms and 2 % loss', () => {
    const world = Object.assign(new World('abh', [...VIA_H, 'ab wireguard']), {
      delayMs: 50,
      jitterMs: 50,
      loss: 0.02,
    });
    world.run(5_000);
    let [samples, off] = [0, 0];
    world.run(600_000, () => {
      samples++;
      if (world.pair('a', 'b').current !== 'wireguard' || world.mtuOf('a', 'b') !== 1420) off++;
    });
    assert.ok(off / samples < 0.005, `${off} of ${samples}`);
  });

  it('follows the MTU of a path down and up, also through a relay', () => {
    const world = new World('abh', VIA_H);
    for (const [limit, found] of [
      [1420, 1420],
      [1340, 1328],
      [1220, 1216],
      [1500, 1420],
    ] as const) {
      world.mtu = limit;
      world.run(40_000);
      assert.deepEqual([world.mtuOf('a', 'h'), world.mtuOf('a', 'b')], [found, found]);
    }
  });

  it('repeats at once a round of MTU probes that nobody answered', () => {
    const world = Object.assign(new World('ab', ['ab wireguard']), { mtu: 1000 });
    world.run(4_000);
    world.mtu = 1340;
    world.run(7_000);
    assert.equal(world.mtuOf('a', 'b'), 1328);
  });

  it('ends on the best path that passes, at both ends, after any history of faults', async () => {
    const pairs = ['ab', 'ac', 'ad', 'bc', 'bd', 'cd'];
    const edges = ['ab direct', ...pairs.flatMap((pair) => [`${pair} wireguard`, `${pair} stream`])];
    const phase = fc.record({
      open: fc.subarray(edges),
      stopped: fc.subarray(['a', 'b', 'c', 'd']),
      ms: fc.integer({ min: 100, max: 4_000 }),
    });
    await fc.assert(
      fc.property(fc.array(phase, { maxLength: 4 }), fc.subarray(edges), (history, last) => {
        const world = Object.assign(new World('abcd', [], { link: 'ab' }), { jitterMs: 100 });
        for (const { open, stopped, ms } of [...history, { open: last, stopped: [], ms: 15_000 }]) {
          for (const set of [world.open, world.stopped]) set.clear();
          for (const one of open) world.open.add(one);
          for (const one of stopped) world.stopped.add(one);
          world.run(ms);
        }
        const leg = (a: string, b: string) =>
          (['direct', 'wireguard'] as const).find((kind) => last.includes(edge(a, b, kind)));
        for (const [a = '', b = ''] of pairs) {
          const relays = ['a', 'b', 'c', 'd'].filter((via) => leg(a, via) && leg(via, b)).map((via) => `relay:${via}`);
          const stream = last.includes(edge(a, b, 'stream')) ? ['stream'] : [];
          const best: readonly (string | undefined)[] = leg(a, b) ? [leg(a, b)] : relays.length > 0 ? relays : stream;
          if (best.length > 0)
            assert.ok(best.includes(world.agreedPolicy(a, b)), `${a}${b}: ${world.agreedPolicy(a, b)}`);
        }
      }),
      { numRuns: 60 },
    );
  }).timeout(60_000);
});

describe('a probe', () => {
  const context = { key, sender: 'a', carrier: 'direct' } as const;
  const packet = encodeProbe(context, { type: 'ping', sentMs: 1, size: 1400 });

  it('fills an IP packet of the size that it tests', () => {
    assert.equal(packet.length + 28, 1400);
    assert.equal(decodeProbe(context, packet)?.size, 1400);
  });

  it('is refused with another key, sender or carrier, and when it was changed or cut', () => {
    for (const other of [{ key: Buffer.alloc(32) }, { sender: 'b' }, { carrier: 'vxlan' } as const]) {
      assert.equal(decodeProbe({ ...context, ...other }, packet), undefined);
    }
    for (const length of [0, 15, 16, 17, 100])
      assert.equal(decodeProbe(context, packet.subarray(0, length)), undefined);
    assert.equal(decodeProbe(context, Buffer.from(packet).fill(50, 40, 41)), undefined);
  });
});

describe('the probes of a large cluster', function () {
  this.timeout(180_000);

  /** The peer `a` and workers, all with tunnels to each other. */
  function cluster(size: number) {
    const workers = Array.from({ length: size - 1 }, (_, at) => `w${String(at).padStart(3, '0')}`);
    const names = ['a', ...workers];
    const open = names.flatMap((one) => names.map((other) => edge(one, other, 'wireguard')));
    const world = new World(names, open, { workers });
    world.run(5_000);
    const perSecond = (name: string, ms: number) => {
      world.sent.clear();
      world.run(ms);
      return ((world.sent.get(name) ?? 0) * 1_000) / ms;
    };
    return { world, workers, perSecond };
  }

  it('cost a node no more packets as the cluster grows', () => {
    const [small = 0, large = 0] = [26, 76].map((size) => cluster(size).perSecond('w000', 33_000));
    assert.ok(large < 1.03 * small, `${small} and ${large} a second`);
  });

  it('leave the relay alone once dead nodes have been looked for', () => {
    const { world, workers, perSecond } = cluster(76);
    for (const name of workers.slice(-10)) world.stopped.add(name);
    world.run(20_000);
    // Each live node asks for each dead one at every third tick. The relay has its own probes besides.
    const forwarded = (65 * 10 * 2) / 3;
    const sent = perSecond('a', 6_000);
    assert.ok(sent < forwarded + 150, `${sent} a second`);
  });

  it('move a pair to a relay within 3 s of its next turn, also while other nodes are dead', () => {
    const { world, workers } = cluster(76);
    for (const name of workers.slice(0, 30)) world.stopped.add(name);
    world.run(35_000);
    world.open.delete(edge('w050', 'w060', 'wireguard'));
    world.run(3 * TICK_MS + 3_000);
    assert.equal(world.agreedPolicy('w050', 'w060'), 'relay:a');
    world.run(30_000);
    world.open.add(edge('w050', 'w060', 'wireguard'));
    world.run(4 * 3 * TICK_MS);
    assert.equal(world.agreedPolicy('w050', 'w060'), 'wireguard');
  });
});
