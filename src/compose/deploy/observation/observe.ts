/** The first step of every command: all that it needs to know about the cluster. Nothing is written. */
import { poll } from '../../../base/poll.js';
import type { CopyRecord } from '../../../api/backups/copy-record.js';
import type { Stored } from '../../../api/object.js';
import type { PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import { printable } from '../../../base/printable.js';
import { objectName } from '../../translate/names.js';
import type { Exposure } from '../../translate/exposure.js';
import type { Machines } from '../../translate/options.js';
import type { Translation } from '../../translate/translate.js';
import { claimsOf, containersOf } from '../plans/changes.js';
import { DeployError } from '../environment.js';
import { readExposure } from './exposure.js';
import { readMachines } from './machines.js';
import { isClaim, isWorkload, type ProjectClient } from '../project-client.js';
import { readCopy } from './restored-copy.js';
import type { Session } from '../session.js';

/** The translation gets the fields that `TranslateOptions` has too. */
export interface Observed {
  /** The project's objects, with its claims. */
  readonly existing: readonly Stored[];
  /** Its claims, and restored ones that it may take over. */
  readonly claims: readonly PersistentVolumeClaim[];
  readonly foreignClaims?: readonly PersistentVolumeClaim[] | undefined;
  readonly machines: Machines;
  readonly exposure?: Exposure;
  readonly copy?: CopyRecord | undefined;
}

export async function observe(client: ProjectClient): Promise<Observed> {
  const objects = client.objects();
  const [existing, machines, found, copy, restored, foreign] = await Promise.all([
    objects,
    readMachines(client),
    readExposure(client, objects),
    readCopy(client),
    client.restoredClaims(),
    client.foreignClaims(),
  ]);
  // On the original's shared networks, a copy would get a part of its requests and write to its database.
  const exposure = copy?.originals.length ? { ...found, mayJoin: false } : found;
  const claims = [...existing.filter(isClaim), ...restored];
  // Nobody expects a copy to share its volumes, so it needs no warning that it does not.
  const foreignClaims = copy ? undefined : foreign;
  return { existing, machines, exposure, copy, claims, foreignClaims };
}

/** Waits for the workloads that an interrupted command has begun to delete. */
export async function observeSettled({ client, clock, timeoutMs }: Session): Promise<Observed> {
  return poll(clock, 1_000, timeoutMs, async (isLate) => {
    const observed = await observe(client);
    const isSettled = !observed.existing.some((one) => isWorkload(one) && one.metadata.deletionTimestamp);
    return isSettled || isLate() ? observed : undefined;
  });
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
