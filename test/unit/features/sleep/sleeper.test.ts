/** The real kubelet and sleeper on a manual clock. test/integration/network/sleep.test.ts has the real kernel. */
import assert from 'node:assert/strict';
import { podProblem } from '../../../../src/api/problems/pods.js';
import { isReady } from '../../../../src/api/readiness.js';
import { EVENTS, PODS } from '../../../../src/api/resource.js';
import { RESTART } from '../../../../src/api/skein/docker-annotations.js';
import { isSleeping, SLEEP_AFTER } from '../../../../src/api/skein/sleep.js';
import { silentLogger } from '../../../../src/base/log.js';
import { noMetrics } from '../../../../src/base/metrics.js';
import { seededRandom } from '../../../../src/base/random.js';
import { containerRows } from '../../../../src/cli/compose/operations/containers.js';
import { summarizePod } from '../../../../src/control/apiserver/tables/pod-cells.js';
import { Sleeper } from '../../../../src/features/sleep/sleeper.js';
import { ImageManager } from '../../../../src/node/images/image-manager.js';
import { Kubelet } from '../../../../src/node/kubelet/kubelet.js';
import { NodeFaults } from '../../../../src/node/kubelet/node-faults.js';
import { FakeRuntime } from '../../../../src/node/runtime/fake/fake-runtime.js';
import type { FakeProgram } from '../../../../src/node/runtime/fake/program.js';
import type { Container } from '../../../../src/node/runtime/runtime.js';
import { podState } from '../../../../src/ui/model/pod-state.js';
import { FakeSleepKernel } from '../../../simulator/fake-sleep-kernel.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { MemoryClient } from '../../../simulator/memory-client.js';
import { SimFiles } from '../../../simulator/sim-runtime.js';

const CONTEXT = {
  nodeName: 'a',
  hostIps: ['192.0.2.1'],
  clusterDns: { servers: [], domain: 'cluster.local' },
  hostDns: { servers: [], searches: [], options: [] },
  memoryCapacityBytes: 2 ** 30,
  allocatable: { cpu: '2' },
};
const WEB = { name: 'web', image: 'web:latest' };
const IDLE_MS = 80_000;
const MIB = 2 ** 20;
const WRITER = {
  containers: [{ ...WEB, volumeMounts: [{ name: 'data', mountPath: '/data' }] }],
  volumes: [{ name: 'data', emptyDir: {} }],
};

describe('sleep', () => {
  let clock: ManualClock;
  let client: MemoryClient;
  let runtime: FakeRuntime;
  let kernel: FakeSleepKernel;
  let kubelet: Kubelet;
  let sleeper: Sleeper;
  let program: FakeProgram;
  let disk: ConstructorParameters<typeof SimFiles>[0];
  let files: SimFiles;
  /** In MiB: what pods may take, and what each holds while it runs. */
  let capacity: number;
  let sizes: Record<string, number>;
  let fault: string | undefined;

  const heldBy = (containers: readonly Container[]) =>
    containers.reduce((sum, { pod, state }) => sum + (state === 'running' ? (sizes[pod.name] ?? 0) * MIB : 0), 0);
  const holders = () => kubelet.running().map(({ pod, containers }) => ({ pod, heldBytes: heldBy(containers) }));
  const memory = {
    heldBy,
    free: () => holders().reduce((left, { heldBytes }) => left - heldBytes, capacity * MIB),
    largest: () => holders().toSorted((a, b) => b.heldBytes - a.heldBytes)[0],
  };

  async function startAgent(): Promise<void> {
    const deps = {
      client,
      runtime,
      clock,
      random: seededRandom(clock.monotonicMs()),
      log: silentLogger,
      metrics: noMetrics,
    };
    kubelet = new Kubelet(
      { ...deps, images: new ImageManager(deps), files: (sources) => (files = new SimFiles(disk, sources)) },
      { root: '/', context: CONTEXT },
    );
    const faults = new NodeFaults(() => undefined);
    faults.set = (_, cause) => void (fault = cause);
    kubelet.sleep.supervisor = sleeper = new Sleeper({ ...deps, kernel, memory, faults, pods: kubelet.sleep }, 'a');
    sleeper.expect((await runtime.list()).sandboxes.map(({ uid }) => uid));
    await kubelet.start();
    await clock.advance(2_000);
  }
  const stopAgent = () => Promise.all([kubelet.stop().then(() => sleeper.stop()), clock.advance(5_000)]);

  beforeEach(async () => {
    [clock, kernel, program, disk] = [new ManualClock(), new FakeSleepKernel(), {}, new Map()];
    capacity = Infinity;
    sizes = {};
    fault = undefined;
    client = new MemoryClient({ clock, random: seededRandom(1) });
    runtime = new FakeRuntime({ clock, random: seededRandom(3) }, { programs: () => program });
    await startAgent();
  });
  afterEach(() => stopAgent());

  const pod = () => client.all(PODS)[0] ?? assert.fail('there is no pod');
  const web = () => pod().status?.containerStatuses?.[0];
  const events = (reason: string) => client.all(EVENTS).flatMap((one) => (one.reason === reason ? [one.message] : []));
  const listen = (...ports: string[]) => (kernel.sockets = { listening: new Set(ports), hasClients: false });
  const patch = (change: object) => client.patch(PODS, 'default', 'p', 'merge', change);
  const assertNeverStopped = () => assert.deepEqual([Boolean(web()?.state?.running), web()?.lastState], [true, {}]);
  async function create(spec: object = {}, annotations: object = {}): Promise<void> {
    const metadata = { namespace: 'default', name: 'p', annotations: { [SLEEP_AFTER]: '1m', ...annotations } };
    await client.create(PODS, { metadata, spec: { nodeName: 'a', containers: [WEB], ...spec } });
    await clock.advance(2_000);
  }
  async function idle(): Promise<void> {
    await clock.advance(IDLE_MS);
    assert.ok(isSleeping(web()) && isReady(pod()), JSON.stringify(pod().status));
  }
  async function connect(port?: string): Promise<void> {
    kernel.send(port);
    await clock.advance(500);
  }

  it('shows a sleeping pod as healthy, also after earlier crashes', async () => {
    await create();
    for (let crashes = 0; crashes < 3; crashes++) {
      runtime.crash(web()?.containerID?.replace('fake://', '') ?? '');
      await clock.advance(30_000);
    }
    await idle();
    assert.deepEqual(summarizePod(pod(), clock.nowMs()), { ready: '1/1', status: 'Sleeping', restarts: '3' });
    assert.deepEqual([podState(pod()).text, podState(pod()).tone], ['Sleeping', 'idle']);
    assert.equal(containerRows([], [pod()], clock.nowMs())[0]?.State, 'sleeping');
    assert.equal(podProblem(pod(), [], clock.nowMs()), undefined);
  });

  it('wakes without a pull, a back-off or a counted restart, whatever the exit code', async () => {
    await create({}, { [RESTART]: 'on-failure' });
    runtime.fail('pullImage', new Error('the registry is down'));
    for (const stopExitCode of [0, 143, 0, 1]) {
      await idle();
      program = { stopExitCode };
      await connect();
      assert.ok(web()?.state?.running);
    }
    assert.deepEqual([kernel.delivered.length, web()?.restartCount, kernel.rules?.queue], [4, 0, undefined]);
    assert.deepEqual(events('Woken'), ['Woken by a connection from 192.0.2.7 to port 80/TCP']);
    assert.equal((await runtime.list()).containers.length, 2);
  });

  it('does not ask the runtime about a sleeping pod every minute', async () => {
    await create();
    await idle();
    await clock.advance(60_000);
    const listPod = runtime.listPod.bind(runtime);
    let calls = 0;
    runtime.listPod = (uid) => {
      calls++;
      return listPod(uid);
    };
    await clock.advance(600_000);
    assert.equal(calls, 1);
  });

  it('stays awake for packets, open connections and sessions', async () => {
    await create();
    for (let round = 0; round < 3; round++) await clock.advance(50_000).then(() => connect());
    kernel.sockets = { ...kernel.sockets, hasClients: true };
    await clock.advance(IDLE_MS);
    const end = await kubelet.keepAwake(pod().metadata.uid, 'exec');
    listen('80/TCP');
    await clock.advance(IDLE_MS);
    assertNeverStopped();
    end?.();
    await idle();
  });

  it('stays awake for a packet that passes just before the rule', async () => {
    await create();
    kernel.beforeChange = (wanted) => {
      if (wanted?.queue && !kernel.rules?.queue) kernel.send();
    };
    await clock.advance(IDLE_MS);
    assert.deepEqual([kernel.delivered.length, kernel.rules?.queue], [1, undefined]);
    assertNeverStopped();
  });

  it('gives a packet that comes during the stop to the next run', async () => {
    program = { stopAfterMs: 25_000 };
    await create();
    await clock.advance(IDLE_MS);
    const { containerID } = web() ?? {};
    await connect();
    assert.deepEqual([kernel.delivered, isReady(pod())], [[], true]);
    await clock.advance(25_000);
    assert.equal(kernel.delivered.length, 1);
    assert.notEqual(web()?.containerID, containerID);
  });

  for (const [what, seconds, spec] of [
    ['longer than a wake may take', 100, { terminationGracePeriodSeconds: 120 }],
    ['longer than the grace period of a writer', 25, { ...WRITER, terminationGracePeriodSeconds: 10 }],
  ] as const) {
    it(`holds that packet through a stop that takes ${what}`, async () => {
      program = { stopAfterMs: seconds * 1000 };
      await create(spec);
      await clock.advance(IDLE_MS);
      const { containerID } = web() ?? {};
      await connect();
      while (kernel.delivered.length === 0) await clock.advance(1_000);
      assert.notEqual(web()?.containerID, containerID);
      assert.deepEqual([isReady(pod()), web()?.restartCount, events('CannotSleep')], [true, 0, []]);
    });
  }

  it('releases each packet when the probe passes and its port is open', async () => {
    let exitCode = 0;
    program = { exec: () => ({ exitCode }) };
    listen('80/TCP', '53/UDP');
    await create({ containers: [{ ...WEB, readinessProbe: { exec: { command: ['check'] }, periodSeconds: 30 } }] });
    await idle();
    exitCode = 1;
    listen('80/TCP');
    for (const port of ['53/UDP', '80/TCP', '81/TCP']) await connect(port);
    assert.deepEqual([kernel.delivered.length, isReady(pod())], [0, true]);
    exitCode = 0;
    await clock.advance(500);
    assert.equal(kernel.delivered.join(), '80/TCP,81/TCP');
    listen('80/TCP', '53/UDP');
    await clock.advance(5_000);
    assert.deepEqual([kernel.delivered.length, events('Unhealthy')], [3, []]);
  });

  for (const [what, broken, afterMs] of [
    ['crashes', { exitAfterMs: 100, exitCode: 3 }, 1_000],
    ['cannot be started', { startError: 'no such file' }, 1_000],
    ['never passes its probe', {}, 61_000],
  ] as const) {
    it(`makes a pod unready that ${what} while waking`, async () => {
      program = { exec: () => ({ exitCode: 0 }) };
      await create({ containers: [{ ...WEB, readinessProbe: { exec: { command: ['check'] } } }] });
      await idle();
      program = broken;
      await connect();
      await clock.advance(afterMs);
      assert.ok(!isReady(pod()));
      await clock.advance(61_000);
      assert.ok(podProblem(pod(), [], clock.nowMs()));
      assert.deepEqual([events('FailedToWake').length, kernel.rules?.queue], [1, undefined]);
    });
  }

  it("keeps the sleep and its rule through the agent's restart", async () => {
    await create();
    await idle();
    let wasOpen = false;
    kernel.beforeChange = () => void (wasOpen ||= !kernel.rules?.queue);
    await stopAgent().then(startAgent);
    assert.deepEqual([isSleeping(web()), wasOpen], [true, false]);
    await connect();
    await stopAgent().then(startAgent);
    assert.deepEqual([kernel.delivered.length, isSleeping(web()), web()?.restartCount], [1, false, 0]);
  });

  it('publishes the address of a new sandbox only when its packets are held', async () => {
    await create();
    await idle();
    const bind = kernel.bind.bind(kernel);
    kernel.bind = (...args) => clock.sleep(3_000).then(() => bind(...args));
    runtime.crashSandbox((await runtime.list()).sandboxes[0]?.id ?? '');
    await clock.advance(2_000);
    assert.ok(!isReady(pod()));
    kernel.bind = bind;
    await clock.advance(5_000);
    assert.deepEqual([isReady(pod()), kernel.rules?.addresses], [true, [pod().status?.podIP]]);
  });

  for (const [what, act] of Object.entries({
    'its image is changed': () => patch({ spec: { containers: [{ ...WEB, image: 'web:2' }] } }),
    'its annotation is removed': () => patch({ metadata: { annotations: null } }),
    'its exited container is pruned': () => runtime.removeContainer(web()?.containerID?.replace('fake://', '') ?? ''),
    'the holder ends': () => Promise.resolve(kernel.listener?.onEnd('SIGKILL')),
  })) {
    it(`wakes a pod when ${what}`, async () => {
      await create();
      await idle();
      await act();
      await clock.advance(5_000);
      assert.ok(web()?.state?.running);
      assert.deepEqual([web()?.image, kernel.rules?.queue], [pod().spec?.containers[0]?.image, undefined]);
    });
  }

  it('wakes pods when iptables keeps failing, but not at one failure', async () => {
    await create();
    await idle();
    let failures = 1;
    kernel.beforeChange = () => assert.ok(failures-- <= 0, 'iptables fails');
    await idle();
    assert.deepEqual(events('Woken'), []);
    failures = Infinity;
    await clock.advance(IDLE_MS);
    assert.ok(web()?.state?.running);
  });

  for (const [why, prepare] of Object.entries({
    'its node cannot hold packets: no NFQUEUE': () =>
      (kernel.beforeChange = (one) => assert.ok(!one?.queue, 'no NFQUEUE')),
    'its node cannot hold packets: no queue': () => (kernel.bind = () => Promise.reject(new Error('no queue'))),
    'it listens on no TCP or UDP port, so nothing would wake it': () => listen(),
    'it has only UDP ports that it does not declare, such as 41234/UDP, so nothing would wake it': () =>
      listen('41234/UDP'),
  })) {
    it(`says that a pod stays awake because ${why}`, async () => {
      await create();
      prepare();
      await clock.advance(3 * IDLE_MS);
      assertNeverStopped();
      assert.deepEqual(
        [events('CannotSleep'), kernel.rules?.queue],
        [[`The pod stays awake, because ${why}`], undefined],
      );
    });
  }

  it('leaves a pod awake that runs to completion', async () => {
    await create({ restartPolicy: 'OnFailure' });
    await clock.advance(IDLE_MS);
    assertNeverStopped();
    assert.deepEqual(events('CannotSleep'), ['The pod stays awake, because it runs to completion']);
  });

  it('stops nothing if the sleep cannot be recorded', async () => {
    await create();
    files.write = () => Promise.reject(new Error('the disk is full'));
    await clock.advance(IDLE_MS);
    assertNeverStopped();
    assert.equal(kernel.rules?.queue, undefined);
  });

  it('does not show a pod as sleeping that was evicted in its sleep', async () => {
    await create();
    await idle();
    kubelet.evict(pod(), { reason: 'Evicted', message: 'the disk is full' });
    await clock.advance(5_000);
    assert.deepEqual(
      [pod().status?.phase, web()?.state?.terminated?.reason, kernel.rules],
      ['Failed', 'Error', undefined],
    );
  });

  it('forgets the failure of a start that has succeeded after all', async () => {
    const start = runtime.startContainer.bind(runtime);
    runtime.startContainer = (id) => start(id).then(() => Promise.reject(new Error('no answer in time')));
    await create();
    await idle();
  });

  it('counts a sidecar as ready while it stops', async () => {
    program = { stopAfterMs: 25_000 };
    await create({ initContainers: [{ ...WEB, name: 'side', restartPolicy: 'Always' }] });
    for (let seconds = 0; seconds < 120; seconds++) {
      await clock.advance(1_000);
      assert.equal(summarizePod(pod(), clock.nowMs()).ready, '2/2');
    }
    assert.ok(isSleeping(pod().status?.initContainerStatuses?.[0]));
  });

  it('lets a pod sleep whose high UDP port is declared', async () => {
    listen('51820/UDP');
    await create({ containers: [{ ...WEB, ports: [{ containerPort: 51820, protocol: 'UDP' }] }] });
    await idle();
  });

  it('names the clients that keep a pod awake, and their pod if it is of its namespace', async () => {
    await create();
    for (const [namespace, podIP] of Object.entries({ default: '10.0.0.1', other: '10.0.0.2' })) {
      await client.create(PODS, { metadata: { namespace, name: 'pool' }, spec: { nodeName: 'b', containers: [WEB] } });
      await client.patch(
        PODS,
        namespace,
        'pool',
        'merge',
        { status: { phase: 'Running', podIP } },
        { subresource: 'status' },
      );
    }
    kernel.sockets = { ...kernel.sockets, hasClients: true, clients: ['10.0.0.1', '10.0.0.2'] };
    await clock.advance(3 * IDLE_MS);
    assert.deepEqual(events('KeptAwake'), ['Kept awake by traffic from 10.0.0.1 (pod pool), 10.0.0.2']);
  });

  it('names a monitor whose connections are short, but not the client that woke the pod', async () => {
    await create();
    await idle();
    await connect();
    await idle();
    assert.deepEqual(events('KeptAwake'), []);
    for (let round = 0; round < 4; round++) await connect().then(() => clock.advance(30_000));
    assert.deepEqual(events('KeptAwake'), ['Kept awake by traffic from 192.0.2.7']);
  });

  it('waits as long as the probes allow', async () => {
    let exitCode = 0;
    program = { exec: () => ({ exitCode }) };
    const startupProbe = { exec: { command: ['check'] }, periodSeconds: 1, failureThreshold: 120 };
    await create({ containers: [{ ...WEB, startupProbe }] });
    await idle();
    exitCode = 1;
    await connect();
    await clock.advance(100_000);
    assert.deepEqual([kernel.delivered.length, isReady(pod())], [0, true]);
    exitCode = 0;
    await clock.advance(1_000);
    assert.deepEqual([kernel.delivered.length, events('FailedToWake')], [1, []]);
  });

  for (const [what, spec, sandboxes] of [
    ['a new sandbox with the old address', {}, 2],
    ['the sandbox that an init container has prepared', { initContainers: [{ ...WEB, name: 'init' }] }, 1],
  ] as const) {
    it(`wakes a pod in ${what}`, async () => {
      const programs = 'initContainers' in spec ? [{ exitAfterMs: 1, exitCode: 0 }] : [];
      const createContainer = runtime.createContainer.bind(runtime);
      runtime.createContainer = (config) => ((program = programs.shift() ?? {}), createContainer(config));
      await create(spec);
      const before = await runtime.list();
      const { podIP } = pod().status ?? {};
      kernel.beforeChange = (rules) => assert.deepEqual(rules?.addresses, [podIP]);
      await idle();
      await connect();
      const after = await runtime.list();
      kernel.beforeChange = () => undefined;
      assert.equal(new Set([...before.sandboxes, ...after.sandboxes].map(({ id }) => id)).size, sandboxes);
      assert.deepEqual([after.sandboxes.length, pod().status?.podIP, kernel.delivered.length], [1, podIP, 1]);
      assert.deepEqual([web()?.restartCount, events('SandboxChanged'), events('CannotSleep')], [0, [], []]);
    });
  }

  describe('of a container that can write to a volume', () => {
    it('kills nothing if the stop signal is ignored, and does not ask again', async () => {
      program = { stopAfterMs: 'never' };
      await create(WRITER);
      await clock.advance(IDLE_MS);
      await connect();
      await clock.advance(45_000);
      assert.deepEqual([kernel.delivered.length, isReady(pod())], [1, true]);
      await stopAgent().then(startAgent);
      await clock.advance(5 * IDLE_MS);
      assertNeverStopped();
      assert.deepEqual([events('Killing').length, kernel.rules?.queue], [1, undefined]);
      assert.match(events('CannotSleep').join(), /container web did not end within its grace period/);
    });

    it('starts it again if it ends after its grace period, also with 0', async () => {
      program = { stopAfterMs: 50_000, stopExitCode: 0 };
      await create(WRITER, { [RESTART]: 'on-failure' });
      const { containerID } = web() ?? {};
      await clock.advance(IDLE_MS + 50_000);
      assert.notEqual(web()?.containerID, containerID);
      assert.deepEqual([Boolean(web()?.state?.running), web()?.restartCount], [true, 0]);
    });

    it('still kills it when its pod is deleted', async () => {
      program = { stopAfterMs: 'never' };
      await create(WRITER);
      await clock.advance(IDLE_MS);
      await client.delete(PODS, 'default', 'p');
      await clock.advance(65_000);
      assert.deepEqual(await runtime.list(), { sandboxes: [], containers: [] });
    });

    it('sends no signal to a shell that would not pass it on', async () => {
      kernel.hasDeafShell = true;
      await create(WRITER);
      await clock.advance(2 * IDLE_MS);
      assert.deepEqual(events('Killing'), []);
      assert.match(events('CannotSleep').join(), /container web runs a shell that passes on no stop signal/);
    });

    it('kills a deaf container whose mounts are read-only', async () => {
      program = { stopAfterMs: 'never' };
      kernel.hasDeafShell = true;
      await create({
        ...WRITER,
        containers: [{ ...WEB, volumeMounts: [{ name: 'data', mountPath: '/data', readOnly: true }] }],
      });
      await clock.advance(30_000);
      await idle();
    });
  });

  describe('on a node that is short of memory', () => {
    const named = (name: string) => client.all(PODS).find((one) => one.metadata.name === name) ?? assert.fail(name);
    const awake = () =>
      client
        .all(PODS)
        .flatMap(({ metadata, status }) => (status?.containerStatuses?.[0]?.state?.running ? metadata.name : []))
        .toSorted();
    async function add(name: string, size: number, sleepAfter?: string): Promise<void> {
      sizes[name] = size;
      const annotations = sleepAfter ? { [SLEEP_AFTER]: sleepAfter } : {};
      await client.create(PODS, {
        metadata: { namespace: 'default', name, annotations },
        spec: { nodeName: 'a', containers: [WEB] },
      });
      await clock.advance(2_000);
    }
    beforeEach(async () => {
      capacity = 1200;
      await add('p', 600, '1m');
      await idle();
    });

    it('lets a pod wait, names it and the holder, and wakes it when there is room', async () => {
      await add('steady', 750);
      await add('small', 50, '1h');
      await stopAgent().then(startAgent);
      await clock.advance(30_000);
      await connect();
      await clock.advance(2_000);
      assert.deepEqual([awake(), kernel.delivered], [['small', 'steady'], []]);
      assert.equal(fault, 'Pod default/p needs 600 MiB to wake. Pod default/steady holds the most: 750 MiB.');
      assert.match(podProblem(pod(), [], clock.nowMs())?.summary ?? '', /cannot wake/);
      await client.delete(PODS, 'default', 'steady');
      await clock.advance(5_000);
      assert.deepEqual([awake(), kernel.delivered.length, fault], [['p', 'small'], 1, undefined]);
    });

    it('refuses a client that has waited too long, and then wakes nothing for it', async () => {
      await add('steady', 750);
      await connect();
      await clock.advance(62_000);
      assert.deepEqual([awake(), kernel.delivered.length], [['steady'], 1]);
      await client.delete(PODS, 'default', 'steady');
      await clock.advance(20_000);
      assert.deepEqual([awake(), fault, podProblem(pod(), [], clock.nowMs())], [[], undefined, undefined]);
    });

    it('puts the longest idle pods to sleep first, and no more than it must', async () => {
      for (const name of ['old', 'oldest', 'recent']) await add(name, 350, '1h');
      for (const name of ['oldest', 'old', 'recent']) {
        await clock.advance(40_000);
        kernel.send('80/TCP', named(name).metadata.uid);
      }
      await clock.advance(40_000);
      await connect();
      await clock.advance(2_000);
      assert.deepEqual([awake(), kernel.delivered.length, fault], [['p', 'recent'], 4, undefined]);
    });

    it('does not give the same room to two pods', async () => {
      await add('q', 700, '1m');
      await clock.advance(IDLE_MS);
      kernel.send('80/TCP', named('q').metadata.uid);
      await connect();
      assert.deepEqual(awake(), ['q']);
      await clock.advance(25_000);
      assert.deepEqual([awake(), kernel.delivered.length], [['p'], 2]);
    });

    it('sends a pod back to sleep that needs more than it did, in place of an eviction', async () => {
      await add('steady', 500);
      assert.equal(sleeper.relieve(), false);
      sizes['p'] = 720;
      await connect();
      assert.equal(sleeper.relieve(), true);
      await clock.advance(2_000);
      await connect();
      await clock.advance(2_000);
      assert.deepEqual([awake(), sleeper.relieve(), web()?.restartCount], [['steady'], false, 0]);
      assert.match(fault ?? '', /^Pod default.p needs 900 MiB/);
    });
  });

  it('removes a sleeping pod with its rules', async () => {
    await create();
    await idle();
    await client.delete(PODS, 'default', 'p');
    await clock.advance(5_000);
    assert.deepEqual([await runtime.list(), kernel.rules], [{ sandboxes: [], containers: [] }, undefined]);
  });
});
