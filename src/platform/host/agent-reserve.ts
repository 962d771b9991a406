/**
 * Protects the agent's memory and its share of the disk from the pods beside it. Under systemd, the unit does this
 * (`installation/unit.ts`). Whatever the kernel refuses is left out, because the agent works without it.
 */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { usableMemoryBytes } from './machine-facts.js';

export const OOM_SCORE = -900;
/** Ten times the default of cgroup v2. */
export const IO_WEIGHT = 1_000;

/**
 * The memory that is never reclaimed from the agent, which would otherwise wait for the disk to read its code. What the
 * agent and the runtime do not need of it is lost to pods.
 */
export const protectedMebibytes = (): number => Math.min(320, Math.floor(usableMemoryBytes() / 4 / 2 ** 20));

/** The cgroup that an agent moves to if it was started in the root cgroup, which can have no settings. */
const OWN_CGROUP = 'skein-agent';

function read(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}

function attempt(work: () => void): void {
  try {
    work();
  } catch {
    // The agent is not root, or runs in a container that may not change this.
  }
}

const write = (path: string, value: number) => writeFileSync(path, String(value));

/** Leaves a higher value, and a file that does not exist. The weights of cgroup v2 are shown as `default 100`. */
function raise(path: string, value: number): void {
  if (Number.parseInt(read(path).replace('default ', ''), 10) < value) attempt(() => write(path, value));
}

/** `root` is the root of the file system. */
export function reserveForAgent(root = '/'): void {
  const score = join(root, 'proc/self/oom_score_adj');
  // Another score than 0 was chosen by whoever started the agent.
  if (read(score).trim() === '0') attempt(() => write(score, OOM_SCORE));
  if (existsSync(join(root, 'run/systemd/system'))) return;

  const cgroups = join(root, 'sys/fs/cgroup');
  const lines = read(join(root, 'proc/self/cgroup')).split('\n');
  const pathOf = (controllers: string) =>
    lines.map((line) => line.split(':')).find(([, one]) => one === controllers)?.[2];
  const v1 = pathOf('blkio');
  if (v1 !== undefined && v1 !== '/') raise(join(cgroups, 'blkio', v1, 'blkio.bfq.weight'), IO_WEIGHT);
  const v2 = pathOf('');
  // A deeper cgroup would get nothing unless its parents did, and those are not the agent's.
  if (v2?.lastIndexOf('/') !== 0 || !/\b(?:memory|io)\b/.test(read(join(cgroups, 'cgroup.subtree_control')))) return;
  const own = join(cgroups, v2 === '/' ? OWN_CGROUP : v2);
  if (v2 === '/') {
    attempt(() => {
      mkdirSync(own, { recursive: true });
      write(join(own, 'cgroup.procs'), process.pid);
    });
  }
  raise(join(own, 'memory.min'), protectedMebibytes() * 2 ** 20);
  for (const file of ['io.weight', 'io.bfq.weight']) raise(join(own, file), IO_WEIGHT);
  // The root cgroup weighs each of its processes, so the agent would have less CPU in its own than it had there.
  raise(join(own, 'cpu.weight'), 1_000);
}
