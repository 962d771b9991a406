import type { Suite } from './case.js';
import { injected } from './injected.js';
import { machines, paths } from './machines.js';
import { membership } from './membership.js';
import { networking } from './networking.js';
import { maintenance, operations } from './operations.js';
import { publishing } from './publishing.js';
import { setAside } from './set-aside.js';
import { disks, pressure } from './shortages.js';
import { volumes } from './volumes.js';
import { workloads } from './workloads.js';
import { projects } from './projects.js';

export const SUITES: Readonly<Record<string, Suite>> = {
  workloads,
  networking,
  operations,
  maintenance,
  machines,
  paths,
  membership,
  setAside,
  publishing,
  projects,
  pressure,
  disks,
  volumes,
  injected,
};
