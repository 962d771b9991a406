/** Carries out the operations of all projects, one at a time for each (ADR 85). */
import { ServiceGroup, type Service } from '../../../base/lifecycle.js';
import { safeSuffix } from '../../../base/random.js';
import { rfc3339 } from '../../../base/rfc3339.js';
import { keyOf, type Stored } from '../../../api/object.js';
import { SECRETS } from '../../../api/resource.js';
import { PROJECTS, statusWith, type Project, type ProjectOperation } from '../../../api/skein/projects.js';
import type { Secret } from '../../../api/types/core-v1.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import { Informer } from '../../../client/informer.js';
import { DeployError } from '../../../compose/deploy/environment.js';
import type { Order } from '../../../compose/deploy/operation/order.js';
import type { ControllerEnvironment } from '../../../control/controllers/deps.js';
import { listening } from '../../../control/controllers/listening.js';
import { MAJORITY_RETRY_MS } from '../../../control/controllers/majority.js';
import { lastAmong, leftAfterMerge, unfinishedAmong } from './merging.js';
import type { ConnectAs } from './own-api.js';
import {
  OPERATION_LABEL,
  operationOf,
  PLACE_LABEL,
  readRecords,
  RECORD_NAMESPACE,
  recordIn,
  storedIn,
  unlessMissing,
  type OperationRecord,
  type StoredRecord,
} from './operation-record.js';
import type { Run } from './operation-run.js';

type Deps = ControllerEnvironment & { readonly connectAs: ConnectAs };

export const MAX_OPERATIONS = 32;
/** A client that has lost its connection can still read the end of its operation for this long. */
export const KEPT_MS = 2 * 60_000;
/** The record of a removal outlives its Project, because the other side of a partition may deploy that meanwhile. */
const REMOVAL_MS = 30 * 24 * 3_600_000;
const RESTORE_MS = 1_000;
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
    const { namespace = '', name, uid, resourceVersion } = run.project.metadata;
    const project = this.projects.get(namespace, name);
    const { id, cancel } = project?.status?.operation ?? {};
    const isCancelled = cancel !== undefined && id === run.operation.id;
    if (isCancelled) run.cancel.abort(new DeployError(`the operation was cancelled by ${cancel.user}`));
    const lacksMajority = run.stored.record.needsMajority && !this.deps.majority.held();
    const isOverridden = id !== run.operation.id && Number(project?.metadata.resourceVersion) > Number(resourceVersion);
    if (project?.metadata.uid !== uid || isOverridden || lacksMajority || (isCancelled && cancel.force))
      run.end.abort(new Error('the operation cannot go on here'));
  }

  async reconcile(key: string, signal: AbortSignal): Promise<ReconcileResult | undefined> {
    const { client, majority } = this.deps;
    const [namespace = '', name = ''] = key.split('/');
    const project = await client.get(PROJECTS, namespace, name).catch(unlessMissing);
    const records = await readRecords(client, key);
    if (!project) return this.afterMerge(key, records, undefined);
    const { current, overtaken } = unfinishedAmong(project, records, majority.held());
    const operation = project.status?.operation;
    for (const one of overtaken) {
      const isGivenUp = one.record.operation.id === project.status?.givenUp;
      const why = isGivenUp
        ? 'the operation was given up'
        : 'an operation from across a network partition has come first';
      await (await import('./operation-run.js')).abandon(this.deps, one, isGivenUp ? 'Cancelled' : 'Failed', why);
    }
    if (overtaken.length > 0) return { requeueAfterMs: 0 };
    if (current && (current.record.operation.id !== operation?.id || operation.outcome))
      return this.write(project, current.record.operation);
    if (current && operation) return this.run(key, { project, operation, stored: current }, signal);
    if (!project.status && !leftAfterMerge(records)) return (await import('./adoption.js')).adopt(this.deps, project);
    if (!operation || operation.outcome) return this.afterMerge(key, records, project);
    const ended = await operationOf(client, project);
    const record = records.find(
      (one) => one.record.operation.id === operation.id && one.record.project === project.metadata.uid,
    )?.record;
    return ended?.outcome ? this.write(project, ended, record) : { requeueAfterMs: RESTORE_MS };
  }

  private async run(key: string, begun: Pick<Run, 'project' | 'operation' | 'stored'>, signal: AbortSignal) {
    const { project, operation, stored } = begun;
    if (stored.record.needsMajority && !this.deps.majority.held()) {
      if (!operation.cancel?.force) return { requeueAfterMs: MAJORITY_RETRY_MS };
      return this.write(project, { ...operation, outcome: 'Cancelled' }, { givenUp: operation.id });
    }
    const { abandon, runOperation } = await import('./operation-run.js');
    if (operation.cancel?.force) {
      const why = `the operation was given up by ${operation.cancel.user}`;
      return this.finish(project, await abandon(this.deps, stored, 'Cancelled', why));
    }
    const [end, cancel] = [new AbortController(), new AbortController()];
    const run = { ...begun, end, cancel, cancelled: cancel.signal };
    const stop = () => end.abort(signal.reason);
    signal.addEventListener('abort', stop);
    this.runs.set(key, run);
    try {
      signal.throwIfAborted();
      this.notice(key);
      return await this.finish(project, await runOperation(this.deps, run));
    } finally {
      signal.removeEventListener('abort', stop);
      this.runs.delete(key);
    }
  }

  /** Submits what has won, with the rights of the user who left it so. */
  private async afterMerge(key: string, records: readonly StoredRecord[], project: Project | undefined) {
    const { client, clock, random, majority } = this.deps;
    const left = majority.held() && leftAfterMerge(records);
    if (!left) return undefined;
    const { submit } = await import('./operation-calls.js');
    const [namespace = ''] = key.split('/');
    const name = project?.spec.name ?? records[0]?.record.name ?? '';
    const { services, user } = left;
    const caller = { client, clock, hasMajority: () => true, namespace, project: name, user };
    const removes = Object.keys(services).length === 0;
    const order: Order = { work: { type: 'merge', services, removes }, timeoutMs: MERGE_MS, warnings: 'recorded' };
    const [id, after] = [safeSuffix(random, 16), project?.status?.operation?.id ?? ''];
    const submission = { id, command: removes ? 'down' : 'rollback', after, replacesData: false, order };
    if (await submit(caller, submission).catch(unlessMissing)) return undefined;
    // The namespace is gone, and a later one of its name has nothing to do with these.
    for (const { secret } of records)
      await client.delete(SECRETS, RECORD_NAMESPACE, secret.metadata.name).catch(unlessMissing);
    return undefined;
  }

  private async write(project: Stored<Project>, operation: ProjectOperation, end?: Parameters<typeof statusWith>[3]) {
    const status = statusWith(project.status, operation, rfc3339(this.deps.clock.nowMs()), end);
    await this.deps.client.updateStatus(PROJECTS, { ...project, status });
    return undefined;
  }

  private async finish({ metadata }: Stored<Project>, record: OperationRecord) {
    const project = await this.deps.client.get(PROJECTS, metadata.namespace ?? '', metadata.name).catch(unlessMissing);
    const operation = project?.status?.operation;
    if (!project || operation?.id !== record.operation.id) return undefined;
    return this.write(project, { ...operation, outcome: record.outcome }, record);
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
    const isRecent = (time: unknown, ms = KEPT_MS) => clock.nowMs() - Date.parse(String(time)) < ms;
    const isNeeded = ({ status }: Project) =>
      status?.phase === 'Busy' || isRecent(status?.conditions?.[0]?.lastTransitionTime);
    const needed = [
      ...projects.filter(isNeeded).map(({ status }) => status?.operation),
      ...this.runs.values().map((run) => run.operation),
    ];
    const records = secrets.filter(({ metadata }) => metadata.labels?.[PLACE_LABEL]).map(storedIn);
    const places = Map.groupBy(records, ({ record }) => record.place);
    const unfinished = projects.map((one) => unfinishedAmong(one, places.get(keyOf(one)) ?? [], true).current);
    const ids = new Set([...needed, ...unfinished.map((one) => one?.record.operation)].flatMap((one) => one?.id ?? []));
    const keys = new Set(projects.map(keyOf));
    const lasting = new Set(
      [...places.values()]
        .flatMap(lastAmong)
        .filter(({ record }) => keys.has(record.place) || isRecent(record.operation.startedAt, REMOVAL_MS))
        .map(({ secret }) => secret),
    );
    const passing = secrets.filter((one) => !lasting.has(one));
    const old = passing.filter(
      ({ metadata }) => !ids.has(metadata.labels?.[OPERATION_LABEL] ?? '') && !isRecent(metadata.creationTimestamp),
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
  const records = new Informer(deps, SECRETS, { namespace: RECORD_NAMESPACE, labelSelector: PLACE_LABEL });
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
  const look = (secret: Secret) => controller.queue.add(recordIn(secret).place);
  records.addHandler({ onUpsert: look });
  controller.queue.addAfter(SWEEP, KEPT_MS);
  const watched = listening(controller, () =>
    deps.majority.onChange(() => {
      projects.list().forEach(wake);
      records.list().forEach(look);
    }),
  );
  return new ServiceGroup('projects', [projects, records, watched], deps.log);
}
