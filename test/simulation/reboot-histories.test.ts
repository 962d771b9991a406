/**
 * Rounds of reboots under crashes, power losses, freezes, partitions, wrong clocks, late calls and cancellations.
 * `SEED=n` replays one history with its logs, `SKEIN_HISTORY_SCALE` sets how many run, `FIRST=n` where they begin.
 */
import assert from 'node:assert/strict';
import { NODES } from '../../src/api/resource.js';
import { seededRandom, type Random } from '../../src/base/random.js';
import type { WholeClusterOptions } from '../simulator/sim-agent.js';
import type { SimPeer } from '../simulator/sim-cluster.js';
import { historyCount } from '../support/history-count.js';
import { RebootWorld } from './reboot-world.js';

const say = (line: string) => process.stdout.write(`${line}\n`);
const only = process.env['SEED'];
const count = only === undefined ? historyCount(2) : 1;
const first = Number(only ?? process.env['FIRST'] ?? 1);
const print: WholeClusterOptions['onLog'] = (ms, peer, level, message, fields) =>
  say(`${ms.toFixed(1).padStart(9)} ${peer} ${level} ${message} ${fields ? JSON.stringify(fields) : ''}`);

async function startAll({ sim, away }: RebootWorld): Promise<void> {
  for (const peer of sim.peers) if (!peer.isUp && !away.has(peer.id)) await peer.start();
}

async function disturb(world: RebootWorld, random: Random, note: (what: string) => void): Promise<void> {
  const { cluster, sim } = world;
  const { clock, network, peers } = sim;
  const ignore = () => undefined;
  for (let steps = 8 + random.int(8); steps > 0; steps--) {
    // Administrators ask on every side of a partition.
    for (const peer of cluster.serving) if (random.int(3) === 0) world.request({}, peer).catch(ignore);
    await clock.sleep(500 + random.int(random.int(2) === 0 ? 4_000 : 25_000));
    const any = peers[random.int(peers.length)] as SimPeer;
    const coordinator = peers.find(({ id }) => id === sim.leader?.replica.view?.roles['controllers']?.holder);
    const peer = random.int(2) === 0 ? (coordinator ?? any) : any;
    const others = peers.filter((one) => one !== peer);
    const faults: Record<string, () => unknown> = {
      kill: () => peer.crash({ silent: random.int(2) === 0 }),
      'power loss': () => cluster.losePower(peer),
      freeze: () => peer.freeze(1_000 + random.int(40_000)),
      isolate: () => network.partition([[peer.id], others.map(({ id }) => id)]),
      split: () =>
        network.partition([[peer, ...others.slice(0, 1)], others.slice(1)].map((side) => side.map(({ id }) => id))),
      heal: () => network.heal(),
      mend: () => (network.heal(), startAll(world)),
      cancel: () => void (peer.isUp && world.cancel(peer).catch(ignore)),
      update: () => world.needing.add(peer.id),
      'clock jump': () => peer.jump(random.int(120_000) - 60_000),
    };
    const [name, inject] = Object.entries(faults)[random.int(Object.keys(faults).length)] as [string, () => unknown];
    note(`${name} ${peer.id}`);
    await inject();
    if (random.int(2) === 0) await startAll(world);
    if (random.int(3) === 0) network.heal();
  }
  network.heal();
  await startAll(world);
}

async function runHistory(seed: number): Promise<RebootWorld> {
  const random = seededRandom(seed * 613 + 5);
  const onLog = only === undefined ? undefined : print;
  const world = new RebootWorld({ seed, peers: random.int(4) === 0 ? 5 : 3, ...(onLog && { onLog }) });
  const { sim, problems } = world;
  await world.open();
  await world.deploy('web', 1 + random.int(2));
  const cordoned = random.int(2) === 0 ? [(sim.peers[0] as SimPeer).id] : [];
  for (const name of cordoned)
    await sim.until(world.client.patch(NODES, '', name, 'merge', { spec: { unschedulable: true } }));
  world.callDelayMs = () => (random.int(20) === 0 ? random.int(45_000) : 1);
  const note = (what: string) => onLog?.(sim.clock.monotonicMs(), '*', 'fault', what);
  await sim.until(disturb(world, random, note), 900_000, 'the faults');
  world.callDelayMs = () => 1;
  world.needing.clear();
  await sim.clock.run(50_000);
  await world.untilEnded(1_200_000);
  await sim.clock.run(5_000);
  problems.push(...world.leftovers(), ...(world.round()?.failures ?? []).map(({ message }) => message));
  if (world.cordoned().join() !== cordoned.join())
    problems.push(`cordoned: [${world.cordoned().join()}], not [${cordoned.join()}]`);
  for (const peer of sim.peers) peer.crash();
  return world;
}

describe('rounds of reboots under faults', function () {
  this.timeout(3_600_000);

  it(`never reboot two machines at once or one twice, and leave no cordon, in ${count} histories`, async () => {
    const failures: string[] = [];
    let reboots = 0;
    for (let seed = first; seed < first + count; seed++) {
      try {
        const { problems, rebooted } = await runHistory(seed);
        reboots += rebooted.length;
        if (problems.length > 0) failures.push(`SEED=${seed}: ${problems.join('; ')}`);
      } catch (error) {
        failures.push(`SEED=${seed}: ${String(error)}`);
      }
    }
    say(`      ${reboots} reboots`);
    assert.deepEqual(failures, []);
    assert.ok(only !== undefined || reboots > 0, 'no history rebooted a machine');
  });
});
