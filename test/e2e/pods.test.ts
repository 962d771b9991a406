/** What a pod asks of its node, on a real Docker Engine by kubectl: how it is confined, restarted, probed and ended. */
import assert from 'node:assert/strict';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { EndpointSlice } from '../../src/api/types/discovery-v1.js';
import type { Pod } from '../../src/api/types/core-v1.js';
import { useCluster } from './harness/cluster.js';
import { openRegistry } from './harness/registry.js';
import { eventually } from '../support/eventually.js';
import { run } from './harness/command.js';

const pod = (name: string, spec: string, container: string) => `
apiVersion: v1
kind: Pod
metadata: {name: ${name}, labels: {app: ${name}}}
spec:
  terminationGracePeriodSeconds: 1
  ${spec}
  containers:
  - {name: c, image: 'busybox:1.36', ${container}}
---`;
const REST = `command: [sleep, '3600']`;
const FACTS = `grep Seccomp: /proc/self/status; id -u; id -g; hostname; mkdir /new && echo made`;
const SERVE = `command: [busybox, httpd, -f, -p, '8080', -h, /etc]`;
const fill = (file: string) => `command: [sh, -c, 'head -c 3000000 /dev/zero > ${file}; sleep 3600']`;
const sidecar = (name: string) =>
  `{name: ${name}, image: 'busybox:1.36', restartPolicy: Always, command: [sh, -c, 'trap "sleep 1; exit" TERM; while :; do sleep 0.1; done']}`;
const IS_CRI = process.env['SKEIN_E2E_RUNTIME'] === 'cri';
const PODS = [
  pod('plain', '', REST).replace('labels:', `annotations: {skein.dev/ulimits: 'stack=-1:-1'}, labels:`),
  pod(
    'limited',
    'volumes: [{name: memory, emptyDir: {medium: Memory, sizeLimit: 4Mi}}]',
    `${REST}, volumeMounts: [{name: memory, mountPath: /memory}]`,
  ).replace(
    'labels:',
    `annotations: {${IS_CRI ? '' : `skein.dev/pids-limit: '12', `}skein.dev/tmpfs-options: 'memory:noexec,memory:mode=750,memory:uid=7'}, labels:`,
  ),
  pod('confined', 'securityContext: {runAsGroup: 5, seccompProfile: {type: RuntimeDefault}}', REST),
  pod('strict', 'securityContext: {seccompProfile: {type: Localhost, localhostProfile: strict.json}}', REST),
  pod('named', 'hostname: one\n  subdomain: family\n  setHostnameAsFQDN: true', REST),
  pod('tuned', `securityContext: {sysctls: [{name: kernel.msgmax, value: '65536'}]}`, REST),
  pod('crashing', '', `command: [sh, -c, 'echo run; exit 3']`),
  pod(
    'probed',
    '',
    `${REST}, livenessProbe: {exec: {command: [sleep, '1234']}, periodSeconds: 1, failureThreshold: 99}`,
  ),
  pod(
    'unready',
    `restartPolicy: Never\n  initContainers: [{name: i, image: 'busybox:1.36', command: ['false']}]`,
    REST,
  ),
  pod(
    'ending',
    '',
    `${SERVE}, lifecycle: {preStop: {exec: {command: [sleep, '12']}}}, readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}`,
  ).replace('terminationGracePeriodSeconds: 1', 'terminationGracePeriodSeconds: 15'),
  pod(
    'sided',
    `restartPolicy: Never\n  initContainers: [${sidecar('first')}, ${sidecar('second')}]`,
    `command: [sleep, '1']`,
  ).replace('terminationGracePeriodSeconds: 1', 'terminationGracePeriodSeconds: 15'),
  pod(
    'spilling',
    'volumes: [{name: v, emptyDir: {sizeLimit: 1Mi}}]',
    `${fill('/v/f')}, volumeMounts: [{name: v, mountPath: /v}]`,
  ),
  pod('hoarding', '', `${fill('/f')}, resources: {limits: {ephemeral-storage: 1Mi}}`),
].join('');
const SERVICE =
  'apiVersion: v1\nkind: Service\nmetadata: {name: ending}\nspec: {selector: {app: ending}, ports: [{port: 80, targetPort: 8080}]}';

describe('pods on a node', function () {
  this.timeout(90_000);
  const cluster = useCluster(1, {
    problems: [
      /^Pod default\/(crashing|unready|absent|tuned) /,
      /^Service default\/ending leads nowhere/,
      // The last test runs the machine short of memory.
      /^Pod default\/\S+ was evicted/,
      /^Node h1 (has memory pressure|is short of memory)/,
    ],
  });
  const must = (...line: string[]) => cluster.kubectlMust(1, line);
  const get = async (name: string) => JSON.parse(await must('get', 'pod', name, '-o', 'json')) as Pod;
  const inside = async (name: string, script: string) =>
    (await cluster.kubectl(1, ['exec', name, '--', 'sh', '-c', script])).stdout.trim().split('\n');
  const until = (what: string, name: string, holds: (seen: Pod) => boolean) =>
    eventually(what, 60_000, async () => holds(await get(name)));
  const reason = ({ status }: Pod) => status?.containerStatuses?.[0]?.state?.waiting?.reason;

  before(async () => {
    const profiles = join(cluster.agent(1).dataDir, 'seccomp');
    await mkdir(profiles, { recursive: true });
    const rule = { names: ['mkdir', 'mkdirat'], action: 'SCMP_ACT_ERRNO' };
    await writeFile(
      join(profiles, 'strict.json'),
      JSON.stringify({ defaultAction: 'SCMP_ACT_ALLOW', syscalls: [rule] }),
    );
    await cluster.kubectlMust(1, ['apply', '-f', '-'], { input: `${PODS}\n${SERVICE}` });
    for (const name of ['plain', 'confined', 'strict', 'named', 'probed', 'ending']) {
      await until(`${name} runs`, name, ({ status }) => status?.phase === 'Running');
    }
  });

  it('are confined and named as they ask', async () => {
    assert.deepEqual(await inside('plain', FACTS), ['Seccomp:\t0', '0', '0', 'plain', 'made']);
    assert.deepEqual(await inside('confined', FACTS), ['Seccomp:\t2', '0', '5', 'confined', 'made']);
    assert.deepEqual(await inside('strict', FACTS), ['Seccomp:\t2', '0', '0', 'strict']);
    assert.deepEqual(await inside('named', 'hostname'), ['one.family.default.svc.cluster.local']);
    assert.deepEqual(await inside('plain', 'cat /etc/hostname'), ['plain']);
  });

  it('keep to their limit of processes, and run no program from a tmpfs with noexec', async () => {
    const run = 'stat -c "%a %u" /memory; cp /bin/busybox /memory/; /memory/busybox true 2>/dev/null || echo refused';
    assert.deepEqual(await inside('limited', run), ['750 7', 'refused']);
    const limit = await inside('limited', 'cat /sys/fs/cgroup/pids.max /sys/fs/cgroup/pids/pids.max 2>/dev/null; true');
    // The CRI has no field for it.
    assert.deepEqual(limit, [IS_CRI ? 'max' : '12']);
  });

  it('have no limit where they ask for none, also in commands', async () => {
    const limits = await inside('plain', `awk '/stack/ {print $4}' /proc/1/limits /proc/self/limits`);
    // The CRI has no field for ulimits.
    assert.deepEqual(
      limits,
      IS_CRI
        ? await inside('named', `awk '/stack/ {print $4}' /proc/1/limits /proc/self/limits`)
        : ['unlimited', 'unlimited'],
    );
  });

  it('share their network and name with whoever is sent to look at them', async () => {
    const look = 'hostname; ip -4 -o address show eth0';
    await must('debug', 'plain', '--image=busybox:1.36', '--container=doctor', '--', 'sh', '-c', look);
    const { status } = await get('plain');
    const seen = await eventually('the doctor has looked', 30_000, async () => {
      const { code, stdout } = await cluster.kubectl(1, ['logs', 'plain', '-c', 'doctor']);
      return code === 0 && stdout.includes(' inet ') && stdout.trim();
    });
    assert.match(seen.value, new RegExp(`^plain\n.* inet ${status?.podIP}/`));
  });

  it('are refused what reaches beyond them', async () => {
    await until('the pod is refused', 'tuned', ({ status }) => status?.phase === 'Failed');
    const { status } = await get('tuned');
    assert.equal(status?.reason, 'SysctlForbidden');
    assert.equal(status.message, 'Pod was rejected: forbidden sysctl: "kernel.msgmax" not allowlisted');
  });

  it('show their last run while they wait, and start another image at once', async () => {
    await until('the pod waits', 'crashing', (seen) => reason(seen) === 'CrashLoopBackOff');
    assert.equal(await must('logs', 'crashing', '--previous'), 'run\n');
    const none = await cluster.kubectl(1, ['logs', 'plain', '--previous']);
    assert.match(none.stderr, /previous terminated container "c" in pod "plain" not found/);
    // Its network is there while no container is.
    const { podIP } = (await get('crashing')).status ?? {};
    assert.match((await inside('plain', `nc -w 5 ${podIP} 80 2>&1`)).join(), /refused/);
    const restarts = (await get('crashing')).status?.containerStatuses?.[0]?.restartCount ?? 0;
    await must('set', 'image', 'pod/crashing', 'c=busybox:skein');
    const restarted = ({ status }: Pod) => (status?.containerStatuses?.[0]?.restartCount ?? 0) > restarts;
    const { tookMs } = await until('it runs again', 'crashing', restarted);
    assert.ok(tookMs < 9_000, `took ${tookMs} ms`);
  });

  it('stay uninitialized when an init container has failed for good', async () => {
    await until('the pod has failed', 'unready', ({ status }) => status?.phase === 'Failed');
    assert.equal(reason(await get('unready')), 'PodInitializing');
  });

  it('keep no command of a probe that was too late', async () => {
    await eventually('four probes were late', 30_000, async () => {
      const { items } = JSON.parse(
        await must('get', 'events', '--field-selector', 'involvedObject.name=probed', '-o', 'json'),
      ) as { items: { message?: string; count?: number }[] };
      return items.some(({ message, count = 0 }) => message?.includes('command "sleep 1234" timed out') && count >= 4);
    });
    // The pod's own and the one of the present probe; a busy machine takes a while to end the others.
    await eventually('no more are left', 30_000, async () => {
      const [sleeping = ''] = await inside('probed', 'pidof sleep');
      return sleeping.split(' ').length <= 2;
    });
  });

  it('end their sidecars in reverse order, one by one', async () => {
    await until('the pod has ended', 'sided', ({ status }) =>
      (status?.initContainerStatuses ?? []).every(({ state }) => state?.terminated),
    );
    const [first = '', second = ''] = ((await get('sided')).status?.initContainerStatuses ?? []).map(
      ({ state }) => state?.terminated?.finishedAt,
    );
    assert.ok(second < first, `the second ended at ${second}, the first at ${first}`);
  });

  it('are evicted when they write more than they may', async () => {
    const messages = {
      spilling: 'Usage of EmptyDir volume "v" exceeds the limit "1Mi". ',
      hoarding: 'Pod ephemeral local storage usage exceeds the total limit of containers 1Mi. ',
    };
    for (const [name, message] of Object.entries(messages)) {
      await until(`${name} is evicted`, name, ({ status }) => status?.phase === 'Failed');
      const { status } = await get(name);
      assert.deepEqual([status?.reason, status?.message], ['Evicted', message]);
    }
  });

  it('get their images from registries, by digest and with the secret of a path, and are told what fails', async () => {
    const registry = await openRegistry(cluster.lab, 1, { 'all/app': 'all:good', 'team/app': 'ann:good' });
    try {
      const { address, digest } = registry;
      const auth = (login: string) => ({ auth: Buffer.from(login).toString('base64') });
      const auths = { [address]: auth('all:good'), [`${address}/team`]: auth('ann:good') };
      const data = { '.dockerconfigjson': JSON.stringify({ auths }) };
      const secret = { apiVersion: 'v1', kind: 'Secret', metadata: { name: 'login' }, stringData: data };
      const images = {
        pinned: `${address}/all/app@${digest}`,
        private: `${address}/team/app:1`,
        absent: `${address}/all/none:1`,
      };
      const pods = Object.entries(images).map(([name, image]) =>
        pod(name, 'imagePullSecrets: [{name: login}]', '').replace('busybox:1.36', image),
      );
      for (const input of [JSON.stringify({ ...secret, type: 'kubernetes.io/dockerconfigjson' }), pods.join('')]) {
        await cluster.kubectlMust(1, ['apply', '-f', '-'], { input });
      }
      const imageId = async (name: string) => (await get(name)).status?.containerStatuses?.[0]?.imageID;
      await until('the pinned image runs', 'pinned', ({ status }) => status?.phase === 'Running');
      assert.equal(await imageId('pinned'), `${address}/all/app@${digest}`);
      await until('the private image runs', 'private', ({ status }) => status?.phase === 'Running');
      assert.equal(await imageId('private'), `${address}/team/app@${digest}`);
      await until('the absent image is waited for', 'absent', (seen) => reason(seen) === 'ImagePullBackOff');
      const { message } = (await get('absent')).status?.containerStatuses?.[0]?.state?.waiting ?? {};
      const text = `Back-off pulling image "${address}/all/none:1": ErrImagePull: rpc error: code = Unknown desc = `;
      assert.ok(message?.startsWith(text), message);
    } finally {
      registry.close();
    }
  });

  it("get their images from the cluster's own registry", async () => {
    const { program, args, env } = cluster
      .agent(1)
      .skein('image', 'push', 'busybox:skein', '--kubeconfig', cluster.kubeconfig);
    const image = (await run(program, args, { env })).stdout.trim();
    await cluster.kubectlMust(1, ['apply', '-f', '-'], {
      input: pod('pushed', '', REST).replace('busybox:1.36', image),
    });
    await until('the pushed image runs', 'pushed', ({ status }) => status?.phase === 'Running');
    assert.equal((await get('pushed')).status?.containerStatuses?.[0]?.imageID, image.replace(':skein@', '@'));
  });

  it('serve until they have ended when there is no other', async () => {
    await until('the pod is ready', 'ending', ({ status }) =>
      (status?.conditions ?? []).some(({ type, status: truth }) => type === 'Ready' && truth === 'True'),
    );
    await must('delete', 'pod', 'ending', '--wait=false');
    const conditions = async () => {
      const line = ['get', 'endpointslices', '-l', 'kubernetes.io/service-name=ending', '-o', 'json'];
      const { items } = JSON.parse(await must(...line)) as { items: EndpointSlice[] };
      return items[0]?.endpoints?.[0]?.conditions;
    };
    await eventually('the endpoint is marked', 10_000, async () => (await conditions())?.terminating);
    // Longer than a probe's period and the time in which rules change.
    for (const untilMs = performance.now() + 4_000; performance.now() < untilMs;) {
      assert.deepEqual(await inside('plain', 'wget -qO- http://ending/hostname'), ['ending']);
    }
    assert.deepEqual(await conditions(), { ready: false, serving: true, terminating: true });
  });

  it('run on while the agent restarts, and end one by one when the machine runs short', async () => {
    const facts = async () => {
      const { status } = await get('plain');
      return [status?.podIP, status?.containerStatuses?.[0]?.containerID, status?.containerStatuses?.[0]?.restartCount];
    };
    const before = await facts();
    const agent = cluster.agent(1);
    await agent.stop();
    agent.env['SKEIN_EVICTION_HARD'] = 'memory.available<99.9%';
    await agent.start();
    // Not `cluster.ready`, which wants no taint: that of the pressure may come first.
    const ready = '{.status.conditions[?(@.type=="Ready")].status}';
    const readiness = () => must('get', 'node', 'h1', '-o', `jsonpath=${ready}`);
    await eventually('the node is ready', 90_000, async () => (await readiness()) === 'True');
    assert.deepEqual(await facts(), before);
    const evicted = async () => {
      const { items } = JSON.parse(await must('get', 'pods', '-o', 'json')) as { items: Pod[] };
      return items.find(({ status }) => status?.message?.startsWith('The node was low on resource: memory.'));
    };
    const { value } = await eventually('a pod is evicted', 30_000, evicted);
    assert.match(
      value?.status?.message ?? '',
      /Container c was using \d+\w*, request is 0, has larger consumption of memory/,
    );
    const condition = '{.status.conditions[?(@.type=="MemoryPressure")].status}';
    const pressure = () => must('get', 'node', 'h1', '-o', `jsonpath=${condition}`);
    await eventually('the node says so', 30_000, async () => (await pressure()) === 'True');
  });
});
