import assert from 'node:assert/strict';
import { systemClock } from '../../../../src/base/clock.js';
import { silentLogger } from '../../../../src/base/log.js';
import { noMetrics } from '../../../../src/base/metrics.js';
import { seededRandom } from '../../../../src/base/random.js';
import { ApiError } from '../../../../src/api/errors.js';
import {
  EVENTS,
  NETWORKPOLICIES,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PODS,
  STORAGECLASSES,
} from '../../../../src/api/resource.js';
import { createScheduler } from '../../../../src/control/scheduler/scheduler.js';
import { MemoryClient } from '../../../simulator/memory-client.js';
import { node, pod } from './objects.js';
import { waiter } from '../../../support/eventually.js';

describe('the scheduler', () => {
  const deps = { clock: systemClock, log: silentLogger, metrics: noMetrics, random: seededRandom(1) };
  let client: MemoryClient;
  let scheduler: ReturnType<typeof createScheduler>;
  let dead: Set<string>;

  beforeEach(async () => {
    client = new MemoryClient(deps);
    dead = new Set();
    scheduler = createScheduler(
      { ...deps, client, unreachable: () => dead },
      { initialBackoffMs: 5, maxBackoffMs: 20 },
    );
    await scheduler.start();
  });
  afterEach(() => scheduler.stop());

  const until = waiter(4_000, { pollMs: 2, failOnError: true });
  const podNamed = (name: string) => client.all(PODS).find(({ metadata }) => metadata.name === name);
  const nodeOf = (name: string) => podNamed(name)?.spec?.nodeName;
  const events = (reason: string) => client.all(EVENTS).filter((event) => event.reason === reason);
  const condition = (name: string) => podNamed(name)?.status?.conditions?.find(({ type }) => type === 'PodScheduled');

  it('binds a pending pod and says so', async () => {
    client.seed(NODES, node('a'));
    client.seed(PODS, pod('web'));
    await until('bound', () => nodeOf('web') === 'a');
    await until('event', () => events('Scheduled').length === 1);
    assert.equal(events('Scheduled')[0]?.message, 'Successfully assigned default/web to a');
  });

  it('explains a refusal in an Event and in the condition, and tries again when a node appears', async () => {
    client.seed(NODES, node('small', { cpu: '1' }));
    client.seed(PODS, pod('big', { cpu: '2' }));
    await until('condition', () => condition('big') !== undefined);
    const text =
      '0/1 nodes are available: 1 Insufficient cpu. ' +
      'preemption: 0/1 nodes are available: 1 Preemption is not helpful for scheduling.';
    assert.equal(condition('big')?.message, text);
    assert.equal(condition('big')?.reason, 'Unschedulable');
    await until('event', () => events('FailedScheduling').length === 1);
    assert.equal(events('FailedScheduling')[0]?.message, text);
    client.seed(NODES, node('large'));
    await until('bound', () => nodeOf('big') === 'large');
  });

  it('puts no pod on a node that is known to be dead, though no taint says so yet', async () => {
    dead.add('gone');
    client.seed(NODES, node('gone'));
    client.seed(PODS, pod('web'));
    await until('condition', () => condition('web') !== undefined);
    assert.match(condition('web')?.message ?? '', /untolerated taint \{node\.kubernetes\.io\/unreachable: \}/);
    client.seed(NODES, node('alive'));
    await until('bound', () => nodeOf('web') === 'alive');
  });

  it('puts on a Windows node only the pods that ask for one', async () => {
    client.seed(NODES, node('windows', {}, { labels: { 'kubernetes.io/os': 'windows' } }));
    client.seed(PODS, pod('plain'));
    client.seed(PODS, pod('by-os', {}, { os: { name: 'windows' } }));
    client.seed(PODS, pod('by-label', {}, { nodeSelector: { 'kubernetes.io/os': 'windows' } }));
    await until('bound', () => nodeOf('by-os') === 'windows' && nodeOf('by-label') === 'windows');
    await until('condition', () => condition('plain') !== undefined);
    assert.match(condition('plain')?.message ?? '', /didn't match Pod's operating system/);
  });

  it('keeps a pod for Windows off Linux nodes', async () => {
    client.seed(NODES, node('linux'));
    client.seed(PODS, pod('web', {}, { os: { name: 'windows' } }));
    await until('condition', () => condition('web') !== undefined);
    assert.match(condition('web')?.message ?? '', /didn't match Pod's operating system/);
  });

  it("keeps pods that need NetworkPolicies or skein's volumes off an upstream kubelet", async () => {
    client.seed(NODES, node('upstream', {}, { labels: { 'skein.dev/kubelet': 'upstream' } }));
    client.seed(NETWORKPOLICIES, {
      metadata: { namespace: 'default', name: 'deny' },
      spec: { podSelector: { matchLabels: { app: 'db' } } },
    });
    client.seed(STORAGECLASSES, {
      metadata: { name: 'local' },
      provisioner: 'volumes.skein.dev',
      volumeBindingMode: 'WaitForFirstConsumer',
    });
    client.seed(PERSISTENTVOLUMECLAIMS, {
      metadata: { namespace: 'default', name: 'data' },
      spec: { storageClassName: 'local' },
    });
    client.seed(PODS, pod('plain'));
    await until('bound', () => nodeOf('plain') === 'upstream');
    client.seed(PODS, pod('isolated', {}, {}, { app: 'db' }));
    client.seed(
      PODS,
      pod('stateful', {}, { volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }] }),
    );
    await until('conditions', () => condition('isolated') !== undefined && condition('stateful') !== undefined);
    assert.match(condition('isolated')?.message ?? '', /does not enforce NetworkPolicies/);
    assert.match(condition('stateful')?.message ?? '', /cannot mount skein's volumes/);
    await client.delete(NETWORKPOLICIES, 'default', 'deny');
    await until('bound', () => nodeOf('isolated') === 'upstream');
  });

  it('keeps a pod that a NetworkPolicy selects off a node without nftables, until that has it', async () => {
    const withFault = (status: string) => ({ conditions: [{ type: 'skein.dev/NetworkPolicyUnenforced', status }] });
    const lacking = node('a');
    client.seed(NODES, { ...lacking, status: { ...lacking.status, ...withFault('True') } });
    client.seed(NETWORKPOLICIES, {
      metadata: { namespace: 'default', name: 'deny' },
      spec: { podSelector: { matchLabels: { app: 'db' } } },
    });
    client.seed(PODS, pod('plain'));
    await until('bound', () => nodeOf('plain') === 'a');
    client.seed(PODS, pod('isolated', {}, {}, { app: 'db' }));
    await until('condition', () => condition('isolated') !== undefined);
    assert.match(condition('isolated')?.message ?? '', /lack nftables/);
    await client.patch(NODES, '', 'a', 'merge', { status: withFault('False') }, { subresource: 'status' });
    await until('bound', () => nodeOf('isolated') === 'a');
  });

  it('tries a refused pod again when another pod makes room', async () => {
    client.seed(NODES, node('a', { cpu: '1' }));
    client.seed(PODS, pod('first', { cpu: '1' }));
    await until('first bound', () => nodeOf('first') === 'a');
    client.seed(PODS, pod('second', { cpu: '1' }));
    await until('refused', () => condition('second') !== undefined);
    await client.delete(PODS, 'default', 'first', { gracePeriodSeconds: 0 });
    await until('second bound', () => nodeOf('second') === 'a');
  });

  it('undoes a binding that failed and binds again', async () => {
    client.failNext({ verb: 'subresource', error: new ApiError(500, 'InternalError', 'boom') });
    client.seed(NODES, node('a', { cpu: '1' }));
    client.seed(PODS, pod('web', { cpu: '1' }));
    await until('bound', () => nodeOf('web') === 'a');
    await until('event', () => events('FailedScheduling').length === 1);
    assert.match(events('FailedScheduling')[0]?.message ?? '', /^binding rejected: /);
  });

  it('leaves gated pods and those of other schedulers alone', async () => {
    client.seed(NODES, node('a'));
    client.seed(PODS, pod('gated', {}, { schedulingGates: [{ name: 'wait' }] }));
    client.seed(PODS, pod('foreign', {}, { schedulerName: 'mine' }));
    client.seed(PODS, pod('ordinary'));
    await until('bound', () => nodeOf('ordinary') === 'a');
    assert.equal(nodeOf('gated'), undefined);
    assert.equal(nodeOf('foreign'), undefined);
    await client.patch(PODS, 'default', 'gated', 'merge', { spec: { schedulingGates: null } });
    await until('bound when the gate is gone', () => nodeOf('gated') === 'a');
  });

  it('never promises the same room twice while the cache lags', async () => {
    for (const name of ['a', 'b', 'c']) client.seed(NODES, node(name, { cpu: '2' }));
    for (let i = 0; i < 10; i++) client.seed(PODS, pod(`p${i}`, { cpu: '1' }));
    await until('six bound', () => client.all(PODS).filter((p) => p.spec?.nodeName).length === 6);
    await until('four refused', () => client.all(PODS).filter((p) => p.status?.conditions).length === 4);
    for (const name of ['a', 'b', 'c']) {
      assert.equal(client.all(PODS).filter((p) => p.spec?.nodeName === name).length, 2);
    }
  });
});
