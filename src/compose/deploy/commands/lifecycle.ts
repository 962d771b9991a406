/** `down`, `stop`, `start` and `restart`. They need no files, and use them if they are there. */
import type { KubeObject } from '../../../api/object.js';
import { rfc3339Micro } from '../../../base/clock.js';
import { errorText } from '../../../base/log.js';
import { printable } from '../../../base/printable.js';
import { ONE_OFF_LABEL } from '../../translate/names.js';
import { identityOf } from '../../translate/translate.js';
import { Warnings } from '../../warnings.js';
import { serviceOf } from '../plans/changes.js';
import { planDown } from '../plans/down-plan.js';
import { editsOf } from '../plans/edits.js';
import type { Session } from '../session.js';
import { check } from '../operation/execute.js';
import { isInspection } from '../images/inspection.js';
import { planRestart, planStart, planStop, withDependencies } from '../plans/lifecycle-plan.js';
import { observe, workloadsNamed, type Observed } from '../observation/observe.js';
import { originOf, withOrigins } from '../plans/origins.js';
import { foreignWorkloads } from '../plans/orphans.js';
import { removedBy } from '../plans/plan.js';
import { isWorkload } from '../project-client.js';
import { forgetRecords } from '../versions/record-secrets.js';
import { deployedImages, type Source } from '../images/resolve.js';
import { planDeployment } from './up.js';
import type { OperationName } from '../../../api/skein/projects.js';
import type { Work } from '../operation/order.js';
import { operate } from '../operation/submit.js';

export interface LifecycleRequest {
  /** None means all. */
  readonly services: readonly string[];
  readonly source: Source | undefined;
  /** The user gave only a name, so the files count only if the project was deployed from them. */
  readonly isByName: boolean;
  readonly discardContainerData?: boolean | undefined;
  readonly volumes?: boolean | undefined;
  readonly removeOrphans?: boolean | undefined;
}

/** A dry run prints the plan's warnings or throws its refusals, and writes nothing. */
type Checkable = LifecycleRequest & { readonly dryRun?: true };

function operated(
  session: Session,
  command: OperationName,
  { dryRun }: Checkable,
  plan: () => Promise<Work | undefined>,
) {
  return dryRun ? plan().then(() => undefined) : operate(session, command, plan);
}

const sourceOf = ({ source, isByName }: LifecycleRequest, { existing }: Observed) =>
  !isByName || existing.some((one) => originOf(one)?.directory === source?.project.directory) ? source : undefined;

export const down = (session: Session, request: LifecycleRequest): Promise<void> =>
  operate(session, 'down', async () => {
    const { client, report } = session;
    const observed = await observe(client);
    const { existing, machines } = observed;
    for (const pod of machines.pods.filter(isInspection)) await client.discard(pod);
    if (existing.length === 0 && !machines.pods.some(({ metadata }) => metadata.labels?.[ONE_OFF_LABEL])) {
      report.warning(`The namespace ${client.namespace} has nothing of the project ${printable(client.project)}.\n`);
      return forgetRecords(client).then(() => undefined);
    }
    const named = request.services.length > 0 ? workloadsNamed(client, existing, request.services) : [];
    const intent = { ...request, command: 'down', project: sourceOf(request, observed)?.project };
    const plan = planDown(observed, { ...intent, named });
    await check(session, plan, observed, intent);
    const removed = removedBy(plan);
    const removes = existing.filter(isWorkload).every((one) => removed.includes(one));
    return { type: 'plans', plans: [plan], observed, removes };
  });

async function select({ client }: Session, request: LifecycleRequest, command: string) {
  const observed = await observe(client);
  const source = sourceOf(request, observed);
  const project = source?.project;
  const created = ({ metadata }: KubeObject) => metadata.creationTimestamp ?? '';
  // An `up` that did not finish may have left a service's earlier Job.
  const all = workloadsNamed(client, observed.existing, request.services).filter(
    (one, _, others) =>
      one.kind !== 'Job' ||
      !others.some((other) => serviceOf(other) === serviceOf(one) && created(other) > created(one)),
  );
  const named = request.services.length > 0 ? all : [];
  const foreign = project && named.length === 0 ? foreignWorkloads(project, observed.existing) : [];
  const selection = { workloads: all.filter((one) => !foreign.includes(one)), named, project };
  return { observed, source, selection, intent: { ...request, command, rerun: named.map(serviceOf) } };
}

export const stop = (session: Session, request: Checkable): Promise<void> =>
  operated(session, 'stop', request, async () => {
    const { observed, selection, intent } = await select(session, request, 'stop');
    const plan = planStop(selection);
    await check(session, plan, observed, intent, request.dryRun);
    return { type: 'plans', plans: [plan], observed };
  });

export const start = (session: Session, request: Checkable): Promise<void> =>
  operated(session, 'start', request, async () => {
    const { observed, selection, intent } = await select(session, request, 'start');
    const workloads = withDependencies(selection.workloads, observed.existing.filter(isWorkload), selection.project);
    const plan = planStart({ ...selection, workloads }, observed.machines.pods);
    await check(session, plan, observed, intent, request.dryRun);
    return { type: 'plans', plans: [plan], observed };
  });

/**
 * In Docker a restarted container sees the mounted files as they are now, and no other edit. Returns the services of
 * which only those have changed, and warns of the rest.
 */
function withNewFiles({ report }: Session, source: Source, observed: Observed, workloads: readonly KubeObject[]) {
  const warn = (text: string) => report.warning(`Warning: ${printable(text)}\n`);
  try {
    const images = { ...deployedImages(source.translate(observed), observed.existing), isDryRun: true };
    const whole = withOrigins(source.translate({ ...observed, ...images }), source.project);
    const services = whole.services.filter((service) => {
      const live = workloads.find((one) => serviceOf(one) === serviceOf(service.workload));
      const edits = live && editsOf(service, live, observed.existing);
      if (!live || !edits?.size) return false;
      const isOwn =
        originOf(live)?.directory === source.project.directory && identityOf(live) === identityOf(service.workload);
      const [was, is] = [live, service.workload].map(({ spec }) => (spec as { replicas?: number }).replicas);
      if (isOwn && was === is && edits.size === 1 && edits.has('files')) return true;
      warn(
        `${service.name} is restarted as it was deployed; skein up applies the changes to its ${[...edits].join(' and ')}`,
      );
      return false;
    });
    return { services, images };
  } catch (error) {
    warn(`changes in the files are not applied: ${errorText(error)}`);
    return undefined;
  }
}

export async function restart(session: Session, request: Checkable): Promise<void> {
  const { source } = request;
  let edited: ReturnType<typeof withNewFiles>;
  await operated(session, 'restart', request, async () => {
    const { observed, source: own, selection, intent } = await select(session, request, 'restart');
    const time = rfc3339Micro(session.clock.nowMs());
    const plan = planRestart(selection, time);
    await check(session, plan, observed, intent, request.dryRun);
    const restarted = plan.steps.map(({ workload }) => workload);
    edited = own && !request.dryRun ? withNewFiles(session, own, observed, restarted) : undefined;
    const updated = edited?.services.map(({ workload }) => serviceOf(workload)) ?? [];
    const workloads = selection.workloads.filter((one) => !updated.includes(serviceOf(one)));
    return { type: 'plans', plans: [planRestart({ ...selection, workloads }, time)], observed };
  });
  if (!source || !edited?.services.length) return;
  const [services, { images }] = [edited.services.map(({ name }) => name), edited];
  const update = {
    ...request,
    services,
    deps: false,
    recreate: 'changed',
    undo: 'if-safe',
    keepsOthers: true,
  } as const;
  await operate(session, 'restart', async () => {
    const observed = await observe(session.client);
    return (await planDeployment(session, source, { ...update, warnings: new Warnings() }, observed, images)).work;
  });
}
