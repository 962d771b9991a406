/** What a deployment changes, and what was there before. Pure. */
import type { KubeObject, Stored } from '../../../api/object.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { identityOf } from '../../translate/translate.js';
import { serviceOf } from './changes.js';
import type { Observed } from '../observation/observe.js';
import { originOf } from './origins.js';
import { operationsOf, type Plan, type Step } from './plan.js';
import { isClaim, isWorkload } from '../project-client.js';
import { restorable } from './restorable.js';
import { type Touched } from './undo-plan.js';

export interface Deployment {
  /** In the order of their first writes. */
  readonly entries: readonly Touched[];
  /** The workloads that it writes. */
  readonly rollouts: readonly Pick<Step, 'name' | 'workload' | 'mustFinish'>[];
  /** The project was unhealthy when the deployment began. */
  readonly wasFailing: boolean;
}

function earlierForm(live: Stored): Stored {
  const object = restorable(live);
  return { ...object, metadata: { ...object.metadata, uid: live.metadata.uid } } as Stored;
}

/** Workloads without an origin are of a release that recorded no versions, so they may well have run. */
function isFailing({ existing, machines }: Observed): boolean {
  const workloads = existing.filter(isWorkload);
  const services = new Set(workloads.map(serviceOf));
  const isUp = ({ status }: Pod) =>
    status?.phase === 'Succeeded' || status?.conditions?.some((one) => one.type === 'Ready' && one.status === 'True');
  return workloads.every(originOf) && machines.pods.some((pod) => services.has(serviceOf(pod)) && !isUp(pod));
}

function entriesOf(plan: Plan, observed: Observed): Touched[] {
  const entries = new Map<string, Touched>();
  const existing = new Map(observed.existing.map((one) => [identityOf(one), one]));
  function note(object: KubeObject, returns: boolean): void {
    const identity = identityOf(object);
    const live = existing.get(identity);
    if (!isClaim(object)) entries.getOrInsert(identity, { identity, was: live && earlierForm(live), returns });
  }
  for (const one of operationsOf(plan)) {
    if (one.type === 'apply') note(one.object, one.live !== undefined);
    if (one.type === 'remove' && !one.isFinal) for (const object of one.objects) note(object, true);
  }
  return [...entries.values()];
}

export function deploymentOf(plan: Plan, observed: Observed): Deployment {
  const entries = entriesOf(plan, observed);
  const identities = new Set(entries.map(({ identity }) => identity));
  const rollouts = plan.steps.filter(({ workload }) => identities.has(identityOf(workload)));
  return { entries, rollouts, wasFailing: isFailing(observed) };
}
