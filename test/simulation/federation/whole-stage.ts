/** A {@link World} of whole agents as the stage of a random history. */
import assert from 'node:assert/strict';
import { DEPLOYMENTS, SECRETS, SERVICES, STATEFULSETS } from '../../../src/api/resource.js';
import type { Random } from '../../../src/base/random.js';
import type { SimPeer } from '../../simulator/sim-cluster.js';
import type { SimSite } from '../../simulator/sim-federation.js';
import type { Faults, Stage, StageSite } from './stage.js';
import type { World } from './world.js';

const DAY_MS = 86_400_000;

function faultsIn({ internet }: World, { name, sim }: SimSite, random: Random): Faults {
  const peer = sim.peers[random.int(sim.peers.length)] as SimPeer;
  const others = sim.peers.filter((one) => one !== peer).map(({ id }) => id);
  const split = () => sim.network.partition([[peer.id], others]);
  return {
    'a cluster splits': split,
    'a cluster splits, and only one peer reaches the outside': () => {
      split();
      for (const id of others) internet.isolate(`${name}/${id}`);
    },
    'agents hang': () => {
      for (const one of random.int(2) === 0 ? [peer] : sim.peers) one.freeze(15_000 + random.int(40_000));
    },
    'an agent is killed': () => peer.crash(),
    'clocks jump': () => sim.peers.forEach((one) => one.jump(random.int(2 * DAY_MS) - DAY_MS)),
  };
}

const siteOf = (world: World, site: SimSite): StageSite => ({
  name: site.name,
  volume: site.volume,
  protection: () => world.protection(site),
  isRunning: () => world.running(site).length > 0,
  write: async (act) => world.write(site, act),
  powerOff: () => world.powerOff(site),
  powerOn() {
    site.sim.network.heal();
    return world.powerOn(site);
  },
  faults: (random) => faultsIn(world, site, random),
  assertHasAllObjects() {
    const names = [SECRETS, SERVICES, STATEFULSETS, DEPLOYMENTS].flatMap((kind) => world.names(site, kind));
    assert.deepEqual(names, ['password', 'web', 'db', 'web']);
    assert.ok(world.running(site).includes('db-0'));
  },
});

export const wholeStage = (world: World): Stage => ({
  clock: world.clock,
  internet: world.internet,
  sites: [siteOf(world, world.a), siteOf(world, world.b)],
  written: world.written,
  get twiceAtMs() {
    return world.twiceAtMs;
  },
  set twiceAtMs(ms) {
    world.twiceAtMs = ms;
  },
  startThirdSite: () => world.startThirdSite(),
  killWitness: () => world.killWitness(),
});
