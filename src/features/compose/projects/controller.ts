/** Carries out the operations of all projects, one at a time for each (ADR 85). */
import { ServiceGroup, type Service } from '../../../base/lifecycle.js';
import { safeSuffix } from '../../../base/random.js';
import { rfc3339 } from '../../../base/rfc3339.js';
import { keyOf, type Stored } from '../../../api/object.js';
import { SECRETS } from '../../../api/resource.js';
import { PROJECTS, statusWith, type Project, type ProjectOperation } from '../../../api/skein/projects.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import { Informer } from '../../../client/informer.js';
import { DeployError } from '../../../compose/deploy/environment.js';
import type { Order } from '../../../compose/deploy/operation/order.js';
import type { ControllerEnvironment } from '../../../control/controllers/deps.js';
import { listening } from '../../../control/controllers/listening.js';
import { MAJORITY_RETRY_MS } from '../../../control/controllers/majority.js';
import { lastAmong, versionAfterMerge } from './last-deployment.js';
import type { ConnectAs } from './own-api.js';
import {
  DEPLOYMENT_LABEL,
  OPERATION_LABEL,
  readDeployments,
  readRecord,
  RECORD_NAMESPACE,
  unlessMissing,
  type OperationRecord,
} from './operation-record.js';
import type { Run } from './operation-run.js';

type Deps = ControllerEnvironment & { readonly connectAs: ConnectAs };

export const MAX_OPERATIONS = 32;
/** A client that has lost its connection can still read the end of its operation for this long. */
export const KEPT_MS = 2 * 60_000;
const MERGE_MS = 10 * 60_000;
const SWEEP = 'records';

class Operations {
  /** By the key of the Project. */
  private readonly runs = new Map<string, Run & { readonly cancel: AbortController }>();

  constructor(
    private readonly deps: Deps,
    private readonly projects: Informer<Project>,
  ) {}

  /** Passes a cancellation on to the run, and ends one that may not go on here. */
  notice(key: string): void {
    const run = this.runs.get(key);
    if (!run) return;
    const { namespace = '', name, uid } = run.project.metadata;
    const project = this.projects.get(namespace, name);
    const { id, cancel } = project?.status?.operation ?? {};
    const isCancelled = cancel !== undefined && id === run.operation.id;
    if (isCancelled) run.cancel.abort(new DeployError(`the operation was cancelled by ${cancel.user}`));
    const lacksMajority = run.stored.record.needsMajority && !this.deps.majority.held();
    if (project?.metadata.uid !== uid || lacksMajority || (isCancelled && cancel.force))
      run.end.abort(new Error('the operation cannot go on here'));
  }

  async reconcile(key: string, signal: AbortSignal): Promise<ReconcileResult | undefined> {
    const { client, majority } = this.deps;
    const [namespace = '', name = ''] = key.split('/');
    const project = await client.get(PROJECTS, namespace, name).catch(unlessMissing);
    const operation = project?.status?.operation;
    if (!project || !operation) return undefined;
    if (operation.outcome) return this.afterMerge(project, operation.id);
    const stored = await readRecord(client, project, operation.id);
    if (!stored || stored.record.outcome)
      return this.finish(project, operation, stored?.record ?? { outcome: 'Failed' });
    if (stored.record.needsMajority && !majority.held()) {
      if (operation.cancel?.force) return this.finish(project, operation, { outcome: 'Cancelled' });
      return { requeueAfterMs: MAJORITY_RETRY_MS };
    }
    const { abandon, runOperation } = await import('./operation-run.js');
    const [end, cancel] = [new AbortController(), new AbortController()];
    const run = { project, operation, stored, end, cancel, cancelled: cancel.signal };
    if (operation.cancel?.force) return this.finish(project, operation, await abandon(this.deps, run));
    const stop = () => end.abort(signal.reason);
    signal.addEventListener('abort', stop);
    this.runs.set(key, run);
    try {
      signal.throwIfAborted();
      this.notice(key);
      return await this.finish(project, operation, await runOperation(this.deps, run));
    } finally {
      signal.removeEventListener('abort', stop);
      this.runs.delete(key);
    }
  }

  /** Submits the version that has won, with the rights of the user who deployed it. */
  private async afterMerge(project: Stored<Project>, after: string): Promise<undefined> {
    const { client, clock, random, majority } = this.deps;
    const left = majority.held() && versionAfterMerge(await readDeployments(client, project));
    if (!left) return undefined;
    const { submit } = await import('./operation-calls.js');
    const { namespace = '' } = project.metadata;
    const caller = { client, clock, hasMajority: () => true, namespace, project: project.spec.name, user: left.user };
    const order: Order = { work: { type: 'merge', digest: left.digest }, timeoutMs: MERGE_MS, warnings: 'recorded' };
    await submit(caller, { id: safeSuffix(random, 16), command: 'rollback', after, replacesData: false, order });
    return undefined;
  }

  private async finish({ metadata }: Stored<Project>, { id }: ProjectOperation, record: Partial<OperationRecord>) {
    const { client, clock } = this.deps;
    const project = await client.get(PROJECTS, metadata.namespace ?? '', metadata.name).catch(unlessMissing);
    const operation = project?.status?.operation;
    if (!project || operation?.id !== id) return undefined;
    const status = statusWith(
      project.status,
      { ...operation, outcome: record.outcome },
      rfc3339(clock.nowMs()),
      record,
    );
    await client.updateStatus(PROJECTS, { ...project, status });
    return undefined;
  }

  /** Deletes the records of operations that are long over or were never accepted, and then removed projects. */
  async sweep(): Promise<ReconcileResult | undefined> {
    const { client, clock, majority } = this.deps;
    if (!majority.held()) return { requeueAfterMs: KEPT_MS };
    const { items: secrets } = await client.list(SECRETS, {
      namespace: RECORD_NAMESPACE,
      labelSelector: OPERATION_LABEL,
    });
    const { items: projects } = await client.list(PROJECTS);
    const isRecent = (time: unknown) => clock.nowMs() - Date.parse(String(time)) < KEPT_MS;
    const isNeeded = ({ status }: Project) =>
      status?.phase === 'Busy' || isRecent(status?.conditions?.[0]?.lastTransitionTime);
    const needed = [
      ...projects.filter(isNeeded).map(({ status }) => status?.operation),
      ...this.runs.values().map((run) => run.operation),
    ];
    const ids = new Set(needed.map((operation) => operation?.id));
    const deployments = Map.groupBy(secrets, ({ metadata }) => metadata.labels?.[DEPLOYMENT_LABEL]);
    const lasting = new Set(
      projects.flatMap(({ metadata }) => lastAmong(deployments.get(metadata.uid) ?? []).map(({ secret }) => secret)),
    );
    const passing = secrets.filter((one) => !lasting.has(one));
    const old = passing.filter(
      ({ metadata }) => !ids.has(metadata.labels?.[OPERATION_LABEL]) && !isRecent(metadata.creationTimestamp),
    );
    for (const { metadata } of old) await client.delete(SECRETS, RECORD_NAMESPACE, metadata.name).catch(unlessMissing);
    for (const { metadata } of projects.filter((one) => one.status?.phase === 'Removed' && !isNeeded(one))) {
      const { namespace = '', name, resourceVersion } = metadata;
      await client.delete(PROJECTS, namespace, name, { preconditions: { resourceVersion } }).catch(unlessMissing);
    }
    return old.length < passing.length ? { requeueAfterMs: KEPT_MS } : undefined;
  }
}

export function projectsController(deps: Deps): Service {
  const projects = new Informer(deps, PROJECTS);
  const deployments = new Informer(deps, SECRETS, { namespace: RECORD_NAMESPACE, labelSelector: DEPLOYMENT_LABEL });
  const operations = new Operations(deps, projects);
  const controller = new Controller(deps, {
    name: 'projects',
    workers: MAX_OPERATIONS,
    waitFor: [projects],
    reconcile: (key, signal) => (key === SWEEP ? operations.sweep() : operations.reconcile(key, signal)),
  });
  function wake(project: Project): void {
    operations.notice(keyOf(project));
    controller.queue.add(keyOf(project));
    controller.queue.addAfter(SWEEP, KEPT_MS);
  }
  projects.addHandler({ onUpsert: wake, onDelete: wake });
  // A merge may bring a record and leave the Project as it is.
  deployments.addHandler({
    onUpsert({ metadata }, before) {
      const uid = metadata.labels?.[DEPLOYMENT_LABEL];
      if (!before)
        projects
          .list()
          .filter((one) => one.metadata.uid === uid)
          .forEach(wake);
    },
  });
  controller.queue.addAfter(SWEEP, KEPT_MS);
  const watched = listening(controller, () => deps.majority.onChange(() => projects.list().forEach(wake)));
  return new ServiceGroup('projects', [projects, deployments, watched], deps.log);
}
