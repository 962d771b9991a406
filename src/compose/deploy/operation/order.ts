/** What a client submits for the controller to carry out: the plan that its user saw, as JSON. Pure. */
import type { KubeObject, Stored } from '../../../api/object.js';
import type { RewindTarget } from '../../../api/storage/points.js';
import type { Node } from '../../../api/types/core-v1.js';
import { isData } from '../plans/changes.js';
import type { Observed } from '../observation/observe.js';
import type { Operation, Plan, Step } from '../plans/plan.js';
import type { Left } from '../session.js';
import type { ServicePlan } from '../../translate/translate.js';

export type Deployed = Pick<
  ServicePlan,
  'name' | 'workload' | 'objects' | 'dependencies' | 'mayFinish' | 'mustFinish' | 'unhealthySeconds' | 'urls'
>;

/** Whether a plan that fails is taken back. */
export type Undo = 'never' | 'if-safe' | 'always';

/** Plans that are not taken back. */
export interface PlansWork {
  readonly type: 'plans';
  readonly plans: readonly Plan[];
  readonly observed: Observed;
  /** Nothing of the project is left afterwards, so its history goes too. */
  readonly removes?: boolean;
}

/** Leads to a new version. */
export interface DeployWork {
  readonly type: 'deploy';
  readonly plan: Plan;
  readonly observed: Observed;
  readonly undo: Undo;
  readonly services: readonly Deployed[];
  /** Objects of other services that it writes. */
  readonly rewritten: readonly KubeObject[];
  readonly commit?: string | undefined;
  readonly subject?: string | undefined;
  /** The number of the version that it returns to. */
  readonly of?: number | undefined;
}

export interface RewindWork {
  readonly type: 'rewind';
  /** The point that today's data becomes, and the mark of the version that ran on it. */
  readonly atMs: number;
  readonly mark: string;
  readonly targets: readonly RewindTarget[];
  /** The uids of the project's workloads that it stops. */
  readonly services: readonly string[];
  /** The other workloads that it stops, each with the patch that starts it. */
  readonly others: readonly { resource: string; name: string; uid: string; start: object }[];
  /** The recorded version that starts on the rewound data, and its Jobs that may run again. */
  readonly version?: { readonly digest: string; readonly rerun: readonly string[] } | undefined;
}

/** Deploys what one side of a partition has left over what the merge has made of it. */
export interface MergeWork {
  readonly type: 'merge';
  readonly services: Left;
  /** There are none. */
  readonly removes: boolean;
}

export type Work = PlansWork | DeployWork | RewindWork | MergeWork;

export interface Order {
  readonly work: Work;
  readonly timeoutMs: number;
  /** About a warning that comes up on the way: the user accepts it, the project's record decides, or the client. */
  readonly warnings: 'accepted' | 'recorded' | 'asked';
}

/** Only what is written needs the contents of variables and files. */
function bare<T extends KubeObject>(object: T): T {
  const { managedFields: _, ...metadata } = object.metadata;
  return { ...object, metadata, ...(isData(object) && { data: undefined, binaryData: undefined }) };
}

function compactOperation(one: Operation): Operation {
  if (one.type === 'apply') return { ...one, live: one.live && bare(one.live) };
  if (one.type === 'patch') return { ...one, object: bare(one.object) };
  if (one.type === 'remove') return { ...one, objects: one.objects.map(bare) };
  return one.type === 'trim-extensions' ? { ...one, objects: one.objects.map(bare) } : one;
}

function compactStep(step: Step): Step {
  const { name, workload, dependencies, mayFinish, mustFinish, unhealthySeconds, start, isTrusted, isAttached } = step;
  const operations = step.operations.map(compactOperation);
  return {
    name,
    workload,
    dependencies,
    mayFinish,
    mustFinish,
    unhealthySeconds,
    start,
    isTrusted,
    isAttached,
    operations,
  };
}

const compactPlan = ({ before, steps, after, lastly, claims }: Plan): Plan => ({
  before: before.map(compactOperation),
  steps: steps.map(compactStep),
  after: after.map(compactOperation),
  lastly: lastly?.map(compactOperation),
  claims,
  warnings: [],
});

function compactObserved({ existing, machines: { nodes, pods, homes, record }, copy }: Observed): Observed {
  const names = nodes?.map(({ metadata: { name, uid } }) => ({ metadata: { name, uid } }) as Stored<Node>);
  return {
    existing: existing.map(bare),
    claims: [],
    machines: { nodes: names, pods: pods.map(bare), homes, record },
    copy,
  };
}

/** Leaves out what only planning needed. */
export function compact(work: Work): Work {
  if (work.type === 'rewind' || work.type === 'merge') return work;
  const observed = compactObserved(work.observed);
  if (work.type === 'plans') return { ...work, observed, plans: work.plans.map(compactPlan) };
  const services = work.services.map(
    ({ name, workload, objects, dependencies, mayFinish, mustFinish, unhealthySeconds, urls }): Deployed => ({
      name,
      workload,
      objects,
      dependencies,
      mayFinish,
      mustFinish,
      unhealthySeconds,
      urls,
    }),
  );
  return { ...work, observed, services, plan: compactPlan(work.plan) };
}
