/** Limits an agent of the lab to a part of a core, by a cgroup that the lab removes with its own. */
import { existsSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Agent } from '../e2e/harness/agent.js';
import type { Lab } from '../e2e/harness/lab.js';

const ROOT = '/sys/fs/cgroup';
/** The kernel's default, and so that of Docker and systemd. */
const PERIOD_US = 100_000;

export async function limitCpu({ name }: Lab, { host, pid }: Agent, cores: number): Promise<void> {
  const isUnified = existsSync(join(ROOT, 'cgroup.controllers'));
  const parent = join(ROOT, isUnified ? '' : 'cpu', `skein-lab-${name}`);
  const group = join(parent, `h${host}-quota`);
  const quotaUs = Math.round(cores * PERIOD_US);
  await mkdir(group, { recursive: true });
  if (isUnified) {
    await writeFile(join(parent, 'cgroup.subtree_control'), '+cpu');
    await writeFile(join(group, 'cpu.max'), `${quotaUs} ${PERIOD_US}`);
  } else await writeFile(join(group, 'cpu.cfs_quota_us'), String(quotaUs));
  await writeFile(join(group, 'cgroup.procs'), String(pid));
}
