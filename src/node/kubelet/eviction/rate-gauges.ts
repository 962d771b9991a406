/** The gauges of what is used per second: CPU, disk bandwidth and log volume. */
import { readFile, realpath } from 'node:fs/promises';
import { join } from 'node:path';
import { podRequests } from '../../../api/quota/pod-resources.js';
import { bytesText } from '../../../base/bytes-text.js';
import { readCgroup } from '../../runtime/cgroup-use.js';
import { OUTPUT_RATES } from '../../runtime/output-rate.js';
import type { Container } from '../../runtime/runtime.js';
import type { Cgroups } from './cgroups.js';
import { fieldOf, kernelNumber, kernelText, mountsIn, rowsOf, sum } from './kernel-files.js';
import { Rates, type Gauge } from './shortage-watch.js';

/** A resource is saturated from this share of its capacity. */
const SATURATED = 0.9;
/** A pod dominates from this share of what is used. One thread on a machine with two cores stays below it. */
const DOMINANT = 0.6;
/** Pods count as having at least this share of the CPU, so that a small one is not blamed for a busy service. */
const LEAST_FOR_PODS = 1 / 3;

function cpuSeconds(folder: string | undefined): number {
  if (folder === undefined) return 0;
  const v1 = kernelNumber(join(folder, 'cpuacct.usage')) / 1e9;
  return v1 >= 0 ? v1 : fieldOf(kernelText(join(folder, 'cpu.stat')), 'usage_usec') / 1e6;
}

/** The quota in cores; not positive if there is none. */
function cpuQuota(folder: string): number {
  const [quota, period] = rowsOf(kernelText(join(folder, 'cpu.max')))[0] ?? [];
  if (quota !== undefined) return Number(quota) / Number(period);
  const v1 = kernelNumber(join(folder, 'cpu.cfs_quota_us'));
  return v1 > 0 ? v1 / kernelNumber(join(folder, 'cpu.cfs_period_us')) : 0;
}

/** The cores that are busy, including those that a hypervisor has stolen. */
function machineCpu({ proc }: Cgroups, rates: Rates, nowMs: number) {
  const stat = kernelText(join(proc, 'stat'));
  const [user = 0, nice = 0, system = 0, idle = 0, wait = 0, irq = 0, soft = 0, stolen = 0] = (
    rowsOf(stat.slice(0, stat.indexOf('\n')))[0] ?? []
  )
    .slice(1)
    .map((ticks) => Number(ticks) / 100);
  const busy = rates.of('busy', user + nice + system + irq + soft + stolen, nowMs);
  const isSaturated = busy / (busy + rates.of('idle', idle + wait, nowMs)) >= SATURATED;
  return { busy, stolen: rates.of('stolen', stolen, nowMs), isSaturated };
}

export function cpuGauge(cgroups: Cgroups): Gauge {
  const rates = new Rates();
  /** The cores that pods can get, on a saturated machine and in each shared cgroup that is at its quota. */
  const saturated = (nowMs: number): number[] => {
    const { busy, stolen, isSaturated } = machineCpu(cgroups, rates, nowMs);
    // The hypervisor and the agent's neighbours, the runtime among them, come before any pod.
    const taken = stolen + Math.max(0, rates.of('services', cpuSeconds(cgroups.services()), nowMs) || 0);
    const machine = isSaturated ? [Math.max(busy - taken, LEAST_FOR_PODS * busy)] : [];
    const quotas = cgroups.shared('cpu').flatMap((folder) => {
      const quota = cpuQuota(folder);
      if (!(quota > 0)) return [];
      const counts = kernelText(join(folder, 'cpu.stat'));
      const rate = (name: string) => rates.of(join(folder, name), fieldOf(counts, name), nowMs);
      return rate('nr_throttled') / rate('nr_periods') >= 0.5 ? quota : [];
    });
    return [...machine, ...quotas];
  };
  return {
    shortage: 'ShortOfCPU',
    isRate: true,
    look(nowMs) {
      const used = Math.min(...saturated(nowMs));
      if (used === Infinity) return undefined;
      return {
        least: DOMINANT * used,
        measure: ({ containers }) => sum(containers.map((one) => cpuSeconds(cgroups.of(one, 'cpuacct')))),
        describe: (cores, { spec }) =>
          cores * 1000 > 1.1 * (podRequests(spec).get('cpu')?.milliValue ?? 0)
            ? `used most of the CPU time for pods, ${cores.toFixed(1)} cores, which is more than it requests.`
            : undefined,
      };
    },
  };
}

/** A fast disk can be busy all the time and still have room, so its requests must also wait this long. */
const SLOW_REQUEST_MS = 20;
/** Bytes a second below which no pod is blamed. */
const LEAST_TRAFFIC = 2 ** 19;
const SECTOR_BYTES = 512;
/** Bursts and the kernel's own writes keep a throttled disk below its limit on average. */
const THROTTLED = 0.7;
const THROTTLES = { rbps: 'read_bps', wbps: 'write_bps', riops: 'read_iops', wiops: 'write_iops' } as const;

/** A cgroup's limits by `MAJOR:MINOR KIND`. */
function throttlesOf(folder: string): (readonly [string, number])[] {
  const v2 = rowsOf(kernelText(join(folder, 'io.max'))).flatMap(([device, ...pairs]) =>
    pairs.map((pair) => pair.split('=')).map(([kind, limit]) => [`${device} ${kind}`, Number(limit)] as const),
  );
  if (kernelText(join(folder, 'cgroup.controllers')) !== '') return v2;
  return Object.entries(THROTTLES).flatMap(([kind, name]) =>
    rowsOf(kernelText(join(folder, `blkio.throttle.${name}_device`))).map(
      ([device, limit]) => [`${device} ${kind}`, Number(limit)] as const,
    ),
  );
}

/** The names of the block devices, and of the whole disks, that hold these directories or the mounts below them. */
async function disksOf(proc: string, directories: readonly string[]): Promise<Set<string>> {
  const mounts = mountsIn(join(proc, 'self/mountinfo'));
  const isIn = (path: string, folder: string) => `${path}/`.startsWith(join(folder, '/'));
  const resolved = (path: string) => realpath(path).catch(() => '');
  const sys = join(proc, '../sys');
  const names = new Set<string>();
  for (const directory of await Promise.all(directories.map(resolved))) {
    if (directory === '') continue;
    const holder = mounts
      .filter(({ point }) => isIn(directory, point))
      .toSorted((a, b) => a.point.length - b.point.length);
    for (const { device, source } of [...holder.slice(-1), ...mounts.filter(({ point }) => isIn(point, directory))]) {
      if (!source.startsWith('/dev/')) continue;
      // btrfs shows a device number of its own.
      const path =
        (await resolved(join(sys, 'dev/block', device))) ||
        (await resolved(join(sys, 'class/block', (await resolved(source)).slice('/dev/'.length))));
      for (const name of path.split('/').slice(-2)) names.add(name);
    }
  }
  return names;
}

/** What a container has written to the page cache, and the disk has not taken yet. */
function pendingBytes(cgroups: Cgroups, container: Container): number {
  const folder = cgroups.of(container, 'memory');
  const stat = folder === undefined ? '' : kernelText(join(folder, 'memory.stat'));
  return sum(['total_dirty', 'total_writeback', 'file_dirty', 'file_writeback'].map((name) => fieldOf(stat, name)));
}

/** cgroup v1 does not count buffered writes, and the counters of processes lose those that have exited. */
async function trafficOf(cgroups: Cgroups, container: Container): Promise<number> {
  const pids = cgroups.processes(container);
  if (pids.length === 0) return 0;
  let total = 0;
  for (const pid of pids.slice(0, 1_000)) {
    const text = await readFile(join(cgroups.proc, String(pid), 'io'), 'latin1').catch(() => '');
    total += sum([fieldOf(text, 'read_bytes:'), fieldOf(text, 'write_bytes:')]);
  }
  // A process counts a write when the cache takes it, which can be a minute before a slow disk does.
  total -= pendingBytes(cgroups, container);
  const disks = (await readCgroup(container.pid, { proc: cgroups.proc }))?.disks ?? [];
  return Math.max(total, ...disks.map(({ readBytes, writtenBytes }) => readBytes + writtenBytes));
}

/** `directories` are where pods write. */
export function bandwidthGauge(cgroups: Cgroups, directories: () => Promise<readonly string[]>): Gauge {
  const rates = new Rates();
  const saturated = (nowMs: number) => {
    const disks = rowsOf(kernelText(join(cgroups.proc, 'diskstats'))).flatMap(
      ([major, minor, name = '', ...counts]) => {
        const device = `${major}:${minor}`;
        const rate = (column: number) => rates.of(`${device} ${column}`, Number(counts[column]), nowMs);
        const use = { riops: rate(0), rbps: rate(2) * SECTOR_BYTES, wiops: rate(4), wbps: rate(6) * SECTOR_BYTES };
        const [busy, waitMs] = [rate(9) / 1000, rate(10) / (use.riops + use.wiops)];
        const traffic = use.rbps + use.wbps;
        const isSlow = busy >= SATURATED && waitMs >= SLOW_REQUEST_MS;
        return traffic >= LEAST_TRAFFIC ? { device, name, use, traffic, isSlow } : [];
      },
    );
    const limits = disks.length === 0 ? [] : cgroups.shared('blkio').flatMap(throttlesOf);
    return disks.filter(
      ({ device, use, isSlow }) =>
        isSlow ||
        Object.entries(use).some(([kind, rate]) =>
          limits.some(([key, limit]) => key === `${device} ${kind}` && rate >= THROTTLED * limit),
        ),
    );
  };
  return {
    shortage: 'ShortOfDiskBandwidth',
    isRate: true,
    async look(nowMs) {
      const full = saturated(nowMs);
      if (full.length === 0) return undefined;
      const ours = await disksOf(cgroups.proc, await directories());
      const [disk] = full.filter(({ name }) => ours.has(name)).toSorted((a, b) => b.traffic - a.traffic);
      return (
        disk && {
          least: DOMINANT * disk.traffic,
          measure: async ({ containers }) => sum(await Promise.all(containers.map((one) => trafficOf(cgroups, one)))),
          describe: (bytes) =>
            `read and wrote ${bytesText(bytes)} a second, while the disk ${disk.name} was saturated.`,
        }
      );
    },
  };
}

export interface LogVolume {
  /** The bytes of log that have been read of a pod, or of all pods. */
  bytesRead(uid?: string): number;
}

export function logGauge(logs: LogVolume, cgroups: Cgroups): Gauge {
  const rates = new Rates();
  return {
    shortage: 'LogFlood',
    isRate: true,
    look(nowMs) {
      // No more than its pace is ever read of a pod. A machine without CPU time to spare does not even reach that.
      const least = (machineCpu(cgroups, rates, nowMs).isSaturated ? 0.25 : 0.8) * OUTPUT_RATES.least;
      return rates.of('all', logs.bytesRead(), nowMs) >= least / 2
        ? {
            least,
            measure: ({ pod }) => logs.bytesRead(pod.metadata.uid),
            describe: (bytes) => `wrote at least ${bytesText(bytes)} of logs a second.`,
          }
        : undefined;
    },
  };
}
