/** The first step of every command: all that it needs to know about the cluster. Nothing is written. */
import type { Stored } from '../../api/object.js';
import type { PersistentVolumeClaim } from '../../api/types/core-v1.js';
import { printable } from '../../base/printable.js';
import { objectName } from '../translate/names.js';
import type { Exposure } from '../translate/exposure.js';
import type { Machines } from '../translate/options.js';
import type { Translation } from '../translate/translate.js';
import { claimsOf, containersOf } from './changes.js';
import { DeployError } from './environment.js';
import { readExposure } from './exposure.js';
import { readMachines } from './machines.js';
import { isClaim, isWorkload, type ProjectClient } from './project-client.js';
import type { Session } from './session.js';

/** The translation gets the fields that `TranslateOptions` has too. */
export interface Observed {
  /** The project's objects, with its claims. */
  readonly existing: readonly Stored[];
  /** Its claims, and restored ones that it may take over. */
  readonly claims: readonly PersistentVolumeClaim[];
  readonly foreignClaims?: readonly PersistentVolumeClaim[] | undefined;
  readonly machines: Machines;
  readonly exposure?: Exposure;
  /** The nodes that put the data of removed containers into their trash. Absent until they are asked. */
  readonly trashNodes?: ReadonlySet<string>;
}

export async function observe(client: ProjectClient): Promise<Observed> {
  const existing = await client.objects();
  const [machines, exposure] = await Promise.all([readMachines(client), readExposure(client, existing)]);
  const claims = [...existing.filter(isClaim), ...(await client.restoredClaims())];
  return { existing, machines, exposure, claims, foreignClaims: await client.foreignClaims() };
}

/** Waits for the workloads that an interrupted command has begun to delete. */
export async function observeSettled({ client, clock, timeoutMs }: Session): Promise<Observed> {
  for (const deadlineMs = clock.monotonicMs() + timeoutMs; ; await clock.sleep(1_000)) {
    const observed = await observe(client);
    const isSettled = !observed.existing.some((one) => isWorkload(one) && one.metadata.deletionTimestamp);
    if (isSettled || clock.monotonicMs() > deadlineMs) return observed;
  }
}

/** The claims that the services mount, and that neither exist nor will be created. */
export async function missingClaims(client: ProjectClient, { services, claims }: Translation): Promise<string[]> {
  const missing: string[] = [];
  for (const name of new Set(services.flatMap(({ workload }) => claimsOf(workload)))) {
    if (claims.some(({ object }) => object.metadata.name === name)) continue;
    const claim = await client.find({ kind: 'PersistentVolumeClaim', metadata: { name } });
    if (!claim || claim.metadata.deletionTimestamp) missing.push(name);
  }
  return missing;
}

/** The workloads of these services, or of all. Throws if one is not deployed. */
export function workloadsNamed(
  { project, namespace }: ProjectClient,
  objects: readonly Stored[],
  services: readonly string[],
): Stored[] {
  const all = objects.filter(isWorkload);
  if (all.length === 0)
    throw new DeployError(`the project ${printable(project)} is not up in the namespace ${namespace}`);
  const [known, names] = [[...new Set(all.flatMap(containersOf).map(({ name }) => name))], services.map(objectName)];
  const unknown = services.find((one) => !known.includes(objectName(one)));
  if (unknown !== undefined)
    throw new DeployError(printable(`the service ${unknown} is not deployed; these are: ${known.sort().join(', ')}`));
  return all.filter((one) => names.length === 0 || containersOf(one).some(({ name }) => names.includes(name)));
}
