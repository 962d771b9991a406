import assert from 'node:assert/strict';
import {
  appendFileSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  linkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import type { Pod } from '../../../../../src/api/types/core-v1.js';
import { silentLogger } from '../../../../../src/base/log.js';
import { Cgroups } from '../../../../../src/node/kubelet/eviction/cgroups.js';
import { readMachine } from '../../../../../src/node/kubelet/eviction/machine-readings.js';
import { MemoryCeiling } from '../../../../../src/node/kubelet/eviction/memory-ceiling.js';
import { oomGauge } from '../../../../../src/node/kubelet/eviction/oom-gauge.js';
import { PodMeter, type MeteredPod } from '../../../../../src/node/kubelet/eviction/pod-meter.js';
import { bandwidthGauge, cpuGauge, logGauge } from '../../../../../src/node/kubelet/eviction/rate-gauges.js';
import { ShortageReport } from '../../../../../src/node/kubelet/eviction/shortage-report.js';
import { ShortageWatch, type Gauge } from '../../../../../src/node/kubelet/eviction/shortage-watch.js';
import { conntrackGauge, openFilesGauge, processGauge } from '../../../../../src/node/kubelet/eviction/table-gauges.js';
import { treeUse } from '../../../../../src/node/kubelet/eviction/tree-use.js';
import { outputRate } from '../../../../../src/node/runtime/output-rate.js';
import type { Container } from '../../../../../src/node/runtime/runtime.js';
import { systemCommand } from '../../../../../src/platform/host/command.js';
import { ManualClock } from '../../../../simulator/manual-clock.js';
import { stored } from '../../../../support/stored.js';

const MI = 2 ** 20;
const noProcess = { run: () => Promise.reject(new Error('spawn EAGAIN')) };

for (const version of [1, 2]) {
  // The kernel's files are copies, because a test cannot exhaust the real tables.
  describe(`the shortages of a machine with cgroup v${version}`, () => {
    let root: string;
    let clock: ManualClock;
    let cgroups: Cgroups;
    let pods: MeteredPod[];
    let causes: Record<string, string | undefined>;
    let searches: number;
    let evicted: string[];

    const put = (path: string, text: string | number) => {
      mkdirSync(dirname(join(root, path)), { recursive: true });
      writeFileSync(join(root, path), `${text}\n`);
    };
    const either = <T>(v1: T, v2: T) => (version === 1 ? v1 : v2);
    const groupOf = (name: string) => `cgroup/host/kubepods/poduid-${name}/run-${name}`;
    const add = (name: string, resources: object = {}) => {
      const pid = pods.length + 1;
      const path = groupOf(name).slice('cgroup'.length);
      put(`proc/${pid}/cgroup`, either(`1:pids,memory,cpu,cpuacct,blkio:${path}\n0::/`, `0::${path}`));
      put(`${groupOf(name)}/cgroup.procs`, pid);
      const pod = stored<Pod>({
        metadata: { name, namespace: 'shop', uid: `uid-${name}` },
        spec: { containers: [{ name: 'c', resources }] },
        status: { podIPs: [{ ip: `10.0.0.${pid}` }] },
      });
      const container = { id: `run-${name}`, name: 'c', pid, state: 'running', pod: { uid: `uid-${name}` } };
      pods.push({ pod, containers: [container as Container] });
    };
    /** Returns a function that lets ten seconds pass and checks. */
    const watching = (gauge: Gauge) => {
      const report = new ShortageReport({ clock, faults: { set: (fault, cause) => (causes[fault] = cause) } });
      const evict = (pod: Pod, resource: string) => evicted.push(`${pod.metadata.name}: ${resource}`);
      const watch = new ShortageWatch({ clock, log: silentLogger, report, evict, pods: () => (searches++, pods) }, [
        gauge,
      ]);
      return async () => {
        await clock.advance(10_000);
        await watch.check();
        report.expire();
        return causes[gauge.shortage];
      };
    };

    beforeEach(() => {
      root = mkdtempSync(join(tmpdir(), 'shortages-'));
      [clock, pods, causes, searches, evicted] = [new ManualClock(), [], {}, 0, []];
      cgroups = new Cgroups(() => pods.flatMap(({ containers }) => containers), join(root, 'proc'));
      const type = either('cgroup cgroup rw,pids,memory,cpu,cpuacct,blkio', 'cgroup2 cgroup2 rw');
      put('proc/self/mountinfo', `30 20 0:26 / ${root}/cgroup rw shared:4 - ${type}`);
      put('proc/meminfo', 'MemTotal:  8388608 kB\nMemAvailable:  4194304 kB');
      add('database');
      add('hog', { requests: { cpu: '1100m' }, limits: { cpu: '1900m' } });
    });
    afterEach(() => rmSync(root, { recursive: true }));

    it('takes the limits of shared cgroups for the machine’s, and not those of one pod', async () => {
      for (const [group, max, current] of [
        ['host', 500, 495],
        ['host/kubepods/poduid-hog', 10, 10],
      ] as const) {
        put(`cgroup/${group}/pids.max`, max);
        put(`cgroup/${group}/pids.current`, current);
      }
      put(`cgroup/host/${either('memory.limit_in_bytes', 'memory.max')}`, 1000 * MI);
      put('cgroup/host/memory.current', 990 * MI);
      put('cgroup/host/memory.stat', either(`total_inactive_anon ${700 * MI}`, `active_file ${290 * MI}`));
      const readings = await readMachine(root, undefined, cgroups);
      assert.deepEqual(readings['pid.available'], { available: 5, capacity: 500 });
      assert.deepEqual(readings['memory.available'], { available: 300 * MI, capacity: 1000 * MI });
    });

    it('counts the cache of ZFS as available, down to its minimum', async () => {
      put('proc/meminfo', `MemTotal: ${8000 * 1024} kB\nMemAvailable: ${200 * 1024} kB`);
      put(
        'proc/spl/kstat/zfs/arcstats',
        `name type data\nhdr_size   4   7\nc_min   4   ${250 * MI}\nsize   4   ${4250 * MI}\n`,
      );
      assert.equal((await readMachine(root, undefined, cgroups))['memory.available']?.available, 4200 * MI);
    });

    describe('the ceiling of all pods’ memory', () => {
      const file = `cgroup/host/kubepods/${either('memory.limit_in_bytes', 'memory.max')}`;
      const limit = () => readFileSync(join(root, file), 'utf8').trim();
      const threshold = { signal: 'memory.available', share: undefined, amount: 96 * MI } as const;
      const ceiling = () => new MemoryCeiling({ clock, log: silentLogger, cgroups }, threshold);
      /** The limit that a new agent leaves. All three figures are in MiB. */
      const limitWith = async (held: number, available: number) => {
        put('cgroup/host/kubepods/memory.current', held * MI);
        put('cgroup/host/kubepods/memory.stat', either(`total_inactive_anon ${held * MI}`, ''));
        put('proc/meminfo', `MemTotal:  8388608 kB\nMemAvailable:  ${available * 1024} kB`);
        await ceiling().adjust();
        return Math.round(Number(limit()) / MI);
      };
      beforeEach(() => put(file, either('9223372036854771712', 'max')));

      it('follows the memory of the other programs, and is lifted at a stop', async () => {
        assert.equal(await limitWith(1000, 6048), 7000);
        assert.equal((await readMachine(root, undefined, cgroups))['memory.available']?.available, 6048 * MI);
        assert.equal(await limitWith(3000, 4043), 7000);
        assert.equal(await limitWith(3000, 3048), 6000);
        assert.equal(await limitWith(5000, 10), 6000, 'a lower limit would kill a process');
        assert.equal(await limitWith(100, 500), 4096);
        assert.equal(await limitWith(1000, 6048), 7000);
        await ceiling().stop();
        assert.equal(limit(), either('-1', 'max'));
      });

      it('leaves room for what the kernel holds for the pods', async () => {
        if (version === 1) put('cgroup/host/kubepods/memory.kmem.usage_in_bytes', 200 * MI);
        assert.equal(await limitWith(either(1000, 1200), 6048), 7200);
      });

      it('leaves an administrator’s limit', async () => {
        put(file, 2048 * MI);
        assert.equal(await limitWith(1000, 6048), 2048);
        await ceiling().stop();
        assert.equal(limit(), String(2048 * MI));
      });

      it('does not count the cache that cgroup v2 keeps for the agent', async () => {
        put('proc/self/cgroup', '0::/system.slice/skein.service');
        put('cgroup/system.slice/memory.min', 500 * MI);
        put('cgroup/system.slice/memory.current', 900 * MI);
        put('cgroup/system.slice/memory.stat', `active_file ${600 * MI}`);
        assert.equal(await limitWith(1000, 6048), either(7000, 6800));
      });
    });

    it('names a pod that has most processes, and measures no pod while there are enough', async () => {
      const check = watching(processGauge(cgroups));
      put('cgroup/host/kubepods/pids.max', 250);
      put('cgroup/host/kubepods/pids.current', 30);
      assert.deepEqual([await check(), searches], [undefined, 0]);
      put('cgroup/host/kubepods/pids.current', 210);
      put(`${groupOf('hog')}/pids.current`, 200);
      const cause = 'Pod shop/hog used the most: 200 processes and threads, of 250.';
      assert.equal(await check(), cause);
      put(`${groupOf('hog')}/pids.current`, 199);
      assert.equal(await check(), cause, 'a new figure is not worth a write');
    });

    it('names a pod that the kernel killed, unless that was for its own limit', async () => {
      add('limited', { limits: { memory: '10Mi' } });
      const check = watching(oomGauge(cgroups, clock));
      const kill = (name: string, total: number) => {
        put('proc/vmstat', `pgfault 7\noom_kill ${total}`);
        put(`${groupOf(name)}/${either('memory.oom_control', 'memory.events')}`, 'oom_kill_disable 0\noom_kill 1');
      };
      put('proc/vmstat', 'oom_kill 4');
      await check();
      kill('limited', 5);
      assert.equal(await check(), undefined);
      kill('hog', 6);
      assert.match((await check()) ?? '', /^Pod shop.hog had a process killed by the kernel/);
    });

    it('names a killed pod whose end the runtime reports a minute late', async () => {
      const check = watching(oomGauge(cgroups, clock));
      put('proc/vmstat', 'oom_kill 0');
      await check();
      put('proc/vmstat', 'oom_kill 1');
      const end = { state: 'exited', reason: 'OOMKilled', finishedAtMs: clock.nowMs() };
      for (let round = 0; round < 6; round++) assert.equal(await check(), undefined);
      Object.assign(pods[1]!.containers[0]!, end);
      assert.match((await check()) ?? '', /^Pod shop.hog had a process killed by the kernel/);
    });

    /** The causes in six checks of a machine that is at its quota of two cores, of which a pod uses `cores`. */
    const busy = async (name: string, cores: number) => {
      const check = watching(cpuGauge(cgroups));
      put(`cgroup/host/${either('cpu.cfs_quota_us', 'cpu.max')}`, either('200000', '200000 100000'));
      put('cgroup/host/cpu.cfs_period_us', 100_000);
      const found = [];
      for (let round = 0; round < 6; round++) {
        put('cgroup/host/cpu.stat', `nr_periods ${round * 100}\nnr_throttled ${round * 95}`);
        const seconds = round * 10 * cores;
        put(
          `${groupOf(name)}/${either('cpuacct.usage', 'cpu.stat')}`,
          either(`${seconds * 1e9}`, `usage_usec ${seconds * 1e6}`),
        );
        found.push(await check());
      }
      return found;
    };

    it('names a pod for the CPU only if it dominates for a while, beyond its request', async () => {
      add('entitled', { requests: { cpu: '2' } });
      assert.deepEqual(new Set(await busy('database', 1)), new Set([undefined]));
      assert.deepEqual(new Set(await busy('entitled', 1.8)), new Set([undefined]));
      const found = await busy('hog', 1.8);
      assert.equal(found[2], undefined);
      assert.match(found[3] ?? '', /^Pod shop.hog used most of the CPU time for pods, 1.8 cores/);
    });

    /** The cause after a minute on a machine with one saturated core, of which these have a share. */
    const saturated = async ({ pod = 0, stolen = 0, services = 0 }, gauge = cpuGauge(cgroups)) => {
      const check = watching(gauge);
      put('proc/self/cgroup', '0::/system.slice/skein.service');
      let cause;
      for (let seconds = 0; seconds < 60; seconds += 10) {
        put('proc/stat', `cpu ${seconds * 100 * (1 - stolen)} 0 0 0 0 0 0 ${seconds * 100 * stolen}`);
        put('cgroup/system.slice/cpu.stat', `usage_usec ${Math.round(seconds * services * 1e6)}`);
        put(`${groupOf('database')}/cpu.stat`, `usage_usec ${Math.round(seconds * pod * 1e6)}`);
        cause = await check();
      }
      return cause;
    };

    it('names a pod that takes the CPU time that the hypervisor and the services leave', async () => {
      assert.equal(await saturated({ pod: 0.45 }), undefined);
      assert.equal(await saturated({ pod: 0.1, stolen: 0.9 }), undefined);
      const cause = await saturated({ pod: 0.45, ...either<object>({ stolen: 0.5 }, { services: 0.5 }) });
      assert.match(cause ?? '', /^Pod shop.database used most of the CPU time for pods/);
    });

    it('names a pod for fewer logs if the machine has no CPU time for more', async () => {
      const logs = { bytesRead: (uid = 'uid-hog') => (uid === 'uid-hog' ? (clock.monotonicMs() / 2000) * MI : 0) };
      const check = watching(logGauge(logs, cgroups));
      for (let round = 0; round < 6; round++) assert.equal(await check(), undefined);
      assert.match((await saturated({}, logGauge(logs, cgroups))) ?? '', /^Pod shop.hog wrote at least 512 KiB/);
    });

    it('names a pod whose writes the disk is still taking from the cache', async () => {
      const check = watching(bandwidthGauge(cgroups, () => Promise.resolve([root])));
      put('sys/block/sda/dev', '8:0');
      mkdirSync(join(root, 'sys/dev/block'), { recursive: true });
      symlinkSync('../../block/sda', join(root, 'sys/dev/block/8:0'));
      appendFileSync(join(root, 'proc/self/mountinfo'), '20 1 8:0 / / rw - ext4 /dev/sda rw\n');
      put('proc/2/io', `read_bytes: 0\nwrite_bytes: ${500 * MI}`);
      let cause;
      for (let n = 1; n <= 4; n++) {
        // In each round, the disk is always busy and takes 100 MiB in 100 slow requests.
        put('proc/diskstats', `8 0 sda 0 0 0 0 ${100 * n} 0 ${(100 * n * MI) / 512} 0 1 ${10_000 * n} ${50_000 * n}`);
        put(`${groupOf('hog')}/memory.stat`, `${either('total', 'file')}_dirty ${(500 - 100 * n) * MI}`);
        cause = await check();
      }
      assert.match(cause ?? '', /shop\/hog read and wrote 10 MiB a second/);
    });

    it('names a pod for open files, and ends the report after the shortage', async () => {
      const check = watching(openFilesGauge(cgroups));
      for (let fd = 0; fd < 60; fd++) put(`proc/2/fd/${fd}`, '');
      put('proc/sys/fs/file-nr', '95\t0\t100');
      assert.match((await check()) ?? '', /^Pod shop.hog used the most: \d+ open files/);
      put('proc/sys/fs/file-nr', '35\t0\t100');
      await clock.advance(60_000);
      assert.equal(await check(), undefined);
    });

    it('evicts a pod for open files only when the table is full', async () => {
      const check = watching(openFilesGauge(cgroups));
      for (let fd = 0; fd < 60; fd++) put(`proc/2/fd/${fd}`, '');
      const own = statSync(join(root, 'proc/2/fd')).size || 60;
      /** Both figures are multiples of the pod's descriptors. */
      const checkWith = (used: number, capacity: number) => {
        put('proc/sys/fs/file-nr', `${used * own}\t0\t${capacity * own}`);
        return check();
      };
      assert.match((await checkWith(1.2, 1.5)) ?? '', /^Pod shop.hog used the most/);
      await checkWith(5, 5);
      await checkWith(0.5, 0.5);
      assert.deepEqual(evicted, []);
      await checkWith(1.5, 1.5);
      assert.deepEqual(evicted, ['hog: open-files']);
    });

    it('measures a pod’s memory without its caches, and without asking the runtime', async () => {
      const hangs = () => new Promise<never>(() => undefined);
      const runtime = { stats: hangs, diskUse: hangs };
      const meter = new PodMeter({ runtime, command: noProcess, clock, cgroups, root, imageDirectory: hangs });
      put(`${groupOf('database')}/${either('memory.usage_in_bytes', 'memory.current')}`, 500 * MI);
      put(`${groupOf('database')}/memory.stat`, either(`total_inactive_anon ${40 * MI}`, `active_file ${460 * MI}`));
      const use = await meter.measure(pods[0]!, 'memory.available');
      assert.equal(use?.containers.get('c')?.memoryBytes, 40 * MI);
    });

    it('names the pod that opens the connections, and not the one that accepts them', async () => {
      const flow =
        'ipv4 2 tcp 6 9 ESTABLISHED src=10.0.0.2 dst=10.96.0.7 sport=9 dport=5 src=10.0.0.1 dst=10.0.0.2 use=2';
      put('proc/net/nf_conntrack', `${flow}\n${flow}`);
      put('proc/sys/net/netfilter/nf_conntrack_count', 990);
      put('proc/sys/net/netfilter/nf_conntrack_max', 1000);
      assert.match((await watching(conntrackGauge(cgroups, noProcess))()) ?? '', /^Pod shop.hog had the most/);
    });

    it('names a pod for a flood of logs, and not for a burst', async () => {
      let bytes = 0;
      const check = watching(logGauge({ bytesRead: (uid) => (uid === 'uid-database' ? 0 : bytes) }, cgroups));
      const print = (megabytes: number) => ((bytes += megabytes * MI), check());
      for (const megabytes of [0, 100, 0, 0, 10, 10]) assert.equal(await print(megabytes), undefined);
      assert.equal(await print(10), 'Pod shop/hog wrote at least 1.0 MiB of logs a second.');
    });
  });
}

describe('the pace of a pod’s output', () => {
  it('follows its CPU limit, within bounds', () => {
    const rate = (limits: Record<string, string>) =>
      outputRate({ metadata: {}, spec: { containers: [{ name: 'c', resources: { limits } }] } }) / MI;
    assert.deepEqual([rate({ cpu: '50m' }), rate({ cpu: '500m' }), rate({ cpu: '8' }), rate({})], [1, 2, 4, 4]);
  });
});

describe('the size of a tree', () => {
  it('is the same when no process can be started', async () => {
    const root = mkdtempSync(join(tmpdir(), 'tree-'));
    try {
      mkdirSync(join(root, 'a/b'), { recursive: true });
      writeFileSync(join(root, 'a/b/file'), Buffer.alloc(100_000, 1), { flush: true });
      symlinkSync('/usr', join(root, 'link'));
      const both = (unit: 'bytes' | 'inodes') =>
        Promise.all(
          [systemCommand, noProcess].map((command) => treeUse({ command, clock: new ManualClock() }, root, unit)),
        );
      assert.deepEqual(await both('inodes'), [5, 5]);
      linkSync(join(root, 'a/b/file'), join(root, 'again'));
      const [counted = 0, walked] = await both('bytes');
      assert.ok(counted >= 100_000);
      assert.equal(walked, counted);
    } finally {
      rmSync(root, { recursive: true });
    }
  });
});
