import type { Suite } from './case.js';
import { machines, paths } from './machines.js';
import { networking } from './networking.js';
import { maintenance, operations } from './operations.js';
import { workloads } from './workloads.js';

export const SUITES: Readonly<Record<string, Suite>> = {
  workloads,
  networking,
  operations,
  maintenance,
  machines,
  paths,
};
