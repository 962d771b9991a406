/**
 * Hosts whose power can be cut. Each agent keeps its store and its volumes on a loop-mounted ext4 disk, which is shut down without
 * a flush. This drops what the kernel had cached; it does not model a drive that loses or reorders writes in its own cache.
 */
import { existsSync } from 'node:fs';
import { mkdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Agent } from '../../e2e/harness/agent.js';
import { slowDisk } from '../../e2e/harness/cheap.js';
import { Cluster } from '../../e2e/harness/cluster.js';
import { must, run } from '../../e2e/harness/command.js';
import { ROOT } from '../../e2e/harness/lab.js';
import { eventually } from '../../support/eventually.js';

const POWER_CUT = join(ROOT, 'scripts/lab.d/power-cut.py');
/** The disk is a sparse file. */
const DISK_SIZE = '8G';
const POOL_GIGABYTES = '4';
const COMMAND_MS = 120_000;

const imageOf = ({ dataDir }: Agent) => `${dataDir}.img`;
/** One beside the store, and one in the volume pool if there is one: a btrfs in a file on the disk. */
const canariesOf = ({ dataDir }: Agent) =>
  [dataDir, join(dataDir, 'volumes/btrfs')].filter((place) => existsSync(place)).map((place) => join(place, 'canary'));

export class Machines {
  readonly cluster = new Cluster();
  /** Files that were written without fsync just before a power cut, and those of them that did not survive it. */
  readonly canaries = { written: 0, dropped: 0 };

  async open(hosts: number, limitMs: number): Promise<void> {
    await this.cluster.openHosts(hosts);
    // A cheap machine has a disk of its own already.
    for (const agent of this.cluster.isCheap ? [] : this.cluster.agents) {
      await mkdir(agent.dataDir, { recursive: true });
      await must('mkfs.ext4', ['-q', '-F', imageOf(agent), DISK_SIZE], { timeoutMs: COMMAND_MS });
      await mount(agent);
      await must('chmod', ['700', agent.dataDir]);
      await rm(join(agent.dataDir, 'lost+found'), { recursive: true });
      agent.env['SKEIN_VOLUME_GIGABYTES'] = POOL_GIGABYTES;
    }
    await this.cluster.startAgents(limitMs);
  }

  /** The cables go first, so that nobody hears how the programs react to the failing disk. */
  async powerOff(hosts: readonly number[]): Promise<void> {
    const { cluster } = this;
    const agents = hosts.map((host) => cluster.agent(host));
    await Promise.all(hosts.map((host) => cluster.lab.cut(host)));
    if (cluster.isCheap) {
      await Promise.all(hosts.map((host) => cluster.lab.run('power-cut', host)));
      await Promise.all(agents.map((agent) => agent.kill()));
      return;
    }
    await Promise.all(
      agents.map((agent) =>
        must('python3', [POWER_CUT, agent.dataDir, ...canariesOf(agent)], { timeoutMs: COMMAND_MS }),
      ),
    );
    await Promise.all(agents.map((agent) => agent.kill()));
    await Promise.all(hosts.map((host) => cluster.lab.run('kill', host)));
    await Promise.all(agents.map(unmount));
  }

  async powerOn(hosts: readonly number[]): Promise<void> {
    await Promise.all(
      hosts.map(async (host) => {
        const agent = this.cluster.agent(host);
        const { isCheap, lab } = this.cluster;
        if (!isCheap) await mount(agent);
        await lab.run('start', host);
        if (isCheap) await slowDisk(lab, host);
        await agent.start();
      }),
    );
  }

  /** Call it once the hosts run their pods again, because the agent mounts the pool. */
  async countCanaries(hosts: readonly number[]): Promise<void> {
    for (const path of hosts.flatMap((host) => canariesOf(this.cluster.agent(host)))) {
      this.canaries.written += 1;
      if (!existsSync(path) || (await readFile(path, 'utf8')) !== 'unsynced') this.canaries.dropped += 1;
      await rm(path, { force: true });
    }
  }
}

const mount = (agent: Agent) => must('mount', ['-o', 'loop', imageOf(agent), agent.dataDir], { timeoutMs: COMMAND_MS });

/** Until the loop device is gone the kernel still has the old file system, with its cache. */
async function unmount(agent: Agent): Promise<void> {
  await eventually(`the disk of ${agent.name} is released`, COMMAND_MS, async () => {
    // The pool's loop device holds the disk for a moment after the pool is unmounted, so this may take several attempts.
    const { stderr } = await run('umount', ['--recursive', agent.dataDir], { timeoutMs: COMMAND_MS });
    const devices = await must('losetup', ['--associated', imageOf(agent)]);
    if (devices.trim() !== '') throw new Error(`${devices.trim()}: ${stderr}${await holdersOf(agent)}`);
    return true;
  });
}

/** Processes that have a file on the disk open, or that keep it mounted in another mount namespace. */
async function holdersOf({ dataDir }: Agent): Promise<string> {
  const script = `{ grep -lF " $0" /proc/[0-9]*/mountinfo; find /proc/[0-9]*/fd /proc/[0-9]*/cwd -lname "$0/*"; } |
    cut -d/ -f3 | sort -u | xargs -r ps -o pid=,mntns=,args= -p`;
  return (await run('sh', ['-c', script, dataDir])).stdout;
}
