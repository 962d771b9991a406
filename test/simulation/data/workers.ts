/** The faults and commands of the histories that have workers. */
import { NODES } from '../../../src/api/resource.js';
import { workerIdOf } from '../../../src/api/workers/nodes.js';
import type { SimPeer } from '../../simulator/sim-cluster.js';
import type { SimWorker } from '../../simulator/sim-worker.js';
import { remove, type Command } from './commands.js';
import { isolate, passDays, type Fault, type OUTAGES } from './faults.js';
import { findAt } from './ledger.js';
import type { World } from './world.js';

/** Longer than a node may go without renewing its Lease before its pods are replaced. */
const EVICTION_MS = 62_000;

type WorkerFault = (world: World, worker: SimWorker, peer: SimPeer) => void | Promise<void>;

/** Prefers a worker that has data. There is none after the last one was promoted. */
export function pickWorker(world: World): SimWorker | undefined {
  const { cluster } = world;
  const holders = cluster.workers.filter(({ id }) => cluster.machineOf(id).volumes.contents.size > 0);
  return world.pick(holders.length > 0 ? holders : cluster.workers);
}

const onWorker =
  (fault: WorkerFault): Fault =>
  (world, peer) => {
    const worker = pickWorker(world);
    return worker ? fault(world, worker, peer) : isolate(world, peer);
  };

const peerOf = ({ ledger }: World, worker: SimWorker) => ledger.members.find(({ id }) => id === worker.server);

/** Replaces the worker's earlier cuts. */
function reachOnly({ cluster }: World, worker: SimWorker, isReached: (peer: SimPeer) => boolean): void {
  const { peers, network } = cluster.sim;
  if (!cluster.workers.includes(worker)) return;
  for (const peer of peers) {
    if (isReached(peer)) network.heal(worker.id, peer.id);
    else network.cut(worker.id, peer.id);
  }
}

const powerOff: WorkerFault = (world, worker) => {
  world.note(`worker-power-off ${worker.id}`);
  return worker.losePower();
};

const kill: WorkerFault = (world, worker) => {
  world.note(`worker-kill ${worker.id}`);
  worker.crash();
};

const cutOff: WorkerFault = (world, worker) => {
  world.note(`worker-cut-off ${worker.id}`);
  reachOnly(world, worker, () => false);
};

/** It starts from its saved mirror. */
const rebootAlone: WorkerFault = async (world, worker, peer) => {
  await cutOff(world, worker, peer);
  await powerOff(world, worker, peer);
  world.ledger.update();
  world.startWorkers();
};

const switchPeer: WorkerFault = (world, worker) => {
  const { server } = worker;
  world.note(`worker-switch ${worker.id} from ${server}`);
  reachOnly(world, worker, ({ id }) => id !== server);
};

/** Its peer loses the others. The worker may still reach them. */
const isolateItsPeer: WorkerFault = (world, worker, other) => {
  const peer = peerOf(world, worker) ?? other;
  world.note(`worker-in-minority ${worker.id} with ${peer.id}`);
  if (world.random.int(2) === 0) reachOnly(world, worker, (one) => one === peer);
  return isolate(world, peer);
};

/** A peer that the worker does not use is cut off, and takes the worker for dead. */
export const isolateBystander: WorkerFault = async (world, worker, other) => {
  const peer = world.pick(world.ledger.members.filter(({ id }) => id !== worker.server)) ?? other;
  await isolate(world, peer);
  reachOnly(world, worker, (one) => one !== peer);
};

/** It moves to a peer that has missed the latest writes, so objects leave its feed or go back in time. */
const moveToMinority: WorkerFault = async (world, worker, other) => {
  await isolateBystander(world, worker, other);
  const { peers, network } = world.cluster.sim;
  const peer = peers.find(({ id }) => !network.reaches(worker.id, id)) ?? other;
  void world.sleep(4_000 + world.random.int(4_000)).then(() => {
    if (network.reaches(worker.id, peer.id)) return;
    world.note(`worker-to-minority ${worker.id} with ${peer.id}`);
    reachOnly(world, worker, (one) => one === peer);
  });
};

const awayForWeeks: WorkerFault = async (world, worker, peer) => {
  await (world.random.int(2) === 0 ? powerOff : cutOff)(world, worker, peer);
  await passDays(world, 21);
};

const fillDisk: WorkerFault = (world, worker) => {
  world.note(`worker-full-disk ${worker.id}`);
  world.cluster.machineOf(worker.id).volumes.isFull = true;
};

/** In a quarter of the cases the fault lasts until the worker's pods are evicted. */
const lasting = (fault: WorkerFault): Fault =>
  onWorker(async (world, worker, peer) => {
    await fault(world, worker, peer);
    world.ledger.update();
    if (world.random.int(4) > 0) return;
    world.note('outlast-eviction');
    await world.sleep(EVICTION_MS);
  });

export const WORKER_FAULTS: typeof OUTAGES = [
  [2, lasting(powerOff)],
  [2, lasting(cutOff)],
  [3, lasting(isolateItsPeer)],
  [3, lasting(isolateBystander)],
  [3, onWorker(moveToMinority)],
  [2, onWorker(switchPeer)],
  [2, onWorker(awayForWeeks)],
  [1, onWorker(kill)],
  [1, onWorker(rebootAlone)],
  [1, onWorker(fillDisk)],
];

/** `kubectl delete node`, which is also what `skein peer remove` does to a worker. The worker joins again in the end. */
export const deleteWorker: Command = async (world, peer) => {
  const id = pickWorker(world)?.id;
  if (id === undefined) return;
  world.ledger.noteAbsence(id, Infinity);
  if (peer.isUp) await remove(world, peer, NODES, findAt(peer, NODES, '', id));
};

/** Workers that are not registered, or whose certificate is of a CA that the peer does not trust. */
export const strangersAt = ({ cluster }: World, peer: SimPeer): SimWorker[] =>
  cluster.workers.filter(
    ({ id, identity }) =>
      !identity ||
      workerIdOf(findAt(peer, NODES, '', id)) !== identity.id ||
      !cluster.keysOf(peer.id).trusted.includes(identity.issuer),
  );

/** Joins the workers that are not members. A join is refused during a key rotation. */
export async function joinWorkers(world: World, peer: SimPeer): Promise<void> {
  for (const worker of strangersAt(world, peer)) {
    world.note(`worker-join ${worker.id} at ${peer.id}`);
    await world.ask(peer, () => worker.join(peer.id, world.cluster.agentOf(peer).workerApi));
  }
  world.startWorkers();
}

/** Lets the scheduler prefer the workers. */
export async function taintPeers(world: World, peer: SimPeer): Promise<void> {
  const spec = { taints: [{ key: 'peer', effect: 'PreferNoSchedule' }] };
  for (const { id } of world.ledger.members)
    await world.ask(peer, (client) => client.patch(NODES, '', id, 'merge', { spec }));
}
