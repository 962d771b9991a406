/**
 * The reaction of whole agents to a fault costs no more than the fault. `SEED=n` replays one history with its logs,
 * `SKEIN_HISTORY_SCALE` sets how many run, `FIRST=n` where they begin.
 */
import assert from 'node:assert/strict';
import { NODES } from '../../src/api/resource.js';
import type { WholeClusterOptions } from '../simulator/sim-agent.js';
import type { SimPeer } from '../simulator/sim-cluster.js';
import { historyCount } from '../support/history-count.js';
import { HiccupWorld, POD_COUNT, type Harm } from './hiccup-world.js';
import { anyHiccup, faultLengthMs, HICCUP_NAMES, type Hiccup } from './hiccups.js';

const only = process.env['SEED'];
const count = only === undefined ? historyCount(2) : 1;
const first = Number(only ?? process.env['FIRST'] ?? 1);
const say = (line: string) => process.stdout.write(`${line}\n`);

describe('hiccups of whole agents', function () {
  this.timeout(300_000);
  let world: HiccupWorld;

  async function prepare(options: Partial<WholeClusterOptions> = {}): Promise<void> {
    const logged = only === undefined ? {} : { onLog: (...line: unknown[]) => say(JSON.stringify(line)) };
    world = new HiccupWorld({ seed: first, peers: 3, ...logged, ...options });
    await world.prepare();
  }
  afterEach(() => world.end());

  /** Checks the harm against what is promised for a fault of that kind and length. */
  async function suffer(hiccup: Hiccup, peer: SimPeer, ms: number): Promise<Harm> {
    if (only !== undefined) say(`${hiccup} (${peer.id}) for ${ms} ms`);
    const harm = await world.suffer(hiccup, peer, ms);
    const what = `${hiccup} (${peer.id}) for ${ms} ms: ${JSON.stringify(harm)}`;
    const isSatOut = hiccup.startsWith('pause') ? ms <= 110_000 : hiccup === 'all apart' && ms <= 55_000;
    if (ms <= 5_000 || isSatOut) assert.deepEqual(harm.stopped, [], what);
    if (ms <= 5_000) assert.equal(harm.conflicts, 0, what);
    if (isSatOut) assert.deepEqual(harm.started, [], what);
    return harm;
  }

  it('stops no container for any fault of 5 s', async () => {
    await prepare();
    for (const [i, hiccup] of HICCUP_NAMES.entries()) await suffer(hiccup, world.peer(i % 3), 5_000);
  });

  it('starts and stops no container when all machines are apart for 30 s', async () => {
    await prepare();
    assert.equal((await suffer('all apart', world.peer(1), 30_000)).surplus, 0);
  });

  it('replaces pods on every side of the same fault with a delay of 0, and keeps the originals afterwards', async () => {
    await prepare({ peers: 2, settings: { minorityEvictionSeconds: 0 } });
    const { started, stopped } = await world.suffer('all apart', world.peer(1), 30_000);
    assert.deepEqual([new Set(started).size, stopped], [2, []]);
  });

  it("keeps a Deployment's pods whose machine returns while they are being replaced", async () => {
    await prepare();
    const { surplus, stopped } = await suffer('cut', world.peer(2), 8_000);
    assert(surplus >= 2);
    assert.deepEqual(
      stopped.filter((pod) => !pod.startsWith('batch')),
      [],
    );
  });

  it('waits longer for a machine that flaps, but not for the others', async () => {
    await prepare();
    await suffer('flapping', world.peer(0), 3_000);
    assert.deepEqual((await suffer('cut', world.peer(0), 20_000)).started, []);
    assert.notDeepEqual((await suffer('cut', world.peer(1), 8_000)).started, []);
  });

  it('starts nothing on a machine whose cable is pulled', async () => {
    await prepare({ peers: 2 });
    const { started } = await suffer('pulled cable', world.peer(0), 80_000);
    assert.deepEqual(new Set(started), new Set([world.peer(1).id]));
  });

  it('runs all pods that need no majority on the last peer standing, after a minute', async () => {
    await prepare();
    for (const i of [0, 1]) await world.cluster.losePower(world.peer(i));
    const own = await world.running();
    await world.sim.clock.run(58_000);
    assert.deepEqual(await world.running(), own);
    await world.sim.clock.run(10_000);
    assert.equal((await world.running()).length, POD_COUNT - 2);
  });

  it("replaces a StatefulSet's pod once its machine is declared out of service", async () => {
    await prepare();
    const { sim, cluster } = world;
    await cluster.losePower(world.peer(2));
    await sim.clock.run(45_000);
    assert.equal((await world.running()).length, POD_COUNT - 1);
    const value = { key: 'node.kubernetes.io/out-of-service', effect: 'NoExecute' };
    const patch = [{ op: 'add', path: '/spec/taints/-', value }];
    await sim.until(cluster.clientOf(world.peer(0)).patch(NODES, '', world.peer(2).id, 'json', patch));
    await sim.clock.run(3_000);
    assert.equal((await world.running()).length, POD_COUNT);
  });

  for (let seed = first; seed < first + count; seed++) {
    it(`seed ${seed}: does no more harm than promised in faults from 100 ms to 3 minutes`, async () => {
      const peers = [3, 3, 2, 3, 4, 5][seed % 6] as number;
      await prepare({ seed, peers });
      const { random } = world;
      const harms: Harm[] = [];
      for (let i = 0; i < 6; i++)
        harms.push(await suffer(anyHiccup(random), world.peer(random.int(peers)), faultLengthMs(random)));
      const sum = (of: (harm: Harm) => number) => harms.reduce((total, harm) => total + of(harm), 0);
      say(
        `      ${sum((harm) => harm.stopped.length)} containers stopped, ` +
          `${sum((harm) => harm.surplus)} surplus pods, ${sum((harm) => harm.conflicts)} conflicts`,
      );
    });
  }
});
