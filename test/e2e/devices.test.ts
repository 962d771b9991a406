/** Real containers get devices from the agent's settings, from a device plugin and from a DRA driver, by kubectl. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Pod } from '../../src/api/types/core-v1.js';
import { TestDevicePlugin, TestDraDriver } from '../unit/node/devices/plugins.js';
import { unmountBelow } from '../../src/platform/host/mounts.js';
import { useCluster } from './harness/cluster.js';
import { eventually } from '../support/eventually.js';

const DRIVER = 'dra.example.com';
const CDI_KIND = `k8s.example.com/test${process.pid}`;
const CDI_FILE = `/var/run/cdi/skein-test-${process.pid}.json`;

const pod = (name: string, resources: string, spec = '') => `
apiVersion: v1
kind: Pod
metadata: {name: ${name}}
spec:
  terminationGracePeriodSeconds: 0
  ${spec}
  containers: [{name: c, image: 'busybox:1.36', command: [sleep, '3600'], resources: ${resources}}]
---`;
const OBJECTS = `
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: gpu}
spec: {selectors: [{cel: {expression: 'device.driver == "${DRIVER}"'}}]}
---
apiVersion: resource.k8s.io/v1
kind: ResourceSlice
metadata: {name: h1}
spec: {driver: ${DRIVER}, nodeName: h1, pool: {name: pool, generation: 1, resourceSliceCount: 1}, devices: [{name: first}]}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: gpu}
spec: {spec: {devices: {requests: [{name: main, exactly: {deviceClassName: gpu}}]}}}
---
apiVersion: node.k8s.io/v1
kind: RuntimeClass
metadata: {name: missing}
handler: missing
---
${pod('offered', '{limits: {skein.dev/stick: 1}}')}
${pod('plugged', '{limits: {example.com/widget: 1}}')}
${pod('claiming', '{claims: [{name: gpu}]}', 'resourceClaims: [{name: gpu, resourceClaimTemplateName: gpu}]')}
${pod('sandboxed', '{}', 'runtimeClassName: missing')}`;

describe('devices', function () {
  this.timeout(180_000);
  const cluster = useCluster(1, { agents: false, problems: [] });
  let kubeletDir: string | undefined;
  let plugin: TestDevicePlugin | undefined;
  let driver: TestDraDriver | undefined;

  const must = (...line: string[]) => cluster.kubectlMust(1, line);
  const get = async (name: string) => JSON.parse(await must('get', 'pod', name, '-o', 'json')) as Pod;
  const runs = (name: string) =>
    eventually(`${name} runs`, 90_000, async () => (await get(name)).status?.phase === 'Running');
  const numbersOf = async (name: string, path: string) => {
    await runs(name);
    return (await must('exec', name, '--', 'stat', '-c', '%t:%T', path)).trim();
  };

  before(async () => {
    kubeletDir = await mkdtemp(join(tmpdir(), 'skein-kubelet-'));
    const devices = [{ name: 'first', containerEdits: { deviceNodes: [{ path: '/dev/gpu', hostPath: '/dev/full' }] } }];
    await mkdir('/var/run/cdi', { recursive: true });
    await writeFile(CDI_FILE, JSON.stringify({ cdiVersion: '0.5.0', kind: CDI_KIND, devices }));
    Object.assign(cluster.agent(1).env, {
      SKEIN_KUBELET_DIR: kubeletDir,
      SKEIN_DEVICES: 'stick=/dev/zero as=/dev/stick',
    });
    await cluster.startAgents();
    plugin = await new TestDevicePlugin(kubeletDir, 'example.com/widget', ['widget']).start();
    await plugin.registerAtKubelet();
    driver = await new TestDraDriver(kubeletDir, DRIVER, `${CDI_KIND}=first`).start();
    await cluster.kubectlMust(1, ['apply', '-f', '-'], { input: OBJECTS });
  });

  after(async () => {
    await plugin?.stop();
    await driver?.stop();
    await rm(CDI_FILE, { force: true });
    if (kubeletDir) await unmountBelow(kubeletDir);
    if (kubeletDir) await rm(kubeletDir, { recursive: true, force: true });
  });

  it('reach the containers that ask for them, and no other', async () => {
    assert.equal(await numbersOf('offered', '/dev/stick'), '1:5');
    assert.equal(await numbersOf('plugged', '/dev/widget'), '1:3');
    assert.equal(await numbersOf('claiming', '/dev/gpu'), '1:7');
    assert.doesNotMatch(await must('exec', 'offered', '--', 'ls', '/dev'), /widget|gpu/);
    assert.match(await must('get', 'resourceclaims'), /claiming-gpu-\w{5} +allocated,reserved/);
    const { value: health } = await eventually(
      'its health is reported',
      60_000,
      async () => (await get('plugged')).status?.containerStatuses?.[0]?.allocatedResourcesStatus,
    );
    assert.deepEqual(health, [
      { name: 'example.com/widget', resources: [{ resourceID: 'widget', health: 'Healthy' }] },
    ]);
  });

  it('are no reason to run a pod without the handler of its RuntimeClass', async () => {
    const events = () =>
      must('get', 'events', '--field-selector=involvedObject.name=sandboxed,reason=FailedCreatePodSandBox');
    await eventually('the sandbox is refused', 60_000, async () => (await events()).includes('missing'));
    assert.equal((await get('sandboxed')).status?.phase, 'Pending');
    // After half a minute, `skein status` would list it as a problem.
    await must('delete', 'pod', 'sandboxed');
  });

  it('stay with their pods while the agent restarts, and are given back afterwards', async () => {
    const idOf = async (name: string) => (await get(name)).status?.containerStatuses?.[0]?.containerID;
    for (const name of ['plugged', 'claiming']) await runs(name);
    const before = await idOf('plugged');
    await cluster.agent(1).stop();
    await cluster.agent(1).start();
    await cluster.ready(1);
    await must('delete', 'pod', 'claiming', '--grace-period=1');
    assert.deepEqual(
      driver?.calls.map((call) => call.split(' ')[0]),
      ['prepare', 'unprepare'],
    );
    await eventually(
      'the claim is gone',
      60_000,
      async () => (await must('get', 'resourceclaims', '-o', 'name')) === '',
    );
    assert.equal(await idOf('plugged'), before);
  });

  it("share the kubelet's directory with a backup program, which finds every pod and its volumes there", async () => {
    const apply = (input: string) => cluster.kubectlMust(1, ['apply', '-f', '-'], { input });
    const mounting = (name: string, volumes: Record<string, object>) =>
      JSON.stringify({
        apiVersion: 'v1',
        kind: 'Pod',
        metadata: { name },
        spec: {
          terminationGracePeriodSeconds: 1,
          volumes: Object.entries(volumes).map(([volume, source]) => ({ name: volume, ...source })),
          containers: [
            {
              name: 'c',
              image: 'busybox:1.36',
              command: ['sleep', '3600'],
              volumeMounts: Object.keys(volumes).map((volume) => ({ name: volume, mountPath: `/${volume}` })),
            },
          ],
        },
      });
    const pods = join(kubeletDir!, 'pods');
    await apply(
      'apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: data}\nspec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 16Mi}}}',
    );
    const app = mounting('app', { data: { persistentVolumeClaim: { claimName: 'data' } }, scratch: { emptyDir: {} } });
    await apply(app);
    await runs('app');
    await must('exec', 'app', '--', 'sh', '-c', 'echo kept >/data/f; echo brief >/scratch/f');
    await apply(mounting('backup', { pods: { hostPath: { path: pods } } }));
    await runs('backup');
    const inBackup = (script: string) => must('exec', 'backup', '--', 'sh', '-c', script);
    const running = await must(
      'get',
      'pods',
      '--field-selector=status.phase=Running',
      '-o',
      'jsonpath={.items[*].metadata.uid}',
    );
    await inBackup(`cd /pods && ls -d ${running}`);
    const volume = await must('get', 'pvc', 'data', '-o', 'jsonpath={.spec.volumeName}');
    const uid = (await get('app')).metadata.uid!;
    assert.equal(await inBackup(`cd /pods/${uid}/volumes && cat */${volume}/mount/f */scratch/f`), 'kept\nbrief\n');
    await must('delete', 'pod', 'app', 'backup');
    await eventually('the view is gone', 20_000, async () => !(await readdir(pods)).includes(uid));
    await apply(app);
    await runs('app');
    assert.equal(await must('exec', 'app', '--', 'cat', '/data/f'), 'kept\n');
    await must('delete', 'pod', 'app');
  });
});
