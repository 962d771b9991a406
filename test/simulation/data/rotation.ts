/**
 * `skein rotate` in the data histories, and its invariant `rotation`: every peer trusts the CA that each other peer signs with, no
 * worker loses access unless an administrator left it out, and a rotation says what it waits for and finishes after the repair.
 */
import { NODES } from '../../../src/api/resource.js';
import type { RotationOrder } from '../../../src/api/skein/key-rotation.js';
import { workerIdOf } from '../../../src/api/workers/nodes.js';
import { isRunning, readRotation } from '../../../src/features/rotation/record.js';
import type { Life, SimPeer } from '../../simulator/sim-cluster.js';
import type { Command } from './commands.js';
import { passDays } from './faults.js';
import { findAt } from './ledger.js';
import type { World } from './world.js';

const LOOK_MS = 250;
const ASK_MS = 2_000;
/** How long a phase may last without a stated reason. A sequencer may be frozen for 12.5 s. */
const UNEXPLAINED_MS = 15_000;

export class Rotations {
  /** Ids of the rotations that reached `done`. */
  readonly finished = new Set<string>();
  /** How often a peer named a machine or a majority that a rotation waited for. */
  waits = 0;
  /** How many peers joined again after they had missed a rotation. */
  rejoined = 0;
  private readonly leftOut = new Set<string>();
  private readonly unexplained = new Map<Life, { readonly phase: string; readonly sinceMs: number }>();

  constructor(private readonly world: World) {
    const { sim } = world.cluster;
    sim.every(LOOK_MS, () => this.checkKeys());
    sim.every(ASK_MS, () => {
      for (const peer of world.ledger.members) void this.checkStatus(peer);
    });
  }

  /** `skein rotate`. During a rotation it is run with `--without` for the workers that are down. */
  readonly rotate: Command = (world, peer) => {
    const graceSeconds = world.pick([0, 0, 2, 6]) ?? 0;
    world.note(`rotate with a grace of ${graceSeconds} s at ${peer.id}`);
    return world.ask(peer, async () => {
      const coordinator = await this.coordinatorOf(peer);
      const { phase = 'done', peers } = await coordinator.status();
      const without = phase === 'done' ? [] : world.cluster.workers.flatMap(({ id, isUp }) => (isUp ? [] : [id]));
      for (const id of without) this.leftOut.add(id);
      const order: RotationOrder = phase === 'done' ? { peers: peers.map(({ id }) => id) } : { without };
      await coordinator.order(Buffer.from(JSON.stringify({ ...order, graceSeconds })));
    });
  };

  /** `skein rotate --without` for a peer that is switched off. It may come back with its old keys at any time. */
  readonly leaveOut: Command = async (world, peer, project) => {
    const { ledger, cluster } = world;
    const absent = world.pick(ledger.members.filter((other) => other !== peer));
    const canSpareOne = ledger.members.length >= 3 && ledger.removed.size + ledger.leftOut.size === 0;
    if (!absent || !canSpareOne) return this.rotate(world, peer, project);
    world.note(`rotate-without ${absent.id} at ${peer.id}`);
    await cluster.losePower(absent);
    ledger.leftOut.add(absent);
    ledger.noteAbsence(absent.id, Infinity);
    await world.sleep(3_000);
    await world.ask(peer, async () => {
      const coordinator = await this.coordinatorOf(peer);
      const { phase = 'done', peers } = await coordinator.status();
      const others = phase === 'done' ? { peers: peers.flatMap(({ id }) => (id === absent.id ? [] : [id])) } : {};
      await coordinator.order(Buffer.from(JSON.stringify({ ...others, without: [absent.id], graceSeconds: 0 })));
    });
  };

  /** After the repair: `skein install --join` on the peer that missed a rotation, once that has finished. */
  async rejoin(): Promise<void> {
    const { world } = this;
    const { ledger, cluster } = world;
    const [absent] = ledger.leftOut;
    const others = ledger.members.filter((peer) => peer !== absent);
    const [first] = others;
    if (!absent || !first) return;
    const isMissed = () => readRotation(first.replica)?.missed.some(({ id }) => id === absent.id) === true;
    await world.waitFor(() => isMissed() || cluster.sim.isSettled(ledger.members), 20_000);
    if (!isMissed()) return;
    world.note(`rejoin ${absent.id}`);
    absent.crash();
    const isDone = () => cluster.sim.isSettled(others) && !isRunning(readRotation(first.replica));
    // A wrong clock can put the end of the grace period days away.
    if (!(await world.waitFor(isDone, 20_000))) await passDays(world, 6);
    if (!(await world.waitFor(isDone, 60_000))) world.problem(`rotation: it does not finish without ${absent.id}`);
    const rotation = { id: '', stage: 'retired', peers: [] };
    Object.assign(cluster.keysOf(absent.id), { active: cluster.keysOf(first.id).active, other: undefined, rotation });
    await absent.start();
    this.rejoined++;
  }

  /** What must hold once all faults are repaired. */
  unsettled(): string[] {
    const { ledger, cluster } = this.world;
    return ledger.members.flatMap((peer) => {
      const rotation = peer.life && readRotation(peer.replica);
      if (isRunning(rotation)) return [`rotation: it stays in the phase ${rotation.phase} on ${peer.id}`];
      const { trusted, rotation: own } = cluster.keysOf(peer.id);
      if (!rotation) return [];
      if (trusted.join() !== rotation.to || own?.stage !== 'finished')
        return [`rotation: it is done, but ${peer.id} is ${own?.stage} and trusts ${trusted.join(' and ')}`];
      this.finished.add(rotation.id);
      return [];
    });
  }

  private coordinatorOf(peer: SimPeer) {
    const { rotation } = this.world.cluster.agentOf(peer);
    if (!rotation) throw new Error('this cluster cannot rotate keys');
    return rotation.coordinator();
  }

  private checkKeys(): void {
    const { world } = this;
    const { ledger, cluster } = world;
    const included = ledger.members.filter((peer) => !ledger.leftOut.has(peer));
    for (const peer of included) {
      const { trusted } = cluster.keysOf(peer.id);
      for (const { id } of included)
        if (!trusted.includes(cluster.keysOf(id).active))
          world.problem(`rotation: ${id} signs with a CA that ${peer.id} does not trust`);
      for (const { id, identity } of cluster.workers) {
        const isMember = identity && peer.isUp && workerIdOf(findAt(peer, NODES, '', id)) === identity.id;
        if (isMember && !trusted.includes(identity.issuer) && !this.leftOut.has(id) && !ledger.isRemoved(id))
          world.problem(`rotation: ${peer.id} refuses the certificate of ${id}, which nobody left out`);
      }
    }
  }

  private async checkStatus(peer: SimPeer): Promise<void> {
    const { life } = peer;
    if (!life || !isRunning(readRotation(life.replica))) return;
    const { phase = 'done', started, waitingFor } = await (await this.coordinatorOf(peer)).status();
    if (waitingFor.some((text) => /^(?:a majority|node |peer \S+ which is down)/.test(text))) this.waits++;
    const nowMs = this.world.cluster.sim.clock.monotonicMs();
    const before = this.unexplained.get(life);
    if (waitingFor.length > 0 || phase === 'done') this.unexplained.delete(life);
    else if (before?.phase !== `${started} ${phase}`)
      this.unexplained.set(life, { phase: `${started} ${phase}`, sinceMs: nowMs });
    else if (nowMs - before.sinceMs > UNEXPLAINED_MS)
      this.world.problem(`rotation: it stays in the phase ${phase}, and ${peer.id} does not say why`);
  }
}
