/** Stops and starts the users of a rewind's volumes: the project's services in order, and any other workload. */
import { EAGERLY, poll } from '../../../base/poll.js';
import { hasJobEnded, podOf, switchOf } from '../../../api/backups/workloads.js';
import { controllerOf, type Stored } from '../../../api/object.js';
import * as resources from '../../../api/resource.js';
import { claimNamesOf } from '../../../api/storage/claims.js';
import type { StatefulSet } from '../../../api/types/apps-v1.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { claimsOf } from '../plans/changes.js';
import { DeployError } from '../environment.js';
import { execute } from './execute.js';
import { isSuspended, planStart, planStop, suspension } from '../plans/lifecycle-plan.js';
import { observe, type Observed } from '../observation/observe.js';
import { isWorkload, type ProjectClient } from '../project-client.js';
import type { RewindWork } from './order.js';
import type { Session } from '../session.js';

const KINDS: readonly resources.ResourceRef[] = [
  resources.CRONJOBS,
  resources.JOBS,
  resources.DEPLOYMENTS,
  resources.REPLICASETS,
  resources.REPLICATION_CONTROLLERS,
  resources.STATEFULSETS,
  resources.DAEMONSETS,
];

const keyOf = ({ group, resource }: resources.ResourceRef) => `${group}/${resource}`;

function usesAny(kind: resources.ResourceRef, object: Stored, claims: readonly string[]): boolean {
  const mounted = claimNamesOf({ ...podOf(keyOf(kind), object), metadata: {} });
  const templates = kind === resources.STATEFULSETS ? ((object as StatefulSet).spec?.volumeClaimTemplates ?? []) : [];
  const prefixes = templates.map(({ metadata }) => `${metadata?.name}-${object.metadata.name}`);
  return claims.some((claim) => mounted.includes(claim) || prefixes.includes(claim.slice(0, claim.lastIndexOf('-'))));
}

async function podsUsing(client: ProjectClient, claims: readonly string[]): Promise<Stored<Pod>[]> {
  const hasEnded = ({ status }: Pod) => ['Succeeded', 'Failed'].includes(status?.phase ?? '');
  const pods = await client.everyOf(resources.PODS);
  return pods.filter((pod) => !hasEnded(pod) && claimNamesOf(pod).some((name) => claims.includes(name)));
}

/**
 * What runs now and must stop. With `isWhole` that is all of the project, because a service without a volume may
 * remember what a database no longer has.
 */
export async function findUsers(
  client: ProjectClient,
  { existing }: Observed,
  claims: readonly string[],
  isWhole: boolean,
) {
  const own = existing.filter(isWorkload);
  const services = own.filter(
    (one) =>
      suspension(one).length > 0 &&
      !isSuspended(one) &&
      (isWhole || claimsOf(one).some((name) => claims.includes(name))),
  );
  const others: RewindWork['others'][number][] = [];
  for (const kind of KINDS) {
    for (const object of await client.everyOf(kind)) {
      const { name, uid } = object.metadata;
      const isSkipped =
        own.some(({ metadata }) => metadata.uid === uid) ||
        hasJobEnded(keyOf(kind), object) ||
        controllerOf(object)?.kind === resources.DEPLOYMENTS.kind;
      const by = !isSkipped && usesAny(kind, object, claims) ? switchOf(keyOf(kind), object) : undefined;
      if (by) others.push({ resource: kind.resource, name, uid, start: { ...by.start } });
    }
  }
  const bare = (await podsUsing(client, claims)).filter(
    (pod) => !pod.metadata.deletionTimestamp && !KINDS.some(({ kind }) => kind === controllerOf(pod)?.kind),
  );
  const refusals = bare.map(
    ({ metadata }) => `the pod ${metadata.name} uses the data, and cannot be started again; delete it first`,
  );
  return { services, others, refusals };
}

async function eachOther(client: ProjectClient, { others }: RewindWork, isStart: boolean): Promise<void> {
  for (const kind of KINDS.filter((one) => others.some(({ resource }) => resource === one.resource))) {
    for (const object of await client.everyOf(kind)) {
      const noted = others.find(({ uid }) => uid === object.metadata.uid);
      const patch = isStart ? noted?.start : noted && switchOf(keyOf(kind), object)?.stop;
      if (patch) await client.patch(object, patch, kind);
    }
  }
}

const servicesIn = ({ existing }: Observed, { services }: RewindWork) =>
  existing.filter(({ metadata }) => services.includes(metadata.uid));

/** Resolves when no pod has the volumes. */
export async function stopUsers(session: Session, record: RewindWork): Promise<void> {
  const { client, clock, timeoutMs } = session;
  const observed = await observe(client);
  await eachOther(client, record, false);
  await execute(session, planStop({ workloads: servicesIn(observed, record), named: [] }), observed);
  const claims = record.targets.map(({ claim }) => claim);
  await poll(clock, EAGERLY, timeoutMs, async (isLate) => {
    const [pod] = await podsUsing(client, claims);
    if (pod && isLate()) throw new DeployError(`timed out while the pod ${pod.metadata.name} is stopping`);
    return !pod || undefined;
  });
}

/** Starts what is still stopped, and waits for the project's services. */
export async function startUsers(session: Session, record: RewindWork): Promise<void> {
  await eachOther(session.client, record, true);
  const observed = await observe(session.client);
  const workloads = servicesIn(observed, record).filter(isSuspended);
  await execute(session, planStart({ workloads, named: [] }, observed.machines.pods), observed);
}
