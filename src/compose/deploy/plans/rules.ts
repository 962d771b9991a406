/**
 * The rules that every plan must keep, whichever command made it. Pure.
 *
 * 1. No service is more exposed than its files say, not even between two operations.
 * 2. No data is deleted, and no service starts without its data, where Docker would keep it.
 * 3. No Job that has completed runs again, unless the user has changed or named it.
 * 4. A restored copy starts nothing that shares data, devices or ports with its original.
 */
import { switchOf } from '../../../api/backups/workloads.js';
import type { KubeObject } from '../../../api/object.js';
import type { Project } from '../../read/project.js';
import { objectName } from '../../translate/names.js';
import { kindOf, sharingIn } from '../../translate/restored-copy.js';
import { identityOf, type Translation } from '../../translate/translate.js';
import { hasCompleted, serviceOf, storageOf, templateOf } from './changes.js';
import { lossText, type Loss } from '../observation/container-data.js';
import { reasonToKeep } from './down-plan.js';
import { editsOf } from './edits.js';
import { dataPathsOf, tiedNodesOf } from '../observation/machines.js';
import type { Observed } from '../observation/observe.js';
import { operationsOf, removedBy, type Plan } from './plan.js';
import { isClaim, isWorkload } from '../project-client.js';
import { sharingText } from '../observation/restored-copy.js';
import { predecessorsOf } from './update-plan.js';
import { isSameTemplate } from '../versions/versions.js';

/** What the user has asked for. */
export interface Intent {
  readonly command: string;
  readonly project?: Project | undefined;
  /** All services of the files, also those that the plan leaves alone. */
  readonly whole?: Translation;
  readonly volumes?: boolean | undefined;
  readonly discardContainerData?: boolean | undefined;
  /** The services whose Jobs may run again. */
  readonly rerun?: readonly string[];
}

export interface Facts extends Intent {
  readonly observed: Observed;
  /** What exists only in the containers that the plan ends. */
  readonly losses: readonly Loss[];
}

type Rule = (plan: Plan, facts: Facts) => string[];

/** The deployed workloads whose pods the plan deletes or replaces. */
export function endedBy(plan: Plan): KubeObject[] {
  const ended = operationsOf(plan).flatMap((one) => {
    if (one.type === 'apply') return one.live && !isSameTemplate(one.live, one.object) ? [one.live] : [];
    return one.type === 'patch' && one.endsPods ? [one.object] : [];
  });
  return [...new Set([...ended, ...removedBy(plan)])].filter(isWorkload);
}

const policiesOutlastPods: Rule = (plan, { observed }) => {
  const deployed = new Set(plan.steps.map(({ workload }) => serviceOf(workload)));
  const running = new Set(observed.existing.filter((one) => isWorkload(one) && !deployed.has(serviceOf(one))));
  return operationsOf(plan).flatMap((operation) => {
    if (operation.type !== 'remove') return [];
    const exposed = operation.objects.filter(
      (policy) => policy.kind === 'NetworkPolicy' && [...running].some((one) => serviceOf(one) === serviceOf(policy)),
    );
    for (const one of operation.objects) running.delete(one);
    return exposed.map((policy) => `${serviceOf(policy)} would run without its NetworkPolicy`);
  });
};

const volumesStay: Rule = (plan, { volumes, project }) =>
  removedBy(plan)
    .filter(isClaim)
    .flatMap((claim) => {
      const reason = volumes ? reasonToKeep(claim, project, endedBy(plan)) : '--volumes is not given';
      return reason ? [`the volume ${claim.metadata.name} would be deleted, although ${reason}`] : [];
    });

const containerDataStays: Rule = (_, { losses, command }) => losses.map((loss) => lossText(loss, command));

/** The first `up` of a user who may not list the nodes cannot tie a service to the machine of its host paths. */
const hostPathsStay: Rule = (plan, { observed }) =>
  operationsOf(plan).flatMap((one) => {
    if (one.type !== 'patch' || !one.endsPods || one.object.kind === 'DaemonSet') return [];
    const spec = templateOf(one.object)?.spec;
    if (dataPathsOf(spec).length === 0 || tiedNodesOf(spec).length > 0 || observed.machines.nodes?.length === 1)
      return [];
    const text = 'its new pod could start on another machine, without the files in its host paths; run skein up first';
    return [`${serviceOf(one.object)}: ${text}`];
  });

/** A renamed database must not start beside its former self. */
const noSecondWriter: Rule = (plan, { observed, whole, project, command }) => {
  if (!whole) return [];
  const removed = removedBy(plan);
  const profiles = [...(project?.disabled.keys() ?? [])].map(objectName);
  const others = observed.existing.filter((one) => !removed.includes(one) && !profiles.includes(serviceOf(one)));
  const advice =
    command === 'run'
      ? 'run skein up first, or give --no-deps'
      : 'run skein up --remove-orphans for all services, or choose another project name with -p';
  return plan.steps.flatMap(({ name, workload }) => {
    const own = observed.existing.filter((one) => isWorkload(one) && serviceOf(one) === serviceOf(workload));
    if (own.length > 0 && storageOf(workload).every((one) => own.flatMap(storageOf).includes(one))) return [];
    // Another service keeps sharing a volume, although its workload is of another kind or name in the files.
    const shares = (other: KubeObject) =>
      whole.services.some(
        (one) =>
          serviceOf(one.workload) === serviceOf(other) &&
          storageOf(other).every((used) => storageOf(one.workload).includes(used)),
      );
    const other = predecessorsOf(workload, whole, others).find((one) => !shares(one));
    return other ? [`${name} would take over from ${serviceOf(other)}, which keeps running; ${advice}`] : [];
  });
};

const jobsRunOnce: Rule = (plan, { observed: { existing }, whole, rerun = [] }) =>
  operationsOf(plan).flatMap((operation) => {
    if (operation.type !== 'apply' || operation.object.kind !== 'Job') return [];
    const name = serviceOf(operation.object);
    const service = whole?.services.find(({ workload }) => serviceOf(workload) === name);
    const isSame = (one: KubeObject) =>
      identityOf(one) === identityOf(operation.object) || (service && editsOf(service, one, existing).size === 0);
    const hasRun = existing.some(
      (one) => serviceOf(one) === name && hasCompleted(one) && !one.metadata.deletionTimestamp && isSame(one),
    );
    return hasRun && !rerun.map(objectName).includes(name)
      ? [`${name} has not changed, but would run again; skein up ${name} allows that`]
      : [];
  });

/** A patch can resume a Job that the restore has suspended, but gives no other workload its replicas back. */
const copyStaysApart: Rule = (plan, { observed: { copy, existing } }) => {
  if (!copy) return [];
  const applied = operationsOf(plan).flatMap((one) => (one.type === 'apply' ? [one.object] : []));
  const sharedBy = sharingIn(copy, [...existing, ...applied]);
  return plan.steps.flatMap(({ workload, operations }) => {
    const starts = operations.some((one) =>
      one.type === 'apply'
        ? isWorkload(one.object) && switchOf(kindOf(one.object), one.object) !== undefined
        : one.type === 'patch' && one.object.kind === 'Job',
    );
    const shared = starts ? sharedBy(workload) : [];
    return shared.length > 0 ? [sharingText(workload, shared)] : [];
  });
};

const RULES = [
  policiesOutlastPods,
  volumesStay,
  containerDataStays,
  hostPathsStay,
  noSecondWriter,
  jobsRunOnce,
  copyStaysApart,
];

export const refusalsOf: Rule = (plan, facts) => RULES.flatMap((rule) => rule(plan, facts));
