/** ServiceCIDRs, IPAddresses and VolumeAttributesClasses: the real write path together with their controllers. */
import assert from 'node:assert/strict';
import { isNotFound } from '../../../src/api/errors.js';
import type { KubeObject } from '../../../src/api/object.js';
import {
  IPADDRESSES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  SERVICECIDRS,
  SERVICES,
  VOLUMEATTRIBUTESCLASSES,
  type ResourceRef,
} from '../../../src/api/resource.js';
import { ServiceGroup } from '../../../src/base/lifecycle.js';
import { silentLogger } from '../../../src/base/log.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { seededRandom } from '../../../src/base/random.js';
import { eventRecorders } from '../../../src/control/controllers/deps.js';
import { InformerSet } from '../../../src/control/controllers/informer-set.js';
import { persistentVolumeController } from '../../../src/control/controllers/persistentvolume/controller.js';
import { ipAddressController } from '../../../src/control/controllers/servicecidr/addresses.js';
import { serviceCidrController } from '../../../src/control/controllers/servicecidr/controller.js';
import { attributesClassProtectionController } from '../../../src/control/controllers/volumeprotection/attributes-classes.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { ManualMajority } from '../../simulator/manual-majority.js';
import { startCluster, type TestCluster } from './cluster.js';

describe('kinds that protect what refers to them', function () {
  this.timeout(60_000);
  let cluster: TestCluster;
  let controllers: ServiceGroup;
  let clock: ManualClock;

  beforeEach(async () => {
    cluster = await startCluster();
    clock = new ManualClock();
    const environment = {
      client: cluster.client,
      clock,
      random: seededRandom(1),
      log: silentLogger,
      metrics: noMetrics,
    };
    const informers = new InformerSet(environment);
    const deps = { ...environment, informers, events: eventRecorders(environment), majority: new ManualMajority() };
    const all = [
      serviceCidrController(deps, { serviceCidr: '10.96.0.0/16', clusterCidr: '10.244.0.0/16' }),
      ipAddressController(deps),
      persistentVolumeController(deps),
      attributesClassProtectionController(deps),
    ];
    controllers = new ServiceGroup('controllers', [...all, informers], silentLogger);
  });
  afterEach(async () => {
    await controllers.stop();
    await cluster.stop();
  });

  const find = <T extends KubeObject>(resource: ResourceRef<T>, name: string, namespace = '') =>
    cluster.client.get<T>(resource, namespace, name).catch((error: unknown) => {
      if (!isNotFound(error)) throw error;
      return undefined;
    });
  async function until(what: string, holds: () => Promise<unknown>): Promise<void> {
    for (let turn = 0; !(await holds()); turn++) {
      assert.ok(turn < 2_000, `never: ${what}`);
      await clock.advance(250);
    }
  }
  const gone = (resource: ResourceRef, name: string) =>
    until(`${name} is gone`, async () => !(await find(resource, name)));

  describe('ServiceCIDR and IPAddress', () => {
    const service = (name: string, clusterIP?: string) =>
      cluster.client.create(SERVICES, {
        metadata: { namespace: 'default', name },
        spec: { ports: [{ port: 80 }], ...(clusterIP ? { clusterIP } : {}) },
      });
    const range = (name: string, cidr: string) =>
      cluster.client.create(SERVICECIDRS, { metadata: { name }, spec: { cidrs: [cidr] } });
    const says = (name: string, reason: string) =>
      until(
        `${name} is ${reason}`,
        async () => (await find(SERVICECIDRS, name))?.status?.conditions?.[0]?.reason === reason,
      );
    const mirrored = (ip: string, name: string) =>
      until(`${ip} is ${name}'s`, async () => (await find(IPADDRESSES, ip))?.spec.parentRef.name === name);

    it('appear for the default range and existing Services', async () => {
      await service('old', '10.96.0.77');
      await controllers.start();
      await says('kubernetes', 'Ready');
      assert.deepEqual((await find(SERVICECIDRS, 'kubernetes'))?.spec, { cidrs: ['10.96.0.0/16'] });
      await mirrored('10.96.0.77', 'old');
    });

    it('follow Services, and come back when they are deleted', async () => {
      await controllers.start();
      await service('a', '10.96.0.7');
      await mirrored('10.96.0.7', 'a');
      await cluster.client.delete(IPADDRESSES, '', '10.96.0.7');
      await mirrored('10.96.0.7', 'a');
      await cluster.client.delete(SERVICES, 'default', 'a');
      await service('b', '10.96.0.7');
      await mirrored('10.96.0.7', 'b');
      await cluster.client.delete(SERVICES, 'default', 'b');
      await gone(IPADDRESSES, '10.96.0.7');
    });

    it('reserve an address that somebody made an IPAddress for', async () => {
      const spec = { parentRef: { group: 'example.com', resource: 'gateways', name: 'g' } };
      await cluster.client.create(IPADDRESSES, { metadata: { name: '10.96.0.8' }, spec });
      await assert.rejects(service('a', '10.96.0.8'), { code: 422, message: /already allocated/ });
    });

    it('keep a deleted range, which gives out no more, until its last Service is gone', async () => {
      await controllers.start();
      await assert.rejects(service('a', '10.200.0.5'), { code: 422, message: /not in the valid range/ });
      await range('more', '10.200.0.0/24');
      await service('a', '10.200.0.5');
      await says('more', 'Ready');
      await cluster.client.delete(SERVICECIDRS, '', 'more');
      await says('more', 'Terminating');
      await assert.rejects(service('b', '10.200.0.6'), { code: 422, message: /not in the valid range/ });
      await cluster.client.patch(SERVICES, 'default', 'a', 'merge', { metadata: { labels: { still: 'editable' } } });
      await cluster.client.delete(SERVICES, 'default', 'a');
      await gone(SERVICECIDRS, 'more');
    });

    it('release a deleted range that another one covers', async () => {
      await controllers.start();
      await range('small', '10.200.0.0/24');
      await service('a', '10.200.0.5');
      await says('small', 'Ready');
      await cluster.client.delete(SERVICECIDRS, '', 'small');
      await says('small', 'Terminating');
      await range('large', '10.200.0.0/16');
      await gone(SERVICECIDRS, 'small');
    });

    it('give out nothing of a range that overlaps the pods', async () => {
      await controllers.start();
      await range('wrong', '10.244.3.0/24');
      await says('wrong', 'Overlapping');
      await assert.rejects(service('a', '10.244.3.5'), { code: 422 });
    });
  });

  describe('VolumeAttributesClass', () => {
    const ask = (volumeAttributesClassName: string | null) =>
      cluster.client.patch(PERSISTENTVOLUMECLAIMS, 'default', 'data', 'merge', { spec: { volumeAttributesClassName } });
    const claimNow = () => find(PERSISTENTVOLUMECLAIMS, 'data', 'default');

    async function boundClaim(driver: string, attributes: object): Promise<void> {
      const common = { accessModes: ['ReadWriteOnce'], storageClassName: '', ...attributes };
      await controllers.start();
      await cluster.client.create<KubeObject>(PERSISTENTVOLUMES, {
        metadata: { name: 'disk' },
        spec: { ...common, capacity: { storage: '1Gi' }, csi: { driver, volumeHandle: 'disk' } },
      });
      await cluster.client.create<KubeObject>(PERSISTENTVOLUMECLAIMS, {
        metadata: { namespace: 'default', name: 'data' },
        spec: { ...common, resources: { requests: { storage: '1Gi' } } },
      });
      await until('the claim is bound', async () => (await claimNow())?.status?.phase === 'Bound');
    }

    it("can be changed on a bound claim, and stays until the driver's resizer has moved the volume", async () => {
      const slow = { metadata: { name: 'slow' }, driverName: 'csi.example.com', parameters: { iops: '100' } };
      await cluster.client.create(VOLUMEATTRIBUTESCLASSES, slow);
      await boundClaim('csi.example.com', { volumeAttributesClassName: 'slow' });
      assert.equal((await claimNow())?.status?.currentVolumeAttributesClassName, 'slow');
      await assert.rejects(ask(null), { code: 422, message: /update to nil is forbidden/ });
      await ask('fast');
      await cluster.client.delete(VOLUMEATTRIBUTESCLASSES, '', 'slow');
      await cluster.client.patch(PERSISTENTVOLUMES, '', 'disk', 'merge', {
        spec: { volumeAttributesClassName: 'fast' },
      });
      await clock.advance(5_000);
      assert.ok((await find(VOLUMEATTRIBUTESCLASSES, 'slow'))?.metadata.deletionTimestamp);
      const status = { currentVolumeAttributesClassName: 'fast' };
      await cluster.client.patch(
        PERSISTENTVOLUMECLAIMS,
        'default',
        'data',
        'merge',
        { status },
        { subresource: 'status' },
      );
      await gone(VOLUMEATTRIBUTESCLASSES, 'slow');
    });

    it("is refused for skein's own volumes", async () => {
      await boundClaim('volumes.skein.dev', {});
      await assert.rejects(ask('fast'), { code: 403, message: /have no attributes to set/ });
    });
  });
});
