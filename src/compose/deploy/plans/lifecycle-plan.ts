/** The plans of `stop`, `start` and `restart`, which keep the settings that are deployed. Pure. */
import type { KubeObject, Stored } from '../../../api/object.js';
import { STOPPED } from '../../../api/skein/compose-labels.js';
import type { Pod } from '../../../api/types/core-v1.js';
import type { Project } from '../../read/project.js';
import { child } from '../../read/tree.js';
import type { Dependency } from '../../translate/dependencies.js';
import { objectName } from '../../translate/names.js';
import type { ServicePlan } from '../../translate/translate.js';
import { STEADY_SECONDS } from '../../translate/workload.js';
import { containersOf, hasCompleted, hasFinished, serviceOf } from './changes.js';
import { isWorkload } from '../project-client.js';
import { restorable } from './restorable.js';
import { keysOf, originOf } from './origins.js';
import { EMPTY_PLAN, removal, type Operation, type Plan, type Step } from './plan.js';
import { DeployError } from '../environment.js';
import { isStopped } from '../operation/progress.js';

/** The annotation of `kubectl rollout restart`. */
const RESTARTED_AT = 'kubectl.kubernetes.io/restartedAt';

const replicasOf = ({ spec }: KubeObject) => (spec as { replicas?: number }).replicas;
export const isSuspended = ({ metadata }: KubeObject): boolean => metadata.annotations?.[STOPPED] !== undefined;
/** A Job that `stop` has not suspended. In a copy from a backup, it would repeat the original's work. */
export const isHeld = (one: KubeObject): boolean =>
  (one.spec as { suspend?: boolean }).suspend === true && !isSuspended(one);

/** Where the workload notes none, those in the files count. */
function dependenciesOf(workload: KubeObject, project: Project | undefined): readonly Dependency[] {
  const services = child(project?.model, 'services');
  const key = keysOf(services).find((one) => objectName(one) === serviceOf(workload)) ?? '';
  const written = keysOf(child(child(services, key), 'depends_on')).map(objectName);
  return originOf(workload)?.dependencies ?? written.map((service) => ({ service, condition: 'service_started' }));
}

/** Groups of workloads, each before those that it depends on. Notes of different `up`s may form a cycle. */
export function stopOrder(workloads: readonly Stored[], project?: Project): Stored[][] {
  const left = new Map(workloads.map((one) => [one, dependenciesOf(one, project)]));
  const groups: Stored[][] = [];
  while (left.size > 0) {
    const needed = new Set([...left.values()].flat().map(({ service }) => service));
    const free = [...left.keys()].filter((one) => !needed.has(serviceOf(one)));
    const group = free.length > 0 ? free : [...left.keys()];
    for (const one of group) left.delete(one);
    groups.push(group);
  }
  return groups;
}

export function withDependencies(chosen: readonly Stored[], all: readonly Stored[], project?: Project) {
  const needed = new Set(chosen);
  for (const one of needed) {
    const names = dependenciesOf(one, project).map(({ service }) => service);
    for (const other of all) if (names.includes(serviceOf(other))) needed.add(other);
  }
  return [...needed];
}

function switchOf({ kind }: KubeObject, isOn: boolean, replicas: number | undefined): object {
  if (kind === 'Job' || kind === 'CronJob') return { suspend: !isOn };
  if (kind === 'DaemonSet') return { template: { spec: { nodeSelector: { [STOPPED]: isOn ? null : 'true' } } } };
  return { replicas };
}

export function suspension(object: KubeObject): Operation[] {
  if (hasFinished(object) || replicasOf(object) === 0 || isHeld(object)) return [];
  const metadata = { annotations: { [STOPPED]: String(replicasOf(object) ?? 1) } };
  return [{ type: 'patch', object, patch: { metadata, spec: switchOf(object, false, 0) }, endsPods: true }];
}

/** Without `replicas`, their number stays as it is. */
export function resumption(object: KubeObject, replicas?: number): Operation {
  const patch = { metadata: { annotations: { [STOPPED]: null } }, spec: switchOf(object, true, replicas) };
  return { type: 'patch', object, patch };
}

/** Whether `stop` has stopped it. A merge may have left only the mark. */
export const isOff = (one: KubeObject): boolean => isSuspended(one) && !replicasOf(one);

/** The step without starting its service. */
export function leftStopped(step: Step): Step {
  const operations = step.operations.flatMap((one): Operation[] => {
    if (one.type === 'patch' && isWorkload(one.object)) return [];
    if (one.type !== 'apply' || !isWorkload(one.object) || one.object.kind === 'DaemonSet') return [one];
    const spec = { ...(one.object.spec as object), ...switchOf(one.object, false, 0) };
    return [{ ...one, object: { ...one.object, spec } }];
  });
  return { ...step, operations: [...operations, ...suspension(step.workload)] };
}

/** Pods whose containers have exited for good. Their workload replaces them when they are deleted. */
export const exitedPods = (workload: KubeObject, pods: readonly Stored<Pod>[]): Stored<Pod>[] =>
  pods.filter((pod) => serviceOf(pod) === serviceOf(workload) && isStopped(pod));

function starting(live: Stored, pods: readonly Stored<Pod>[]): Operation[] {
  if (hasFinished(live)) {
    const again: Operation = { type: 'apply', object: restorable(live), live: undefined };
    return [...removal([live]), again, ...(isSuspended(live) ? [resumption(live)] : [])];
  }
  if (!isSuspended(live)) return removal(exitedPods(live, pods));
  return [resumption(live, replicasOf(live) || Number(live.metadata.annotations?.[STOPPED]) || 1)];
}

export function restarting(live: Stored, time: string): Operation[] {
  if (hasFinished(live) || isSuspended(live)) return starting(live, []);
  if (isHeld(live) && live.kind === 'CronJob') return [resumption(live)];
  if (live.kind === 'Job' || live.kind === 'CronJob')
    return [...suspension(live), { type: 'await-stop', workloads: [live] }, resumption(live)];
  const patch = { spec: { template: { metadata: { annotations: { [RESTARTED_AT]: time } } } } };
  return [{ type: 'patch', object: live, patch, endsPods: true }];
}

/** `up --no-recreate` still sets the number of replicas. New ones are of the version that is deployed. */
export function scaling(service: ServicePlan, deployed: readonly Stored[]): Step[] {
  const replicas = replicasOf(service.workload);
  // A service without replicas has been stopped, or has completed.
  const workload = deployed.find((one) => (replicasOf(one) || replicas) !== replicas);
  if (!workload || replicas === undefined) return [];
  const operations: Operation[] = [{ type: 'patch', object: workload, patch: { spec: { replicas } } }];
  return [{ ...service, workload, dependencies: [], start: 'updated', operations }];
}

export interface Selection {
  readonly workloads: readonly Stored[];
  /** Those that the user has named. */
  readonly named: readonly KubeObject[];
  readonly project?: Project | undefined;
}

export function planStop({ workloads, project }: Selection): Plan {
  const before = stopOrder(workloads, project).flatMap((all): Operation[] => {
    const group = all.filter((one) => !hasFinished(one));
    const lines = group.map((one): Operation => ({ type: 'say', text: `${serviceOf(one)}: stopped` }));
    return [...group.flatMap(suspension), { type: 'await-stop', workloads: group }, ...lines];
  });
  return { ...EMPTY_PLAN, before };
}

function planOf(
  { workloads, named, project }: Selection,
  start: Step['start'],
  of: (live: Stored) => Operation[],
): Plan {
  const before: Operation[] = [];
  const steps: Step[] = [];
  for (const workload of stopOrder(workloads, project).flat().toReversed()) {
    const name = serviceOf(workload);
    const isOver = replicasOf(workload) === 0 && !isSuspended(workload);
    const replicas = originOf(workload)?.replicas;
    if (isOver && !(replicas && named.includes(workload))) {
      const why = replicas ? `has completed; skein start ${name} runs it again` : 'has no replicas; see skein up';
      if (named.includes(workload)) throw new DeployError(`${name} ${why}`);
      before.push({ type: 'say', text: `${name}: ${why}` });
      continue;
    }
    if (isHeld(workload) && !named.includes(workload)) {
      before.push({ type: 'say', text: `${name}: stays suspended; skein restart ${name} runs it` });
      continue;
    }
    const dependencies = dependenciesOf(workload, project).filter(({ service }) =>
      steps.some((one) => one.name === service),
    );
    const mustFinish = hasCompleted(workload) || originOf(workload)?.mustFinish === true;
    const expected = {
      mayFinish: true,
      mustFinish,
      unhealthySeconds: originOf(workload)?.unhealthySeconds,
      isTrusted: true,
    };
    const operations = isOver ? [resumption(workload, replicas)] : of(workload);
    steps.push({ name, workload, dependencies, ...expected, start, operations });
  }
  return { ...EMPTY_PLAN, before, steps };
}

/** A Job that has not completed although nothing waits for its end is a server with `restart: "no"`. */
const isServer = (one: KubeObject) => one.kind !== 'CronJob' && !hasCompleted(one) && !originOf(one)?.mustFinish;

/** A Job that has completed runs again only if it is named. */
export function planStart(selection: Selection, pods: readonly Stored<Pod>[]): Plan {
  const workloads = selection.workloads.filter((one) => !hasCompleted(one) || selection.named.includes(one));
  return planOf({ ...selection, workloads }, 'updated', (live) => starting(live, pods));
}

export function planRestart(selection: Selection, time: string): Plan {
  const workloads = selection.workloads.filter((one) => isServer(one) || selection.named.includes(one));
  const plan = planOf({ ...selection, workloads }, 'restarted', (live) => {
    const names = containersOf(live).map(({ name }) => name);
    return [{ type: 'say', text: `${names.join(', ')}: restarting` }, ...restarting(live, time)];
  });
  // An old pod would serve on while its successor proves itself, which only a new version has to.
  const settling = (minReadySeconds: number) =>
    plan.steps
      .filter(({ workload }) => (workload.spec as { minReadySeconds?: number }).minReadySeconds === STEADY_SECONDS)
      .map(({ workload }): Operation => ({ type: 'patch', object: workload, patch: { spec: { minReadySeconds } } }));
  return { ...plan, before: [...plan.before, ...settling(0)], lastly: settling(STEADY_SECONDS) };
}
