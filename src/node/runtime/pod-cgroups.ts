/**
 * The cgroup that holds all containers of a pod with pod-level resources. The OCI runtime creates it as the parent of
 * the sandbox's cgroup; this module sets its limits and removes it. Its location is stored in a file for each sandbox,
 * because at removal no process is left to read it from.
 */
import { constants, existsSync } from 'node:fs';
import { mkdir, readdir, readFile, rm, rmdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import { RuntimeError, type CgroupLimits } from './runtime.js';

interface Location {
  /** The unit, where systemd keeps the cgroups. */
  readonly slice?: string;
  /** By controller; `''` is cgroup v2. */
  readonly directories: Readonly<Record<string, string>>;
}

const nameOf = (uid: string): string => `pod${uid.replace(/[^A-Za-z0-9]/g, '_')}`;

/** The parent of the pod's containers, as runtimes take it. */
export const podCgroupOf = (uid: string, bySystemd: boolean): string =>
  bySystemd ? `kubepods-${nameOf(uid)}.slice` : `kubepods/${nameOf(uid)}`;

/** How older OCI runtimes convert cgroup v1's shares to a weight. */
const linearWeight = (shares: number): number => 1 + Math.floor(((shares - 2) * 9999) / 262_142);

/** How newer ones do: a curve on which the least, the default and the greatest values of both ranges meet. */
function curvedWeight(shares: number): number {
  const log = Math.log2(shares);
  return Math.ceil(10 ** (((log - 1) * (log + 126)) / 612));
}

/** The first version of each OCI runtime that uses the curve. */
const CURVE_SINCE = [
  ['runc', '1.3.2'],
  ['crun', '1.23'],
] as const;

export class PodCgroups {
  constructor(
    private readonly command: Command,
    private readonly directory: string,
    private readonly kernel = { proc: '/proc', cgroups: '/sys/fs/cgroup' },
  ) {}

  /** `pid` is the sandbox's process. */
  async limit(sandbox: { id: string; uid: string; pid: number }, limits: CgroupLimits): Promise<void> {
    const location = await this.locate(sandbox.uid, sandbox.pid);
    await mkdir(this.directory, { recursive: true });
    await writeFile(join(this.directory, sandbox.id), JSON.stringify(location));
    const { slice, directories } = location;
    const weight = directories['cpu'] === undefined ? await this.weightOf(limits.cpuShares) : undefined;
    if (slice !== undefined) {
      // systemd would overwrite the files at its next reload.
      await runOrThrow(this.command, 'systemctl', ['set-property', '--runtime', slice, ...properties(limits, weight)]);
    } else if (weight !== undefined) await writeV2(directories[''] ?? '', limits, weight);
    else await writeV1(directories, limits);
  }

  /** Does nothing for a sandbox without such a cgroup. One that still has processes stays. */
  async remove(sandboxId: string): Promise<void> {
    const path = join(this.directory, sandboxId);
    if (!existsSync(path)) return;
    const { slice, directories = {} } = await this.unsharedLocation(sandboxId);
    if (slice !== undefined) {
      await this.command.run('systemctl', ['stop', slice]);
      await rm(`/run/systemd/system.control/${slice}.d`, { recursive: true, force: true });
    }
    for (const directory of Object.values(directories)) await rmdir(directory).catch(() => undefined);
    await rm(path, { force: true });
  }

  /** Empty if the sandbox that has replaced this one is in the same cgroup. */
  private async unsharedLocation(sandboxId: string): Promise<Partial<Location>> {
    const read = (id: string) => readFile(join(this.directory, id), 'utf8').catch(() => '');
    const own = await read(sandboxId);
    for (const other of await readdir(this.directory))
      if (other !== sandboxId && (await read(other)) === own) return {};
    try {
      return JSON.parse(own) as Location;
    } catch {
      return {};
    }
  }

  /** The pod competes with containers, so its shares are converted as the machine's OCI runtime converts theirs. */
  private async weightOf(shares: number): Promise<number> {
    for (const [program, since] of CURVE_SINCE) {
      // error-exempt: the program is not installed.
      const result = await this.command.run(program, ['--version']).catch(() => undefined);
      const version = /version (\d[\d.]*)/.exec(result?.stdout ?? '')?.[1];
      if (version === undefined) continue;
      return version.localeCompare(since, 'en', { numeric: true }) >= 0 ? curvedWeight(shares) : linearWeight(shares);
    }
    return linearWeight(shares);
  }

  private async locate(uid: string, pid: number): Promise<Location> {
    const { proc, cgroups } = this.kernel;
    const slice = podCgroupOf(uid, true);
    const lines = (await readFile(join(proc, String(pid), 'cgroup'), 'utf8')).trim().split('\n');
    const isHybrid = lines.some((line) => /^\d+:[^:]*\bcpu\b/.test(line));
    const directories: Record<string, string> = {};
    let bySystemd = false;
    for (const line of lines) {
      const [, controllers = '', path = ''] = line.split(':');
      const parts = path.split('/');
      const own = parts.findIndex((part) => part === slice || part === nameOf(uid));
      if (own < 0) continue;
      bySystemd ||= parts[own] === slice;
      const hierarchy = controllers === '' && isHybrid ? 'unified' : controllers.replace('name=', '');
      const directory = join(cgroups, hierarchy, ...parts.slice(0, own + 1));
      for (const controller of controllers.split(',')) directories[controller] = directory;
    }
    if (directories[isHybrid ? 'cpu' : ''] === undefined) {
      throw new RuntimeError('ERR_SANDBOX', "cannot apply pod-level resources: the pod's cgroup was not found");
    }
    return { directories, ...(bySystemd ? { slice } : {}) };
  }
}

function properties(
  { cpuShares, cpuQuotaUs, cpuPeriodUs, memoryLimitBytes }: CgroupLimits,
  weight: number | undefined,
): string[] {
  const isV2 = weight !== undefined;
  return [
    isV2 ? `CPUWeight=${weight}` : `CPUShares=${cpuShares}`,
    // The quota is in whole percents, as runc sets a container's: on cgroup v1 no child may have more than its parent.
    `CPUQuota=${cpuQuotaUs > 0 ? `${Math.ceil((cpuQuotaUs * 100) / cpuPeriodUs)}%` : ''}`,
    `${isV2 ? 'MemoryMax' : 'MemoryLimit'}=${memoryLimitBytes || 'infinity'}`,
  ];
}

const write = (directory: string, file: string, value: string | number): Promise<void> =>
  writeFile(join(directory, file), String(value), { flag: constants.O_WRONLY | constants.O_TRUNC });

async function writeV2(directory: string, limits: CgroupLimits, weight: number): Promise<void> {
  await write(directory, 'cpu.weight', weight);
  await write(directory, 'cpu.max', `${limits.cpuQuotaUs || 'max'} ${limits.cpuPeriodUs}`);
  // Without the memory controller the containers get a warning.
  if (existsSync(join(directory, 'memory.max'))) await write(directory, 'memory.max', limits.memoryLimitBytes || 'max');
}

async function writeV1({ cpu = '', memory }: Location['directories'], limits: CgroupLimits): Promise<void> {
  await write(cpu, 'cpu.shares', limits.cpuShares);
  await write(cpu, 'cpu.cfs_period_us', limits.cpuPeriodUs);
  await write(cpu, 'cpu.cfs_quota_us', limits.cpuQuotaUs || -1);
  if (memory !== undefined) await write(memory, 'memory.limit_in_bytes', limits.memoryLimitBytes || -1);
}
