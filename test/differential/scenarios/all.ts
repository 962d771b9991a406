import { apply } from './apply.js';
import { bodies } from './bodies.js';
import { cel } from './cel.js';
import { examples } from './examples.js';
import { patches } from './patches.js';
import { pods } from './pods.js';
import { requests } from './requests.js';
import { resize } from './resize.js';
import { resources } from './resources.js';
import { roles } from './roles.js';
import { tables } from './tables.js';
import type { Scenario } from './scenario.js';

export const SCENARIOS: Readonly<Record<string, Scenario>> = {
  apply,
  bodies,
  cel,
  examples,
  patches,
  pods,
  requests,
  resize,
  resources,
  roles,
  tables,
};
