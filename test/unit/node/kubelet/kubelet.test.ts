import assert from 'node:assert/strict';
import { existsSync, writeFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { setTimeout as turnOfTheDisk } from 'node:timers/promises';
import { join } from 'node:path';
import { silentLogger } from '../../../../src/base/log.js';
import { seededRandom } from '../../../../src/base/random.js';
import { EVENTS, PODS } from '../../../../src/api/resource.js';
import type { Node, Pod } from '../../../../src/api/types/core-v1.js';
import { ImageManager } from '../../../../src/node/images/image-manager.js';
import { Kubelet } from '../../../../src/node/kubelet/kubelet.js';
import type { NodeView } from '../../../../src/node/kubelet/pod-admitter.js';
import { FakeRuntime } from '../../../../src/node/runtime/fake/fake-runtime.js';
import type { FakePrograms } from '../../../../src/node/runtime/fake/program.js';
import type { ClaimMounter } from '../../../../src/volumes/claims/claim-volumes.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { MemoryClient } from '../../../simulator/memory-client.js';

const SPEC = { nodeName: 'a', containers: [{ name: 'web', image: 'web:1', imagePullPolicy: 'IfNotPresent' as const }] };

describe('kubelet', () => {
  let root: string;
  let clock: ManualClock;
  let client: MemoryClient;
  let runtime: FakeRuntime;
  let kubelet: Kubelet;
  let programs: FakePrograms;
  /** When the node ended who writes to a volume that may be written to elsewhere. */
  let endedAtMs: number;

  const claims: ClaimMounter = {
    mount: () => Promise.resolve({ path: root, readOnly: false }),
    release: () => Promise.resolve(),
    endedAtMs: () => Promise.resolve(endedAtMs),
  };
  const make = (node?: NodeView) =>
    new Kubelet(
      {
        client,
        runtime,
        images: new ImageManager({ runtime, clock, log: silentLogger }),
        clock,
        random: seededRandom(2),
        log: silentLogger,
        claims,
        ...(node ? { node } : {}),
      },
      {
        root,
        context: {
          nodeName: 'a',
          hostIps: ['192.0.2.1'],
          clusterDns: { servers: ['10.96.0.10'], domain: 'cluster.local' },
          hostDns: { servers: [], searches: [], options: [] },
          memoryCapacityBytes: 2 ** 30,
          allocatable: { cpu: '2' },
        },
      },
    );

  beforeEach(async () => {
    root = await mkdtemp(join(tmpdir(), 'kubelet-'));
    clock = new ManualClock();
    endedAtMs = 0;
    client = new MemoryClient({ clock, random: seededRandom(1) });
    programs = () => ({});
    runtime = new FakeRuntime({ clock, random: seededRandom(3) }, { programs: (config) => programs(config) });
    await runtime.start();
    kubelet = make();
    await kubelet.start();
  });

  afterEach(async () => {
    await kubelet.stop();
    await rm(root, { recursive: true, force: true });
  });

  const create = (spec: Partial<Pod['spec']> & object, name = 'p') =>
    client.create(PODS, { metadata: { namespace: 'default', name }, spec: { ...SPEC, ...spec } });
  const pod = (name = 'p') => client.all(PODS).find(({ metadata }) => metadata.name === name);
  const web = () => pod()?.status?.containerStatuses?.[0];
  /** Files are real, so their operations need turns of the loop that the clock does not know of. */
  async function until(what: () => boolean, stepMs = 0): Promise<void> {
    for (let turn = 0; turn < 1_000 && !what(); turn++) {
      await clock.advance(stepMs);
      await turnOfTheDisk(1);
    }
    assert.ok(what(), `${what.toString()}: ${JSON.stringify(pod()?.status, undefined, 1)}`);
  }
  const reasons = () => client.all(EVENTS).map(({ reason }) => reason);

  it('runs a pod and reports it ready', async () => {
    await create({});
    await until(() => pod()?.status?.phase === 'Running');
    assert.equal(web()?.ready, true);
    assert.match(web()?.containerID ?? '', /^fake:\/\//);
    assert.equal(pod()?.status?.hostIP, '192.0.2.1');
    assert.ok(pod()?.status?.podIP);
    await until(() => reasons().includes('Started'), 100);
    assert.deepEqual(reasons(), ['Pulling', 'Pulled', 'Created', 'Started']);
  });

  it("keeps the names of a pod's claims, in the API and for its devices", async () => {
    const resourceClaimStatuses = [{ name: 'gpu', resourceClaimName: 'p-gpu' }];
    client.seed(PODS, {
      metadata: { namespace: 'default', name: 'p', uid: 'p' },
      spec: SPEC,
      status: { resourceClaimStatuses },
    });
    await until(() => pod()?.status?.phase === 'Running');
    assert.deepEqual(pod()?.status?.resourceClaimStatuses, resourceClaimStatuses);
    assert.deepEqual(kubelet.list()[0]?.status?.resourceClaimStatuses, resourceClaimStatuses);
  });

  it('runs a pod while many others wait for a registry or a postStart hook that never ends', async () => {
    const pull = runtime.pullImage.bind(runtime);
    runtime.pullImage = (image) => (image.startsWith('slow') ? new Promise(() => undefined) : pull(image));
    runtime.exec = () => new Promise(() => undefined);
    const createSlow = (name: string, container: object) =>
      client.create(PODS, {
        metadata: { namespace: 'slow', name },
        spec: { ...SPEC, containers: [{ name: 'web', image: 'web:1', ...container }] },
      });
    const lifecycle = { postStart: { exec: { command: ['sleep', 'infinity'] } } };
    for (let i = 0; i < 12; i++) await createSlow(`hook-${i}`, { lifecycle });
    for (let i = 0; i < 12; i++) await createSlow(`pull-${i}`, { image: `slow:${i}` });
    await until(() => pod('pull-11')?.status?.phase === 'Pending', 500);
    await create({ containers: [{ name: 'web', image: 'other:1' }] });
    await until(() => pod()?.status?.phase === 'Running', 500);
  });

  it('writes what it sees of a quick start once, and does not look again because of its own words', async () => {
    let looks = 0;
    const listPod = runtime.listPod.bind(runtime);
    runtime.listPod = (uid) => {
      looks++;
      return listPod(uid);
    };
    let writes = 0;
    const patch = client.patch.bind(client);
    client.patch = (async (...[resource, namespace, name, type, body, options]: Parameters<typeof patch>) => {
      if (resource === PODS) writes++;
      // As the API keeps conditions.
      const kept = JSON.parse(JSON.stringify(body).replaceAll('"lastProbeTime":null,', '')) as object;
      return patch(resource, namespace, name, type, kept, options);
    }) as typeof client.patch;
    await create({});
    await until(() => pod()?.status?.phase === 'Running');
    await until(() => reasons().includes('Started'), 100);
    assert.equal(writes, 1);
    assert.ok(looks <= 3, `looked ${looks} times`);
  });

  it('ends a pod that was deleted while its status was on the way', async () => {
    const patch = client.patch.bind(client);
    let deleted = false;
    client.patch = (async (...call: Parameters<typeof patch>) => {
      if (call[0] === PODS && !deleted) {
        deleted = true;
        await client.delete(PODS, 'default', 'p');
      }
      return patch(...call);
    }) as typeof client.patch;
    await create({});
    await until(() => deleted && pod() === undefined, 100);
    await until(() => kubelet.list().length === 0);
  });

  it('names the tag of an image that was asked for without one', async () => {
    await create({ containers: [{ name: 'c', image: 'registry.example:5000/web' }] });
    await until(() => pod()?.status?.phase === 'Running');
    assert.equal(web()?.image, 'registry.example:5000/web:latest');
  });

  it('asks for the newest labels of its node before it refuses a pod, and only then', async () => {
    await kubelet.stop();
    const painted = (color: string): Node => ({ metadata: { name: 'a', labels: { color } } });
    let reads = 0;
    const read = () => Promise.resolve((reads++, painted('blue')));
    kubelet = make({ known: () => painted('none'), read });
    await kubelet.start();
    await create({}, 'anywhere');
    await until(() => pod('anywhere')?.status?.phase === 'Running');
    assert.equal(reads, 0);
    await create({ nodeSelector: { color: 'blue' } });
    await until(() => pod()?.status?.phase === 'Running');
    await create({ nodeSelector: { color: 'green' } }, 'elsewhere');
    await until(() => pod('elsewhere')?.status?.phase === 'Failed');
    assert.equal(pod('elsewhere')?.status?.reason, 'NodeAffinity');
    assert.equal(reads, 2);
    await until(() => reasons().includes('NodeAffinity'), 100);
  });

  it('fails a pod for another operating system', async () => {
    await create({ os: { name: 'linux' } });
    await create({ os: { name: 'windows' } }, 'windows');
    await until(() => pod()?.status?.phase === 'Running' && pod('windows')?.status?.phase === 'Failed');
    assert.equal(pod('windows')?.status?.reason, 'PodOSNotSupported');
  });

  it('ends a deleted pod and lets the API forget it', async () => {
    await create({});
    await until(() => pod()?.status?.phase === 'Running');
    await client.delete(PODS, 'default', 'p');
    await until(() => pod() === undefined);
    await until(() => kubelet.list().length === 0);
    const { sandboxes, containers } = await runtime.list();
    assert.deepEqual([sandboxes.length, containers.length], [0, 0]);
  });

  it('is idle while a finalizer keeps a pod that has ended', async () => {
    await create({});
    await until(() => pod()?.status?.phase === 'Running');
    await client.patch(PODS, 'default', 'p', 'merge', { metadata: { finalizers: ['example.com/keep'] } });
    await client.delete(PODS, 'default', 'p');
    await until(() => pod()?.metadata.deletionGracePeriodSeconds === 0);
    const writes = client.writes(PODS).length;
    const endMs = clock.nowMs() + 10_000;
    await until(() => clock.nowMs() >= endMs, 100);
    assert.deepEqual(client.writes(PODS).slice(writes), []);
    await client.patch(PODS, 'default', 'p', 'merge', { metadata: { finalizers: [] } });
    await until(() => kubelet.list().length === 0);
  });

  it('starts a container again if the deletion of its pod is undone while it stops', async () => {
    programs = () => ({ stopAfterMs: 5_000 });
    await create({});
    await until(() => pod()?.status?.phase === 'Running');
    const before = structuredClone(pod());
    assert.ok(before);
    await client.delete(PODS, 'default', 'p');
    await until(() => reasons().includes('Killing'), 10);
    client['record']('MODIFIED', PODS, before, pod());
    await until(() => web()?.restartCount === 1 && web()?.ready === true, 100);
  });

  it('restarts a crashing container at once, then after 10 s and 20 s', async () => {
    programs = () => ({ exitAfterMs: 1, exitCode: 3 });
    await create({});
    await until(() => web()?.restartCount === 1, 1);
    await until(() => web()?.state?.waiting?.reason === 'CrashLoopBackOff', 1);
    assert.match(web()?.state?.waiting?.message ?? '', /^back-off 10s restarting failed container=web pod=p_default\(/);
    assert.equal(web()?.lastState?.terminated?.exitCode, 3);
    await clock.advance(8_000);
    assert.equal(web()?.restartCount, 1);
    await until(() => web()?.restartCount === 2, 100);
    await until(() => web()?.state?.waiting?.message?.includes('20s') === true, 1);
  });

  it('restarts at once what the node itself ended, however often', async () => {
    programs = () => ({ exitAfterMs: 5_000, exitCode: 137 });
    await create({});
    for (let restarts = 1; restarts <= 4; restarts++) {
      await until(() => web()?.state?.running !== undefined, 1);
      endedAtMs = clock.nowMs() + 4_990;
      await clock.advance(5_000);
      await until(() => web()?.restartCount === restarts && web()?.state?.running !== undefined, 1);
    }
    endedAtMs = 0;
    await clock.advance(5_000);
    await until(() => web()?.state?.waiting?.reason === 'CrashLoopBackOff', 1);
  });

  it('restarts at once what ended while it was away, however often, and then backs off from the beginning', async () => {
    programs = () => ({ exitAfterMs: 5_000, exitCode: 255 });
    await create({});
    await until(() => web()?.state?.running !== undefined, 1);
    for (let restarts = 1; restarts <= 4; restarts++) {
      await kubelet.stop();
      await clock.advance(5_000);
      const beganMs = clock.monotonicMs();
      kubelet = make();
      await kubelet.start();
      await until(() => web()?.restartCount === restarts && web()?.state?.running !== undefined, 5);
      assert.ok(clock.monotonicMs() - beganMs < 4_000);
    }
    await clock.advance(5_000);
    await until(() => web()?.state?.waiting?.reason === 'CrashLoopBackOff', 1);
    assert.match(web()?.state?.waiting?.message ?? '', /^back-off 10s /);
  });

  it('says of a back-off what Kubernetes says, and starts another image at once', async () => {
    programs = ({ image }) => (image === 'web:1' ? { exitAfterMs: 1, exitCode: 3 } : {});
    await create({});
    await until(() => web()?.restartCount === 2, 500);
    await until(() => web()?.state?.waiting?.reason === 'CrashLoopBackOff', 1);
    const uid = pod()?.metadata.uid;
    const text = `Back-off restarting failed container web in pod p_default(${uid})`;
    await until(() => client.all(EVENTS).some(({ message }) => message === text));
    await client.patch(PODS, 'default', 'p', 'json', [
      { op: 'replace', path: '/spec/containers/0/image', value: 'web:2' },
    ]);
    const beganMs = clock.monotonicMs();
    await until(() => web()?.state?.running !== undefined, 1);
    assert.ok(clock.monotonicMs() - beganMs < 1_000);
  });

  it('leaves a pod ready for its probes while it ends', async () => {
    programs = () => ({ stopAfterMs: 20_000, exec: () => ({ exitCode: healthy ? 0 : 1 }) });
    let healthy = true;
    const probe = { exec: { command: ['check'] }, periodSeconds: 1, failureThreshold: 1 };
    const spec = { ...SPEC.containers[0], readinessProbe: probe, livenessProbe: probe };
    await create({ containers: [spec as (typeof SPEC.containers)[0]], terminationGracePeriodSeconds: 30 });
    const ready = () => pod()?.status?.conditions?.find(({ type }) => type === 'Ready')?.status;
    await until(() => ready() === 'True', 100);
    await client.delete(PODS, 'default', 'p');
    for (let seconds = 0; seconds < 5; seconds++) await until(() => true, 1_000);
    assert.ok(pod()?.metadata.deletionTimestamp);
    assert.equal(ready(), 'True');
    healthy = false;
    await until(() => ready() === 'False', 100);
    await until(() => pod() === undefined, 500);
    assert.ok(!client.all(EVENTS).some(({ message }) => message?.includes('failed liveness probe')));
  });

  it('ends sidecars one by one after the others, within one grace', async () => {
    programs = () => ({ stopAfterMs: 4_000 });
    const sidecar = (name: string) => ({ name, image: 'web:1', restartPolicy: 'Always' });
    await create({ initContainers: [sidecar('first'), sidecar('second')], terminationGracePeriodSeconds: 10 });
    await until(() => pod()?.status?.phase === 'Running', 5);
    const seen = new Map<string, number>();
    const beganMs = clock.nowMs();
    await client.delete(PODS, 'default', 'p');
    for (let turn = 0; turn < 1_000 && pod(); turn++) {
      for (const { name, state, finishedAtMs } of (await runtime.list()).containers) {
        if (state === 'exited') seen.set(name, Math.round((finishedAtMs - beganMs) / 1000));
      }
      await clock.advance(100);
      await turnOfTheDisk(1);
    }
    assert.deepEqual(Object.fromEntries(seen), { web: 4, second: 8, first: 10 });
  });

  it('leaves app containers initializing when an init container has failed for good', async () => {
    programs = ({ name }) => (name === 'web' ? {} : { exitAfterMs: 5, exitCode: 1 });
    await create({ restartPolicy: 'Never', initContainers: [{ name: 'setup', image: 'web:1' }] });
    await until(() => pod()?.status?.phase === 'Failed', 5);
    assert.deepEqual(web()?.state, { waiting: { reason: 'PodInitializing' } });
  });

  it('adopts what runs after its own restart', async () => {
    await create({});
    await until(() => pod()?.status?.phase === 'Running');
    const id = web()?.containerID;
    await kubelet.stop();
    kubelet = make();
    await kubelet.start();
    await until(() => kubelet.list().length === 1);
    await clock.advance(120_000);
    assert.equal(web()?.containerID, id);
    assert.equal(web()?.restartCount, 0);
  });

  it('removes what runs of pods that nobody knows', async () => {
    await create({});
    await until(() => pod()?.status?.phase === 'Running');
    await kubelet.stop();
    await client.delete(PODS, 'default', 'p', { gracePeriodSeconds: 0 });
    kubelet = make();
    await kubelet.start();
    let left = 1;
    for (let turn = 0; turn < 1_000 && left > 0; turn++) {
      await clock.advance(10);
      await turnOfTheDisk(1);
      const { sandboxes, containers } = await runtime.list();
      left = sandboxes.length + containers.length;
    }
    assert.equal(left, 0);
  });

  it('runs init containers one after the other before the others', async () => {
    programs = ({ name }) => (name === 'web' ? {} : { exitAfterMs: 50 });
    const initContainers = ['one', 'two'].map((name) => ({ name, image: 'web:1' }));
    await create({ initContainers });
    await until(() => pod()?.status?.initContainerStatuses?.[0]?.state?.running !== undefined);
    assert.equal(web()?.state?.waiting?.reason, 'PodInitializing');
    await until(() => pod()?.status?.phase === 'Running', 5);
    assert.deepEqual(
      pod()?.status?.initContainerStatuses?.map(({ ready }) => ready),
      [true, true],
    );
  });

  it('shows a missing ConfigMap as a configuration error in upstream words', async () => {
    const env = [{ name: 'X', valueFrom: { configMapKeyRef: { name: 'missing', key: 'x' } } }];
    await create({ containers: [{ name: 'web', image: 'web:1', env }] });
    await until(() => web()?.state?.waiting?.reason === 'CreateContainerConfigError');
    assert.equal(web()?.state?.waiting?.message, 'configmap "missing" not found');
    assert.equal(pod()?.status?.phase, 'Pending');
  });

  it('completes a pod that need not run again', async () => {
    programs = () => ({ exitAfterMs: 5 });
    await create({ restartPolicy: 'Never' });
    await until(() => pod()?.status?.phase === 'Succeeded', 1);
    assert.equal(pod()?.status?.conditions?.find(({ type }) => type === 'Ready')?.reason, 'PodCompleted');
  });

  it('gives the volumes of a pod that has ended back, and keeps its last words', async () => {
    programs = ({ mounts }) => {
      for (const { hostPath, containerPath } of mounts) {
        const file = { '/dev/termination-log': hostPath, '/scratch': join(hostPath, 'large') }[containerPath];
        if (file !== undefined) writeFileSync(file, 'so be it');
      }
      return { exitAfterMs: 5 };
    };
    await create({
      restartPolicy: 'Never',
      containers: [{ ...SPEC.containers[0], name: 'web', volumeMounts: [{ name: 's', mountPath: '/scratch' }] }],
      volumes: [{ name: 's', emptyDir: {} }],
    });
    await until(() => pod()?.status?.phase === 'Succeeded', 1);
    const directory = join(root, 'pods', pod()?.metadata.uid ?? '');
    await until(() => !existsSync(join(directory, 'volumes')), 1);
    await kubelet.stop();
    kubelet = make();
    await kubelet.start();
    await until(() => kubelet.list().length === 1);
    await clock.advance(1_000);
    assert.equal(web()?.state?.terminated?.message, 'so be it');
    assert.ok(existsSync(join(directory, 'containers')));
  });

  it('keeps a condition that others set while its own status is on the way', async () => {
    programs = () => ({ exitAfterMs: 60_000, exitCode: 1 });
    await create({ restartPolicy: 'Never' });
    await until(() => pod()?.status?.phase === 'Running');
    client.holdWatches();
    const live = await client.get(PODS, 'default', 'p');
    const target = { type: 'DisruptionTarget', status: 'True', reason: 'EvictionByEvictionAPI' };
    const conditions = [...(live.status?.conditions ?? []), target];
    await client.updateStatus(PODS, { ...live, status: { ...live.status, conditions } });
    await until(() => pod()?.status?.phase === 'Failed', 1_000);
    assert.ok(pod()?.status?.conditions?.some(({ type }) => type === 'DisruptionTarget'));
    client.releaseWatches();
  });

  it('ends an evicted pod within its short grace, as failed by the node', async () => {
    programs = () => ({ stopAfterMs: 'never' });
    await create({ restartPolicy: 'Always', terminationGracePeriodSeconds: 600 });
    await until(() => web()?.state?.running !== undefined);
    const [running] = kubelet.running();
    assert.ok(running);
    kubelet.evict(running.pod, { reason: 'Evicted', message: 'No room. ', graceSeconds: 1, disruption: true });
    await until(() => web()?.state?.terminated !== undefined, 500);
    const { phase, reason, message, conditions = [] } = pod()?.status ?? {};
    assert.deepEqual([phase, reason, message], ['Failed', 'Evicted', 'No room. ']);
    const target = conditions.find(({ type }) => type === 'DisruptionTarget');
    assert.deepEqual([target?.status, target?.reason], ['True', 'TerminationByKubelet']);
    assert.ok(reasons().includes('Evicted'));
    await until(() => kubelet.running().length === 0);
  });

  it('gives up the dead containers that it does not need, and keeps their status', async () => {
    programs = ({ attempt }) => (attempt === 0 ? { exitAfterMs: 100, exitCode: 3 } : {});
    const shed = async () => {
      await kubelet.removeDeadContainers(() => Promise.resolve(false));
      return (await runtime.list()).containers.map(({ attempt }) => attempt);
    };
    await create({ restartPolicy: 'Always' });
    await until(() => web()?.restartCount === 1 && web()?.state?.running !== undefined, 10);
    assert.deepEqual(await shed(), [1]);
    await until(() => kubelet.running()[0]?.containers.length === 1);
    assert.equal(web()?.lastState?.terminated?.exitCode, 3);
    const [running] = kubelet.running();
    assert.ok(running);
    kubelet.evict(running.pod, { reason: 'Evicted', message: 'No room. ', graceSeconds: 1 });
    await until(() => kubelet.running().length === 0 && web()?.state?.terminated !== undefined, 10);
    const { status } = pod() ?? {};
    assert.deepEqual(await shed(), []);
    await until(() => kubelet.observed()[0]?.containers.length === 0);
    assert.deepEqual(pod()?.status, status);
  });
});
