/** Real hosts with a skein cluster on them that can be hurt: the executors of the plan's faults. */
import { existsSync } from 'node:fs';
import { open, rm, mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { Cluster } from '../e2e/harness/cluster.js';
import type { Agent } from '../e2e/harness/agent.js';
import { must, run } from '../e2e/harness/command.js';
import type { Fault, FaultKind } from './plan.js';

/** The file system of an agent's data, in MiB: small, so that it can be filled; large enough for the store and its log. */
const DISK_MIB = 256;
/** How soon an agent that ended is started again, in milliseconds. */
const RESTART_MS = 1_000;
/** How long all agents may take to become ready, in milliseconds. */
const START_MS = 120_000;
const BUSY_LOOPS = 20;
/** Should nobody end them. */
const BUSY_AT_MOST_S = 900;
const FILLER = 'filler';
const CLOCK_SHIFT = fileURLToPath(new URL('clock-shift.mjs', import.meta.url));

export class Stage {
  /** Ends of agents that nobody asked for. */
  readonly crashes: string[] = [];
  private readonly held = new Set<Agent>();
  private readonly mounts: string[] = [];
  /** Process ids of busy loops. */
  private loops: number[] = [];
  /** Resolves when the cable is in for good. */
  endFlapping = (): Promise<void> => Promise.resolve();
  /** Agents whose end, should it come, is the doing of the last fault. */
  readonly excused = new Set<Agent>();

  /** `sites`: as for `scripts/lab up --sites`. */
  constructor(
    readonly hosts: number,
    private readonly sites?: string,
    readonly cluster = new Cluster(),
  ) {}

  async open(): Promise<void> {
    await this.cluster.openHosts(this.hosts, this.sites);
    for (const agent of this.cluster.agents) {
      await mkdir(agent.dataDir, { recursive: true });
      await must('mount', ['-t', 'tmpfs', '-o', `size=${DISK_MIB}m,mode=0700`, 'skein-chaos', agent.dataDir]);
      this.mounts.push(agent.dataDir);
      // Volumes have a place of their own: a full store is to be no full database.
      const volumes = `${agent.dataDir}-volumes`;
      for (const path of [volumes, join(agent.dataDir, 'volumes')]) await mkdir(path, { recursive: true });
      await must('mount', ['--bind', volumes, join(agent.dataDir, 'volumes')]);
      agent.env['SKEIN_VOLUME_GIGABYTES'] = '1';
      // Nor a reason to evict pods, as a node rightly does whenever its look at the disk falls into the fault.
      agent.env['SKEIN_EVICTION_HARD'] = 'memory.available<100Mi';
      agent.env['NODE_OPTIONS'] = `--import=${CLOCK_SHIFT}`;
      agent.env['SKEIN_CHAOS_CLOCK'] = this.clockFile(agent);
      // For `skein chaos`, the user's form.
      agent.env['SKEIN_CHAOS'] = 'true';
    }
    await this.cluster.startAgents(START_MS);
  }

  async close(): Promise<void> {
    this.endLoops();
    await this.endFlapping().catch(() => undefined);
    // A stopped process must not outlive the lab: kill -9 ends it all the same.
    await this.cluster.close();
    for (const mount of this.mounts) if (existsSync(mount)) await run('umount', ['--lazy', '--recursive', mount]);
  }

  private clockFile(agent: Agent): string {
    return join(this.cluster.logDir, `${agent.name}.clock`);
  }

  agents(hosts: readonly number[]): Agent[] {
    return hosts.map((host) => this.cluster.agent(host));
  }

  async begin(fault: Fault): Promise<void> {
    this.excused.clear();
    await FAULTS[fault.kind].begin(this, fault);
  }

  async end(fault: Fault): Promise<void> {
    await FAULTS[fault.kind].end(this, fault);
  }

  async kill(agent: Agent): Promise<void> {
    this.excused.add(agent);
    this.held.add(agent);
    await agent.kill();
  }

  release(agent: Agent): void {
    this.held.delete(agent);
  }

  async setClock(agent: Agent, offsetMs: number): Promise<void> {
    await writeFile(this.clockFile(agent), String(offsetMs));
  }

  /** Each loop is a session of its own, as containers and users are: the kernel gives each as much as the agent, but for its priority. */
  async makeBusy({ host }: Agent): Promise<void> {
    const loop = `setsid timeout ${BUSY_AT_MOST_S} sh -c 'while :; do :; done' </dev/null >/dev/null 2>&1 & echo $!`;
    const script = `for i in $(seq ${BUSY_LOOPS}); do ${loop}; done`;
    const { stdout } = await this.cluster.lab.exec(host, ['sh', '-c', script]);
    this.loops.push(...stdout.trim().split('\n').map(Number));
  }

  endLoops(): void {
    for (const pid of this.loops.splice(0)) {
      try {
        process.kill(pid);
      } catch {
        // Its time was over.
      }
    }
  }

  flap({ host }: Agent, everyMs: number): void {
    const { lab } = this.cluster;
    const ending = new AbortController();
    const pause = () => sleep(everyMs, undefined, { signal: ending.signal }).catch(() => undefined);
    const flapping = (async () => {
      while (!ending.signal.aborted) {
        await lab.cut(host).then(pause);
        await lab.heal(host).then(pause);
      }
    })();
    // A failure is reported at the end of the fault.
    flapping.catch(() => undefined);
    this.endFlapping = () => {
      ending.abort();
      return flapping;
    };
  }

  /** The clients on the machine itself are still heard. */
  async setDeaf({ host }: Agent, isDeaf: boolean): Promise<void> {
    const { lab } = this.cluster;
    const rules = `ip saddr ${lab.address(host).replace(/\d{1,3}$/, '254')} accept; iifname eth0 drop;`;
    const chain = `chain deaf { type filter hook prerouting priority raw; ${rules} }`;
    await lab.run('exec', host, 'nft', isDeaf ? `table inet chaos { ${chain}; }` : 'delete table inet chaos');
  }

  async fillDisk(agent: Agent): Promise<void> {
    const file = await open(join(agent.dataDir, FILLER), 'w');
    try {
      // The last one is written in part.
      const chunk = Buffer.alloc(2 ** 20);
      while (await fits(() => file.write(chunk)));
    } finally {
      await file.close();
    }
  }

  async freeDisk(agent: Agent): Promise<void> {
    await rm(join(agent.dataDir, FILLER), { force: true });
  }

  /** Starts what is down and not held down, as a service manager does, until the signal aborts. */
  async keepUp(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      for (const agent of this.cluster.agents) {
        if (agent.running || this.held.has(agent)) continue;
        if (!this.excused.has(agent)) this.crashes.push(`${agent.name} ended by itself:\n${await agent.logTail(5)}`);
        await agent.start();
      }
      await sleep(RESTART_MS, undefined, { signal }).catch(() => undefined);
    }
  }
}

/** False when the file system is full. */
async function fits(write: () => Promise<{ bytesWritten: number }>): Promise<boolean> {
  try {
    return (await write()).bytesWritten > 0;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOSPC') return false;
    throw error;
  }
}

interface Executor {
  begin(stage: Stage, fault: Fault): Promise<unknown>;
  end(stage: Stage, fault: Fault): Promise<unknown>;
}

const each = (act: (stage: Stage, agent: Agent, fault: Fault) => unknown) => (stage: Stage, fault: Fault) =>
  Promise.all(stage.agents(fault.hosts).map((agent) => act(stage, agent, fault)));

const FAULTS: Readonly<Record<FaultKind, Executor>> = {
  kill: {
    begin: each((stage, agent) => stage.kill(agent)),
    end: each((stage, agent) => stage.release(agent)),
  },
  cut: {
    begin: each(({ cluster }, { host }) => cluster.lab.cut(host)),
    end: each(({ cluster }, { host }) => cluster.lab.heal(host)),
  },
  split: {
    begin: ({ cluster }, { groups }) => cluster.lab.split(...groups.map((group) => group.join(' '))),
    end: ({ cluster }) => cluster.lab.join(),
  },
  flap: {
    begin: each((stage, agent, { flapMs }) => stage.flap(agent, flapMs)),
    end: (stage) => stage.endFlapping(),
  },
  oneway: {
    begin: each((stage, agent) => stage.setDeaf(agent, true)),
    end: each((stage, agent) => stage.setDeaf(agent, false)),
  },
  freeze: {
    begin: each((_stage, { pid }) => process.kill(pid, 'SIGSTOP')),
    end: each((_stage, { pid }) => process.kill(pid, 'SIGCONT')),
  },
  disk: {
    begin: each((stage, agent) => {
      stage.excused.add(agent);
      return stage.fillDisk(agent);
    }),
    end: each((stage, agent) => stage.freeDisk(agent)),
  },
  clock: {
    begin: each((stage, agent, { clockOffsetMs }) => stage.setClock(agent, clockOffsetMs)),
    end: each((stage, agent) => stage.setClock(agent, 0)),
  },
  busy: {
    begin: each((stage, agent) => stage.makeBusy(agent)),
    end: (stage) => Promise.resolve(stage.endLoops()),
  },
  engine: {
    begin: each(({ cluster }, { host }) => cluster.lab.restartEngine(host)),
    end: () => Promise.resolve(),
  },
};
