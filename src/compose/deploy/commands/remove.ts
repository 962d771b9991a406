/** `rm`: deletes services that have stopped. Unlike `down`, it keeps named volumes and the project's history. */
import type { Stored } from '../../../api/object.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { serviceIn } from '../../read/build-order.js';
import { objectName } from '../../translate/names.js';
import { anonymousClaimOf } from '../../translate/unnamed-volumes.js';
import { observe, workloadsNamed } from '../observation/observe.js';
import { check } from '../operation/execute.js';
import { isStopped } from '../operation/progress.js';
import { operate } from '../operation/submit.js';
import { containersOf, hasFinished, serviceOf } from '../plans/changes.js';
import { planDown } from '../plans/down-plan.js';
import { isSuspended } from '../plans/lifecycle-plan.js';
import { finishedOneOffs, foreignWorkloads } from '../plans/orphans.js';
import { EMPTY_PLAN, removal } from '../plans/plan.js';
import { isClaim, isWorkload } from '../project-client.js';
import type { Session } from '../session.js';
import type { LifecycleRequest } from './lifecycle.js';

export interface RemoveRequest extends LifecycleRequest {
  /** Services that run are removed too. */
  readonly stop?: boolean | undefined;
  /** Rejects unless these may be removed. */
  readonly confirm: (names: readonly string[]) => Promise<void>;
}

function hasStopped(workload: Stored, all: readonly Stored<Pod>[]): boolean {
  // A schedule goes on although its last run has ended.
  if (workload.kind === 'CronJob') return isSuspended(workload);
  const pods = all.filter((pod) => serviceOf(pod) === serviceOf(workload));
  const isOff = isSuspended(workload) || (workload.spec as { replicas?: number }).replicas === 0;
  return hasFinished(workload) || isOff || (pods.length > 0 && pods.every(isStopped));
}

export const remove = (session: Session, request: RemoveRequest): Promise<void> =>
  operate(session, 'rm', async () => {
    const observed = await observe(session.client);
    const [{ existing, machines }, { services }] = [observed, request];
    const project = request.isByName ? undefined : request.source?.project;
    const foreign = project && services.length === 0 ? foreignWorkloads(project, existing) : [];
    const isMeant = (name: string) => services.length === 0 || services.some((one) => objectName(one) === name);
    const deployed = existing.filter(isWorkload).flatMap(containersOf);
    const isWritten = (name: string) => project !== undefined && serviceIn(project, name) !== undefined;
    const asked = services.filter((one) => !isWritten(one) || deployed.some(({ name }) => name === objectName(one)));
    if (asked.length > 0) workloadsNamed(session.client, existing, asked);
    const named = existing
      .filter((one) => isWorkload(one) && !foreign.includes(one) && containersOf(one).some(({ name }) => isMeant(name)))
      .filter((one) => request.stop === true || hasStopped(one, machines.pods));
    const oneOffs = finishedOneOffs(machines.pods).filter(({ spec }) => isMeant(spec?.containers[0]?.name ?? ''));
    if (named.length + oneOffs.length === 0) {
      session.report.progress('No stopped containers\n');
      return undefined;
    }
    await request.confirm([...named.map(serviceOf), ...oneOffs.map(({ metadata }) => metadata.name)]);
    const anonymous = named.flatMap(containersOf).map(({ name }) => anonymousClaimOf({ key: name }));
    const own = existing.filter((one) => !isClaim(one) || (request.volumes && anonymous.includes(one.metadata.name)));
    const intent = { ...request, command: 'rm', project };
    const down = named.length > 0 ? planDown({ ...observed, existing: own }, { ...intent, named }) : EMPTY_PLAN;
    const plan = { ...down, before: [...removal(oneOffs), ...down.before] };
    await check(session, plan, observed, intent);
    return { type: 'plans', plans: [plan], observed };
  });
