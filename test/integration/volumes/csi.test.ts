/** A CSI driver on this machine, from its registration to the pod's directory and back, also when everybody is killed in between. Needs root. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm, stat, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { systemRandom } from '../../../src/base/random.js';
import type { Stored } from '../../../src/api/object.js';
import {
  CSIDRIVERS,
  CSINODES,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  SECRETS,
  VOLUMEATTACHMENTS,
} from '../../../src/api/resource.js';
import { attachmentName } from '../../../src/api/storage/attachments.js';
import type { PersistentVolume, Pod } from '../../../src/api/types/core-v1.js';
import type { CSINode, VolumeAttachment } from '../../../src/api/types/storage-v1.js';
import { CsiPaths } from '../../../src/volumes/csi/csi-paths.js';
import { CsiVolumes } from '../../../src/volumes/csi/csi-volumes.js';
import { DriverRegistry } from '../../../src/volumes/csi/driver-registry.js';
import { publishDrivers, updatePeriodMsOf } from '../../../src/volumes/csi/node-object.js';
import { unmountBelow } from '../../../src/platform/host/mounts.js';
import { objectSource } from '../../../src/volumes/mounts/object-source.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { MemoryClient } from '../../simulator/memory-client.js';
import { eventually } from '../../support/eventually.js';
import { claim, refersTo } from '../../unit/api/storage/objects.js';
import { TestDriver } from './csi-driver.js';
import { withDevice } from './loop-device.js';
import { stored } from '../../support/stored.js';

const DRIVER = 'csi.example.org';
const volume = stored<PersistentVolume>({
  metadata: { name: 'pv-1' },
  spec: {
    capacity: { storage: '1Gi' },
    accessModes: ['ReadWriteOnce'],
    csi: {
      driver: DRIVER,
      volumeHandle: 'handle-1',
      volumeAttributes: { share: 'one' },
      nodeStageSecretRef: { namespace: 'default', name: 'key' },
    },
  },
});
const pod = (uid: string) =>
  stored<Pod>({ metadata: { namespace: 'default', name: uid, uid }, spec: { containers: [] } });

(process.getuid?.() === 0 ? describe : describe.skip)('a CSI driver (needs root)', function () {
  this.timeout(20_000);
  const deps = { clock: systemClock, log: silentLogger };
  let directory: string;
  let client: MemoryClient;
  let driver: TestDriver;
  let registry: DriverRegistry;
  let held: string[];
  let warnings: string[];

  const paths = () => new CsiPaths(join(directory, 'kubelet'));
  const createRegistry = () =>
    new DriverRegistry({ ...deps, publish: (drivers) => publishDrivers(client, 'n1', drivers) }, paths().registry);
  const createVolumes = () =>
    new CsiVolumes(
      {
        ...deps,
        client,
        events: { event: (_pod, _type, reason, message) => void warnings.push(`${reason}: ${message}`) },
        objects: objectSource(client),
        tokens: { token: () => Promise.resolve('a token') },
        drivers: registry,
        paths: paths(),
        leases: {
          acquire: async (name) => void held.push(name),
          guard: async (name) => assert.ok(held.includes(name)),
          release: async (name) => void held.splice(held.indexOf(name), 1),
        },
      },
      'n1',
    );

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'skein-csi-'));
    held = [];
    warnings = [];
    client = new MemoryClient({ clock: systemClock, random: systemRandom });
    client.seed(NODES, { metadata: { name: 'n1', uid: 'n1' } });
    client.seed(SECRETS, {
      metadata: { namespace: 'default', name: 'key' },
      data: { password: Buffer.from('swordfish').toString('base64') },
    });
    client.seed(CSIDRIVERS, { metadata: { name: DRIVER }, spec: { podInfoOnMount: true } });
    driver = new TestDriver({
      name: DRIVER,
      kubeletDir: join(directory, 'kubelet'),
      storage: join(directory, 'storage'),
      nodeId: 'machine-1',
      maxVolumes: 7,
      topology: { 'example.org/zone': 'z1' },
    });
    registry = createRegistry();
    await registry.start();
    await driver.start();
    await registry.look();
  });

  afterEach(async () => {
    await registry.stop();
    await driver.stop();
    await unmountBelow(directory);
    await rm(directory, { recursive: true, force: true });
  });

  const attach = (
    status: NonNullable<VolumeAttachment['status']> = { attached: true, attachmentMetadata: { device: 'sdx' } },
  ) =>
    client.seed(VOLUMEATTACHMENTS, {
      metadata: { name: attachmentName('handle-1', DRIVER, 'n1') },
      spec: { attacher: DRIVER, nodeName: 'n1', source: { persistentVolumeName: 'pv-1' } },
      status,
    });

  const asked = (wanted: string) => driver.calls.findLast(({ method }) => method === wanted)?.request ?? {};

  it('registers, and the cluster knows it by its CSINode and the topology of the Node', async () => {
    assert.equal(driver.count('notify'), 1);
    const [csiNode] = client.all(CSINODES);
    assert.deepEqual(csiNode?.spec.drivers, [
      { name: DRIVER, nodeID: 'machine-1', topologyKeys: ['example.org/zone'], allocatable: { count: 7 } },
    ]);
    assert.equal(client.all(NODES)[0]?.metadata.labels?.['example.org/zone'], 'z1');
    await driver.stop();
    await registry.look();
    assert.equal(registry.find(DRIVER), undefined);
    assert.deepEqual(client.all(CSINODES)[0]?.spec.drivers, []);
  });

  it('gives a volume to two pods, staged once, and takes it back with the last', async () => {
    attach();
    const volumes = createVolumes();
    const first = await volumes.publish(pod('a'), volume, false, directory);
    const second = await volumes.publish(pod('b'), volume, false, directory);
    await writeFile(join(first.path, 'file'), 'content');
    assert.equal(await readFile(join(second.path, 'file'), 'utf8'), 'content');
    const stage = driver.calls.find(({ method }) => method === 'stage')?.request;
    assert.deepEqual(stage?.['secrets'], { password: 'swordfish' });
    assert.deepEqual(stage?.['publishContext'], { device: 'sdx' });
    const publish = driver.calls.find(({ method }) => method === 'publish')?.request;
    assert.deepEqual(publish?.['volumeContext'], {
      share: 'one',
      'csi.storage.k8s.io/pod.name': 'a',
      'csi.storage.k8s.io/pod.namespace': 'default',
      'csi.storage.k8s.io/pod.uid': 'a',
      'csi.storage.k8s.io/serviceAccount.name': '',
      'csi.storage.k8s.io/ephemeral': 'false',
    });
    assert.deepEqual(await volumes.use(volume), { capacityBytes: 1000, usedBytes: 400, availableBytes: 600 });
    await volumes.release('a');
    assert.equal(driver.count('unstage'), 0);
    assert.equal(existsSync(first.path), false);
    await volumes.release('b');
    assert.equal(driver.count('unstage'), 1);
    assert.equal(await readFile(join(directory, 'storage/handle-1/file'), 'utf8'), 'content');
  });

  it('is left with nothing by an agent that was killed at any step', async () => {
    attach();
    for (const step of ['stage', 'publish'] as const) {
      driver.fail = (method) => {
        if (method === step) throw new Error('the machine stumbled');
      };
      await assert.rejects(createVolumes().publish(pod('a'), volume, false, directory), /the machine stumbled/);
      driver.fail = undefined;
      // The next agent knows of it by the notes alone.
      await createVolumes().release('a');
      assert.deepEqual(await paths().all(), []);
      assert.equal((await readFile('/proc/self/mounts', 'utf8')).includes(directory), false);
    }
  });

  it('has its volume given back when it was never attached, and when taking it back failed at first', async () => {
    attach({ attached: false, attachError: { message: 'no such disk' } });
    await assert.rejects(createVolumes().publish(pod('a'), volume, false, directory), /no such disk/);
    driver.fail = (method) => assert.notEqual(method, 'unstage', 'the disk is busy');
    await assert.rejects(createVolumes().release('a'), /the disk is busy/);
    assert.deepEqual(held, ['pv-1']);
    driver.fail = undefined;
    await createVolumes().release('a');
    assert.deepEqual([held, await paths().all()], [[], []]);
  });

  it('is not needed to start a container again whose volume is there', async () => {
    attach();
    const volumes = createVolumes();
    const published = await volumes.publish(pod('a'), volume, false, directory);
    await driver.stop();
    await registry.look();
    assert.deepEqual(await volumes.publish(pod('a'), volume, false, directory), published);
    await assert.rejects(volumes.publish(pod('b'), volume, false, directory), /not found in the list/);
  });

  it('has a volume for several nodes listed as in use until it is unstaged', async () => {
    attach();
    const volumes = createVolumes();
    const shared: Stored<PersistentVolume> = { ...volume, spec: { ...volume.spec, accessModes: ['ReadWriteMany'] } };
    const inUse = () => client.all(NODES)[0]?.status?.volumesInUse;
    for (const uid of ['a', 'b']) await volumes.publish(pod(uid), shared, false, directory);
    await volumes.release('a');
    assert.deepEqual(inUse(), [`kubernetes.io/csi/${DRIVER}^handle-1`]);
    await volumes.release('b');
    assert.deepEqual(inUse(), []);
  });

  it('is taken off the CSINode and put on it anew when it says something else, as the API demands', async () => {
    const counts: (number | undefined)[][] = [];
    const update = client.update.bind(client);
    client.update = (resource, object, ...rest) => {
      counts.push((object as unknown as CSINode).spec.drivers.map(({ allocatable }) => allocatable?.count));
      return update(resource, object, ...rest);
    };
    await publishDrivers(client, 'n1', registry.drivers());
    await publishDrivers(
      client,
      'n1',
      registry.drivers().map((one) => ({ ...one, nodeId: 'other', maxVolumes: 9 })),
    );
    assert.deepEqual(counts, [[], [9]]);
  });

  it('is asked for its volume limit again as often as its CSIDriver says', async () => {
    await registry.stop();
    await client.patch(CSIDRIVERS, '', DRIVER, 'merge', { spec: { nodeAllocatableUpdatePeriodSeconds: 60 } });
    const clock = new ManualClock(systemClock.nowMs());
    const periodic = new DriverRegistry(
      {
        ...deps,
        clock,
        publish: (drivers) => publishDrivers(client, 'n1', drivers),
        updatePeriodMs: (name) => updatePeriodMsOf(client, name),
      },
      paths().registry,
    );
    const limitAfter = async (ms: number) => {
      await clock.advance(ms);
      await periodic.look();
      return (await client.get(CSINODES, '', 'n1')).spec.drivers[0]?.allocatable?.count;
    };
    await limitAfter(0);
    driver.maxVolumes = 3;
    assert.deepEqual([await limitAfter(30_000), await limitAfter(30_000)], [7, 3]);
  });

  it('gets tokens among the secrets when it asks for that', async () => {
    const spec = {
      volumeLifecycleModes: ['Ephemeral'],
      tokenRequests: [{ audience: 'vault' }],
      serviceAccountTokenInSecrets: true,
    };
    await client.patch(CSIDRIVERS, '', DRIVER, 'merge', { spec });
    await createVolumes().publishInline(pod('a'), { name: 'scratch', csi: { driver: DRIVER } }, directory);
    const { secrets, volumeContext } = asked('publish');
    assert.match(JSON.stringify(secrets), /serviceAccount\.tokens.*a token/);
    assert.doesNotMatch(JSON.stringify(volumeContext), /a token/);
  });

  it('says why a pod waits: no driver, not attached, or a mode that the driver does not have', async () => {
    const volumes = createVolumes();
    const other = { ...volume, spec: { ...volume.spec, csi: { driver: 'other', volumeHandle: 'x' } } };
    await assert.rejects(volumes.publish(pod('a'), other, false, directory), /driver name other not found in the list/);
    attach({ attached: false, attachError: { message: 'no such disk' } });
    await assert.rejects(volumes.publish(pod('a'), volume, false, directory), /Attach failed .* no such disk/);
    const inline = { name: 'scratch', csi: { driver: DRIVER } };
    await assert.rejects(volumes.publishInline(pod('a'), inline, directory), /volume mode "Ephemeral" not supported/);
  });

  it('grows the file system under a running pod, and the claim says so only when that worked', async () => {
    attach();
    const volumes = createVolumes();
    const { path } = await volumes.publish(pod('a'), volume, false, directory);
    const { metadata } = client.seed(PERSISTENTVOLUMECLAIMS, {
      ...claim('data', '8Gi'),
      status: { capacity: { storage: '1Gi' }, conditions: [{ type: 'FileSystemResizePending', status: 'True' }] },
    });
    const grown = {
      ...volume,
      spec: { ...volume.spec, ...refersTo('data', metadata.uid), capacity: { storage: '8Gi' } },
    };
    const refresh = () => volumes.publish(pod('a'), grown, false, directory);
    const status = () => client.all(PERSISTENTVOLUMECLAIMS)[0]?.status;
    driver.fail = (method) => assert.notEqual(method, 'expand', 'the disk is busy');
    await volumes.publish(pod('a'), grown, true, directory);
    assert.equal(driver.count('expand'), 0, 'not through a mount that is only read');
    await refresh();
    assert.match(warnings.join(), /^FileSystemResizeFailed: .*the disk is busy/);
    assert.deepEqual(status()?.capacity, { storage: '1Gi' });
    driver.fail = undefined;
    await refresh();
    await refresh();
    assert.deepEqual(status(), { capacity: { storage: '8Gi' }, conditions: [] });
    const { volumePath, capacityRange } = asked('expand');
    assert.deepEqual([volumePath, (capacityRange as { requiredBytes: number }).requiredBytes], [path, 8 * 2 ** 30]);
    assert.deepEqual([driver.count('publish'), driver.count('expand')], [1, 2]);
  });

  it('gives each pod an inline volume of its own, without attachment, staging or Lease', async () => {
    await client.patch(CSIDRIVERS, '', DRIVER, 'merge', { spec: { volumeLifecycleModes: ['Ephemeral'] } });
    const volumes = createVolumes();
    const inline = { name: 'scratch', csi: { driver: DRIVER, nodePublishSecretRef: { name: 'key' } } };
    const first = await volumes.publishInline(pod('a'), inline, directory);
    const second = await volumes.publishInline(pod('b'), inline, directory);
    await writeFile(join(first.path, 'file'), 'content');
    assert.equal(existsSync(join(second.path, 'file')), false);
    const { secrets, volumeContext } = asked('publish');
    assert.deepEqual([secrets, held], [{ password: 'swordfish' }, []]);
    assert.equal((volumeContext as Record<string, string>)['csi.storage.k8s.io/ephemeral'], 'true');
    for (const uid of ['a', 'b']) await volumes.release(uid);
    assert.deepEqual([driver.count('stage'), driver.count('unstage'), driver.count('unpublish')], [0, 0, 2]);
    assert.deepEqual(await paths().all(), []);
  });

  it('gives a block volume as a device, and takes it back', function () {
    return withDevice(this, directory, async (device) => {
      attach();
      await mkdir(join(directory, 'storage'));
      await symlink(device, join(directory, 'storage/handle-1'));
      const volumes = createVolumes();
      const block: Stored<PersistentVolume> = { ...volume, spec: { ...volume.spec, volumeMode: 'Block' } };
      const { path } = await volumes.publish(pod('a'), block, false, directory);
      assert.equal((await stat(path)).rdev, (await stat(device)).rdev);
      await volumes.release('a');
      assert.deepEqual([existsSync(path), held], [false, []]);
    });
  });

  it('is not asked to stage a volume that is being detached, but when it is attached anew', async () => {
    const { name } = attach().metadata;
    const hold = (finalizers: string[]) =>
      client.patch(VOLUMEATTACHMENTS, '', name, 'merge', { metadata: { finalizers } });
    await hold(['external-attacher/test']);
    await client.delete(VOLUMEATTACHMENTS, '', name);
    const published = createVolumes().publish(pod('a'), volume, false, directory);
    await eventually('a look at the attachment', 10_000, async () => held.length > 0);
    await hold([]);
    attach({ attached: true, attachmentMetadata: { device: 'sdy' } });
    await published;
    assert.deepEqual(asked('stage')['publishContext'], { device: 'sdy' });
  });
});
