/** The machine's figures in `/stats/summary` beyond CPU time and working set. From proc(5); absent on other systems. */
import { readFile, statfs } from 'node:fs/promises';

export interface NodeStats {
  readonly bootedAtMs: number;
  readonly memory: {
    readonly availableBytes: number;
    readonly usageBytes: number;
    readonly rssBytes: number;
    readonly pageFaults: number;
    readonly majorPageFaults: number;
  };
  readonly swap: { readonly swapAvailableBytes: number; readonly swapUsageBytes: number };
  readonly rlimit: { readonly maxpid: number; readonly curproc: number };
}

const FILES = ['meminfo', 'vmstat', 'stat', 'loadavg', 'sys/kernel/pid_max', 'sys/kernel/threads-max'];

export async function readNodeStats(): Promise<NodeStats | undefined> {
  const texts = await Promise.all(FILES.map((name) => readFile(`/proc/${name}`, 'utf8').catch(() => '')));
  const [meminfo = '', vmstat = '', stat = '', loadavg = '', pidMax, threadsMax] = texts;
  if (meminfo === '') return undefined;
  const figure = (text: string, name: string) => {
    const line = text.split('\n').find((one) => one.startsWith(`${name}:`) || one.startsWith(`${name} `));
    return Number.parseInt(line?.slice(name.length + 1) ?? '0', 10);
  };
  const bytes = (name: string) => figure(meminfo, name) * 1024;
  return {
    bootedAtMs: figure(stat, 'btime') * 1000,
    memory: {
      availableBytes: bytes('MemAvailable'),
      usageBytes: bytes('MemTotal') - Math.min(bytes('MemFree'), bytes('MemAvailable')),
      rssBytes: bytes('AnonPages'),
      pageFaults: figure(vmstat, 'pgfault'),
      majorPageFaults: figure(vmstat, 'pgmajfault'),
    },
    swap: { swapAvailableBytes: bytes('SwapFree'), swapUsageBytes: bytes('SwapTotal') - bytes('SwapFree') },
    rlimit: {
      maxpid: Math.min(Number(pidMax), Number(threadsMax)),
      curproc: Number(/\/(\d+) /.exec(loadavg)?.[1] ?? 0),
    },
  };
}

/** The file system that holds a path; undefined when it cannot be read. */
export async function readFileSystem(path: string) {
  const found = await statfs(path).catch(() => undefined);
  if (!found) return undefined;
  const { blocks, bfree, bavail, bsize, files, ffree } = found;
  return {
    availableBytes: bavail * bsize,
    capacityBytes: blocks * bsize,
    usedBytes: (blocks - bfree) * bsize,
    inodes: files,
    inodesFree: ffree,
    inodesUsed: files - ffree,
  };
}

export type FileSystemStats = NonNullable<Awaited<ReturnType<typeof readFileSystem>>>;
