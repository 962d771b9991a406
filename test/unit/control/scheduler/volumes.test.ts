import assert from 'node:assert/strict';
import { conflict } from '../../../../src/api/errors.js';
import { systemClock } from '../../../../src/base/clock.js';
import { silentLogger } from '../../../../src/base/log.js';
import { noMetrics } from '../../../../src/base/metrics.js';
import { seededRandom } from '../../../../src/base/random.js';
import {
  CSIDRIVERS,
  CSINODES,
  CSISTORAGECAPACITIES,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  PODS,
  STORAGECLASSES,
} from '../../../../src/api/resource.js';
import type { PersistentVolumeClaim, Pod } from '../../../../src/api/types/core-v1.js';
import { createScheduler } from '../../../../src/control/scheduler/scheduler.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { MemoryClient } from '../../../simulator/memory-client.js';
import { claim, onNode, podWith, refersTo, storageClass, volume } from '../../api/storage/objects.js';
import { node } from './objects.js';
import { waiter } from '../../../support/eventually.js';

const SELECTED = 'volume.kubernetes.io/selected-node';
const DONE = { 'pv.kubernetes.io/bind-completed': 'yes' };
const NOT_HELPFUL = 'preemption: 0/2 nodes are available: 2 Preemption is not helpful for scheduling.';

describe('the scheduler and volumes', () => {
  const deps = { clock: systemClock, log: silentLogger, metrics: noMetrics, random: seededRandom(1) };
  let client: MemoryClient;
  let scheduler: ReturnType<typeof createScheduler>;

  beforeEach(async () => {
    client = new MemoryClient(deps);
    for (const name of ['a', 'b']) {
      const made = node(name);
      client.seed(NODES, {
        ...made,
        metadata: { ...made.metadata, labels: { ...made.metadata.labels, 'kubernetes.io/hostname': name } },
      });
    }
    client.seed(STORAGECLASSES, storageClass('local'));
    scheduler = createScheduler({ ...deps, client }, { initialBackoffMs: 5, maxBackoffMs: 20 });
    await scheduler.start();
  });
  afterEach(() => scheduler.stop());

  const until = waiter(4_000, { pollMs: 2, failOnError: true });
  const podNamed = (name: string) => client.all(PODS).find(({ metadata }) => metadata.name === name);
  const nodeOf = (name: string) => podNamed(name)?.spec?.nodeName;
  const refusal = (name: string) =>
    podNamed(name)?.status?.conditions?.find(({ type }) => type === 'PodScheduled')?.message;
  const claimNamed = (name: string) =>
    client.all(PERSISTENTVOLUMECLAIMS).find(({ metadata }) => metadata.name === name);
  /** As the controller does once both sides are there. */
  const bind = async (name: string, volumeName: string) => {
    const present = claimNamed(name);
    assert.ok(present);
    const { metadata, spec } = present;
    await client.update(PERSISTENTVOLUMECLAIMS, {
      ...present,
      metadata: { ...metadata, annotations: { ...metadata.annotations, ...DONE } },
      spec: { ...spec, volumeName },
    });
  };

  it('says what a pod without its claim waits for, and places it when the claim is bound', async () => {
    client.seed(PODS, podWith('web', 'data'));
    await until('refused', () => refusal('web') !== undefined);
    assert.equal(refusal('web'), `0/2 nodes are available: persistentvolumeclaim "data" not found. ${NOT_HELPFUL}`);
    client.seed(PERSISTENTVOLUMECLAIMS, claim('data'));
    const unbound = `0/2 nodes are available: pod has unbound immediate PersistentVolumeClaims. ${NOT_HELPFUL}`;
    await until('refused for another reason', () => refusal('web') === unbound);
    client.seed(PERSISTENTVOLUMES, volume('v', '1Gi', { ...refersTo('data'), ...onNode('b') }));
    await bind('data', 'v');
    await until('placed', () => nodeOf('web') === 'b');
  });

  it('selects a node for a claim that waits for one, and binds the pod when the volume is there', async () => {
    client.seed(PERSISTENTVOLUMECLAIMS, claim('data', '1Gi', { storageClassName: 'local' }));
    client.seed(PODS, podWith('web', 'data'));
    await until('a node is selected', () => claimNamed('data')?.metadata.annotations?.[SELECTED] !== undefined);
    const selected = claimNamed('data')?.metadata.annotations?.[SELECTED] ?? '';
    assert.equal(nodeOf('web'), undefined);
    client.seed(PERSISTENTVOLUMES, volume('made', '1Gi', { ...refersTo('data'), ...onNode(selected) }));
    await bind('data', 'made');
    await until('placed', () => nodeOf('web') === selected);
  });

  it('does not block the process while every write of a claim conflicts, as after the loss of its role', async () => {
    const update = client.update.bind(client);
    let refused = 0;
    let isDeposed = true;
    client.update = (resource, ...rest) =>
      resource === PERSISTENTVOLUMECLAIMS && isDeposed && ++refused < 1_000
        ? Promise.reject(conflict(resource, 'data', 'the role scheduler has another holder'))
        : update(resource, ...rest);
    client.seed(PERSISTENTVOLUMECLAIMS, claim('data', '1Gi', { storageClassName: 'local' }));
    client.seed(PODS, podWith('web', 'data'));
    await until('a write is refused', () => refused > 0);
    assert.ok(refused < 1_000, 'no timer ran between the tries');
    isDeposed = false;
    await until('a node is selected', () => claimNamed('data')?.metadata.annotations?.[SELECTED] !== undefined);
  });

  it('places a pod on another node than the first once their volume, shared over NFS, is made', async () => {
    const accessModes = ['ReadWriteMany' as const];
    const on = (name: string, host: string) => {
      const pod = podWith(name, 'data');
      const nodeSelector = { 'kubernetes.io/hostname': host };
      client.seed(PODS, { ...pod, spec: { ...pod.spec, containers: pod.spec?.containers ?? [], nodeSelector } });
    };
    client.seed(STORAGECLASSES, storageClass('shared', { parameters: { nfs: 'true' } }));
    client.seed(PERSISTENTVOLUMECLAIMS, claim('data', '1Gi', { storageClassName: 'shared', accessModes }));
    on('first', 'a');
    await until('selected', () => claimNamed('data')?.metadata.annotations?.[SELECTED] === 'a');
    on('second', 'b');
    await until('waiting', () =>
      /waiting for the volume of persistentvolumeclaim "data"/.test(refusal('second') ?? ''),
    );
    const csi = { driver: 'volumes.skein.dev', volumeHandle: 'v', volumeAttributes: { nfs: 'true' } };
    client.seed(PERSISTENTVOLUMES, volume('v', '1Gi', { ...onNode('a'), ...refersTo('data'), accessModes, csi }));
    await bind('data', 'v');
    await until('placed', () => nodeOf('first') === 'a' && nodeOf('second') === 'b');
  });

  it('places a pod whose volume is shared over NFS on a worker only once that is labeled for it', async () => {
    const label = (name: string, labels: object) => client.patch(NODES, '', name, 'merge', { metadata: { labels } });
    for (const name of ['a', 'b']) await label(name, { 'skein.dev/kubelet': 'worker' });
    const accessModes = ['ReadWriteMany' as const];
    const csi = { driver: 'volumes.skein.dev', volumeHandle: 'v', volumeAttributes: { nfs: 'true' } };
    client.seed(PERSISTENTVOLUMES, volume('v', '1Gi', { ...onNode('a'), ...refersTo('data'), accessModes, csi }));
    client.seed(PERSISTENTVOLUMECLAIMS, claim('data', '1Gi', { accessModes }));
    await bind('data', 'v');
    client.seed(PODS, podWith('web', 'data'));
    await until('refused', () =>
      /2 node\(s\) are workers without the label worker.skein.dev\/nfs=true/.test(refusal('web') ?? ''),
    );
    await label('b', { 'worker.skein.dev/nfs': 'true' });
    await until('placed', () => nodeOf('web') === 'b');
  });

  describe('with a replicated volume', () => {
    const on = (nodeName: string, metadata: Partial<Pod['metadata']> = {}) => {
      const pod = podWith('old', 'data');
      const spec = { ...pod.spec, containers: pod.spec?.containers ?? [], nodeName };
      client.seed(PODS, { metadata: { ...pod.metadata, ...metadata }, spec });
    };
    const wants = (host: string) => {
      const pod = podWith('new', 'data');
      const nodeSelector = { 'kubernetes.io/hostname': host };
      client.seed(PODS, { ...pod, spec: { ...pod.spec, containers: pod.spec?.containers ?? [], nodeSelector } });
    };
    beforeEach(() => {
      const annotations = { 'volumes.skein.dev/copies': 'a,b' };
      client.seed(PERSISTENTVOLUMES, volume('v', '1Gi', refersTo('data'), { annotations }));
      client.seed(PERSISTENTVOLUMECLAIMS, claim('data', '1Gi', { volumeName: 'v' }, DONE));
    });

    it('places pods beside the one that uses it', async () => {
      on('b');
      const names = ['one', 'two', 'three', 'four'];
      for (const name of names) client.seed(PODS, podWith(name, 'data'));
      await until('placed', () => names.every(nodeOf));
      assert.deepEqual(names.map(nodeOf), ['b', 'b', 'b', 'b']);
    });

    it("places a pod on the copy's node only when the other is gone", async () => {
      on('b');
      wants('a');
      await until('refused', () => /another pod uses the ReadWriteOnce volume/.test(refusal('new') ?? ''));
      await client.delete(PODS, 'ns', 'old', { gracePeriodSeconds: 0 });
      await until('placed', () => nodeOf('new') === 'a');
    });

    it('moves it away from a terminating pod', async () => {
      on('b', { deletionTimestamp: '2026-01-01T00:00:00Z' });
      wants('a');
      await until('placed', () => nodeOf('new') === 'a');
    });

    it('moves it away from a lost node', async () => {
      on('b');
      await client.delete(NODES, '', 'b');
      wants('a');
      await until('placed', () => nodeOf('new') === 'a');
    });
  });

  it('selects one node for pods that share a claim without a volume', async () => {
    client.seed(PERSISTENTVOLUMECLAIMS, claim('data', '1Gi', { storageClassName: 'local' }));
    const names = ['one', 'two', 'three', 'four'];
    for (const name of names) client.seed(PODS, podWith(name, 'data'));
    await until('a node is selected', () => claimNamed('data')?.metadata.annotations?.[SELECTED] !== undefined);
    const annotations = { 'volumes.skein.dev/copies': 'a,b' };
    client.seed(PERSISTENTVOLUMES, volume('v', '1Gi', refersTo('data'), { annotations }));
    await bind('data', 'v');
    await until('placed', () => names.every(nodeOf));
    assert.deepEqual([...new Set(names.map(nodeOf))], [claimNamed('data')?.metadata.annotations?.[SELECTED]]);
  });

  it('chooses again when the machine that was selected has no room', async () => {
    client.seed(PERSISTENTVOLUMECLAIMS, claim('data', '1Gi', { storageClassName: 'local' }));
    client.seed(PODS, podWith('web', 'data'));
    await until('a node is selected', () => claimNamed('data')?.metadata.annotations?.[SELECTED] !== undefined);
    const present = claimNamed('data');
    assert.ok(present);
    await client.update(PERSISTENTVOLUMECLAIMS, { ...present, metadata: { ...present.metadata, annotations: {} } });
    await until('selected again', () => claimNamed('data')?.metadata.annotations?.[SELECTED] !== undefined);
  });

  describe('with a selected node that is lost before it has provisioned', () => {
    const selected = () => claimNamed('data')?.metadata.annotations?.[SELECTED];
    const other = (name: string) => (name === 'a' ? 'b' : 'a');
    const taint = (name: string, ...effects: string[]) =>
      client.patch(NODES, '', name, 'merge', {
        spec: { taints: effects.map((effect) => ({ key: 'node.kubernetes.io/unreachable', effect })) },
      });
    const provisionOn = (name: string) => {
      client.seed(PERSISTENTVOLUMES, volume('v', '1Gi', { ...refersTo('data'), ...onNode(name) }));
      return bind('data', 'v');
    };
    let clock: ManualClock;
    let hasMajority: boolean;
    beforeEach(async () => {
      await scheduler.stop();
      [clock, hasMajority] = [new ManualClock(), true];
      scheduler = createScheduler({ ...deps, clock, client, hasMajority: () => hasMajority });
      await scheduler.start();
    });
    async function begin(spec: PersistentVolumeClaim['spec'] = {}): Promise<string> {
      client.seed(PERSISTENTVOLUMECLAIMS, claim('data', '1Gi', { storageClassName: 'local', ...spec }));
      client.seed(PODS, podWith('web', 'data'));
      await clock.advance(1_000);
      return selected() ?? assert.fail('no node is selected');
    }

    it("selects another once that node's pods are evicted and a majority is held", async () => {
      const first = await begin();
      await taint(first, 'NoSchedule');
      await clock.advance(60_000);
      hasMajority = false;
      await taint(first, 'NoSchedule', 'NoExecute');
      await clock.advance(60_000);
      assert.equal(selected(), first);
      hasMajority = true;
      await clock.advance(3_000);
      assert.equal(selected(), other(first));
      await provisionOn(other(first));
      await clock.advance(1_000);
      assert.equal(nodeOf('web'), other(first));
    });

    it('follows the volume if the first node returns and provisions it after all', async () => {
      const first = await begin();
      await taint(first, 'NoSchedule', 'NoExecute');
      await clock.advance(3_000);
      assert.equal(selected(), other(first));
      await taint(first);
      await provisionOn(first);
      await clock.advance(5_000);
      assert.equal(nodeOf('web'), first);
    });

    it('keeps the node of a claim that is restored from its trash', async () => {
      const first = await begin({ dataSourceRef: { apiGroup: 'volumes.skein.dev', kind: 'TrashEntry', name: 'x' } });
      await taint(first, 'NoSchedule', 'NoExecute');
      await clock.advance(60_000);
      assert.equal(selected(), first);
      await taint(first);
      await provisionOn(first);
      await clock.advance(15_000);
      assert.equal(nodeOf('web'), first);
    });
  });

  it('gives two pods at once two volumes, each where its volume is', async () => {
    client.seed(STORAGECLASSES, storageClass('disks', { provisioner: 'kubernetes.io/no-provisioner' }));
    const disks = { storageClassName: 'disks' };
    for (const name of ['a', 'b']) {
      client.seed(PERSISTENTVOLUMES, volume(`disk-${name}`, '1Gi', { ...disks, ...onNode(name) }));
    }
    for (const name of ['one', 'two', 'three']) {
      client.seed(PERSISTENTVOLUMECLAIMS, claim(name, '1Gi', disks));
      client.seed(PODS, podWith(`pod-${name}`, name));
    }
    const kept = () =>
      client
        .all(PERSISTENTVOLUMES)
        .flatMap(({ metadata, spec }) =>
          spec?.claimRef ? [[spec.claimRef.name ?? '', metadata.name ?? ''] as const] : [],
        );
    await until('both are given away', () => kept().length === 2);
    assert.equal(new Set(kept().map(([name]) => name)).size, 2);
    for (const [name, disk] of kept()) await bind(name, disk);
    await until('two run', () => ['one', 'two', 'three'].filter((name) => nodeOf(`pod-${name}`)).length === 2);
    for (const [name, disk] of kept()) assert.equal(`disk-${nodeOf(`pod-${name}`)}`, disk);
    const [left = ''] = ['one', 'two', 'three'].filter((name) => !nodeOf(`pod-${name}`));
    await until('the third says why', () => refusal(`pod-${left}`) !== undefined);
    assert.match(refusal(`pod-${left}`) ?? '', /2 node\(s\) didn't find available persistent volumes to bind\./);
  });

  it('lets one pod at a time use a claim with ReadWriteOncePod', async () => {
    const once = claim('data', '1Gi', { accessModes: ['ReadWriteOncePod'], volumeName: 'v' }, DONE);
    client.seed(PERSISTENTVOLUMES, volume('v', '1Gi', refersTo('data')));
    client.seed(PERSISTENTVOLUMECLAIMS, once);
    client.seed(PODS, podWith('first', 'data'));
    await until('placed', () => nodeOf('first') !== undefined);
    client.seed(PODS, podWith('second', 'data'));
    await until('refused', () => refusal('second') !== undefined);
    assert.match(
      refusal('second') ?? '',
      /2 node has pod using PersistentVolumeClaim with the same name and ReadWriteOncePod/,
    );
    await client.delete(PODS, 'ns', 'first', { gracePeriodSeconds: 0 });
    await until('placed', () => nodeOf('second') !== undefined);
  });

  it('puts no more volumes of a driver on a node than that can have', async () => {
    const limited = { name: 'disks.example.org', nodeID: 'x', allocatable: { count: 1 } };
    for (const name of ['a', 'b']) client.seed(CSINODES, { metadata: { name }, spec: { drivers: [limited] } });
    for (const name of ['one', 'two', 'three']) {
      const csi = { driver: limited.name, volumeHandle: name };
      const { hostPath: _, ...spec } = volume(name, '1Gi', { ...refersTo(name), csi }).spec ?? {};
      client.seed(PERSISTENTVOLUMES, { ...volume(name), spec });
      client.seed(PERSISTENTVOLUMECLAIMS, claim(name, '1Gi', { volumeName: name }, DONE));
      client.seed(PODS, podWith(`pod-${name}`, name));
    }
    const placed = () => ['one', 'two', 'three'].flatMap((name) => nodeOf(`pod-${name}`) ?? []);
    await until('one on each node', () => placed().length === 2);
    assert.deepEqual(placed().toSorted(), ['a', 'b']);
    const [left = ''] = ['one', 'two', 'three'].filter((name) => !nodeOf(`pod-${name}`));
    await until('the third says why', () => refusal(`pod-${left}`) !== undefined);
    assert.match(refusal(`pod-${left}`) ?? '', /2 node\(s\) exceed max volume count/);
  });

  it('has volumes made where their driver has room', async () => {
    const provisioner = 'disks.example.org';
    client.seed(STORAGECLASSES, storageClass('disks', { provisioner }));
    client.seed(CSIDRIVERS, { metadata: { name: provisioner }, spec: { storageCapacity: true } });
    for (const [name, capacity] of [
      ['a', '1Gi'],
      ['b', '5Gi'],
    ] as const) {
      client.seed(CSISTORAGECAPACITIES, {
        metadata: { namespace: 'drivers', name },
        storageClassName: 'disks',
        capacity,
        nodeTopology: { matchLabels: { 'kubernetes.io/hostname': name } },
      });
    }
    client.seed(PERSISTENTVOLUMECLAIMS, claim('data', '3Gi', { storageClassName: 'disks' }));
    client.seed(PODS, podWith('web', 'data'));
    await until('a node is selected', () => claimNamed('data')?.metadata.annotations?.[SELECTED] === 'b');
    client.seed(PERSISTENTVOLUMECLAIMS, claim('huge', '3Ti', { storageClassName: 'disks' }));
    client.seed(PODS, podWith('greedy', 'huge'));
    await until('the other says why', () => refusal('greedy') !== undefined);
    assert.match(refusal('greedy') ?? '', /2 node\(s\) did not have enough free storage\./);
  });
});
