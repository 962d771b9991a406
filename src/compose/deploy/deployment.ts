/**
 * A deployment that has begun: what it changes, and what was there before (ADR 85). It is stored before its first
 * change, so a command that follows an interrupted one finishes both or takes both back. Pure.
 */
import type { KubeObject, Stored } from '../../api/object.js';
import type { Pod } from '../../api/types/core-v1.js';
import { VERSION_ANNOTATION } from '../translate/names.js';
import type { Home } from '../translate/options.js';
import { identityOf } from '../translate/translate.js';
import { serviceOf, templateOf } from './changes.js';
import { hasData, newCodeIn } from './new-code.js';
import type { Observed } from './observe.js';
import { originOf } from './origins.js';
import { operationsOf, type Plan, type Step } from './plan.js';
import { ProgressJudge } from './progress.js';
import { isClaim, isWorkload } from './project-client.js';
import { restorable } from './restorable.js';
import { isChanged, type Touched } from './undo-plan.js';
import { isSameTemplate } from './versions.js';

export interface Entry extends Touched {
  /** The versions of the pod template that the object may have until the deployment ends. */
  readonly versions: readonly string[];
}

export type Rollouts = readonly Pick<Step, 'name' | 'workload' | 'mustFinish'>[];

/** The recorded version that `rollback` returns to, and the Jobs that it has chosen to run. */
export interface Target {
  /** It is the newest of the two. */
  readonly isLast: boolean;
  readonly jobs: readonly string[];
}

export interface Deployment {
  /** In the order of their first writes. */
  readonly entries: readonly Entry[];
  /** The workloads that it writes. */
  readonly rollouts: Rollouts;
  /** The uids of the other objects that the earlier workloads rely on, such as their variables and policies. */
  readonly needs: readonly string[];
  /** The machines that had the services' paths. */
  readonly homes: readonly Home[];
  /** The project was unhealthy when the deployment began. */
  readonly wasFailing: boolean;
  /** Present for a `rollback`. */
  readonly target?: Target | undefined;
  /** The digest of the commit's files and variables, for the Git runner. */
  readonly inputs?: string | undefined;
}

const versionOf = (object: KubeObject) => templateOf(object)?.metadata?.annotations?.[VERSION_ANNOTATION] ?? '';

const liveOf = (identity: string, { existing }: Observed) => existing.find((one) => identityOf(one) === identity);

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

function entriesOf(plan: Plan, observed: Observed, earlier: readonly Entry[]): Entry[] {
  const entries = new Map(earlier.map((one) => [one.identity, one]));
  const existing = new Map(observed.existing.map((one) => [identityOf(one), one]));
  function note(object: KubeObject, returns: boolean): void {
    if (isClaim(object)) return;
    const identity = identityOf(object);
    const live = existing.get(identity);
    const first = { identity, was: live && earlierForm(live), returns, versions: live ? [versionOf(live)] : [] };
    const entry = entries.get(identity) ?? first;
    entries.set(identity, { ...entry, versions: [...new Set([...entry.versions, versionOf(object)])] });
  }
  for (const one of operationsOf(plan)) {
    if (one.type === 'apply') note(one.object, one.live !== undefined);
    if (one.type === 'remove' && !one.isFinal) for (const object of one.objects) note(object, true);
  }
  return [...entries.values()];
}

const isReplacedIn = ({ steps }: Plan, workload: KubeObject) =>
  steps.some((one) => serviceOf(one.workload) === serviceOf(workload));

/** The deployment that carries out `plan`, and includes the interrupted one that it continues. */
export function deploymentOf(plan: Plan, observed: Observed, begun?: Deployment): Deployment {
  const entries = entriesOf(plan, observed, begun?.entries ?? []);
  const identities = new Set(entries.map(({ identity }) => identity));
  const own = plan.steps.filter(({ workload }) => identities.has(identityOf(workload)));
  const inherited = (begun?.rollouts ?? []).filter(({ workload }) => !isReplacedIn(plan, workload));
  const needed = observed.existing.filter(
    (one) => !isWorkload(one) && !isClaim(one) && !identities.has(identityOf(one)),
  );
  return {
    entries,
    rollouts: [...inherited, ...own].map(({ name, workload, mustFinish }) => ({ name, workload, mustFinish })),
    needs: needed.map(({ metadata }) => metadata.uid),
    homes: begun?.homes ?? observed.machines.homes,
    wasFailing: begun?.wasFailing ?? isFailing(observed),
  };
}

/** The project as it was when the deployment began. Pods and claims are those of `observed`. */
export function baselineOf({ entries, homes }: Deployment, observed: Observed): Observed {
  const identities = new Set(entries.map(({ identity }) => identity));
  const untouched = observed.existing.filter((one) => !identities.has(identityOf(one)));
  const existing = [...untouched, ...entries.flatMap(({ was }) => was ?? [])];
  return { ...observed, existing, machines: { ...observed.machines, homes } };
}

/**
 * Whether the project is still as the deployment can have left it. A client that knows no such record, a merge or a
 * restore may have made it something else.
 */
export function describes({ entries, needs }: Deployment, { existing }: Observed): boolean {
  const uids = new Set(existing.map(({ metadata }) => metadata.uid));
  const versions = new Map(existing.map((one) => [identityOf(one), versionOf(one)]));
  return (
    needs.every((uid) => uids.has(uid)) &&
    entries.every((one) => !versions.has(one.identity) || one.versions.includes(versions.get(one.identity) ?? ''))
  );
}

/** The command may have been interrupted while it only waited. Its version has then been running ever since. */
function hasSucceeded({ entries, rollouts }: Deployment, observed: Observed): boolean {
  const isWritten = (entry: Entry) => isChanged(entry, liveOf(entry.identity, observed));
  const isUp = ({ workload, mustFinish }: Rollouts[number]) => {
    const live = liveOf(identityOf(workload), observed);
    if (!live || !isSameTemplate(live, workload)) return false;
    const expected = { mustFinish, mayFinish: false, unhealthySeconds: undefined, maxRestarts: Infinity };
    const { stage } = new ProgressJudge({ ...expected, earlier: new Map() }).judge(live, observed.machines.pods, 0);
    return stage === 'done' || (stage === 'healthy' && live.kind === 'Job' && !mustFinish);
  };
  return entries.every(isWritten) && rollouts.every(isUp);
}

/** Only its pods show whether a version has run, and `plan` is about to replace them. */
function hidesMigration(begun: Deployment, plan: Plan, observed: Observed): boolean {
  const { pods } = observed.machines;
  const replaced = begun.rollouts.filter(
    ({ workload }) =>
      isReplacedIn(plan, workload) &&
      !plan.steps.some((one) => isSameTemplate(one.workload, workload)) &&
      observed.existing.some((one) => isSameTemplate(one, workload)),
  );
  const { existing } = baselineOf(begun, observed);
  return hasData(existing) && newCodeIn(replaced, existing, observed.existing, pods).length > 0;
}

/** Whether `plan` continues the interrupted deployment. Otherwise what that has left is what a failure returns to. */
export const continues = (plan: Plan, begun: Deployment, observed: Observed): boolean =>
  !hasSucceeded(begun, observed) && !hidesMigration(begun, plan, observed);
