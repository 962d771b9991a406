import assert from 'node:assert/strict';
import { ApiError } from '../../../../../src/api/errors.js';
import {
  EVENTS,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  PODS,
  REPLICASETS,
  STATEFULSETS,
} from '../../../../../src/api/resource.js';
import type { Node, Pod, Toleration } from '../../../../../src/api/types/core-v1.js';
import { staleDisruptionController } from '../../../../../src/control/controllers/disruption/controller.js';
import { nodeLifecycleController } from '../../../../../src/control/controllers/nodelifecycle/controller.js';
import { rfc3339, type Clock } from '../../../../../src/base/clock.js';
import type { NodeLiveness, NodeTrace } from '../../../../../src/control/controllers/nodelifecycle/liveness.js';
import type { PodAnswers } from '../../../../../src/control/controllers/nodelifecycle/pod-readiness.js';
import { taintEvictionController } from '../../../../../src/control/controllers/nodelifecycle/taint-eviction.js';
import { KUBELET_LABEL } from '../../../../../src/api/skein/node-kinds.js';
import { controllerRef } from '../../../../../src/control/controllers/claim.js';
import { NO_DELAYS, type Delays } from '../../../../../src/control/controllers/nodelifecycle/eviction-limits.js';
import { replicaSetController } from '../../../../../src/control/controllers/replicaset/controller.js';
import { diagnosePod } from '../../../../../src/api/problems/pods.js';
import { NFS } from '../../../../../src/api/storage/claims.js';
import { harness, runPod, type Harness } from '../harness.js';

type State = 'alive' | 'silent' | 'gone';

class Liveness implements NodeLiveness {
  private readonly nodes = new Map<string, { readonly state: State; readonly sinceMs: number }>();
  private readonly listeners = new Set<(name: string) => void>();

  constructor(private readonly clock: Clock) {}

  isAlive(name: string): boolean | undefined {
    const node = this.nodes.get(name);
    return node && node.state === 'alive';
  }

  hasDiskFault(): boolean {
    return false;
  }

  traceOf(name: string): NodeTrace | undefined {
    const { state, sinceMs } = this.nodes.get(name) ?? { state: 'gone', sinceMs: 0 };
    return { answers: state !== 'gone', forMs: this.clock.monotonicMs() - sinceMs };
  }

  onChange(listener: (name: string) => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  set(name: string, state: State): void {
    this.nodes.set(name, { state, sinceMs: this.clock.monotonicMs() });
    for (const listener of this.listeners) listener(name);
  }
}

const readyNode = (name: string): Node => ({
  metadata: { name },
  spec: {},
  status: { conditions: [{ type: 'Ready', status: 'True', reason: 'KubeletReady' }] },
});

const tolerate = (tolerationSeconds?: number): Toleration[] => [
  {
    key: 'node.kubernetes.io/unreachable',
    operator: 'Exists',
    effect: 'NoExecute',
    ...(tolerationSeconds === undefined ? {} : { tolerationSeconds }),
  },
];

const OWNER = { apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'set', uid: 'set', controller: true };

/** A pod of a ReplicaSet on node-1, unless told otherwise. */
async function addPod(h: Harness, name: string, tolerations: Toleration[], more: Partial<Pod> = {}): Promise<Pod> {
  const pod = await h.client.create(PODS, {
    metadata: { namespace: 'ns', name, ownerReferences: [OWNER], ...more.metadata },
    spec: { containers: [], tolerations, ...more.spec },
  });
  return runPod(h, pod, true, 'node-1');
}

describe('node lifecycle', () => {
  let h: Harness;
  let liveness: Liveness;
  let answers: PodAnswers;
  let delays: Delays;
  const node = () => h.client.get(NODES, '', 'node-1');
  const taints = async () => ((await node()).spec?.taints ?? []).map(({ key, effect }) => `${key}:${effect}`);
  const pods = () => h.client.all(PODS).map(({ metadata }) => metadata.name);
  const pod = (name: string) => h.client.get(PODS, 'ns', name);
  /** Undoes the pod's eviction, as a merge does. */
  const restore = async (original: Pod) => {
    await h.client.delete(PODS, 'ns', original.metadata.name ?? '', { gracePeriodSeconds: 0 });
    h.client.seed(PODS, original);
  };

  beforeEach(async () => {
    h = harness();
    liveness = new Liveness(h.clock);
    liveness.set('node-1', 'alive');
    h.client.seed(NODES, readyNode('node-1'));
    // Somewhere to go.
    liveness.set('refuge', 'alive');
    h.client.seed(NODES, readyNode('refuge'));
    answers = () => Promise.resolve(true);
    delays = NO_DELAYS;
    await h.run(
      nodeLifecycleController(h, liveness, { podAnswers: (pod) => answers(pod) }),
      taintEvictionController(h, liveness, { delaysOf: () => delays }),
      replicaSetController(h),
      staleDisruptionController(h),
    );
  });
  afterEach(() => h.stop());

  it('marks a lost node and its pods at once, and gives them up when it is sure', async () => {
    await addPod(h, 'a', tolerate(300));
    liveness.set('node-1', 'gone');
    await h.clock.advance(100);
    assert.deepEqual(await taints(), ['node.kubernetes.io/unreachable:NoSchedule']);
    assert.equal((await pod('a')).status?.conditions?.[0]?.status, 'False');
    await h.clock.advance(1_500);
    const ready = (await node()).status?.conditions?.find(({ type }) => type === 'Ready');
    assert.equal(ready?.status, 'Unknown');
    assert.equal(ready.reason, 'NodeStatusUnknown');
    assert.equal(ready.message, 'Kubelet stopped posting node status.');
    assert.deepEqual(await taints(), [
      'node.kubernetes.io/unreachable:NoSchedule',
      'node.kubernetes.io/unreachable:NoExecute',
    ]);
    assert.equal((await pod('a')).status?.conditions?.[0]?.status, 'False');
  });

  it('evicts pods when their toleration ends and then frees their place', async () => {
    await addPod(h, 'none', []);
    await addPod(h, 'short', tolerate(60));
    await addPod(h, 'forever', tolerate());
    liveness.set('node-1', 'gone');
    await h.clock.advance(2_000);
    assert.ok((await pod('none')).metadata.deletionTimestamp);
    assert.equal((await pod('short')).metadata.deletionTimestamp, undefined);
    await h.clock.advance(60_000);
    assert.ok((await pod('short')).metadata.deletionTimestamp);
    await h.clock.advance(31_000);
    assert.deepEqual(pods(), ['forever']);
    const events = h.client.all(EVENTS).map(({ reason, message }) => `${reason}: ${message}`);
    assert.ok(events.includes('TaintManagerEviction: Marking for deletion Pod ns/short'));
  });

  it('lets a minority wait for the node of a pod that a merge has restored, but not for long', async () => {
    h.majority.set(false);
    const original = await addPod(h, 'a', []);
    liveness.set('node-1', 'gone');
    await h.clock.advance(2_000);
    assert.ok((await pod('a')).metadata.deletionTimestamp, 'the first eviction does not wait');
    await h.clock.advance(10_000);
    await restore(original);
    await h.clock.advance(4_000);
    assert.equal((await pod('a')).metadata.deletionTimestamp, undefined);
    await h.clock.advance(2_000);
    assert.ok((await pod('a')).metadata.deletionTimestamp);
  });

  it('does not finish a deletion that a merge has undone behind its cache', async () => {
    const original = await addPod(h, 'a', []);
    liveness.set('node-1', 'gone');
    await h.clock.advance(2_000);
    h.client.holdWatches();
    await restore(original);
    await h.clock.advance(40_000);
    assert.deepEqual(pods(), ['a']);
  });

  it('counts a toleration from when a taint appeared, also where the taint does not say', async () => {
    const toleration: Toleration = { key: 'mine', operator: 'Exists', effect: 'NoExecute', tolerationSeconds: 60 };
    await addPod(h, 'old', [toleration]);
    await h.clock.advance(300_000);
    const taint = { key: 'mine', effect: 'NoExecute' };
    await h.client.patch(NODES, '', 'node-1', 'merge', { spec: { taints: [taint] } });
    await h.clock.advance(59_000);
    assert.equal((await pod('old')).metadata.deletionTimestamp, undefined);
    await h.client.patch(NODES, '', 'node-1', 'merge', { spec: { taints: [] } });
    await h.clock.advance(60_000);
    assert.equal((await pod('old')).metadata.deletionTimestamp, undefined);
    await h.client.patch(NODES, '', 'node-1', 'merge', { spec: { taints: [taint] } });
    await h.clock.advance(59_000);
    assert.equal((await pod('old')).metadata.deletionTimestamp, undefined);
    await h.clock.advance(2_000);
    assert.ok((await pod('old')).metadata.deletionTimestamp);
  });

  it('counts a toleration anew when the clock is set back, instead of waiting for that time again', async () => {
    const toleration: Toleration = { key: 'mine', operator: 'Exists', effect: 'NoExecute', tolerationSeconds: 60 };
    await addPod(h, 'old', [toleration]);
    const taint = { key: 'mine', effect: 'NoExecute', timeAdded: rfc3339(h.clock.nowMs()) };
    await h.client.patch(NODES, '', 'node-1', 'merge', { spec: { taints: [taint] } });
    await h.clock.advance(30_000);
    await h.clock.step(-7_200_000);
    await h.clock.advance(59_000);
    assert.equal((await pod('old')).metadata.deletionTimestamp, undefined);
    await h.clock.advance(2_000);
    assert.ok((await pod('old')).metadata.deletionTimestamp);
  });

  it('marks a pod once whose deletion is refused, and asks again after ever longer pauses', async () => {
    await addPod(h, 'a', []);
    const error = new ApiError(503, 'ServiceUnavailable', 'this part of the cluster has no majority');
    h.client.failNext({ verb: 'delete', resource: PODS, times: 1_000, error });
    liveness.set('node-1', 'gone');
    await h.clock.advance(20_000);
    const count = (verb: string) => h.client.calls.filter((call) => call.verb === verb && call.name === 'a').length;
    const marked = (await pod('a')).status?.conditions?.filter(({ type }) => type === 'DisruptionTarget');
    assert.equal(marked?.length, 1);
    assert.ok(count('delete') > 3 && count('delete') < 20, `${count('delete')} tries`);
    const events = h.client.all(EVENTS).filter(({ reason }) => reason === 'TaintManagerEviction');
    assert.deepEqual(
      events.map((event) => event.count),
      [1],
    );
  });

  it('takes the taints off when the kubelet is back, and spares the pods', async () => {
    await addPod(h, 'a', tolerate(60));
    liveness.set('node-1', 'gone');
    await h.clock.advance(30_000);
    liveness.set('node-1', 'alive');
    await h.clock.advance(0);
    const lost = await node();
    assert.deepEqual(await taints(), ['node.kubernetes.io/unreachable:NoSchedule'], 'until it has reported');
    await h.client.updateStatus(NODES, { ...lost, status: readyNode('node-1').status ?? {} });
    await h.clock.advance(60_000);
    assert.deepEqual(await taints(), []);
    assert.equal((await pod('a')).metadata.deletionTimestamp, undefined);
  });

  it('taints a node that is not ready, and a cordoned one', async () => {
    const live = await node();
    await h.client.updateStatus(NODES, {
      ...live,
      status: { conditions: [{ type: 'Ready', status: 'False' }] },
    });
    await h.client.patch(NODES, '', 'node-1', 'merge', { spec: { unschedulable: true } });
    const shown = async () => (await taints()).sort((a, b) => a.localeCompare(b));
    const marks = ['node.kubernetes.io/not-ready:NoSchedule', 'node.kubernetes.io/unschedulable:NoSchedule'];
    await h.clock.advance(119_000);
    assert.deepEqual(await shown(), marks);
    await h.clock.advance(2_000);
    assert.deepEqual(await shown(), ['node.kubernetes.io/not-ready:NoExecute', ...marks]);
  });

  it('gives a node that nobody has heard of some time', async () => {
    h.client.seed(NODES, readyNode('node-2'));
    await h.clock.advance(39_000);
    const ready = async () => (await h.client.get(NODES, '', 'node-2')).status?.conditions?.[0]?.status;
    assert.equal(await ready(), 'True');
    await h.clock.advance(2_000);
    assert.equal(await ready(), 'Unknown');
  });

  it('limits how fast nodes are given up', async () => {
    for (let i = 2; i <= 80; i++) {
      liveness.set(`node-${i}`, 'alive');
      h.client.seed(NODES, readyNode(`node-${i}`));
    }
    await h.clock.advance(0);
    for (let i = 2; i <= 40; i++) liveness.set(`node-${i}`, 'gone');
    await h.clock.advance(2_500);
    const lost = () =>
      h.client.all(NODES).filter(({ spec }) => spec?.taints?.some(({ effect }) => effect === 'NoExecute')).length;
    assert.ok(lost() >= 5 && lost() <= 12, `${lost()} nodes`);
    await h.clock.advance(10_000);
    assert.equal(lost(), 39);
  });

  const conditionOf = async (name: string, type: string) =>
    (await pod(name)).status?.conditions?.find((condition) => condition.type === type);

  it('takes nothing from a machine that answers, though its agent does not, for two minutes', async () => {
    await addPod(h, 'a', tolerate(5));
    await addPod(h, 'patient', tolerate(300));
    liveness.set('node-1', 'silent');
    await h.clock.advance(118_000);
    assert.deepEqual(await taints(), ['node.kubernetes.io/unreachable:NoSchedule']);
    assert.equal((await conditionOf('a', 'Ready'))?.status, 'True', 'Services go on sending to it');
    assert.equal((await pod('a')).metadata.deletionTimestamp, undefined);
    await h.clock.advance(4_000);
    assert.ok((await pod('a')).metadata.deletionTimestamp);
    assert.equal((await pod('patient')).metadata.deletionTimestamp, undefined);
    await h.clock.advance(179_000);
    assert.ok((await pod('patient')).metadata.deletionTimestamp, 'what it tolerates counts from when it fell silent');
  });

  it('asks the pods of a silent machine, and takes those that do not answer out of Services until they do', async () => {
    await addPod(h, 'good', tolerate(5));
    await addPod(h, 'bad', tolerate(5));
    let ill = true;
    answers = ({ metadata }) => Promise.resolve(metadata.name !== 'bad' || !ill);
    liveness.set('node-1', 'silent');
    await h.clock.advance(3_000);
    assert.equal((await conditionOf('good', 'Ready'))?.status, 'True');
    assert.equal((await conditionOf('bad', 'Ready'))?.status, 'False');
    ill = false;
    await h.clock.advance(2_000);
    assert.equal((await conditionOf('bad', 'Ready'))?.status, 'True');
  });

  it('keeps a pod that no controller would replace, says so, and takes that back when the node returns', async () => {
    await addPod(h, 'bare', [], { metadata: { ownerReferences: [] } });
    liveness.set('node-1', 'gone');
    await h.clock.advance(600_000);
    assert.equal((await pod('bare')).metadata.deletionTimestamp, undefined);
    const kept = await conditionOf('bare', 'DisruptionTarget');
    assert.equal(kept?.reason, 'NodeLost');
    const writes = h.client.calls.filter(({ verb, name }) => verb === 'updateStatus' && name === 'bare').length;
    assert.ok(writes <= 4, `written ${writes} times`);
    liveness.set('node-1', 'alive');
    await h.clock.advance(100);
    await h.client.updateStatus(NODES, { ...(await node()), status: readyNode('node-1').status ?? {} });
    await h.clock.advance(6_000);
    assert.equal(await conditionOf('bare', 'DisruptionTarget'), undefined);
  });

  it('evicts a pod without a controller for a taint that somebody set', async () => {
    await addPod(h, 'bare', [], { metadata: { ownerReferences: [] } });
    await h.client.patch(NODES, '', 'node-1', 'merge', { spec: { taints: [{ key: 'mine', effect: 'NoExecute' }] } });
    await h.clock.advance(1_000);
    assert.ok((await pod('bare')).metadata.deletionTimestamp);
  });

  it('keeps a pod that fits nowhere else until another node may run it', async () => {
    await addPod(h, 'picky', [], { spec: { containers: [], nodeSelector: { disk: 'ssd' } } });
    liveness.set('node-1', 'gone');
    await h.clock.advance(60_000);
    assert.equal((await pod('picky')).metadata.deletionTimestamp, undefined);
    await h.client.patch(NODES, '', 'refuge', 'merge', { metadata: { labels: { disk: 'ssd' } } });
    await h.clock.advance(6_000);
    assert.ok((await pod('picky')).metadata.deletionTimestamp);
  });

  it('evicts nothing when no node is ready, and goes on when one is', async () => {
    await addPod(h, 'a', tolerate(60));
    liveness.set('node-1', 'gone');
    await h.clock.advance(10_000);
    assert.equal((await taints()).length, 2);
    liveness.set('refuge', 'gone');
    await h.clock.advance(120_000);
    assert.deepEqual(await taints(), ['node.kubernetes.io/unreachable:NoSchedule']);
    assert.equal((await pod('a')).metadata.deletionTimestamp, undefined);
    liveness.set('refuge', 'alive');
    const refuge = await h.client.get(NODES, '', 'refuge');
    await h.client.updateStatus(NODES, { ...refuge, status: readyNode('refuge').status ?? {} });
    await h.clock.advance(10_000);
    assert.ok((await pod('a')).metadata.deletionTimestamp);
  });

  it('leaves a pod that is being deleted to its own kubelet while the machine answers', async () => {
    await addPod(h, 'a', tolerate(5));
    liveness.set('node-1', 'silent');
    await h.client.delete(PODS, 'ns', 'a', { gracePeriodSeconds: 1 });
    await h.clock.advance(110_000);
    assert.deepEqual(pods(), ['a']);
    liveness.set('node-1', 'gone');
    await h.clock.advance(3_000);
    assert.deepEqual(pods(), []);
  });

  it('does not wait for the grace period of a pod on a lost node whose volume has one writer at a time', async () => {
    const csi = { driver: 'volumes.skein.dev', volumeHandle: 'data' };
    await h.client.create(PERSISTENTVOLUMES, {
      metadata: { name: 'copied', annotations: { 'volumes.skein.dev/copies': 'node-1,node-2' } },
      spec: { csi, accessModes: ['ReadWriteOnce'] },
    });
    await h.client.create(PERSISTENTVOLUMES, { metadata: { name: 'local' }, spec: { csi } });
    for (const volumeName of ['copied', 'local']) {
      await h.client.create(PERSISTENTVOLUMECLAIMS, {
        metadata: { namespace: 'ns', name: volumeName },
        spec: { volumeName },
      });
      const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: volumeName } }];
      await addPod(h, `of-${volumeName}`, tolerate(5), { spec: { containers: [], volumes } });
      await h.client.delete(PODS, 'ns', `of-${volumeName}`, { gracePeriodSeconds: 30 });
    }
    liveness.set('node-1', 'gone');
    await h.clock.advance(3_000);
    assert.deepEqual(pods(), ['of-local']);
    await h.clock.advance(30_000);
    assert.deepEqual(pods(), []);
  });

  const active = () => h.client.all(PODS).filter(({ metadata }) => !metadata.deletionTimestamp);
  const activeNames = () => active().map(({ metadata }) => metadata.name);

  for (const [delay, kept] of [
    ['minorityMs', ['default']],
    ['flappingMs', ['default']],
    ['ownFaultMs', ['default', 'own']],
  ] as const) {
    it(`applies the delay ${delay} to ${kept.join(' and ')} tolerations`, async () => {
      await addPod(h, 'default', tolerate(5));
      await addPod(h, 'own', tolerate(10));
      delays = { ...NO_DELAYS, [delay]: 60_000 };
      liveness.set('node-1', 'gone');
      await h.clock.advance(11_000);
      assert.deepEqual(activeNames(), kept);
      delays = NO_DELAYS;
      await h.clock.advance(6_000);
      assert.deepEqual(activeNames(), []);
    });
  }

  describe("a ReplicaSet's pod on a lost node", () => {
    const homes = () => active().map(({ spec }) => spec?.nodeName);

    async function deploy(more: object = {}): Promise<void> {
      const labels = { app: 'web' };
      const template = { metadata: { labels }, spec: { containers: [], tolerations: tolerate(5), ...more } };
      await h.client.create(REPLICASETS, {
        metadata: { namespace: 'ns', name: 'web' },
        spec: { replicas: 1, selector: { matchLabels: labels }, template },
      });
      await h.clock.advance(100);
      await runPod(h, active()[0] as Pod, true, 'node-1');
      liveness.set('node-1', 'gone');
    }

    it('waits five minutes at most for its replacement', async () => {
      await deploy();
      await h.clock.advance(300_000);
      assert.deepEqual(homes(), ['node-1', undefined]);
      await h.clock.advance(10_000);
      assert.deepEqual(homes(), [undefined]);
    });

    it('stays when its node returns first, also if its kubelet reports it late', async () => {
      await deploy();
      await h.clock.advance(30_000);
      await runPod(h, active()[1] as Pod, false, 'refuge');
      liveness.set('node-1', 'alive');
      await h.clock.advance(3_000);
      assert.deepEqual(homes(), ['node-1', 'refuge']);
      await runPod(h, active()[0] as Pod, true, 'node-1');
      await h.clock.advance(1_000);
      assert.deepEqual(homes(), ['node-1']);
    });

    it('goes when its ReplicaSet is scaled to 0, as by the strategy Recreate', async () => {
      await deploy();
      await h.clock.advance(30_000);
      await h.client.patch(REPLICASETS, 'ns', 'web', 'merge', { spec: { replicas: 0 } });
      await h.clock.advance(2_000);
      assert.deepEqual(homes(), []);
    });

    it('makes room if the replacement is refused', async () => {
      await deploy();
      const error = new ApiError(403, 'Forbidden', 'exceeded quota');
      h.client.failNext({ verb: 'create', resource: PODS, times: 1_000, error });
      await h.clock.advance(12_000);
      assert.deepEqual(homes(), []);
    });

    it('goes first if it keeps the replacement out of its zone', async () => {
      const terms = [{ topologyKey: 'topology.kubernetes.io/zone', labelSelector: {} }];
      await deploy({ affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: terms } } });
      await h.clock.advance(6_000);
      assert.deepEqual(homes(), [undefined]);
    });
  });

  describe("a StatefulSet's pod on a lost node", () => {
    const accessModes = ['ReadWriteOnce'];
    const disk = { accessModes, csi: { driver: 'disks.example.com', volumeHandle: 'a' } };
    const own = { driver: 'volumes.skein.dev', volumeHandle: 'a' };
    const nfs = { accessModes, nfs: { server: 'nas', path: '/' } };

    async function addMember(volume: object): Promise<void> {
      const set = await h.client.create(STATEFULSETS, { metadata: { namespace: 'ns', name: 'db' } });
      const metadata = { name: 'data', annotations: { 'volumes.skein.dev/copies': 'node-1,refuge' } };
      await h.client.create(PERSISTENTVOLUMES, { metadata, spec: volume });
      await h.client.create(PERSISTENTVOLUMECLAIMS, {
        metadata: { namespace: 'ns', name: 'data' },
        spec: { volumeName: 'data' },
      });
      await addPod(h, 'db-0', tolerate(5), {
        metadata: { ownerReferences: [controllerRef(STATEFULSETS, set)] },
        spec: { containers: [], volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }] },
      });
    }

    async function expectAfterLoss(names: readonly string[], ms = 45_000): Promise<void> {
      liveness.set('node-1', 'gone');
      await h.clock.advance(ms);
      assert.deepEqual(pods(), names);
    }

    for (const [what, volume] of Object.entries({ replicated: { csi: own }, CSI: disk })) {
      it(`is removed just before its ${what} volume can move, also from a flapping node`, async () => {
        await addMember(volume);
        delays = { ...NO_DELAYS, flappingMs: 60_000 };
        await expectAfterLoss(['db-0'], 7_900);
        await h.clock.advance(200);
        assert.deepEqual(pods(), []);
      });
    }

    const shared = { csi: { ...own, volumeAttributes: { [NFS]: 'true' } } };
    for (const [what, volume] of Object.entries({ NFS: nfs, shared, block: { ...disk, volumeMode: 'Block' } })) {
      it(`stays if it has only ${what} storage`, async () => {
        await addMember(volume);
        await expectAfterLoss(['db-0']);
        assert.deepEqual(activeNames(), ['db-0']);
        assert.match((await conditionOf('db-0', 'DisruptionTarget'))?.message ?? '', /out-of-service/);
        assert.match(diagnosePod(await pod('db-0'), [], h.clock.nowMs())?.remedy ?? '', /kubectl taint node node-1/);
      });
    }

    it('stays on an upstream kubelet, which fences nothing', async () => {
      await addMember(disk);
      await h.client.patch(NODES, '', 'node-1', 'merge', { metadata: { labels: { [KUBELET_LABEL]: 'upstream' } } });
      await expectAfterLoss(['db-0']);
    });

    it('keeps its name when it is deleted, until its set is deleted too', async () => {
      await addMember(nfs);
      await h.client.delete(PODS, 'ns', 'db-0', { gracePeriodSeconds: 1 });
      await expectAfterLoss(['db-0']);
      await h.client.delete(STATEFULSETS, 'ns', 'db');
      await expectAfterLoss([]);
    });

    it('is removed if its set may run on both sides, unless its claim is for one pod', async () => {
      await addMember(nfs);
      const metadata = { annotations: { 'skein.dev/partition': 'replicate' } };
      await h.client.patch(STATEFULSETS, 'ns', 'db', 'merge', { metadata });
      const claim = (mode: string) =>
        h.client.patch(PERSISTENTVOLUMECLAIMS, 'ns', 'data', 'merge', { spec: { accessModes: [mode] } });
      await claim('ReadWriteOncePod');
      await expectAfterLoss(['db-0']);
      await claim('ReadWriteMany');
      await expectAfterLoss([]);
    });
  });
});
