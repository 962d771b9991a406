/** Reads a container's resource usage from its cgroup files (v1 or v2), without querying an engine. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { readPressures, type Pressures } from './pressure.js';

/** The usage of one disk. */
export interface DiskUse {
  /** `/dev/sda`; its numbers where it has no name. */
  readonly device: string;
  readonly readBytes: number;
  readonly writtenBytes: number;
  readonly reads: number;
  readonly writes: number;
}

export interface CgroupUse {
  /** The cgroup's path below the root. */
  readonly id: string;
  readonly cpuSeconds: number;
  readonly periods: number;
  readonly throttledPeriods: number;
  readonly throttledSeconds: number;
  readonly memoryBytes: number;
  /** Excludes page cache that the kernel can drop immediately. */
  readonly workingSetBytes: number;
  readonly rssBytes: number;
  readonly pageFaults: number;
  readonly majorPageFaults: number;
  readonly cacheBytes: number;
  readonly swapBytes: number;
  readonly disks: readonly DiskUse[];
  readonly processes: number;
  /** Only on cgroup v2. */
  readonly pressures?: Pressures;
}

const read = (path: string): Promise<string> => readFile(path, 'utf8').catch(() => '');

/** `name value` lines. */
function figures(text: string): (name: string) => number {
  const known = new Map(text.split('\n').map((line) => line.split(' ') as [string, string]));
  return (name) => Number(known.get(name) ?? 0);
}

/** Disks by their numbers, `8:0`, from proc(5). */
async function disksIn(proc: string): Promise<(numbers: string) => string> {
  const rows = (await read(join(proc, 'diskstats'))).split('\n').map((row) => row.trim().split(/ +/));
  const names = new Map(rows.map(([major, minor, name]) => [`${major}:${minor}`, `/dev/${name}`]));
  return (numbers) => names.get(numbers) ?? numbers;
}

/** Parses the format of version 2: `8:0 rbytes=1 wbytes=2 rios=3 wios=4 …`. */
const disksOf = (text: string, nameOf: (numbers: string) => string): DiskUse[] =>
  text.split('\n').flatMap((line) => {
    const [numbers = '', ...pairs] = line.split(' ');
    const known = new Map(pairs.map((pair) => pair.split('=') as [string, string]));
    const figure = (name: string) => Number(known.get(name) ?? 0);
    if (known.size === 0) return [];
    const [readBytes, writtenBytes] = [figure('rbytes'), figure('wbytes')];
    return [{ device: nameOf(numbers), readBytes, writtenBytes, reads: figure('rios'), writes: figure('wios') }];
  });

/** Parses the format of version 1: `8:0 Read 1` in one file for bytes and one for operations. */
function throttledDisks(bytes: string, operations: string, nameOf: (numbers: string) => string): DiskUse[] {
  const figure = (text: string, numbers: string, kind: string) =>
    // regex-exempt: made of device numbers and constants.
    Number(new RegExp(`^${numbers} ${kind} (\\d+)$`, 'm').exec(text)?.[1] ?? 0);
  return [...bytes.matchAll(/^(\d+:\d+) Read /gm)].map(([, numbers = '']) => ({
    device: nameOf(numbers),
    readBytes: figure(bytes, numbers, 'Read'),
    writtenBytes: figure(bytes, numbers, 'Write'),
    reads: figure(operations, numbers, 'Read'),
    writes: figure(operations, numbers, 'Write'),
  }));
}

/** Undefined where the process or its groups cannot be seen. */
export async function readCgroup(
  pid: number,
  { proc = '/proc', groups = '/sys/fs/cgroup' } = {},
): Promise<CgroupUse | undefined> {
  const lines = (await read(join(proc, String(pid), 'cgroup'))).split('\n').map((line) => line.split(':'));
  const pathOf = (controller: string) =>
    lines
      .find(([, controllers = '']) => controllers.split(',').includes(controller))
      ?.slice(2)
      .join(':');
  const memory = pathOf('memory');
  const nameOf = await disksIn(proc);
  // The memory controller may be switched off (Raspberry Pi OS): CPU time is still counted.
  const v1 = memory ?? pathOf('cpuacct');
  if (v1 !== undefined && v1 !== '/') return readV1(groups, v1, pathOf, nameOf);
  const unified = lines.find(([number, controllers]) => number === '0' && controllers === '')?.[2];
  return unified === undefined || unified === '/' ? undefined : readV2(join(groups, unified), unified, nameOf);
}

async function readV2(folder: string, id: string, nameOf: (numbers: string) => string): Promise<CgroupUse | undefined> {
  const names = ['cpu.stat', 'memory.current', 'memory.stat', 'memory.swap.current', 'io.stat', 'pids.current'];
  const [cpu = '', current = '', stat = '', swap = '', io = '', pids = ''] = await Promise.all(
    names.map((name) => read(join(folder, name))),
  );
  if (current === '' && cpu === '') return undefined;
  const [ofCpu, ofMemory] = [figures(cpu), figures(stat)];
  return {
    id,
    cpuSeconds: ofCpu('usage_usec') / 1e6,
    periods: ofCpu('nr_periods'),
    throttledPeriods: ofCpu('nr_throttled'),
    throttledSeconds: ofCpu('throttled_usec') / 1e6,
    memoryBytes: Number(current),
    workingSetBytes: Math.max(0, Number(current) - ofMemory('inactive_file')),
    rssBytes: ofMemory('anon'),
    pageFaults: ofMemory('pgfault'),
    majorPageFaults: ofMemory('pgmajfault'),
    cacheBytes: ofMemory('file'),
    swapBytes: Number(swap),
    disks: disksOf(io, nameOf),
    pressures: await readPressures((resource) => join(folder, `${resource}.pressure`)),
    processes: Number(pids),
  };
}

async function readV1(
  groups: string,
  id: string,
  pathOf: (controller: string) => string | undefined,
  nameOf: (numbers: string) => string,
): Promise<CgroupUse | undefined> {
  const file = (controller: string, name: string) => read(join(groups, controller, pathOf(controller) ?? id, name));
  const [usage, stat, time, cpu, bytes, operations, pids] = await Promise.all([
    file('memory', 'memory.usage_in_bytes'),
    file('memory', 'memory.stat'),
    file('cpuacct', 'cpuacct.usage'),
    file('cpu', 'cpu.stat'),
    file('blkio', 'blkio.throttle.io_service_bytes'),
    file('blkio', 'blkio.throttle.io_serviced'),
    file('pids', 'pids.current'),
  ]);
  if (usage === '' && time === '') return undefined;
  const [ofMemory, ofCpu] = [figures(stat), figures(cpu)];
  return {
    id,
    cpuSeconds: Number(time) / 1e9,
    periods: ofCpu('nr_periods'),
    throttledPeriods: ofCpu('nr_throttled'),
    throttledSeconds: ofCpu('throttled_time') / 1e9,
    memoryBytes: Number(usage),
    workingSetBytes: Math.max(0, Number(usage) - ofMemory('total_inactive_file')),
    rssBytes: ofMemory('total_rss'),
    pageFaults: ofMemory('total_pgfault'),
    majorPageFaults: ofMemory('total_pgmajfault'),
    cacheBytes: ofMemory('total_cache'),
    swapBytes: ofMemory('total_swap'),
    disks: throttledDisks(bytes, operations, nameOf),
    processes: Number(pids),
  };
}

export interface InterfaceUse {
  readonly name: string;
  /** Bytes, packets, errors and dropped packets. */
  readonly received: readonly number[];
  readonly sent: readonly number[];
}

/** The network interfaces that a process sees, without loopback. */
export async function readInterfaces(pid: number, proc = '/proc'): Promise<InterfaceUse[]> {
  const rows = (await read(join(proc, String(pid), 'net/dev'))).split('\n').slice(2);
  return rows.flatMap((row) => {
    const [name = '', rest = ''] = row.trim().split(/: */);
    const values = rest.trim().split(/ +/).map(Number);
    return name === '' || name === 'lo' ? [] : [{ name, received: values.slice(0, 4), sent: values.slice(8, 12) }];
  });
}
