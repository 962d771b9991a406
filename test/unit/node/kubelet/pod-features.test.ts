import assert from 'node:assert/strict';
import { podProblem } from '../../../../src/api/problems/pods.js';
import { mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '../../../../src/base/log.js';
import { seededRandom } from '../../../../src/base/random.js';
import type { KubeObject } from '../../../../src/api/object.js';
import { PODS } from '../../../../src/api/resource.js';
import type { Container, PodSpec } from '../../../../src/api/types/core-v1.js';
import { ImageManager } from '../../../../src/node/images/image-manager.js';
import { specHash } from '../../../../src/node/kubelet/container-notes.js';
import { readEnvFile, valueInEnvFile } from '../../../../src/node/kubelet/env-files.js';
import { Kubelet } from '../../../../src/node/kubelet/kubelet.js';
import { FakeRuntime } from '../../../../src/node/runtime/fake/fake-runtime.js';
import type { FakePrograms } from '../../../../src/node/runtime/fake/program.js';
import type { ContainerConfig, RuntimeFeatures } from '../../../../src/node/runtime/runtime.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { MemoryClient } from '../../../simulator/memory-client.js';
import { SimFiles, type FileTable } from '../../../simulator/sim-runtime.js';

const MIB = 1 << 20;
const container = (name: string, more: Partial<Container> = {}): Container => ({ name, image: 'web:1', ...more });
const sized = (cpu: string, memory = '64Mi') => ({ requests: { cpu, memory }, limits: { cpu, memory } });
const on = (action: string, operator: string, ...values: number[]) => ({
  restartPolicyRules: [{ action, exitCodes: { operator, values } }],
});

describe('kubelet: pod features of Kubernetes 1.36', () => {
  let clock: ManualClock;
  let client: MemoryClient;
  let runtime: FakeRuntime;
  let kubelet: Kubelet;
  let programs: FakePrograms;
  let features: Partial<RuntimeFeatures>;
  let files: FileTable;
  let created: ContainerConfig[];

  async function start(bootId = 'first boot', groupsPods = false): Promise<void> {
    const deps = { client, runtime, clock, random: seededRandom(2), log: silentLogger };
    const dns = { servers: [], searches: [], options: [] };
    const context = {
      nodeName: 'a',
      bootId,
      groupsPods,
      hostIps: ['192.0.2.1'],
      clusterDns: { servers: ['10.96.0.10'], domain: 'cluster.local' },
      hostDns: dns,
      memoryCapacityBytes: 2 ** 30,
      allocatable: { cpu: '2', memory: '1Gi' },
    };
    const images = new ImageManager(deps);
    kubelet = new Kubelet(
      { ...deps, images, files: (sources) => new SimFiles(files, sources) },
      { root: '/', context },
    );
    await kubelet.start();
  }

  async function stop(): Promise<void> {
    const stopped = kubelet.stop();
    await clock.advance(0);
    await stopped;
  }

  beforeEach(async () => {
    clock = new ManualClock();
    client = new MemoryClient({ clock, random: seededRandom(1) });
    programs = () => ({});
    features = {};
    files = new Map();
    created = [];
    const run: FakePrograms = (config) => (created.push(config), programs(config));
    runtime = new FakeRuntime({ clock, random: seededRandom(3) }, { programs: run, features });
    await start();
  });

  afterEach(stop);

  const pod = (name = 'p') => client.all(PODS).find(({ metadata }) => metadata.name === name)!;
  const statusOf = (index = 0) => pod().status!.containerStatuses![index]!;
  const idOf = (index = 0) => statusOf(index).containerID!.replace('fake://', '');
  const conditionOf = (type: string) => pod().status?.conditions?.find((one) => one.type === type);

  /** Time is simulated and no file is real, so everything that is due has happened afterwards. */
  async function pass(seconds = 3): Promise<void> {
    for (let step = 0; step < seconds * 4; step++) await clock.advance(250);
  }

  async function create(spec: PodSpec, name = 'p'): Promise<void> {
    await client.create(PODS, { metadata: { namespace: 'default', name }, spec: { nodeName: 'a', ...spec } });
    await pass();
  }

  async function change(spec: Partial<PodSpec>): Promise<void> {
    await client.patch(PODS, 'default', 'p', 'merge', { spec });
    await pass();
  }

  const resize = (resources: object, more: Partial<Container> = {}) =>
    change({ containers: [container('web', { resources, ...more })] });

  describe("Docker's behaviour by annotation", () => {
    async function annotated(annotations: Record<string, string>, spec: Partial<PodSpec> = {}): Promise<void> {
      const metadata = { namespace: 'default', name: 'p', annotations };
      await client.create(PODS, { metadata, spec: { nodeName: 'a', containers: [container('web')], ...spec } });
      await pass();
    }

    it('leaves a container stopped after an exit with 0, but not after a failure or a reboot', async () => {
      programs = ({ attempt }) => ({ exitAfterMs: 1_000, exitCode: attempt === 0 ? 1 : 0 });
      await annotated({ 'skein.dev/restart': 'on-failure' });
      await pass(40);
      assert.deepEqual(
        [created.length, statusOf().state?.terminated?.exitCode, pod().status?.phase],
        [2, 0, 'Running'],
      );
      await stop();
      await start();
      await pass(20);
      assert.equal(created.length, 2);
      await stop();
      await start('next boot');
      await pass(20);
      assert.equal(created.length, 3);
    });

    it('starts a container again that exited with 0 before the engine started', async () => {
      programs = ({ attempt }) => (attempt < 2 ? { exitAfterMs: 1_000, exitCode: 0 } : {});
      await annotated({ 'skein.dev/restart': 'on-failure' });
      await pass(20);
      Object.assign(features, { startedAtMs: clock.nowMs() });
      await pass(200);
      assert.deepEqual([created.length, statusOf().state?.terminated?.exitCode], [2, 0]);
    });

    it('is no problem if its restarts were those of the engine', async () => {
      await annotated({});
      for (let restarts = 0; restarts < 3; restarts++) {
        runtime.crash(statusOf().containerID!.replace('fake://', ''));
        await pass(50);
      }
      assert.match(podProblem(pod(), [], clock.nowMs())?.summary ?? '', /has restarted 3 times/);
      Object.assign(features, { startedAtMs: clock.nowMs() });
      await pass(70);
      assert.equal(podProblem(pod(), [], clock.nowMs()), undefined);
    });

    it('does not back off for restarts of the engine', async () => {
      await annotated({});
      for (let restarts = 1; restarts <= 3; restarts++) {
        runtime.crash(statusOf().containerID!.replace('fake://', ''));
        await pass(1);
        Object.assign(features, { startedAtMs: clock.nowMs() });
        // As after a new connection to the engine, the pod is looked at again.
        await change({ terminationGracePeriodSeconds: restarts });
        assert.deepEqual([statusOf().restartCount, Boolean(statusOf().state?.running)], [restarts, true]);
      }
    });

    it('leaves a container stopped when its restarts are used up, and counts again after a reboot', async () => {
      programs = () => ({ exitAfterMs: 1_000, exitCode: 3 });
      await annotated({ 'skein.dev/restart': 'on-failure', 'skein.dev/max-restarts': '2' });
      await pass(5);
      await stop();
      await start();
      await pass(120);
      assert.deepEqual(
        [created.length, statusOf().state?.terminated?.exitCode, pod().status?.phase],
        [3, 3, 'Running'],
      );
      await stop();
      await start('next boot');
      await pass(400);
      assert.equal(created.length, 6);
    });

    it('restarts a container without restarts if it ended with its sandbox', async () => {
      await annotated({ 'skein.dev/restart': 'on-failure', 'skein.dev/max-restarts': '0' });
      await runtime.stopSandbox(created[0]!.sandboxId);
      await pass(20);
      assert.deepEqual([created.length, statusOf().state?.running !== undefined], [2, true]);
    });

    it('gives each container its stop signal and limits, and priorities only with SYS_NICE', async () => {
      const annotations = {
        'skein.dev/stop-signal.web': 'SIGRTMIN+3',
        'skein.dev/ulimits': 'nofile=1024:4096,memlock=-1:-1',
        'skein.dev/ulimits.greedy': 'rtprio=99:99',
      };
      await annotated(annotations, { containers: [container('web'), container('greedy')] });
      const ulimits = [
        { name: 'nofile', soft: 1024, hard: 4096 },
        { name: 'memlock', soft: -1, hard: -1 },
      ];
      assert.deepEqual(
        created.map((one) => [one.stopSignal, one.ulimits]),
        [[37, ulimits]],
      );
      assert.match(statusOf(1).state?.waiting?.message ?? '', /rtprio needs the capability SYS_NICE/);
    });

    it('reports an image without running it', async () => {
      await annotated({ 'skein.dev/inspect-image': 'true' });
      const { reason, message = '' } = statusOf().state?.waiting ?? {};
      assert.deepEqual([reason, created], ['ImageInspected', []]);
      assert.match(JSON.parse(message).id, /sha256:/);
    });
  });

  describe('a container that exits with 0 when a shutdown stops it', () => {
    const verdict = { reason: 'Terminated', message: 'The node shuts down.', disruption: true };
    beforeEach(() => void (programs = () => ({ stopExitCode: 0 })));

    async function interrupt(nextBoot?: string): Promise<void> {
      kubelet.suspend(pod(), { graceSeconds: 10 });
      await pass();
      assert.ok(kubelet.isAtRest(pod()));
      await stop();
      await start(nextBoot);
      await pass();
    }

    it('starts again under OnFailure, and its next exit counts', async () => {
      programs = ({ attempt }) => (attempt < 2 ? { stopExitCode: 0 } : { exitAfterMs: 5_000 });
      await create({ restartPolicy: 'OnFailure', containers: [container('web')] });
      for (const restarts of [1, 2]) {
        await interrupt(`boot ${restarts}`);
        assert.deepEqual([pod().status?.phase, statusOf().ready, statusOf().restartCount], ['Running', true, restarts]);
      }
      await pass(10);
      assert.equal(pod().status?.phase, 'Succeeded');
    });

    it('starts again after a cancelled shutdown, unlike one that had finished before', async () => {
      programs = ({ name }) => (name === 'done' ? { exitAfterMs: 500 } : { stopExitCode: 0 });
      const metadata = { namespace: 'default', name: 'p', annotations: { 'skein.dev/restart': 'on-failure' } };
      const containers = [container('done'), container('web')];
      await client.create(PODS, { metadata, spec: { nodeName: 'a', containers } });
      await pass();
      await interrupt();
      assert.deepEqual(
        created.map(({ name }) => name),
        ['done', 'web', 'web'],
      );
    });

    it('fails its pod, although only the next kubelet can say so', async () => {
      await create({ restartPolicy: 'Never', containers: [container('backup')] });
      const { status } = pod();
      kubelet.suspend(pod(), { graceSeconds: 10, verdict });
      await pass();
      await stop();
      // The API was out of reach, and still has the earlier status.
      await client.updateStatus<KubeObject>(PODS, { ...pod(), status });
      assert.equal(pod().status?.phase, 'Running');
      await start('next boot');
      await pass();
      assert.deepEqual([pod().status?.phase, pod().status?.reason, created.length], ['Failed', 'Terminated', 1]);
      assert.equal(conditionOf('DisruptionTarget')?.status, 'True');
    });
  });

  describe('resize', () => {
    it('changes the limits of the running container and reports them', async () => {
      await create({ containers: [container('web', { resources: sized('100m') })] });
      const id = idOf();
      await resize(sized('500m', '128Mi'));
      assert.equal(idOf(), id);
      const limits = { cpuShares: 512, cpuQuotaUs: 50_000, cpuPeriodUs: 100_000, memoryLimitBytes: 128 * MIB };
      assert.deepEqual(runtime.limitsOf(id), limits);
      assert.deepEqual(statusOf().resources, sized('500m', '128Mi'));
      assert.deepEqual(statusOf().allocatedResources, { cpu: '500m', memory: '128Mi' });
      assert.deepEqual(pod().status?.allocatedResources, { cpu: '500m', memory: '128Mi' });
      assert.equal(conditionOf('PodResizeInProgress'), undefined);
    });

    it('restarts a container only for the resource whose policy says so, also when it then exits with 0', async () => {
      const policy = { resizePolicy: [{ resourceName: 'memory', restartPolicy: 'RestartContainer' }] };
      await create({
        restartPolicy: 'OnFailure',
        containers: [container('web', { resources: sized('100m'), ...policy })],
      });
      await resize(sized('200m'), policy);
      assert.equal(statusOf().restartCount, 0);
      runtime.stopContainer = (id) => Promise.resolve(runtime.crash(id, 0, 'Completed'));
      for (const [count, mebibytes] of [
        [1, 128],
        [2, 256],
      ] as const) {
        await resize(sized('200m', `${mebibytes}Mi`), policy);
        assert.deepEqual([statusOf().restartCount, statusOf().ready], [count, true]);
        assert.equal(runtime.limitsOf(idOf())?.memoryLimitBytes, mebibytes * MIB);
      }
    });

    it('defers a resize until another pod makes room, and keeps the allocation across a restart and a crash', async () => {
      await create({ containers: [container('other', { resources: sized('1500m') })] }, 'other');
      await create({ containers: [container('web', { resources: sized('100m') })] });
      await resize(sized('200m'));
      await resize(sized('1'));
      assert.equal(
        conditionOf('PodResizePending')?.message,
        "Node didn't have enough resource: cpu, requested: 1000, used: 1500, capacity: 2000",
      );
      await stop();
      runtime.crash(idOf());
      await start();
      await pass();
      assert.deepEqual([statusOf().restartCount, conditionOf('PodResizePending')?.reason], [1, 'Deferred']);
      assert.equal(runtime.limitsOf(idOf())?.cpuQuotaUs, 20_000);
      await client.delete(PODS, 'default', 'other', { gracePeriodSeconds: 0 });
      await pass();
      assert.equal(conditionOf('PodResizePending'), undefined);
      assert.equal(runtime.limitsOf(idOf())?.cpuQuotaUs, 100_000);
    });

    it('gives room to a Guaranteed pod before a Burstable one that has waited longer', async () => {
      const burstable = (cpu: string) => ({ requests: { cpu } });
      const grow = (name: string, resources: object) =>
        client.patch(
          PODS,
          'default',
          name,
          'strategic',
          { spec: { containers: [{ name, resources }] } },
          { subresource: 'resize' },
        );
      await create({ containers: [container('other', { resources: sized('1500m') })] }, 'other');
      await create({ containers: [container('early', { resources: burstable('100m') })] }, 'early');
      await create({ containers: [container('web', { resources: sized('100m') })] });
      await grow('early', burstable('1500m'));
      await pass();
      await resize(sized('1500m'));
      assert.equal(conditionOf('PodResizePending')?.reason, 'Deferred');
      await client.delete(PODS, 'default', 'other', { gracePeriodSeconds: 0 });
      await pass();
      assert.equal(conditionOf('PodResizePending'), undefined);
      const { status } = await client.get(PODS, 'default', 'early');
      assert.ok(status?.conditions?.some(({ reason }) => reason === 'Deferred'));
    });

    it('calls a resize beyond the node infeasible until it is taken back', async () => {
      await create({ containers: [container('web', { resources: sized('100m') })] });
      await resize(sized('3'));
      assert.equal(conditionOf('PodResizePending')?.reason, 'Infeasible');
      assert.deepEqual(statusOf().resources, sized('100m'));
      await resize(sized('100m'));
      assert.equal(conditionOf('PodResizePending'), undefined);
    });

    it('does not lower a memory limit below the use', async () => {
      programs = () => ({ memoryBytes: 40 * MIB });
      await create({ containers: [container('web', { resources: sized('100m') })] });
      await resize(sized('100m', '32Mi'));
      assert.match(conditionOf('PodResizeInProgress')?.message ?? '', /memory limit \(33554432\) below current usage/);
      assert.deepEqual([statusOf().resources, statusOf().allocatedResources?.['memory']], [sized('100m'), '32Mi']);
      assert.equal(runtime.limitsOf(idOf())?.memoryLimitBytes, 64 * MIB);
    });

    it('tries again after the runtime failed, and after the agent restarted meanwhile', async () => {
      await create({ containers: [container('web', { resources: sized('100m') })] });
      runtime.fail('updateContainer', new Error('busy'), new Error('still busy'));
      await resize(sized('200m'));
      assert.deepEqual([conditionOf('PodResizeInProgress')?.reason, statusOf().resources], ['Error', sized('100m')]);
      await stop();
      await start();
      await pass(10);
      assert.deepEqual([conditionOf('PodResizeInProgress'), statusOf().resources], [undefined, sized('200m')]);
      assert.equal(runtime.limitsOf(idOf())?.cpuQuotaUs, 20_000);
    });

    it('adopts the container of an earlier release, and resizes it in place', async () => {
      assert.equal(specHash(container('web')), 'ac14355a0a5d7cfb');
      const createAsNow = runtime.createContainer.bind(runtime);
      runtime.createContainer = (config) =>
        createAsNow({ ...config, annotations: { 'skein.dev/spec-hash': specHash(container('web')) } });
      await create({ containers: [container('web', { resources: sized('100m') })] });
      const id = idOf();
      await stop();
      await start();
      await pass();
      await resize(sized('200m'));
      assert.deepEqual([idOf(), runtime.limitsOf(id)?.cpuQuotaUs], [id, 20_000]);
    });
  });

  describe('pod-level resources', () => {
    it('limits the pod and the containers without limits of their own, and resizes both', async () => {
      await create({
        resources: sized('1', '256Mi'),
        containers: [container('web'), container('log', { resources: sized('100m') })],
      });
      const [sandbox] = (await runtime.list()).sandboxes;
      const memory = () => [sandbox!.id, idOf(0), idOf(1)].map((id) => runtime.limitsOf(id)!.memoryLimitBytes / MIB);
      assert.deepEqual(memory(), [256, 256, 64]);
      assert.equal(pod().status?.qosClass, 'Guaranteed');
      await change({ resources: sized('500m', '128Mi') });
      assert.deepEqual(memory(), [128, 128, 64]);
      assert.deepEqual(pod().status?.resources, sized('500m', '128Mi'));
    });

    it('are not needed for a cgroup of the pod if the node limits its processes', async () => {
      await stop();
      await start('first boot', true);
      await create({ containers: [container('web', { resources: sized('500m') }), container('log')] });
      const [sandbox] = (await runtime.list()).sandboxes;
      const { cpuShares, cpuQuotaUs, memoryLimitBytes } = runtime.limitsOf(sandbox!.id)!;
      assert.deepEqual([cpuShares, cpuQuotaUs, memoryLimitBytes], [512, 0, 0]);
      assert.equal(pod().status?.phase, 'Running');
    });

    it('cannot be added to a running pod with several containers', async () => {
      await create({ containers: [container('web', { resources: sized('100m') }), container('log')] });
      await change({ resources: sized('1') });
      assert.equal(conditionOf('PodResizePending')?.reason, 'Infeasible');
    });
  });

  describe('restart rules', () => {
    it("restarts on a listed exit code, and otherwise follows the container's policy over the pod's", async () => {
      await create({
        restartPolicy: 'Always',
        containers: [container('web', { restartPolicy: 'Never', ...on('Restart', 'In', 42) })],
      });
      runtime.crash(idOf(), 42);
      await pass();
      assert.deepEqual([pod().status?.phase, statusOf().restartCount], ['Running', 1]);
      runtime.crash(idOf(), 1);
      await pass();
      assert.equal(pod().status?.phase, 'Failed');
    });

    it('fails a pod whose init container must not restart', async () => {
      programs = () => ({ exitAfterMs: 10, exitCode: 1 });
      await create({ initContainers: [container('init', { restartPolicy: 'Never' })], containers: [container('web')] });
      assert.deepEqual([pod().status?.phase, created.length], ['Failed', 1]);
    });

    it('restarts all containers in order in the same sandbox, with a back-off from the second time on', async () => {
      programs = ({ name }) => (name === 'init' ? { exitAfterMs: 10 } : {});
      const watcher = container('watcher', { restartPolicy: 'Never', ...on('RestartAllContainers', 'NotIn', 0) });
      await create({
        restartPolicy: 'Never',
        initContainers: [container('init')],
        containers: [container('web'), watcher],
      });
      const { podIP } = pod().status!;
      runtime.crash(idOf(1), 88);
      await pass();
      assert.deepEqual(
        created.map(({ name }) => name),
        ['init', 'web', 'watcher', 'init', 'web', 'watcher'],
      );
      assert.deepEqual([pod().status?.phase, pod().status?.podIP, statusOf().ready], ['Running', podIP, true]);
      assert.equal(conditionOf('AllContainersRestarting')?.status, 'False');
      runtime.crash(idOf(1), 88);
      await pass();
      assert.deepEqual([created.length, conditionOf('AllContainersRestarting')?.status], [6, 'True']);
      await stop();
      await start();
      await pass(15);
      assert.deepEqual([created.length, statusOf(0).restartCount, statusOf(1).ready], [9, 2, true]);
    });
  });

  it('refuses pods that ask for what the runtime cannot do', async () => {
    Object.assign(features, { userNamespaces: false, strictGroups: false, recursiveReadOnly: false });
    const mounting = (recursiveReadOnly: 'Enabled' | 'IfPossible') => ({
      volumes: [{ name: 'v', emptyDir: {} }],
      containers: [
        container('web', { volumeMounts: [{ name: 'v', mountPath: '/v', readOnly: true, recursiveReadOnly }] }),
      ],
    });
    await create({ hostUsers: false, containers: [container('web')] }, 'users');
    await create({ securityContext: { supplementalGroupsPolicy: 'Strict' }, containers: [container('web')] }, 'groups');
    await create(mounting('Enabled'), 'mounts');
    assert.deepEqual(
      ['users', 'groups', 'mounts'].map((name) => pod(name).status?.message?.split('does not support ')[1]),
      ['hostUsers: false', 'supplementalGroupsPolicy: Strict', 'recursiveReadOnly: Enabled'],
    );
    assert.equal(created.length, 0);
    await create(mounting('IfPossible'));
    assert.deepEqual(statusOf().volumeMounts, [
      { name: 'v', mountPath: '/v', readOnly: true, recursiveReadOnly: 'Disabled' },
    ]);
  });

  it('asks only peers for a digest that it may never pull', async () => {
    const image = `web@sha256:${'a'.repeat(64)}`;
    await create({ containers: [container('web', { image, imagePullPolicy: 'Never' })] });
    assert.match(statusOf().state?.waiting?.message ?? '', /no peer has the image/);
    assert.deepEqual([created, await runtime.imageStatus(image)], [[], undefined]);
  });

  it('pulls the image of a volume and mounts it read-only', async () => {
    await create({
      hostnameOverride: 'db.example.test',
      volumes: [{ name: 'model', image: { reference: 'model:1' } }],
      containers: [container('web', { volumeMounts: [{ name: 'model', mountPath: '/model', subPath: 'v1' }] })],
    });
    const { image, readOnly } = created[0]!.mounts[0]!;
    assert.deepEqual([image, readOnly], [{ id: (await runtime.imageStatus('model:1'))?.id, subPath: 'v1' }, true]);
    assert.match(files.get(pod().metadata.uid!)!.get('etc-hosts')!, /\tdb\.example\.test\n/);
  });
});

describe('env files', () => {
  it('takes the first quoted value of a key', () => {
    const text = "# note\n\n  A='1' # one\nB='two\nA=lines'\r\nEMPTY=\nA='again'\nC='$(x) \\n'";
    assert.deepEqual(
      ['A', 'B', 'EMPTY', 'C', 'D'].map((key) => valueInEnvFile(text, key)),
      ['1', 'two\nA=lines', '', '$(x) \\n', undefined],
    );
  });

  it('names the line of a mistake and never its text', () => {
    for (const line of ['A=secret', "A='secret", "A='x' secret", "A ='secret'", 'secret']) {
      assert.throws(
        () => valueInEnvFile(`\n${line}`, 'A'),
        ({ message }: Error) => message.includes('line 2') && !message.includes('secret'),
      );
    }
  });

  it('reads only regular files of the volume, up to 1 MiB', async () => {
    const root = await mkdtemp(join(tmpdir(), 'env-'));
    try {
      const volume = join(root, 'volume');
      await mkdir(join(volume, 'folder'), { recursive: true });
      await Promise.all([writeFile(join(root, 'outside'), 'x'), writeFile(join(volume, 'env'), "\uFEFFA='1'")]);
      await writeFile(join(volume, 'large'), Buffer.alloc(MIB + 1));
      await Promise.all([symlink('env', join(volume, 'in')), symlink('../outside', join(volume, 'out'))]);
      assert.equal(await readEnvFile(volume, 'in'), "A='1'");
      assert.equal(await readEnvFile(volume, 'absent'), undefined);
      await assert.rejects(readEnvFile(volume, 'out'), /out of the volume/);
      await assert.rejects(readEnvFile(volume, 'folder'), /not a regular file/);
      await assert.rejects(readEnvFile(volume, 'large'), /larger than 1 MiB/);
    } finally {
      await rm(root, { recursive: true });
    }
  });
});
