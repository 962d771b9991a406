/** The first step of every command: all that it needs to know about the cluster. Nothing is written. */
import type { KubeObject } from '../../api/object.js';
import type { PersistentVolumeClaim } from '../../api/types/core-v1.js';
import type { Machines } from '../translate/options.js';
import { readMachines } from './machines.js';
import { isClaim, type ProjectClient } from './project-client.js';

/** The translation gets the fields that `TranslateOptions` has too. */
export interface Observed {
  /** The project's objects, with its claims. */
  readonly existing: readonly KubeObject[];
  readonly claims: readonly PersistentVolumeClaim[];
  readonly machines: Machines;
}

export async function observe(client: ProjectClient): Promise<Observed> {
  const existing = await client.objects();
  const machines = await readMachines(client);
  return { existing, machines, claims: existing.filter(isClaim) };
}
