/** What the container runtime's daemons use, for the system container `runtime` of `/stats/summary`. From proc(5). */
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';

export interface RuntimeUse {
  /** The start time, counted from the machine's boot. */
  readonly startedAfterMs: number;
  readonly cpuNanoseconds: number;
  readonly rssBytes: number;
  readonly pageFaults: number;
  readonly majorPageFaults: number;
}

const DAEMONS: Readonly<Record<string, readonly string[]>> = {
  docker: ['dockerd', 'containerd'],
  containerd: ['containerd'],
  cri: ['containerd', 'crio'],
  'cri-o': ['crio'],
};
/** USER_HZ, the same on amd64 and arm64. */
const TICK_MS = 10;

export class RuntimeDaemons {
  /** Looked for again when one of them is gone. */
  private pids: readonly string[] = [];
  private readonly names: readonly string[];

  constructor(
    runtime: string,
    private readonly proc = '/proc',
  ) {
    this.names = DAEMONS[runtime] ?? [];
  }

  /** Undefined when none runs on this machine. */
  async read(): Promise<RuntimeUse | undefined> {
    if (this.names.length === 0) return undefined;
    let found = await this.measure(this.pids);
    if (found.size === 0 || found.size < this.pids.length) {
      found = await this.measure((await readdir(this.proc).catch(() => [])).filter((name) => /^\d+$/.test(name)));
    }
    this.pids = [...found.keys()];
    const uses = [...found.values()];
    const sum = (name: keyof RuntimeUse) => uses.reduce((all, use) => all + use[name], 0);
    if (uses.length === 0) return undefined;
    return {
      startedAfterMs: Math.min(...uses.map(({ startedAfterMs }) => startedAfterMs)),
      cpuNanoseconds: sum('cpuNanoseconds'),
      rssBytes: sum('rssBytes'),
      pageFaults: sum('pageFaults'),
      majorPageFaults: sum('majorPageFaults'),
    };
  }

  private async measure(pids: readonly string[]): Promise<Map<string, RuntimeUse>> {
    const found = new Map<string, RuntimeUse>();
    for (const pid of pids) {
      const read = (file: string) => readFile(join(this.proc, pid, file), 'utf8').catch(() => '');
      const stat = await read('stat');
      if (!this.names.some((name) => stat.startsWith(`${pid} (${name}) `))) continue;
      const status = await read('status');
      // Two ids: it runs in a container, as Docker in Docker does.
      if (/^NSpid:\t\d+\t/m.test(status)) continue;
      const fields = stat.split(' ').map(Number);
      const field = (number: number) => fields[number - 1] ?? 0;
      found.set(pid, {
        startedAfterMs: field(22) * TICK_MS,
        cpuNanoseconds: (field(14) + field(15)) * TICK_MS * 1e6,
        rssBytes: Number(/^VmRSS:\s+(\d+)/m.exec(status)?.[1] ?? 0) * 1024,
        pageFaults: field(10) + field(12),
        majorPageFaults: field(12),
      });
    }
    return found;
  }
}
