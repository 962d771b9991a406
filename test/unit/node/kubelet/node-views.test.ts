import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemClock } from '../../../../src/base/clock.js';
import type { Pod } from '../../../../src/api/types/core-v1.js';
import { HealthSlis } from '../../../../src/control/apiserver/http/health-slis.js';
import { readCgroup } from '../../../../src/node/runtime/cgroup-use.js';
import { sendNodeView } from '../../../../src/node/kubelet/server/node-views.js';
import { sendSystemLog } from '../../../../src/node/kubelet/server/system-logs.js';
import type { Container, Runtime } from '../../../../src/node/runtime/runtime.js';
import type { PodView } from '../../../../src/node/kubelet/server/pod-view.js';
import { stored } from '../../../support/stored.js';

const pod = stored({
  metadata: { name: 'p', namespace: 'default', uid: 'u' },
  spec: { containers: [{ name: 'c', image: 'i' }] },
} as Pod);
const containers = [
  { id: 'x', name: 'c', state: 'running', image: 'i:1', startedAtMs: 5_000, pid: process.pid },
  { id: 'y', name: 'c', state: 'exited', image: 'i:1', startedAtMs: 1_000, pid: 0 },
] as Container[];
const pods: PodView = {
  list: () => [pod],
  find: () => ({ pod, observed: { containers, sandboxes: [] } }),
  probeCounts: () => [
    {
      container: 'c',
      namespace: 'default',
      pod: 'p',
      pod_uid: 'u',
      probe_type: 'Liveness',
      result: 'failed',
      count: 2,
    },
  ],
};
const runtime = { stats: () => Promise.resolve({ cpuNanoseconds: 2e9, memoryBytes: 1000 }) } as unknown as Runtime;

describe('what a kubelet shows of its node', () => {
  let root: string;
  let url: string;
  const slis = new HealthSlis([], 'healthz');
  const slisText = () => slis.text();
  const server = createServer((request, response) => {
    const path = request.url ?? '';
    const deps = {
      pods,
      runtime,
      clock: systemClock,
      nodeName: 'n1',
      configuration: () => ({ port: 10250 }),
      slisText,
    };
    if (path.startsWith('/logs')) void sendSystemLog(path, request.method, response, join(root, 'log'));
    else void sendNodeView(path, response, deps).then((known) => known || response.writeHead(404).end());
  });
  before(async () => {
    root = await mkdtemp(join(tmpdir(), 'skein-node-'));
    await mkdir(join(root, 'log/apt'), { recursive: true });
    await writeFile(join(root, 'log/apt/a <b>.log'), 'installed\n');
    await writeFile(join(root, 'secret'), 'secret');
    await symlink(join(root, 'secret'), join(root, 'log/link'));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  });
  after(async () => {
    server.close();
    await rm(root, { recursive: true });
  });
  const read = async (path: string) => (await fetch(url + path)).text();

  it('lists what runs, and its settings', async () => {
    const { items } = JSON.parse(await read('/runningpods/')) as { items: Pod[] };
    assert.deepEqual(
      items.map(({ metadata, spec }) => [metadata.name, spec?.containers.map(({ image }) => image)]),
      [['p', ['i:1']]],
    );
    assert.deepEqual(JSON.parse(await read('/configz')), { kubeletconfig: { port: 10250 } });
    assert.equal((await fetch(`${url}/nonsense`)).status, 404);
  });

  it("counts by upstream's names", async () => {
    const metrics = await read('/metrics');
    assert.match(metrics, /^kubelet_running_pods 1$/m);
    assert.match(metrics, /^kubelet_running_containers\{container_state="exited"\} 1$/m);
    const labels = 'container="c",namespace="default",pod="p",pod_uid="u",probe_type="Liveness",result="failed"';
    assert.match(await read('/metrics/probes'), new RegExp(`^prober_probe_total\\{${labels}\\} 2$`, 'm'));
    assert.match(await read('/metrics/slis'), /^kubernetes_healthcheck\{name="ping",type="healthz"\} 1$/m);
    assert.match(
      await read('/metrics/resource'),
      /^pod_cpu_usage_seconds_total\{namespace="default",pod="p"\} 2 \d+$/m,
    );
    const cadvisor = await read('/metrics/cadvisor');
    assert.match(
      cadvisor,
      /^container_memory_working_set_bytes\{container="c",.*image="i:1",name="x",namespace="default",pod="p"\} \d+$/m,
    );
    assert.match(cadvisor, /^machine_cpu_cores \d+$/m);
  });

  it('reads control groups of both versions', async () => {
    const file = async (path: string, text: string) => {
      await mkdir(join(root, path, '..'), { recursive: true });
      await writeFile(join(root, path), text);
    };
    await file('proc/1/cgroup', '0::/system.slice/docker-a.scope\n');
    const two = 'groups/system.slice/docker-a.scope';
    await file(`${two}/cpu.stat`, 'usage_usec 1500000\nnr_periods 4\nnr_throttled 1\nthrottled_usec 20000\n');
    await file(`${two}/memory.current`, '1000\n');
    await file(`${two}/memory.stat`, 'anon 500\nfile 400\ninactive_file 300\n');
    await file(`${two}/io.stat`, '8:0 rbytes=10 wbytes=20 rios=1\n8:16 rbytes=1 wbytes=2 rios=1\n');
    await file('proc/2/cgroup', '5:blkio:/docker/b\n4:memory:/docker/b\n3:cpu,cpuacct:/docker/b\n0::/\n');
    await file('groups/memory/docker/b/memory.usage_in_bytes', '2000\n');
    await file('groups/memory/docker/b/memory.stat', 'total_rss 900\ntotal_inactive_file 500\n');
    await file('groups/cpuacct/docker/b/cpuacct.usage', '2500000000\n');
    await file('groups/blkio/docker/b/blkio.throttle.io_service_bytes', '8:0 Read 30\n8:0 Write 40\nTotal 70\n');
    await file('groups/blkio/docker/b/blkio.throttle.io_serviced', '8:0 Read 3\n8:0 Write 4\nTotal 7\n');
    await file('proc/diskstats', '   8       0 sda 1 2 3\n');
    const at = { proc: join(root, 'proc'), groups: join(root, 'groups') };
    const [v2, v1, none] = await Promise.all([readCgroup(1, at), readCgroup(2, at), readCgroup(3, at)]);
    assert.deepEqual([v2?.cpuSeconds, v2?.workingSetBytes, v2?.throttledSeconds], [1.5, 700, 0.02]);
    assert.deepEqual(v2?.disks, [
      { device: '/dev/sda', readBytes: 10, writtenBytes: 20, reads: 1, writes: 0 },
      { device: '8:16', readBytes: 1, writtenBytes: 2, reads: 1, writes: 0 },
    ]);
    assert.deepEqual(v1?.disks, [{ device: '/dev/sda', readBytes: 30, writtenBytes: 40, reads: 3, writes: 4 }]);
    assert.deepEqual([v1?.cpuSeconds, v1?.workingSetBytes, v1?.rssBytes], [2.5, 1500, 900]);
    assert.equal(none, undefined);
  });

  it("shows the machine's logs, and nothing beside them", async () => {
    assert.match(await read('/logs/'), /<a href="apt\/">apt\/<\/a>/);
    assert.match(await read('/logs/apt/'), /<a href="a%20%3Cb%3E.log">a &lt;b&gt;.log<\/a>/);
    assert.equal(await read('/logs/apt/a%20%3Cb%3E.log'), 'installed\n');
    for (const path of ['/logs/link', '/logs/%2e%2e/secret', '/logs/none']) {
      assert.equal((await fetch(url + path)).status, 404, path);
    }
  });
});
