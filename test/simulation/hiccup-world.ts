/** Whole agents whose workloads nobody changes, so that every container that starts or stops is harm done by a fault. */
import assert from 'node:assert/strict';
import type { KubeObject } from '../../src/api/object.js';
import { CONFIGMAPS, DEPLOYMENTS, JOBS, PODS, STATEFULSETS } from '../../src/api/resource.js';
import { isReady } from '../../src/api/readiness.js';
import { seededRandom, type Random } from '../../src/base/random.js';
import { conflictsIn } from '../../src/store/replication/conflict-log.js';
import { WholeCluster, type WholeClusterOptions } from '../simulator/sim-agent.js';
import type { SimPeer } from '../simulator/sim-cluster.js';
import { listAt } from './data/ledger.js';
import { HICCUPS, type Hiccup } from './hiccups.js';
import { deployment, job, NAMESPACE, statefulSet } from './whole-cluster-users.js';

const REPLICAS = { web: 6, mailer: 1, db: 3, batch: 2 };
export const POD_COUNT = Object.values(REPLICAS).reduce((sum, count) => sum + count);

export interface Harm {
  /** The pods of the containers that ran before the fault and not after it. */
  readonly stopped: readonly string[];
  /** The machines on which a container started, once for each container. */
  readonly started: readonly string[];
  /** The most pods that ran beyond the wished number. */
  readonly surplus: number;
  /** Values that a merge overrode, and increments of a counter that were acknowledged twice. */
  readonly conflicts: number;
}

export class HiccupWorld {
  readonly cluster: WholeCluster;
  readonly random: Random;
  private readonly acknowledged: string[] = [];

  constructor(options: WholeClusterOptions) {
    // Gateway API's definitions would be most of the state.
    const settings = { ingress: false, loadBalancer: false, ...options.settings };
    this.cluster = new WholeCluster({ ...options, settings });
    this.random = seededRandom(options.seed * 3_571 + 11);
  }

  get sim() {
    return this.cluster.sim;
  }

  peer = (i: number) => this.sim.peers[i] as SimPeer;

  async prepare(): Promise<void> {
    const { sim } = this;
    await sim.found();
    await sim.clock.run(8_000);
    const client = this.cluster.clientOf(this.peer(0));
    await sim.until(client.create(CONFIGMAPS, { metadata: { namespace: NAMESPACE, name: 'counter' } }));
    await sim.until(client.create<KubeObject>(DEPLOYMENTS, deployment('web', REPLICAS.web)));
    await sim.until(client.create<KubeObject>(DEPLOYMENTS, deployment('mailer', REPLICAS.mailer)));
    await sim.until(client.create<KubeObject>(STATEFULSETS, statefulSet('db', REPLICAS.db, 'Parallel')));
    await sim.until(client.create<KubeObject>(JOBS, job('batch', REPLICAS.batch, 86_400)));
    await sim.until(this.calm(), 120_000);
  }

  /** The running containers of all machines, whatever the API shows. */
  async running() {
    const found = [];
    for (const [machine, { runtime }] of this.cluster.machines) {
      for (const { id, state, pod } of (await runtime.list()).containers)
        if (state === 'running') found.push({ id: `${machine} ${id}`, machine, pod: pod.name });
    }
    return found;
  }

  /** Returns the harm until all is calm again. Throws if something happens that no fault excuses. */
  async suffer(hiccup: Hiccup, peer: SimPeer, ms: number): Promise<Harm> {
    const { cluster, random, sim } = this;
    const what = `${hiccup} (${peer.id}) for ${ms} ms`;
    // A merge after a long fault may have set the counter back.
    this.acknowledged.length = 0;
    const [before, conflicts] = [await this.running(), this.conflicts()];
    const started = new Map<string, string>();
    const phase = { isOver: false, isCalm: false };
    const clients = sim.peers.map((one) => this.increment(one, phase));
    const done = HICCUPS[hiccup]({ cluster, random, peer, ms })
      .then(() => (phase.isOver = true))
      .then(() => Promise.all(clients))
      .then(() => this.calm())
      .finally(() => (phase.isCalm = true));
    done.catch(() => undefined);
    let [now, surplus] = [before, 0];
    while (!phase.isCalm) {
      await sim.clock.run(100);
      now = await this.running();
      surplus = Math.max(surplus, now.length - POD_COUNT);
      for (const { id, machine } of now) if (!before.some((old) => old.id === id)) started.set(id, machine);
      const count = (app: string) => now.filter(({ pod }) => pod.startsWith(app)).length;
      assert.equal(count('db'), REPLICAS.db, `${what}: a StatefulSet's pod stopped or ran twice`);
      for (const app of ['web', 'mailer'] as const)
        assert(count(app) >= REPLICAS[app], `${what}: a pod of ${app} stopped before its replacement ran`);
    }
    await done;
    const stopped = before.filter((old) => !now.some(({ id }) => id === old.id)).map(({ pod }) => pod);
    return { stopped, started: [...started.values()], surplus, conflicts: this.conflicts() - conflicts };
  }

  private conflicts(): number {
    return conflictsIn(this.peer(0).replica).length + this.acknowledged.length - new Set(this.acknowledged).size;
  }

  /** Increments the counter by compare-and-set, ever more slowly so that long faults stay cheap. */
  private async increment(peer: SimPeer, phase: { readonly isOver: boolean }): Promise<void> {
    const client = this.cluster.clientOf(peer);
    const once = async () => {
      const counter = await client.get(CONFIGMAPS, NAMESPACE, 'counter');
      const value = String(Number(counter.data?.['value'] ?? 0) + 1);
      await client.update(CONFIGMAPS, { ...counter, data: { value, by: peer.id } });
      this.acknowledged.push(value);
    };
    for (let round = 1; !phase.isOver; round++) {
      await this.sim.clock.sleep(this.random.int(300 * round));
      // A refusal is no harm.
      await once().catch(() => undefined);
    }
  }

  /** Resolves when the wished pods, and no others, have been ready and running for 3 s. */
  private async calm(): Promise<void> {
    for (let ms = 0, calmMs = 0; calmMs < 3_000; ms += 500) {
      await this.sim.clock.sleep(500);
      const pods = listAt(this.peer(0), PODS).filter(({ status }) => status?.phase !== 'Failed');
      const isWished = pods.length === POD_COUNT && pods.every(isReady) && (await this.running()).length === POD_COUNT;
      calmMs = isWished && this.sim.isSettled() ? calmMs + 500 : 0;
      assert(ms < 60_000, `not calm: ${pods.map((pod) => `${pod.metadata.name} ${isReady(pod)}`).join(', ')}`);
    }
  }

  end(): void {
    for (const peer of this.sim.peers) peer.crash();
  }
}
