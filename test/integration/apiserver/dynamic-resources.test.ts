/** The scheduler and the controllers of ResourceClaims against the API server. No kubelet runs: tests set the phases of pods. */
import assert from 'node:assert/strict';
import { rfc3339, systemClock } from '../../../src/base/clock.js';
import { ServiceGroup } from '../../../src/base/lifecycle.js';
import { silentLogger } from '../../../src/base/log.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { seededRandom } from '../../../src/base/random.js';
import type { KubeObject } from '../../../src/api/object.js';
import * as kinds from '../../../src/api/resource.js';
import type { Device } from '../../../src/api/types/resource-v1.js';
import { eventRecorders } from '../../../src/control/controllers/deps.js';
import { InformerSet } from '../../../src/control/controllers/informer-set.js';
import { resourceClaimControllers } from '../../../src/control/controllers/resourceclaim/controllers.js';
import { createScheduler } from '../../../src/control/scheduler/scheduler.js';
import { ManualMajority } from '../../simulator/manual-majority.js';
import { waiter } from '../../support/eventually.js';
import { startCluster, type TestCluster } from './cluster.js';

const { DEVICECLASSES, NODES, PODS, RESOURCECLAIMS, RESOURCECLAIMTEMPLATES, RESOURCESLICES } = kinds;
const QUOTAS = { ...PODS, resource: 'resourcequotas', kind: 'ResourceQuota' };
const DRIVER = 'gpu.example.com';
const ONE = { devices: { requests: [{ name: 'gpu', exactly: { deviceClassName: 'gpu' } }] } };

describe('dynamic resource allocation', function () {
  this.timeout(60_000);
  let cluster: TestCluster;
  let services: ServiceGroup;

  const create = (kind: kinds.ResourceRef, name: string, body: object) =>
    cluster.client.create(kind, {
      metadata: { name, ...(kind.namespaced ? { namespace: 'default' } : {}) },
      ...body,
    } as KubeObject);
  const patchStatus = (kind: kinds.ResourceRef, name: string, status: object) =>
    cluster.client.patch(kind, 'default', name, 'merge', { status }, { subresource: 'status' });
  const publish = (nodeName: string, ...devices: Device[]) =>
    create(RESOURCESLICES, nodeName, {
      spec: { driver: DRIVER, nodeName, pool: { name: nodeName, resourceSliceCount: 1 }, devices },
    });
  const createPod = (name: string, source?: object, spec: object = {}, resources: object = {}) =>
    create(PODS, name, {
      spec: {
        automountServiceAccountToken: false,
        containers: [{ name: 'c', image: 'app', resources }],
        ...(source ? { resourceClaims: [{ name: 'gpu', ...source }] } : {}),
        ...spec,
      },
    });
  const TEMPLATE = { resourceClaimTemplateName: 'one' };
  const pod = (name: string) => cluster.client.get(PODS, 'default', name);
  const claim = (name: string) => cluster.client.get(RESOURCECLAIMS, 'default', name);
  const claims = async () => (await cluster.client.list(RESOURCECLAIMS)).items;
  const until = waiter(30_000);
  const nodeOf = (name: string) => until(`${name} is bound`, async () => (await pod(name)).spec?.nodeName);
  const waits = (name: string, text: string) =>
    until(`${name} waits: ${text}`, async () => (await pod(name)).status?.conditions?.[0]?.message?.includes(text));
  const evictionOf = (name: string) =>
    until(`${name} is evicted`, async () => {
      const { metadata, status } = await pod(name);
      return metadata.deletionTimestamp && status?.conditions?.find(({ type }) => type === 'DisruptionTarget')?.reason;
    });

  beforeEach(async () => {
    cluster = await startCluster();
    const deps = {
      client: cluster.client,
      clock: systemClock,
      log: silentLogger,
      metrics: noMetrics,
      random: seededRandom(1),
    };
    const informers = new InformerSet(deps);
    const controllers = resourceClaimControllers({
      ...deps,
      informers,
      events: eventRecorders(deps),
      majority: new ManualMajority(),
    });
    const scheduler = createScheduler(deps, { initialBackoffMs: 5, maxBackoffMs: 20 });
    services = new ServiceGroup('test', [...controllers, informers, scheduler], silentLogger);
    await create(kinds.SERVICEACCOUNTS, 'default', {});
    for (const name of ['a', 'b']) {
      await create(NODES, name, { status: { allocatable: { cpu: '4', memory: '8Gi', pods: '110' } } });
      await cluster.client.patch(NODES, '', name, 'merge', { spec: { taints: null } });
    }
    await create(DEVICECLASSES, 'gpu', { spec: { extendedResourceName: 'example.com/gpu' } });
    await create(RESOURCECLAIMTEMPLATES, 'one', { spec: { spec: ONE } });
    await services.start();
  });

  afterEach(async () => {
    await services.stop();
    await cluster.stop();
  });

  for (const [sound, faulty] of ['ab', 'ba']) {
    it(`allocates nothing on ${sound} while a selector fails on ${faulty}`, async () => {
      await publish(faulty ?? '', { name: 'plain' });
      await publish(sound ?? '', { name: 'x', attributes: { fast: { bool: true } } });
      const selectors = [{ cel: { expression: `device.attributes["${DRIVER}"].fast` } }];
      const requests = [{ name: 'gpu', exactly: { deviceClassName: 'gpu', selectors } }];
      await create(RESOURCECLAIMS, 'picky', { spec: { devices: { requests } } });
      await createPod('p', { resourceClaimName: 'picky' });
      await waits('p', 'available: claim default/picky, request gpu: CEL runtime error: no such key');
      await cluster.client.delete(RESOURCESLICES, '', faulty ?? '');
      assert.equal(await nodeOf('p'), sound);
    });
  }

  it('sends pods to their devices, no two to the same, and passes a device on when its pod has ended', async () => {
    await publish('b', { name: 'x' }, { name: 'y' });
    await Promise.all(['p', 'q'].map((name) => createPod(name, TEMPLATE)));
    assert.deepEqual([await nodeOf('p'), await nodeOf('q')], ['b', 'b']);
    assert.deepEqual(
      (await claims()).map(({ status }) => status?.allocation?.devices?.results?.[0]?.device ?? '').sort(),
      ['x', 'y'],
    );
    await createPod('late', TEMPLATE);
    await waits('late', '2 cannot allocate all claims');
    await patchStatus(PODS, 'p', { phase: 'Succeeded' });
    assert.equal(await nodeOf('late'), 'b');
    await until('the claim of the ended pod is deleted', async () => (await claims()).length === 2);
  });

  it('keeps a shared claim until its last pod is gone', async () => {
    await publish('a', { name: 'x' });
    await Promise.all(['p', 'q', 'r'].map((name) => createPod(name, { resourceClaimName: 'shared' })));
    // The queue is in order of arrival, so the scheduler has passed the others when it binds this one.
    await createPod('plain');
    await nodeOf('plain');
    for (const name of ['p', 'q', 'r']) assert.equal((await pod(name)).status?.conditions, undefined);
    await create(RESOURCECLAIMS, 'shared', { spec: ONE });
    for (const name of ['p', 'q', 'r']) assert.equal(await nodeOf(name), 'a');
    await createPod('direct', { resourceClaimName: 'shared' }, { nodeName: 'a' });
    await until('all have their reservation', async () => (await claim('shared')).status?.reservedFor?.length === 4);
    await cluster.client.delete(RESOURCECLAIMS, 'default', 'shared');
    for (const name of ['p', 'q', 'r']) await cluster.client.delete(PODS, 'default', name, { gracePeriodSeconds: 0 });
    await until('one is left', async () => (await claim('shared')).status?.reservedFor?.length === 1);
    await cluster.client.delete(PODS, 'default', 'direct', { gracePeriodSeconds: 0 });
    await until('the claim is gone', async () => (await claims()).length === 0);
  });

  it('serves an extended resource from a class', async () => {
    await publish('b', { name: 'x' });
    await createPod('p', undefined, {}, { limits: { 'example.com/gpu': '1' } });
    assert.equal(await nodeOf('p'), 'b');
    const { resourceClaimName = '', requestMappings } = (await pod('p')).status?.extendedResourceClaimStatus ?? {};
    assert.deepEqual(requestMappings, [
      { containerName: 'c', resourceName: 'example.com/gpu', requestName: 'container-0-request-0' },
    ]);
    assert.equal((await claim(resourceClaimName)).status?.reservedFor?.[0]?.name, 'p');
    await createPod('q', undefined, {}, { limits: { 'deviceclass.resource.kubernetes.io/gpu': '1' } });
    await waits('q', '2 cannot allocate all claims');
  });

  it('binds a pod when its device is ready, and allocates anew when that failed', async () => {
    await publish('a', { name: 'x', bindingConditions: ['Attached'], bindingFailureConditions: ['Failed'] });
    await create(RESOURCECLAIMS, 'own', { spec: ONE });
    await createPod('p', { resourceClaimName: 'own' });
    for (const type of ['Failed', 'Attached']) {
      await until('the claim is allocated and has no report', async () => {
        const { status } = await claim('own');
        return status?.allocation && !status.devices;
      });
      assert.equal((await pod('p')).spec?.nodeName, undefined);
      const conditions = [{ type, status: 'True', reason: 'Test', message: '', lastTransitionTime: rfc3339(0) }];
      // As drivers do, by server-side apply.
      const status = { devices: [{ driver: DRIVER, pool: 'a', device: 'x', conditions }] };
      const applied = { apiVersion: 'resource.k8s.io/v1', kind: 'ResourceClaim', metadata: { name: 'own' }, status };
      const options = { subresource: 'status', fieldManager: 'driver' };
      await cluster.client.patch(RESOURCECLAIMS, 'default', 'own', 'apply', applied, options);
    }
    assert.equal(await nodeOf('p'), 'a');
  });

  it('evicts the pod of a device with a NoExecute taint, unless its claim tolerates it', async () => {
    await publish('a', { name: 'x' }, { name: 'y' });
    const requests = [{ name: 'gpu', exactly: { deviceClassName: 'gpu', tolerations: [{ operator: 'Exists' }] } }];
    await create(RESOURCECLAIMS, 'a-tolerant', { spec: { devices: { requests } } });
    await createPod('stays', { resourceClaimName: 'a-tolerant' });
    await nodeOf('stays');
    await createPod('goes', TEMPLATE);
    await nodeOf('goes');
    const devices = ['x', 'y'].map((name) => ({ name, taints: [{ key: 'broken', effect: 'NoExecute' }] }));
    await cluster.client.patch(RESOURCESLICES, '', 'a', 'merge', { spec: { devices } });
    assert.equal(await evictionOf('goes'), 'DeletionByDeviceTaintManager');
    assert.equal((await pod('stays')).metadata.deletionTimestamp, undefined);
  });

  it('evicts the pod that lost when a merge leaves one device to two claims', async () => {
    await publish('a', { name: 'x' });
    await createPod('runs', TEMPLATE);
    await nodeOf('runs');
    await patchStatus(PODS, 'runs', { phase: 'Running' });
    const allocation = (await claims())[0]?.status?.allocation;
    await create(RESOURCECLAIMS, 'twin', { spec: ONE });
    await patchStatus(RESOURCECLAIMS, 'twin', {
      allocation: { ...allocation, allocationTimestamp: '2999-01-01T00:00:00Z' },
    });
    await createPod('lost', { resourceClaimName: 'twin' }, { nodeName: 'a' });
    assert.equal(await evictionOf('lost'), 'DeviceAllocationConflict');
    assert.equal((await pod('runs')).metadata.deletionTimestamp, undefined);
  });

  it('refuses a claim whose selectors are too long together', async () => {
    const selectors = [{ cel: { expression: 'true //'.padEnd(10_000) } }];
    const spec = (length: number) => ({
      devices: {
        requests: Array.from({ length }, (_, i) => ({ name: `r${i}`, exactly: { deviceClassName: 'gpu', selectors } })),
      },
    });
    await create(RESOURCECLAIMS, 'long', { spec: spec(3) });
    await assert.rejects(create(RESOURCECLAIMS, 'longer', { spec: spec(4) }), /32768 characters/);
    await assert.rejects(create(RESOURCECLAIMTEMPLATES, 'longer', { spec: { spec: spec(4) } }), /32768 characters/);
    selectors[0] = { cel: { expression: `device.driver.matches('${'a{1000}'.repeat(20)}')` } };
    await assert.rejects(create(RESOURCECLAIMS, 'repeated', { spec: spec(1) }), /32768 characters/);
  });

  it('counts devices against a quota, and allows admin access only where the namespace says so', async () => {
    const hard = { 'gpu.deviceclass.resource.k8s.io/devices': '1' };
    await create(QUOTAS, 'devices', { spec: { hard } });
    await patchStatus(QUOTAS, 'devices', {
      hard,
      used: { 'gpu.deviceclass.resource.k8s.io/devices': '0' },
    });
    const spec = { devices: { requests: [{ name: 'gpu', exactly: { deviceClassName: 'gpu', adminAccess: true } }] } };
    await assert.rejects(
      create(RESOURCECLAIMS, 'admin', { spec }),
      /adminAccess: Forbidden: admin access to devices requires/,
    );
    const metadata = { labels: { 'resource.kubernetes.io/admin-access': 'true' } };
    await cluster.client.patch(kinds.NAMESPACES, '', 'default', 'merge', { metadata });
    await create(RESOURCECLAIMS, 'admin', { spec });
    await assert.rejects(create(RESOURCECLAIMS, 'more', { spec: ONE }), /exceeded quota/);
  });
});
