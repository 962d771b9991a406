/** Facts about this machine, as the kernel reports them. */
import { readFile, statfs } from 'node:fs/promises';
import { cpus, release, totalmem } from 'node:os';

/** What the kubelet needs to know about its machine. */
export interface MachineFacts {
  /** `amd64`, `arm64`: Go's names. */
  readonly architecture: string;
  readonly bootId: string;
  readonly machineId: string;
  readonly systemUuid: string;
  readonly kernelVersion: string;
  readonly osImage: string;
  readonly cpus: number;
  readonly memoryBytes: number;
  readonly swapBytes?: number;
  readonly ephemeralStorageBytes: number;
  /** Newest readings; a machine under pressure is reported as such. */
  readonly pressure: () => Promise<{ readonly memory: boolean; readonly disk: boolean; readonly pids: boolean }>;
}

const ARCHITECTURES: Readonly<Record<string, string>> = {
  x64: 'amd64',
  arm64: 'arm64',
  arm: 'arm',
  ppc64: 'ppc64le',
  s390x: 's390x',
};

export async function readMachineFacts(dataDir: string): Promise<Omit<MachineFacts, 'pressure'>> {
  const disk = await statfs(dataDir);
  const machineId = (await readText('/etc/machine-id')) || (await readText('/var/lib/dbus/machine-id'));
  return {
    architecture: ARCHITECTURES[process.arch] ?? process.arch,
    bootId: await readText('/proc/sys/kernel/random/boot_id'),
    machineId,
    systemUuid: (await hardwareId()) || machineId,
    kernelVersion: release(),
    osImage: osImageOf(await readText('/etc/os-release')),
    cpus: Math.max(1, cpus().length),
    memoryBytes: totalmem(),
    swapBytes: Number(/^SwapTotal: +(\d+) kB$/m.exec(await readText('/proc/meminfo'))?.[1] ?? 0) * 1024,
    ephemeralStorageBytes: disk.blocks * disk.bsize,
  };
}

/** The firmware's UUID, or the serial number of a board that has none; empty if neither can be read. */
async function hardwareId(): Promise<string> {
  const uuid = await readText('/sys/class/dmi/id/product_uuid');
  return uuid.toLowerCase() || (/^Serial\s*:\s*(\S+)/m.exec(await readText('/proc/cpuinfo'))?.[1] ?? '');
}

/** The distribution's pretty name (os-release(5)), as the kubelet reports it. */
function osImageOf(osRelease: string): string {
  return /^PRETTY_NAME="?([^"\n]*)/m.exec(osRelease)?.[1] ?? 'Linux';
}

async function readText(path: string): Promise<string> {
  try {
    return (await readFile(path, 'utf8')).trim();
  } catch {
    return '';
  }
}

/** The machine's memory, or the limit of this process's cgroup if that is lower. */
export const usableMemoryBytes = (): number => Math.min(totalmem(), process.constrainedMemory() || Infinity);
