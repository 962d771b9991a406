/**
 * `skein peer promote` and `demote` in the data histories, and their invariant `role`: after the repair, the machine is a registered
 * peer or a worker, unless its token has expired. One machine changes at a time, while faults and other commands go on.
 *
 * The peers' answers are real. The steps of `cli/role-change.ts` and `takeRole` are repeated here, because those use HTTPS and files.
 */
import { isWorkerIn } from '../../../src/admin/join-endpoints.js';
import { ApiError } from '../../../src/api/errors.js';
import { majorityState } from '../../../src/cluster/majority-state.js';
import { parseObject, refusalIn } from '../../../src/security/ca/join-protocol.js';
import type { JoinAnswer } from '../../../src/security/ca/join-server.js';
import type { JoinErrorCode, JoinToken } from '../../../src/security/ca/token.js';
import { revokedPeerKey } from '../../../src/store/replication/revoked-peer.js';
import type { SimPeer } from '../../simulator/sim-cluster.js';
import type { RoleApi } from '../../simulator/sim-role-api.js';
import type { SimWorker } from '../../simulator/sim-worker.js';
import { beginDemotion, DEMOTION_MS } from '../../../src/features/workers/feature.js';
import { retriesDemotion } from '../../../src/features/workers/role.js';
import type { Command } from './commands.js';
import { repair } from './faults.js';
import { pickWorker } from './workers.js';
import type { World } from './world.js';

/** `RestartSec` of the service. */
const RESTART_MS = 2_000;
const ANSWER_MS = 10_000;
const FINISH_MS = 60_000;

type Machine = SimPeer | SimWorker;

export class RoleChanges {
  /** A test replaces this to show that the invariant can fail. */
  retries = retriesDemotion;
  /** `role-kept` counts joins that failed, and `stranded` the removed peers whose token expired before they could join. */
  readonly outcomes = {
    promoted: 0,
    demoted: 0,
    'promoted-with-data': 0,
    'demoted-with-data': 0,
    'role-kept': 0,
    stranded: 0,
  };
  /** The command that is under way, or whose outcome most peers do not know yet. */
  private current: string | undefined;
  /** The machine that has saved a token for its next start. */
  private prepared: Machine | undefined;
  /** Set while a demotion waits for a removal that has failed. The command has told its user to repeat that. */
  private repeatRemoval: (() => Promise<unknown>) | undefined;

  constructor(private readonly world: World) {}

  get isBusy(): boolean {
    return this.current !== undefined;
  }

  /** Promotes a worker or demotes a peer, preferably one with data. It does not wait for the outcome. */
  readonly change: Command = (world, peer) => {
    const worker = world.random.int(2) === 0 ? pickWorker(world) : undefined;
    const { members } = world.ledger;
    const holders = members.filter((one) => this.hasData(one));
    if (worker) this.promote(worker, peer);
    else this.demote(world.pick(holders.length > 0 ? holders : members) as SimPeer, peer);
    return Promise.resolve();
  };

  promote(worker: SimWorker, at: SimPeer): void {
    this.begin(`promote ${worker.id} at ${at.id}`, () => this.runPromotion(worker, at));
  }

  demote(peer: SimPeer, at: SimPeer): void {
    this.begin(`demote ${peer.id} at ${at.id}`, () => this.runDemotion(peer, at));
  }

  /** For another command that changes who is a peer: it is left out during a role change, and the other way round. */
  alone(command: Command): Command {
    return async (...args) => {
      if (this.isBusy) return;
      this.current = 'another command';
      await command(...args);
      this.current = undefined;
    };
  }

  /** Whether the machine has saved a token. It is switched on again even if it has learned of its removal. */
  isPrepared(machine: Machine): boolean {
    return machine === this.prepared;
  }

  /** Switches the machine on, and returns true, if it has a saved token. Its start is then part of the role change. */
  takesStart(machine: Machine): boolean {
    const { cluster } = this.world;
    if (machine === this.prepared) cluster.machineOf(machine.id).powered = true;
    return machine === this.prepared || ![...cluster.sim.peers, ...cluster.workers].includes(machine);
  }

  /** Repairs everything, and checks that the last change ends. */
  async finish(): Promise<void> {
    const { world } = this;
    await repair(world);
    if (await world.waitFor(() => !this.isBusy, DEMOTION_MS + ANSWER_MS)) return;
    await this.repeatRemoval?.();
    // A peer that was cut off at its restart runs on in its old role. The command says to start its agent.
    if (this.prepared?.isUp) world.note(`restart-by-hand ${this.prepared.id}`);
    this.prepared?.crash();
    if (!(await world.waitFor(() => !this.isBusy, FINISH_MS))) world.problem(`role: ${this.current} does not end`);
  }

  private begin(command: string, run: () => Promise<void>): void {
    const { world } = this;
    if (this.isBusy) return;
    world.note(command);
    this.current = command;
    void run()
      .catch((error: unknown) => world.problem(`role: ${command}: ${String(error)}`))
      .finally(() => (this.current = this.prepared = world.ledger.changing = world.ledger.restarting = undefined));
  }

  private async runPromotion(worker: SimWorker, at: SimPeer): Promise<void> {
    const { world } = this;
    const { cluster, ledger } = world;
    const { network } = cluster.sim;
    if (!at.isUp || !isWorkerIn(at.replica, worker.id)) return;
    const token = await this.call(at, (api) => api.createToken(worker.id, false));
    const isFull = cluster.machineOf(worker.id).volumes.isFull;
    if (!token || !worker.isUp || isFull || !network.reaches(at.id, worker.id)) return;
    this.prepared = worker;
    worker.crash();
    await this.restart(worker);
    const via = await this.join(worker, at, (_, api) => api.join(worker.id, token));
    if (typeof via === 'string') {
      // There is one attempt, and the start after it is a worker's again.
      this.outcomes['role-kept']++;
      await this.restart(worker);
      this.prepared = undefined;
      return this.start(worker);
    }
    // The faults cut workers off in ways that would make a peer a bridge between two partitions.
    for (const { id } of cluster.sim.peers) {
      if (network.reaches(via.id, id)) network.heal(worker.id, id);
      else network.cut(worker.id, id);
    }
    const peer = cluster.makePeer(worker);
    ledger.changing = peer;
    this.count('promoted', peer);
    this.start(peer);
    await this.untilMost((one) => this.isRegisteredAt(one, peer) && !isWorkerIn(one.replica, peer.id));
    await this.call(at, (api) => api.revokeToken(token));
  }

  private async runDemotion(peer: SimPeer, asked: SimPeer): Promise<void> {
    const { world } = this;
    const { cluster, ledger } = world;
    const aliveAt = ({ life }: SimPeer) =>
      ledger.members.filter(({ peerId }) => life?.membership.alive().includes(peerId));
    const at = asked === peer ? aliveAt(asked).find((one) => one !== peer) : asked;
    if (!at || !aliveAt(asked).includes(peer)) return;
    if (!majorityState(asked.replica.registry, asked.replica.view?.voters ?? []).held) return;
    const token = await this.call(at, (api) => api.createToken(peer.id, true));
    const isReached = cluster.sim.network.reaches(asked.id, peer.id);
    if (!token || !peer.life || peer.disk.isFull || !isReached || aliveAt(peer).length < 2) return;
    this.prepared = ledger.changing = peer;
    ledger.restarting = peer.id;
    await Promise.race([beginDemotion(peer.replica, peer.life.clock, () => peer.crash()), peer.life.gone]);
    const remove = () => this.call(at, (api) => api.removePeer(peer.peerId));
    const removal = remove().then((answer) => (this.repeatRemoval = answer === undefined ? remove : undefined));
    const refusal = await this.comeBackAsWorker(peer, at, token);
    await removal;
    this.repeatRemoval = undefined;
    if (refusal === undefined) {
      await this.untilMost((one) => !this.isRegisteredAt(one, peer));
      await this.call(at, (api) => api.revokeToken(token));
      return;
    }
    // The machine has dropped its token. That is harmless only if the removal failed too, which the whole cluster must tell.
    const isRevokedAt = ({ life }: SimPeer) => life?.replica.get(revokedPeerKey(peer.peerId)) !== undefined;
    while (!ledger.members.some(isRevokedAt) && !cluster.sim.isSettled(ledger.voters)) await world.sleep(250);
    if (!ledger.members.some(isRevokedAt)) {
      this.outcomes['role-kept']++;
      return;
    }
    ledger.removed.add(peer);
    ledger.noteAbsence(peer.id, Infinity);
    if (refusal === 'expired-token') this.outcomes.stranded++;
    else world.problem(`role: ${peer.id} is no peer any more, and gave up joining as a worker after ${refusal}`);
  }

  /** Tries at each start of the agent. Returns the refusal after which the machine dropped its token, if there was one. */
  private async comeBackAsWorker(peer: SimPeer, at: SimPeer, token: JoinToken): Promise<JoinErrorCode | undefined> {
    const { cluster, ledger } = this.world;
    const worker = cluster.newWorker(peer.id);
    for (;;) {
      await peer.life?.gone;
      await this.restart(peer);
      const via = await this.join(peer, at, (one) => worker.join(one.id, cluster.agentOf(one).workerApi, token));
      if (typeof via !== 'string') break;
      const mayRetry = this.retries(via);
      if (!mayRetry) this.prepared = undefined;
      peer.removed = false;
      this.start(peer);
      // It may run as a removed peer from now on, which nobody hears.
      ledger.restarting = undefined;
      if (!mayRetry) return via;
      while (peer.isUp) {
        ledger.noteAbsence(peer.id, 0);
        await this.world.sleep(250);
      }
    }
    cluster.makeWorker(peer, worker);
    ledger.noteDemotion(worker.id);
    this.count('demoted', worker);
    this.start(worker);
    return undefined;
  }

  /** Waits until the service starts the agent again. After a loss of power that takes a repair. */
  private async restart({ id }: Machine): Promise<void> {
    const { world } = this;
    world.ledger.restarting = id;
    await world.sleep(RESTART_MS);
    while (!world.cluster.machineOf(id).powered) await world.sleep(250);
  }

  private start(machine: Machine): void {
    const { world } = this;
    world.ledger.restarting = undefined;
    if (world.cluster.machineOf(machine.id).powered)
      machine.start().catch((error: unknown) => world.problem(`start: ${String(error)}`));
  }

  /** Asks the peer that made the token, or else the first other that is in reach. Returns that peer if it admits the machine. */
  private async join(
    machine: Machine,
    first: SimPeer,
    ask: (peer: SimPeer, api: RoleApi) => Promise<JoinAnswer>,
  ): Promise<SimPeer | JoinErrorCode> {
    const { world } = this;
    const { network } = world.cluster.sim;
    const via = [first, ...world.ledger.members].find(
      (peer) => peer !== machine && peer.isUp && network.reaches(machine.id, peer.id),
    );
    const answer = via && (await this.call(via, (api) => ask(via, api)));
    if (answer?.status === 200 && via) return via;
    const code = answer ? refusalIn(answer.status, parseObject(Buffer.from(answer.body))).code : 'unreachable';
    world.note(`role-join-failed ${machine.id} at ${via?.id ?? 'no peer'}: ${code}`);
    return code;
  }

  /** Returns undefined if the peer refuses the request or does not answer. */
  private async call<T>(peer: SimPeer, request: (api: RoleApi) => Promise<T>): Promise<T | undefined> {
    const { world } = this;
    const api = peer.life && world.cluster.agentOf(peer).roleApi;
    if (!api) return undefined;
    const answered = request(api).catch((error: unknown) => {
      if (!(error instanceof ApiError) || error.code === 500) world.problem(`request: ${String(error)}`);
      return undefined;
    });
    return Promise.race([answered, world.sleep(ANSWER_MS).then(() => undefined)]);
  }

  private async untilMost(knows: (peer: SimPeer) => boolean): Promise<void> {
    const { world } = this;
    const { ledger } = world;
    while (ledger.members.filter((peer) => peer.isUp && knows(peer)).length * 2 <= ledger.members.length)
      await world.sleep(250);
  }

  private isRegisteredAt({ replica }: SimPeer, { peerId }: SimPeer): boolean {
    return replica.registry?.peers.some(({ id }) => id === peerId) === true;
  }

  private hasData({ id }: Machine): boolean {
    return this.world.cluster.machineOf(id).volumes.contents.size > 0;
  }

  private count(outcome: 'promoted' | 'demoted', machine: Machine): void {
    this.world.note(`role-joined ${machine.id}: ${outcome}`);
    this.outcomes[outcome]++;
    if (this.hasData(machine)) this.outcomes[`${outcome}-with-data`]++;
  }
}
