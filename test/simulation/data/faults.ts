/** The faults of the data histories. Each lasts until the next repair, so they overlap. */
import type { SimPeer } from '../../simulator/sim-cluster.js';
import { RECORD_BYTES } from '../../simulator/sim-trash-disk.js';
import type { World } from './world.js';

export const DAY_MS = 86_400_000;

/** Longer than it takes to evict the pods of a peer that is out of reach. */
const EVICTION_MS = 12_000;

export type Fault = (world: World, peer: SimPeer) => void | Promise<void>;

const ids = (peers: readonly SimPeer[]) => peers.map(({ id }) => id);

/** Long enough for the peers to forget deletions; the longer ones outlast the trash. */
export async function passDays(world: World, days = world.pick([2, 6, 10, 21]) ?? 0): Promise<void> {
  world.note(`pass-days ${days}`);
  await world.inspect();
  world.cluster.skip(days * DAY_MS);
  await world.sleep(2_000);
}

export const isolate: Fault = (world, peer) => {
  const { peers, network } = world.cluster.sim;
  world.note(`isolate ${peer.id}`);
  for (const other of peers) if (other !== peer) network.cut(peer.id, other.id);
};

/** Replaces earlier cuts, so peers change sides without a repair in between. */
const split: Fault = (world) => {
  const { peers, network } = world.cluster.sim;
  const sides: SimPeer[][] = world.random.int(4) === 0 ? [[], [], []] : [[], []];
  for (const peer of peers) world.pick(sides)?.push(peer);
  world.note(`split ${sides.map((side) => ids(side).join('')).join(' | ')}`);
  network.partition(sides.map(ids));
};

/** No side has a majority, and each has time to evict the pods of the others. Whichever wins the merge, all pods must stay. */
export const stalemate: Fault = async (world) => {
  const { peers, network } = world.cluster.sim;
  const count = peers.length % 2 === 0 ? 2 : 3;
  const sides = Array.from({ length: count }, (_, side) => peers.filter((_peer, i) => i % count === side));
  world.note(`stalemate ${sides.map((side) => ids(side).join('')).join(' | ')}`);
  network.partition(sides.map(ids));
  world.ledger.update();
  await world.sleep(EVICTION_MS);
};

const powerOff: Fault = (world, peer) => {
  world.note(`power-off ${peer.id}`);
  return world.cluster.losePower(peer);
};

const kill: Fault = (world, peer) => {
  world.note(`kill ${peer.id}`);
  peer.crash();
};

const freeze: Fault = (world, peer) => {
  const ms = 500 + world.random.int(12_000);
  world.note(`freeze ${peer.id} ${ms}`);
  world.ledger.noteAbsence(peer.id, ms);
  peer.freeze(ms);
};

/** The pool, and in half of the cases the store on the same disk. */
const fillDisk: Fault = (world, peer) => {
  const withStore = world.random.int(2) === 0;
  world.note(`full-disk ${peer.id}${withStore ? ' with the store' : ''}`);
  world.cluster.machineOf(peer.id).volumes.isFull = true;
  if (withStore) peer.disk.fill();
};

/**
 * Wherever the trash has entries, another namespace fills and deletes claims until they exceed the pool. Then something else
 * leaves the pool nearly full. Neither excuses the loss of the small entries that were there.
 */
export async function crowdTrash(world: World): Promise<void> {
  for (const [id, { volumes: pool, trash: disk }] of world.cluster.machines) {
    const trash = world.cluster.trashOf(id)?.trash;
    if (!trash || disk.contents.size === 0) continue;
    world.note(`crowd-trash ${id}`);
    for (const name of ['a', 'b', 'c', 'd', 'e']) {
      const records = Object.assign([], { length: pool.capacityBytes / 4 / RECORD_BYTES });
      world.invariants.ignored.add(records);
      pool.volumes.set(name, 0);
      pool.contents.set(name, records);
      await trash.put(name, { cause: 'deleted', reason: 'ClaimDeleted', claim: { namespace: 'busy', name } });
      await trash.maintain();
    }
    pool.volumes.set('ballast', pool.freeBytes - pool.capacityBytes / 20);
    await trash.maintain();
    pool.volumes.delete('ballast');
  }
}

/** The wall clock stays wrong until the end, as it does without a time daemon. */
const wrongClock: Fault = (world, peer) => {
  const minutes = world.pick([-3_000, -10, 10, 3_000]) ?? 0;
  world.note(`wrong-clock ${peer.id} ${minutes} min`);
  peer.jump(minutes * 60_000);
};

/** Machines come back while the network stays as it is. */
const startAll: Fault = async (world) => {
  for (const peer of world.ledger.voters.filter(({ isUp }) => !isUp)) {
    world.note(`start ${peer.id}`);
    peer.disk.free();
    await world.startPeer(peer);
  }
  world.startWorkers();
};

export async function repair(world: World): Promise<void> {
  const { cluster, ledger } = world;
  world.note('repair');
  await world.inspect();
  cluster.sim.network.heal();
  for (const peer of cluster.sim.peers) peer.disk.free();
  for (const { volumes } of cluster.machines.values()) volumes.isFull = false;
  world.startWorkers();
  // A demotion may take a peer off the list meanwhile.
  const peers = [...cluster.sim.peers];
  const isWanted = (peer: SimPeer) => !peer.removed || world.roles?.isPrepared(peer) === true;
  for (const peer of peers) if (!peer.isUp && isWanted(peer)) await world.startPeer(peer);
  ledger.update();
}

/**
 * A machine boots with the store that it had earlier, beside its current volumes. A peer that forgets its votes can break any
 * majority protocol, so the others are complete before and until it has caught up.
 */
const oldStore: Fault = async (world, peer) => {
  const { cluster, ledger, oldDisks } = world;
  const isSettled = () => cluster.sim.isSettled(ledger.voters);
  const old = oldDisks.get(peer);
  if (!old || ledger.members.length < 3 || world.roles?.isBusy) return;
  await repair(world);
  if (!(await world.waitFor(isSettled, 20_000))) return;
  world.note(`old-store ${peer.id}`);
  await cluster.losePower(peer);
  peer.disk.restore(old);
  await world.sleep(3_000);
  await peer.start();
  await world.waitFor(isSettled, 20_000);
};

/** A history starts with one of these. */
export const OUTAGES: readonly (readonly [weight: number, Fault])[] = [
  [5, isolate],
  [3, split],
  [3, stalemate],
  [3, powerOff],
  [1, kill],
];

export const OTHER_FAULTS: typeof OUTAGES = [
  [1, freeze],
  [1, wrongClock],
  [2, fillDisk],
  [2, startAll],
  [2, oldStore],
  [1, (world) => passDays(world)],
];
