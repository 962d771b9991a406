/** A machine that a pod starves of processes or of disk bandwidth keeps its volume, and one whose disk hangs holds up no other. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { mkdir, readFile, rmdir, writeFile } from 'node:fs/promises';
import { uptime } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { VOLUME_FENCE_MS } from '../../src/volumes/replicated/lease-plan.js';
import { pidsCgroupOf } from '../../src/node/runtime/process-limits.js';
import type { Api } from '../e2e/harness/api.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { must, run } from '../e2e/harness/command.js';
import { note } from '../e2e/harness/report.js';
import { eventually } from '../support/eventually.js';
import { isFrozen } from '../support/frozen.js';
import { SlowDisk } from './slow-disk.js';

const WAIT_MS = 120_000;
const LOAD_MS = 40_000;
const BYTES_PER_SECOND = 10_000_000;
const MACHINE_PIDS = 500;
const PODS = '/api/v1/namespaces/default/pods';
const IS_V2 = existsSync('/sys/fs/cgroup/cgroup.controllers');

const pod = (name: string, script: string, volume: object = { emptyDir: {} }) => ({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name },
  spec: {
    nodeSelector: { 'kubernetes.io/hostname': 'h1' },
    terminationGracePeriodSeconds: 0,
    containers: [
      {
        name,
        image: 'busybox:skein',
        command: ['sh', '-c', script],
        volumeMounts: [{ name: 'data', mountPath: '/data' }],
      },
    ],
    volumes: [{ name: 'data', ...volume }],
  },
});

describe('a starved machine', function () {
  this.timeout(300_000);
  let disk: SlowDisk | undefined;
  let api: Api;
  const machine = () => `/sys/fs/cgroup${IS_V2 ? '' : '/pids'}/skein-lab-${cluster.lab.name}/h1`;

  // This runs before the lab goes down.
  after(async () => {
    if (disk === undefined) return;
    await run('fsfreeze', ['--unfreeze', cluster.agent(1).dataDir]);
    await disk.limit(undefined);
  });
  const cluster = useCluster(3, { agents: false, env: { SKEIN_EVICTION_HARD: 'nodefs.available<1%' } });
  after(() => disk?.close());

  async function start(manifest: ReturnType<typeof pod>): Promise<void> {
    await api.call('POST', PODS, manifest);
    const path = `${PODS}/${manifest.metadata.name}`;
    await eventually(`${path} runs`, WAIT_MS, async () => (await api.get(path)).status.phase === 'Running');
  }

  before(async () => {
    const { dataDir } = cluster.agent(1);
    await mkdir(dataDir, { recursive: true });
    disk = await SlowDisk.open('8G');
    await disk.mount(dataDir);
    await rmdir(`${dataDir}/lost+found`);
    await mkdir(machine(), { recursive: true });
    await writeFile(`${machine()}/pids.max`, String(MACHINE_PIDS));
    await cluster.startAgents();
    api = await cluster.api(2);
    await startWriter('db');
  });

  async function startWriter(name: string): Promise<void> {
    await api.call('POST', '/api/v1/namespaces/default/persistentvolumeclaims', {
      metadata: { name },
      spec: {
        storageClassName: 'skein-async',
        accessModes: ['ReadWriteOnce'],
        resources: { requests: { storage: '64Mi' } },
      },
    });
    await start(
      pod(name, 'while echo >>/data/rows; do sleep 0.1; done', { persistentVolumeClaim: { claimName: name } }),
    );
  }

  /** The longest time between two renewals of the volume's Lease within `forMs`, by the guard's deadline, which is rounded down to a second. */
  async function longestGapMs(forMs: number): Promise<number> {
    const untilMs = Date.now() + forMs;
    let longest = 0;
    for (; Date.now() < untilMs; await sleep(250)) {
      const leases = await api.list('/apis/coordination.k8s.io/v1/namespaces/kube-system/leases');
      const { metadata, spec } = leases.find(({ metadata }) => metadata.name.startsWith('volume-'))!;
      assert.equal(spec.holderIdentity, 'h1');
      const file = `${cluster.agent(1).dataDir}/volumes/guard/${metadata.name.replace('volume-', '')}.hold`;
      const leftMs = (Number.parseInt(await readFile(file, 'utf8'), 10) - uptime()) * 1000;
      longest = Math.max(longest, VOLUME_FENCE_MS - leftMs);
    }
    return longest;
  }

  it('keeps processes for the agent and for other pods while a pod leaks them', async () => {
    await start(pod('leak', '(while :; do sleep 600 & done); exec sleep 600'));
    const container = (await api.get(`${PODS}/leak`)).status.containerStatuses[0].containerID.split('//')[1];
    const { root, parts } = await pidsCgroupOf(Number(await cluster.lab.pidOf(1, container)));
    const figure = async (path: string) => Number(await readFile(path, 'utf8'));
    await eventually('a fork has failed', WAIT_MS, async () =>
      /max [1-9]/.test(await readFile(`${root}/${parts.join('/')}/pids.events`, 'utf8')),
    );
    assert.equal(await figure(`${machine()}/kubepods/pids.max`), MACHINE_PIDS / 2);
    assert.ok((await figure(`${machine()}/pids.current`)) <= MACHINE_PIDS / 2);
    await cluster.kubectlMust(2, ['exec', 'db', '--', 'sh', '-c', 'sleep 0 & wait']);
    await api.call('DELETE', `${PODS}/leak`);
  });

  it("renews a volume's Lease while a pod writes large files to a slow disk", async () => {
    await disk!.limit(BYTES_PER_SECOND);
    await start(
      pod('download', 'while :; do dd if=/dev/zero of=/data/part bs=1M count=250; mv /data/part /data/file; done'),
    );
    const gapMs = await longestGapMs(LOAD_MS);
    note(`renewals were at most ${gapMs} ms apart`);
    const events = await api.list('/api/v1/namespaces/default/events');
    await disk!.limit(undefined);
    await api.call('DELETE', `${PODS}/download`);
    assert.ok(gapMs < VOLUME_FENCE_MS);
    assert.deepEqual(
      events.filter(({ reason }) => reason === 'VolumeFenced'),
      [],
    );
  });

  it('renews the Lease while its disk hangs, moves its roles, and is named in the status', async () => {
    const { dataDir } = cluster.agent(1);
    await must('fsfreeze', ['--freeze', dataDir]);
    const gapMs = await longestGapMs(25_000);
    note(`renewals were at most ${gapMs} ms apart`);
    assert.ok(gapMs < VOLUME_FENCE_MS);
    const status = cluster.agent(2).skein('status', '--data-dir', cluster.agent(2).dataDir);
    const { value } = await eventually('the status names the disk', WAIT_MS, async () => {
      const { stdout } = await run(status.program, status.args, { env: status.env });
      return /h1.* has a disk that hangs or fails/.test(stdout) && stdout;
    });
    note(value);
    for (const role of ['scheduler', 'controllers', 'api'] as const)
      await eventually(`h1 has given up ${role}`, WAIT_MS, async () => (await cluster.holder(role, 2)) !== 1);
    await api.call('POST', '/api/v1/namespaces/default/configmaps', { metadata: { name: 'written' } });
    await must('fsfreeze', ['--unfreeze', dataDir]);
    await cluster.allReady();
  });

  it('starts its agent although a command in a frozen container has blocked the engine', async () => {
    await startWriter('fenced');
    const id = (await api.get(`${PODS}/fenced`)).status.containerStatuses[0].containerID.split('//')[1];
    const docker = (...args: string[]) =>
      cluster.lab.exec(1, ['timeout', '10', 'docker', ...args]).then(({ code }) => code === 0);
    const pid = Number(await cluster.lab.pidOf(1, id));
    await cluster.agent(1).stop();
    await eventually('the container is frozen', WAIT_MS, () => isFrozen(pid));
    assert.equal(await docker('exec', id, 'true'), false);
    // On cgroup v2, runc refuses this command, and only one that races with the freeze blocks the engine.
    if (!IS_V2) assert.equal(await docker('inspect', id), false);
    await cluster.agent(1).start();
    await eventually('the engine answers', WAIT_MS, () => docker('inspect', id));
    await cluster.allReady();
  });
});
