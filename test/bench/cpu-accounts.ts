/**
 * CPU time of all that works on hosts of the lab, by the kernel's accounts of cgroups: what others do on the machine
 * meanwhile does not count, and programs that run for a moment do.
 */
import { existsSync } from 'node:fs';
import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Cluster } from '../e2e/harness/cluster.js';

/** Where the first version of cgroups keeps accounts; the second has them in each group. */
const VERSION_1 = '/sys/fs/cgroup/cpuacct';
const VERSION_2 = '/sys/fs/cgroup';

export class CpuAccounts {
  private readonly isOld = existsSync(VERSION_1);
  private readonly root: string;

  constructor(
    private readonly cluster: Cluster,
    private readonly hosts: readonly number[],
  ) {
    // The lab's own group, which it clears; its containers are there already.
    this.root = join(this.isOld ? VERSION_1 : VERSION_2, `skein-lab-${cluster.lab.name}`);
  }

  /** Counts the engines and the agents that run now, with all that they start. */
  async include(): Promise<void> {
    const childrenOf = await processTree();
    for (const host of this.hosts) {
      const group = join(this.root, `h${host}`, 'programs');
      await mkdir(group, { recursive: true });
      const engine = await readFile(`/run/skein-lab/${this.cluster.lab.name}/h${host}/docker.pid`, 'utf8');
      const agent = this.cluster.agent(host);
      const all = [Number(engine), ...(agent.running ? [agent.pid] : [])];
      for (const pid of all) {
        all.push(...(childrenOf.get(pid) ?? []));
        // Containers have groups of their own, below the same one.
        await writeFile(join(group, 'cgroup.procs'), String(pid)).catch(() => undefined);
      }
    }
  }

  /** The processes that are counted. */
  async pids(): Promise<string[]> {
    const files = (await readdir(this.root, { recursive: true })).filter((file) => file.endsWith('cgroup.procs'));
    const lists = await Promise.all(files.map((file) => readFile(join(this.root, file), 'utf8').catch(() => '')));
    return lists.join('').split('\n').filter(Boolean);
  }

  /** Milliseconds of CPU time of all hosts so far. */
  async spentMs(): Promise<number> {
    const each = this.hosts.map(async (host) => {
      const group = join(this.root, `h${host}`);
      if (this.isOld) return Number(await readFile(join(group, 'cpuacct.usage'), 'utf8')) / 1e6;
      const text = await readFile(join(group, 'cpu.stat'), 'utf8');
      return Number(/^usage_usec (\d+)/m.exec(text)?.[1]) / 1e3;
    });
    return (await Promise.all(each)).reduce((sum, ms) => sum + ms, 0);
  }
}

/** The children of each process. */
async function processTree(): Promise<ReadonlyMap<number, readonly number[]>> {
  const children = new Map<number, number[]>();
  for (const name of await readdir('/proc')) {
    if (!/^\d+$/.test(name)) continue;
    const stat = await readFile(`/proc/${name}/stat`, 'utf8').catch(() => undefined);
    if (stat === undefined) continue;
    const parent = Number(stat.slice(stat.lastIndexOf(')') + 2).split(' ')[1]);
    children.set(parent, [...(children.get(parent) ?? []), Number(name)]);
  }
  return children;
}
