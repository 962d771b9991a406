/**
 * One seeded data history: applications with volumes, then rounds of a fault and some commands, then a repair and more than the
 * trash time. Each history uses a random subset of the applications, faults and commands, because a short history finds what it
 * does often (Groce et al., "Swarm testing", 2012).
 */
import { CONFIGMAPS, NODES } from '../../../src/api/resource.js';
import { isReadyWorker } from '../../../src/api/workers/nodes.js';
import { seededRandom } from '../../../src/base/random.js';
import type { WholeClusterOptions } from '../../simulator/sim-agent.js';
import type { SimPeer } from '../../simulator/sim-cluster.js';
import { setAsideAt } from '../checks.js';
import {
  apply,
  applyEverywhere,
  COMMANDS,
  createClaim,
  removePeer,
  reuseNamespace,
  type Command,
  type Project,
} from './commands.js';
import { crowdTrash, OTHER_FAULTS, OUTAGES, passDays, repair } from './faults.js';
import { findAt } from './ledger.js';
import { LOCK_STYLES, LockCandidates } from './locks.js';
import { APPS } from './manifests.js';
import { Rotations } from './rotation.js';
import { deleteWorker, joinWorkers, strangersAt, taintPeers, WORKER_FAULTS } from './workers.js';
import { World, type Extras } from './world.js';

const PEERS = [2, 2, 3, 3, 3, 3, 4, 5];
/** How long after the last repair the peers must agree and the claims must be bound. */
const SETTLE_MS = 60_000;
/** How long the controllers get to act on the merged state before it is judged. */
const AFTERMATH_MS = 8_000;

export interface DataHistory {
  readonly problems: readonly string[];
  readonly steps: readonly string[];
  /** What became of the data, and how often the lock moved. */
  readonly outcomes: Readonly<Record<string, number>>;
  readonly events: number;
}

type Weighted<T> = readonly (readonly [weight: number, T])[];

/** Drops about half of the choices, and returns a function that draws from the rest. */
function swarm<T>({ random }: World, all: Weighted<T>): () => T {
  const kept = all.filter(() => random.int(2) === 0);
  const lots = (kept.length > 0 ? kept : all).flatMap(([weight, one]) => Array.from({ length: weight }, () => one));
  return () => lots[random.int(lots.length)] as T;
}

/** A history with one or two workers. Those with an even seed also rotate the cluster's keys. */
export const runWorkerHistory = (
  seed: number,
  onLog?: WholeClusterOptions['onLog'],
  extras: Extras = {},
): Promise<DataHistory> =>
  runDataHistory(seed, onLog, { ...extras, workers: seed % 3 === 0 ? 2 : 1, rotation: seed % 2 === 0 });

/** A history with one or two workers, in which machines are promoted and demoted. */
export const runRoleHistory = (seed: number, onLog?: WholeClusterOptions['onLog']): Promise<DataHistory> =>
  runDataHistory(seed, onLog, { workers: seed % 3 === 0 ? 2 : 1, roleChanges: true });

/** A history in which every fault lasts for days, and tombstones cannot be kept for the peers that are away. */
export const runTombstoneHistory = (seed: number, onLog?: WholeClusterOptions['onLog']): Promise<DataHistory> =>
  runDataHistory(seed, onLog, { lacksMemory: true, longFaults: true });

/** Each side deletes an object, and collects that tombstone days later. */
async function collectTombstones(world: World): Promise<void> {
  for (const peer of world.ledger.members.filter(({ isUp }) => isUp)) {
    await world.ask(peer, async (client) => {
      const { metadata } = await client.create(CONFIGMAPS, {
        metadata: { namespace: 'default', generateName: 'brief-' },
      });
      await client.delete(CONFIGMAPS, 'default', metadata.name);
    });
  }
  await passDays(world, 2);
}

export async function runDataHistory(
  seed: number,
  onLog?: WholeClusterOptions['onLog'],
  extras: Extras = {},
): Promise<DataHistory> {
  const shapes = seededRandom(seed);
  const peers = PEERS[shapes.int(PEERS.length)] ?? 3;
  // In a quarter of the clusters of three, the third is a witness. It can neither serve workers nor rotate keys here.
  const witnesses = peers === 3 && !extras.workers && shapes.int(4) === 0 ? 1 : 0;
  // Every fourth history has the default hold.
  const settings = seed % 4 === 0 ? {} : { minorityHoldSeconds: 0 };
  const world = await World.boot(seed, peers, onLog, { ...extras, witnesses, settings });
  const rotations = extras.rotation ? new Rotations(world) : undefined;
  const isWorker = (machine: string) => world.cluster.workers.some(({ id }) => id === machine);
  const { cluster, invariants } = world;
  const style = world.random.int(3) === 0 ? world.pick(LOCK_STYLES) : undefined;
  const lock = style && new LockCandidates(cluster, style, (text) => world.problem(text));
  let setAside = 0;
  try {
    await cluster.sim.until(
      disturb(world, rotations, extras).then(() => settle(world, rotations)),
      1_200_000,
      'the history',
    );
    const replica = world.ledger.members[0]?.life?.replica;
    setAside = replica ? setAsideAt(replica).length : 0;
  } finally {
    world.end();
  }
  return {
    problems: [...world.problems].map(([text, ms]) => `${text} (at ${ms.toFixed(0)} ms)`),
    steps: world.steps,
    outcomes: {
      kept: invariants.count('volume'),
      trashed: invariants.count('trash'),
      erased: invariants.count('erased'),
      retained: invariants.retained.size,
      'set-aside': setAside,
      takeovers: lock?.takeovers ?? 0,
      'kept-on-workers': invariants.count('volume', isWorker),
      'erased-on-workers': invariants.count('erased', isWorker),
      'rotations-done': rotations?.finished.size ?? 0,
      'peers-rejoined': rotations?.rejoined ?? 0,
      'kept-with-witness': witnesses * invariants.count('volume'),
      'rotation-waits': rotations?.waits ?? 0,
      ...world.roles?.outcomes,
    },
    events: cluster.sim.clock.eventCount,
  };
}

/** The workers that are not members, or whose Node is not ready. */
const missingWorkers = (world: World, peer: SimPeer) =>
  world.cluster.workers.filter(
    (worker) =>
      strangersAt(world, peer).includes(worker) || !worker.server || !isReadyWorker(findAt(peer, NODES, '', worker.id)),
  );

export async function addWorkers(world: World): Promise<void> {
  const peer = world.ledger.members[0] as SimPeer;
  await joinWorkers(world, peer);
  // With role changes, the peers need data as much as the workers.
  if (!world.roles || world.random.int(2) === 0) await taintPeers(world, peer);
  if (!(await world.waitFor(() => missingWorkers(world, peer).length === 0, SETTLE_MS)))
    throw new Error('the workers did not become ready');
}

async function disturb(world: World, rotations: Rotations | undefined, extras: Extras): Promise<void> {
  const { random, ledger, roles } = world;
  const hasWorkers = world.cluster.workers.length > 0;
  const outages = hasWorkers ? [...OUTAGES, ...WORKER_FAULTS] : OUTAGES;
  const commands: Weighted<Command> = [
    ...COMMANDS.map(([weight, one]) => [weight, roles && one === removePeer ? roles.alone(one) : one] as const),
    ...(roles ? [[6, roles.change] as const] : []),
    ...(hasWorkers ? [[3, deleteWorker] as const] : []),
    ...(rotations ? [[4, rotations.rotate] as const, [4, rotations.leaveOut] as const] : []),
  ];
  const [nextFault, nextCommand] = [swarm(world, [...outages, ...OTHER_FAULTS]), swarm(world, commands)];
  const projectIn = (namespace: string): Project => {
    const apps = APPS.filter((app) => random.int(3) < (app === 'plain' ? 2 : 1));
    return { namespace, apps: apps.length > 0 ? apps : ['plain'] };
  };
  // The first runs before any fault, and the second is created during them.
  const [running, planned] = [projectIn('shop'), projectIn('blog')];
  const type = async (command: Command, project: Project) => {
    const peer = world.pick(ledger.members.filter(({ isUp }) => isUp));
    if (peer) await command(world, peer, project);
  };
  const work = async (project: Project, first?: Command) => {
    if (first) await type(first, project);
    for (let left = random.int(first ? 2 : 3); left > 0; left--) {
      await world.sleep(random.int(2_000));
      await type(nextCommand(), project);
    }
  };
  // Strikes while the commands and their consequences are under way.
  const interrupt = async () => {
    if (random.int(3) > 0) return;
    await world.sleep(random.int(2) === 0 ? random.int(100) : random.int(3_000));
    await swarm(world, OUTAGES)()(world, world.pick(ledger.voters) as SimPeer);
    ledger.update();
  };
  if (hasWorkers) await addWorkers(world);
  await type(apply, running);
  if (random.int(4) === 0) await type(createClaim, planned);
  // A peer that leaves is assumed to lack the last five seconds of writes, so shorter and longer waits differ.
  await world.sleep(random.int(4) === 0 ? random.int(3_000) : 8_000);
  for (const peer of ledger.members) world.oldDisks.set(peer, peer.disk.contents);
  if (rotations) {
    // An undisturbed rotation takes about three seconds, so the first fault strikes in any of its phases.
    await type(random.int(3) === 0 ? rotations.leaveOut : rotations.rotate, running);
    await world.sleep(random.int(3_000));
  }
  if (roles) {
    // An undisturbed change takes about four seconds, so the first fault strikes in any of its steps, or after it.
    await type(roles.change, running);
    await world.sleep(random.int(random.int(2) === 0 ? 4_000 : 10_000));
  }
  const rounds = world.pick([1, 1, 2, 2, 3]) ?? 1;
  for (let round = 1; round <= rounds; round++) {
    const fault = round === 1 ? swarm(world, outages)() : nextFault();
    await fault(world, world.pick(ledger.voters) as SimPeer);
    ledger.update();
    await world.sleep(random.int(4) === 0 ? random.int(1_000) : 3_000);
    const [change, creation] =
      round === 1
        ? [world.pick([reuseNamespace, undefined, undefined]), world.pick([apply, applyEverywhere, undefined])]
        : [];
    // The longer waits outlast the eviction of pods.
    const lasting = world.sleep(random.int(3) === 0 ? 12_000 + random.int(8_000) : random.int(5_000));
    await Promise.all([work(running, change), work(planned, creation), lasting, interrupt()]);
    await world.sleep(random.int(2_000));
    if (extras.longFaults) await collectTombstones(world);
    if (round < rounds && random.int(3) === 0) await repair(world);
    if (roles && round < rounds) await type(roles.change, running);
  }
  await roles?.finish();
}

/** Repairs everything, lets the trash time pass, and checks the final state. */
export async function settle(world: World, rotations?: Rotations): Promise<void> {
  const { cluster, ledger, invariants } = world;
  const peer = ledger.members[0] as SimPeer;
  const unsettled = () =>
    cluster.sim.isSettled(ledger.voters)
      ? [
          ...invariants.unsettled(peer),
          ...(rotations?.unsettled() ?? []),
          ...missingWorkers(world, peer).map(({ id }) => `worker: ${id} does not return`),
        ]
      : ['the peers do not converge'];
  await repair(world);
  await rotations?.rejoin();
  await world.waitFor(() => cluster.sim.isSettled(ledger.voters), SETTLE_MS);
  // A wrong clock can put the end of the grace period days away.
  if (rotations && !(await world.waitFor(() => rotations.unsettled().length === 0, 20_000))) {
    await passDays(world, 6);
    await world.waitFor(() => rotations.unsettled().length === 0, SETTLE_MS);
  }
  if (cluster.workers.length > 0) await joinWorkers(world, peer);
  await world.sleep(AFTERMATH_MS);
  await crowdTrash(world);
  await passDays(world, 8);
  // The trash is looked at every five seconds.
  if (invariants.count('trash') > 0) await world.sleep(3_500);
  await world.waitFor(() => unsettled().length === 0, SETTLE_MS);
  await world.inspect();
  for (const text of [...unsettled(), ...(await invariants.unlisted(peer))]) world.problem(text);
}
