import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readdir, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as turnOfTheDisk } from 'node:timers/promises';
import { silentLogger } from '../../../../src/base/log.js';
import { seededRandom } from '../../../../src/base/random.js';
import type { Stored } from '../../../../src/api/object.js';
import { RESOURCECLAIMS, RESOURCESLICES } from '../../../../src/api/resource.js';
import type { Container, Pod } from '../../../../src/api/types/core-v1.js';
import { NodeDevices } from '../../../../src/node/devices/node-devices.js';
import { METHODS } from '../../../../src/node/devices/protocol.js';
import type { DevicesSettings } from '../../../../src/node/devices/settings.js';
import type { ContainerConfig } from '../../../../src/node/runtime/runtime.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { MemoryClient } from '../../../simulator/memory-client.js';
import { ask, TestDevicePlugin, TestDraDriver } from './plugins.js';
import { stored } from '../../../support/stored.js';

const WIDGET = 'example.com/widget';
const DRIVER = 'dra.example.com';

const container = (name: string, count: number, resource = WIDGET): Container => ({
  name,
  resources: { limits: { [resource]: String(count) } },
});
const podOf = (name: string, spec: Pod['spec'] & object) =>
  stored<Pod>({
    metadata: { namespace: 'ns', name, uid: name },
    spec,
  });
const podWith = (name: string, count: number, resource = WIDGET) =>
  podOf(name, { containers: [container('c', count, resource)] });

describe('the devices of a node', function () {
  this.timeout(30_000);
  let root: string;
  let clock: ManualClock;
  let client: MemoryClient;
  let devices: NodeDevices;
  let events: string[];
  let pods: Stored<Pod>[];
  let plugins: { stop(): Promise<void> }[];

  const make = (settings: Partial<DevicesSettings> = {}) =>
    new NodeDevices(
      {
        client,
        clock,
        log: silentLogger,
        pods: () => pods,
        onStatusChange: () => undefined,
        nodeEvent: (_, text) => events.push(text),
      },
      {
        nodeName: 'a',
        bootId: 'first',
        ledgerFile: join(root, 'devices.json'),
        kubeletDir: root,
        offers: [],
        cdiDirectories: [join(root, 'etc'), join(root, 'run')],
        offersCdi: true,
        ...settings,
      },
    );

  async function restart(settings: Partial<DevicesSettings> = {}): Promise<void> {
    await devices.stop();
    devices = make(settings);
    await devices.start();
  }

  beforeEach(async () => {
    root = await mkdtemp(join(tmpdir(), 'devices-'));
    for (const name of ['etc', 'run', 'dev']) await mkdir(join(root, name));
    clock = new ManualClock();
    client = new MemoryClient({ clock, random: seededRandom(1) });
    [events, pods, plugins] = [[], [], []];
    devices = make();
    await devices.start();
  });

  afterEach(async () => {
    await devices.stop();
    for (const plugin of plugins) await plugin.stop();
    await rm(root, { recursive: true, force: true });
  });

  /** Sockets and files are real. With `stepMs` the clock moves too, which only tests without calls in flight may ask for. */
  async function until(what: () => unknown, stepMs = 0): Promise<void> {
    for (let turn = 0; turn < 10_000 && !what(); turn++) {
      await clock.advance(stepMs);
      await turnOfTheDisk(2);
    }
    assert.ok(what(), what.toString());
  }
  const count = (resource = WIDGET) => Object.values(devices.counts().get(resource) ?? {}).join('/');
  const configure = (pod: Stored<Pod>, name = 'c') =>
    devices.configure(pod, { name, env: [], mounts: [], groups: [] } as unknown as ContainerConfig);
  const pathsOf = async (pod: Stored<Pod>, name = 'c') =>
    (await configure(pod, name)).devices?.nodes.map((node) => node.containerPath);
  const healthOf = (pod: Stored<Pod>) => {
    const containerStatuses = [{ name: 'c', image: '', imageID: '', ready: true, restartCount: 0 }];
    return devices.withHealth(pod, { containerStatuses }).containerStatuses?.[0]?.allocatedResourcesStatus;
  };
  const writeCdi = (path: string, kind: string, named: Record<string, object>, more: object = {}) => {
    const all = Object.entries(named).map(([name, containerEdits]) => ({ name, containerEdits }));
    return writeFile(join(root, path), JSON.stringify({ cdiVersion: '0.7.0', kind, devices: all, ...more }));
  };

  async function startPlugin(...ids: string[]): Promise<TestDevicePlugin> {
    const plugin = await new TestDevicePlugin(root, WIDGET, ids).start();
    plugins.push(plugin);
    await plugin.registerAtKubelet();
    // One that is expected back is counted before it has listed anything; the pod resources API shows what is there.
    const socket = join(root, 'pod-resources', 'kubelet.sock');
    while ((await ask<{ devices: unknown[] }>(socket, METHODS.allocatable)).devices.length < ids.length);
    return plugin;
  }

  it('are none, and leave no file, on a node without any', async () => {
    const config = { name: 'c' } as ContainerConfig;
    assert.equal(await devices.configure(podWith('p', 1), config), config);
    assert.equal(devices.counts().size, 0);
    await devices.stop();
    assert.deepEqual(
      [await readdir(join(root, 'device-plugins')), (await readdir(root)).includes('devices.json')],
      [[], false],
    );
  });

  it("leave another kubelet's sockets alone", async () => {
    const second = make();
    await second.start();
    await second.stop();
    await startPlugin('a');
    assert.equal(count(), '1/1');
  });

  describe('from a device plugin', () => {
    it('go to one pod each, as the plugin prefers, and come back', async () => {
      const plugin = await startPlugin('a', 'b', 'c');
      const [first, second] = [podWith('first', 2), podWith('second', 2)];
      await devices.prepare(first);
      assert.deepEqual((await configure(first)).env, [['WIDGETS', 'b,c']]);
      assert.deepEqual(plugin.calls, ['allocate b,c', 'prestart b,c']);
      await assert.rejects(devices.prepare(second), {
        reason: 'FailedAllocateDevices',
        message: /Requested: 2, Available: 1/,
      });
      await devices.release('first');
      assert.deepEqual(await pathsOf(second), ['/dev/b', '/dev/c']);
    });

    it('are not given twice to pods that start at once', async () => {
      await startPlugin('a', 'b', 'c');
      const given = await Promise.all(['p', 'q', 'r'].map((name) => pathsOf(podWith(name, 1))));
      assert.deepEqual(given.flat().map(String).sort(), ['/dev/a', '/dev/b', '/dev/c']);
    });

    it('pass from an init container to later ones, but not from a sidecar', async () => {
      await startPlugin('a', 'b');
      const initContainers = [{ ...container('side', 1), restartPolicy: 'Always' }, container('init', 1)];
      const pod = podOf('p', { initContainers, containers: [container('c', 1)] } as Pod['spec'] & object);
      await devices.prepare(pod);
      const given = [await pathsOf(pod, 'side'), await pathsOf(pod, 'init'), await pathsOf(pod)];
      assert.deepEqual(given.flat(), ['/dev/b', '/dev/a', '/dev/a']);
    });

    it('are not allocatable while unhealthy or without their plugin, and their pod says so', async () => {
      const plugin = await startPlugin('a', 'b');
      const pod = podWith('p', 1);
      const woken: string[] = [];
      devices.onChange((uid) => woken.push(uid));
      await devices.prepare(pod);
      plugin.list({ a: 'Healthy', b: 'Unhealthy' });
      await until(() => count() === '2/1');
      assert.deepEqual(healthOf(pod), [{ name: WIDGET, resources: [{ resourceID: 'b', health: 'Unhealthy' }] }]);
      assert.ok(woken.includes('p'));
      await plugin.stop();
      await until(() => count() === '2/0');
      assert.equal(healthOf(pod)?.[0]?.resources?.[0]?.health, 'Unknown');
      await until(() => count() === '0/0', 60_000);
    });

    it('stay with their pod over a restart of the agent, and are allocated again after a reboot', async () => {
      const plugin = await startPlugin('a', 'b');
      const pod = podWith('p', 1);
      await devices.prepare(pod);
      await plugin.stop();
      await restart();
      assert.deepEqual([devices.holders(), await pathsOf(pod)], [['p'], ['/dev/b']]);
      await restart({ bootId: 'second' });
      await assert.rejects(configure(pod), /its device plugin is not registered/);
      const again = await startPlugin('a', 'b', 'c');
      assert.deepEqual(await pathsOf(podWith('other', 2)), ['/dev/a', '/dev/c']);
      assert.deepEqual(await pathsOf(pod), ['/dev/b']);
      assert.ok(again.calls.includes('allocate b'));
    });

    it('stay free when the plugin fails to allocate them', async () => {
      const plugin = await startPlugin('a');
      plugin.failure = 'the driver is not loaded';
      await assert.rejects(
        devices.prepare(podWith('p', 1)),
        /cannot allocate example.com\/widget: .*the driver is not loaded/,
      );
      assert.deepEqual(devices.holders(), []);
    });

    it('are refused for a wrong version, name or endpoint', async () => {
      const plugin = new TestDevicePlugin(root, WIDGET, []);
      await assert.rejects(plugin.registerAtKubelet({ version: 'v2' }), /version "v2" is not supported/);
      await assert.rejects(plugin.registerAtKubelet({ resource: 'cpu' }), /resource name "cpu" is invalid/);
      await assert.rejects(plugin.registerAtKubelet({ endpoint: '../other.sock' }), /beside kubelet.sock/);
      await assert.rejects(plugin.registerAtKubelet(), /failed to get the device plugin's options/);
    });

    it('are found in the plugin registry, and shown by the pod resources API', async () => {
      const plugin = new TestDevicePlugin(root, WIDGET, ['a'], 'plugins_registry');
      await devices.stop();
      plugins.push(await plugin.start());
      await restart();
      await until(() => count() === '1/1' && plugin.status?.registered);
      pods = [podWith('p', 1)];
      await devices.prepare(podWith('p', 1));
      type Answer = { pod: { containers: { devices: { resource: string; ids: string[] }[] }[] } };
      const { pod } = await ask<Answer>(join(root, 'pod-resources', 'kubelet.sock'), METHODS.getPod, {
        namespace: 'ns',
        name: 'p',
      });
      assert.deepEqual(
        pod.containers[0]?.devices.map(({ resource, ids }) => [resource, ids]),
        [[WIDGET, ['a']]],
      );
    });
  });

  describe('that the agent offers', () => {
    const STICK = 'skein.dev/stick';
    const offer = (path: string, share = 1) => ({
      resource: STICK,
      path: join(root, path),
      containerPath: '/dev/stick',
      share,
    });
    const plug = (name: string, device: string) => symlink(device, join(root, 'dev', name));

    it('are followed as they are plugged in and out, also under another name', async () => {
      await restart({ offers: [offer('dev/usb*')] });
      assert.equal(count(STICK), '0/0');
      await plug('usb0', '/dev/null');
      await writeFile(join(root, 'dev', 'usb-plain-file'), '');
      await until(() => count(STICK) === '1/1', 1_000);
      const pod = podWith('p', 1, STICK);
      assert.deepEqual((await configure(pod)).devices?.nodes, [
        { hostPath: '/dev/null', containerPath: '/dev/stick', permissions: 'rw' },
      ]);
      await rm(join(root, 'dev', 'usb0'));
      await until(() => count(STICK) === '0/0', 1_000);
      assert.equal(healthOf(pod)?.[0]?.resources?.[0]?.health, 'Unhealthy');
      await assert.rejects(configure(pod), /Requested: 1, Available: 0/);
      await plug('usb1', '/dev/zero');
      assert.equal((await configure(pod)).devices?.nodes[0]?.hostPath, '/dev/zero');
    });

    it('are shared as often as told, spread first, and counted once under two names', async () => {
      await plug('a', '/dev/null');
      await plug('also-a', '/dev/null');
      await plug('b', '/dev/zero');
      await restart({ offers: [offer('dev/*', 2)] });
      assert.equal(count(STICK), '4/4');
      const given = [];
      for (const name of ['p', 'q', 'r'])
        given.push((await configure(podWith(name, 1, STICK))).devices?.nodes[0]?.hostPath);
      assert.deepEqual(given, ['/dev/null', '/dev/zero', '/dev/null']);
    });

    it('are taken back when the setting is gone', async () => {
      await plug('a', '/dev/null');
      await restart({ offers: [offer('dev/a')] });
      await restart();
      assert.equal(count(STICK), '0/0');
    });

    it("come from the administrator's CDI files, each piece of hardware once", async () => {
      const nodes = (...paths: string[]) => ({ deviceNodes: paths.map((path) => ({ path })) });
      const gpus = {
        all: nodes('/dev/null', '/dev/zero'),
        0: nodes('/dev/null'),
        'GPU-0': nodes('/dev/null'),
        1: nodes('/dev/zero'),
        2: nodes('/dev/unplugged'),
      };
      await writeCdi('etc/gpu.json', 'example.com/gpu', gpus, {
        containerEdits: { env: ['A=b=c'], additionalGids: [0, 44] },
      });
      await writeCdi('etc/claim.json', 'k8s.example.com/claim', { mine: nodes('/dev/null') });
      await writeCdi('run/driver.json', 'example.com/private', { mine: nodes('/dev/null') });
      await writeFile(join(root, 'etc', 'broken.yaml'), 'kind: [');
      await restart();
      assert.deepEqual(
        events.map((text) => /([\w.]+) is ignored/.exec(text)?.[1]),
        ['broken.yaml'],
        events.join(),
      );
      assert.deepEqual([...devices.counts()], [['example.com/gpu', { capacity: 3, allocatable: 2 }]]);
      const config = await configure(podWith('p', 2, 'example.com/gpu'));
      assert.deepEqual(config.devices?.cdi.names, ['example.com/gpu=0', 'example.com/gpu=1']);
      assert.deepEqual([config.env, config.groups], [[['A', 'b=c']], [44]]);
    });

    it('yield to a device plugin of the same name', async () => {
      await writeCdi('etc/widget.json', WIDGET, { only: { env: ['A=b'] } });
      await restart();
      const plugin = await startPlugin('a', 'b');
      assert.equal(count(), '2/2');
      await plugin.stop();
      await until(() => count() === '2/0');
    });
  });

  describe('from a DRA driver', () => {
    const CDI = 'k8s.example.com/claim=first';
    const claiming = (name: string, claim = 'shared', request?: string) =>
      podOf(name, {
        resourceClaims: [{ name: 'gpu', resourceClaimName: claim }],
        containers: [{ name: 'c', resources: { claims: [{ name: 'gpu', ...(request ? { request } : {}) }] } }],
      });
    const seedClaim = (name: string, ...users: string[]) =>
      client.seed(RESOURCECLAIMS, {
        metadata: { namespace: 'ns', name, uid: `uid-${name}` },
        spec: {},
        status: {
          allocation: {
            devices: { results: [{ request: 'main/big', driver: DRIVER, pool: 'pool', device: 'first' }] },
          },
          reservedFor: users.map((uid) => ({ resource: 'pods', name: uid, uid })),
        },
      });

    async function startDriver(version: 'v1' | 'v1beta1' = 'v1'): Promise<TestDraDriver> {
      await writeCdi('run/claim.json', 'k8s.example.com/claim', { first: { env: ['GPU=first'] } });
      await devices.stop();
      const driver = await new TestDraDriver(root, DRIVER, CDI, version).start();
      plugins.push(driver);
      await restart();
      await until(() => driver.status?.registered);
      return driver;
    }

    for (const version of ['v1', 'v1beta1'] as const) {
      it(`are prepared once for all pods of a claim, and unprepared after the last (${version})`, async () => {
        const driver = await startDriver(version);
        seedClaim('shared', 'p', 'q');
        await Promise.all([devices.prepare(claiming('p')), devices.prepare(claiming('q'))]);
        assert.deepEqual((await configure(claiming('p'))).env, [['GPU', 'first']]);
        assert.deepEqual((await configure(claiming('q', 'shared', 'other'))).env, []);
        await devices.release('p');
        assert.deepEqual(driver.calls, ['prepare shared']);
        await devices.release('q');
        assert.deepEqual([driver.calls, devices.holders()], [['prepare shared', 'unprepare shared'], []]);
      });
    }

    it('are prepared again after a reboot, and unprepared by a later agent', async () => {
      const driver = await startDriver();
      seedClaim('shared', 'p');
      await devices.prepare(claiming('p'));
      for (const bootId of ['first', 'second']) {
        driver.status = undefined;
        await restart({ bootId });
        await until(() => driver.status);
        await configure(claiming('p'));
      }
      await devices.release('p');
      assert.deepEqual(driver.calls, ['prepare shared', 'prepare shared', 'unprepare shared']);
    });

    it('are refused to a pod without a reservation, and while another claim has them', async () => {
      const driver = await startDriver();
      seedClaim('shared', 'p');
      seedClaim('second', 'q');
      await assert.rejects(devices.prepare(claiming('intruder')), /not reserved for this pod/);
      await devices.prepare(claiming('p'));
      driver.failure = 'busy';
      await assert.rejects(devices.release('p'), /failed: busy/);
      driver.failure = '';
      await assert.rejects(devices.prepare(claiming('q', 'second')), /pool\/first is still in use by another claim/);
      await devices.release('p');
      await devices.prepare(claiming('q', 'second'));
    });

    it('are unprepared also when preparing failed', async () => {
      const driver = await startDriver();
      seedClaim('shared', 'p');
      driver.failure = 'half done';
      await assert.rejects(devices.prepare(claiming('p')), { reason: 'FailedPrepareDynamicResources' });
      driver.failure = '';
      await devices.release('p');
      assert.deepEqual(driver.calls, ['prepare shared', 'unprepare shared']);
    });

    it('do not keep a pod whose driver never registered from being deleted', async () => {
      seedClaim('shared', 'p');
      await assert.rejects(devices.prepare(claiming('p')), /is not registered/);
      await devices.release('p');
      assert.deepEqual(devices.holders(), []);
    });

    it('show the health that the driver reports', async () => {
      const driver = await startDriver();
      seedClaim('shared', 'p');
      await devices.prepare(claiming('p'));
      driver.report('first', 2, 'too hot');
      await until(() => healthOf(claiming('p'))?.[0]?.resources?.[0]?.health === 'Unhealthy');
      const resources = [{ resourceID: `${DRIVER}/pool/first`, health: 'Unhealthy', message: 'too hot' }];
      assert.deepEqual(healthOf(claiming('p')), [{ name: 'claim:gpu', resources }]);
    });

    it('lose their slices when the driver is gone', async () => {
      const driver = await startDriver();
      for (const [name, owner, nodeName] of [
        ['own', DRIVER, 'a'],
        ['elsewhere', DRIVER, 'b'],
        ['foreign', 'other.example.com', 'a'],
      ] as const) {
        const spec = { driver: owner, nodeName, pool: { name, generation: 1, resourceSliceCount: 1 } };
        client.seed(RESOURCESLICES, { metadata: { name }, spec });
      }
      const names = () => client.all(RESOURCESLICES).map(({ metadata }) => metadata.name);
      await driver.stop();
      await until(() => !names().includes('own'), 2_000);
      assert.ok(clock.monotonicMs() >= 30_000);
      assert.deepEqual(names().map(String).sort(), ['elsewhere', 'foreign']);
    });
  });
});
