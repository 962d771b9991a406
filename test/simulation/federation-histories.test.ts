/**
 * Random faults around an exclusive namespace. It must never run in both clusters, and must settle in one when the faults end.
 * `FEDERATION_HISTORIES=N` and `FIRST=N` choose the seeds; `SEED=N` replays one with the agents' logs.
 */
import assert from 'node:assert/strict';
import { DEPLOYMENTS, SECRETS, SERVICES, STATEFULSETS } from '../../src/api/resource.js';
import { seededRandom, type Random } from '../../src/base/random.js';
import { WITNESS } from '../../src/testing/sim-federation.js';
import { EXCLUSIVE, within, World } from './federation/world.js';

const { SEED, FIRST = '1', FEDERATION_HISTORIES = '4' } = process.env;
const SEEDS = SEED ? [Number(SEED)] : Array.from({ length: Number(FEDERATION_HISTORIES) }, (_, i) => Number(FIRST) + i);
const SHAPES = [
  { a: 3, b: 1 },
  { a: 1, b: 1 },
  { a: 1, b: 3 },
  { a: 2, b: 2 },
];
const ROUNDS = 6;
const DAY_MS = 86_400_000;

async function repair(world: World): Promise<void> {
  world.internet.heal();
  world.startWitness();
  for (const site of world.sites) {
    site.sim.network.heal();
    await world.powerOn(site);
  }
}

function faultsOf(world: World, random: Random): Record<string, () => unknown> {
  const pick = <T>(list: readonly T[]) => list[random.int(list.length)] as T;
  const { internet, a, b } = world;
  const [home, standby] = world.running(b).length > 0 ? [b, a] : [a, b];
  const site = pick([home, home, standby]);
  const other = site === a ? b : a;
  const peer = pick(site.sim.peers);
  const split = () =>
    site.sim.network.partition([[peer.id], site.sim.peers.filter((one) => one !== peer).map(({ id }) => id)]);
  return {
    'a site is cut off': () => internet.isolate(site.name),
    'the clusters are cut apart': () => internet.cut(site.name, other.name, random.int(2) === 0),
    'the witness is out of reach': () => internet.cut(WITNESS, site.name, random.int(2) === 0),
    'the witness dies': () => world.killWitness(),
    'a cluster splits': split,
    'a cluster splits, and only one peer reaches the outside': () => {
      split();
      for (const { id } of site.sim.peers) if (id !== peer.id) internet.isolate(`${site.name}/${id}`);
    },
    'agents hang': () => {
      for (const one of pick([[peer], site.sim.peers])) one.freeze(15_000 + random.int(40_000));
    },
    'an agent is killed': () => peer.crash(),
    'a site loses power': () => world.powerOff(site),
    'clocks jump': () => site.sim.peers.forEach((one) => one.jump(random.int(2 * DAY_MS) - DAY_MS)),
    // With `Here` in the home it is an abort. It may find no peer or no sequencer.
    'a move is requested': () =>
      world.request(site, { to: site === home ? pick(['Peer', 'Peer', 'Here']) : 'Here' }).catch(() => undefined),
  };
}

describe('an exclusive namespace under random faults', function () {
  this.timeout(600_000);

  for (const seed of SEEDS) {
    it(`never runs twice, and settles with all its objects (seed ${seed})`, () =>
      within(new World(seed, SHAPES[seed % SHAPES.length] ?? {}), async (world) => {
        const random = seededRandom(seed);
        const { a, b, clock } = world;
        await world.open(EXCLUSIVE);
        await world.settleAt(a);
        for (let round = 0; round < ROUNDS; round++) {
          for (let left = 1 + random.int(3); left > 0; left--) {
            const faults = Object.entries(faultsOf(world, random));
            const [name, fault] = faults[random.int(faults.length)] ?? [];
            if (SEED) process.stdout.write(`${(clock.monotonicMs() / 1000).toFixed(1)} ${name}\n`);
            await fault?.();
            await clock.run(random.int(4_000));
          }
          // Mostly around the deadlines of the lease.
          await clock.run(12_000 + random.int(30_000));
          await repair(world);
          await clock.run(random.int(20_000));
          world.assertNeverTwice();
        }
        await world.until('it settles', () => world.isSettledAt(a) || world.isSettledAt(b), 240_000);
        world.assertNeverTwice();
        const home = world.isSettledAt(a) ? a : b;
        const names = [SECRETS, SERVICES, STATEFULSETS, DEPLOYMENTS].flatMap((kind) => world.names(home, kind));
        assert.deepEqual(names, ['password', 'web', 'db', 'web']);
        const surviving = new Set([a, b].flatMap(({ volume }) => [...volume.rows, ...volume.kept.flat()]));
        assert.deepEqual(
          world.written.filter((row) => !surviving.has(row)),
          [],
          'each row is in the volume or in a snapshot',
        );
      }));
  }
});
