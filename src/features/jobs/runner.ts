/**
 * Carries out the Jobs that are commands inside a service. The command comes from the hidden words of the container
 * in which it runs, never from the Job.
 *
 * A run begins at most once: its start is stored first. One whose controller has ended counts as failed, although the
 * command may go on.
 */
import { rfc3339 } from '../../base/clock.js';
import { errorText } from '../../base/log.js';
import { isNotFound } from '../../api/errors.js';
import { keyOf, splitKey, type Stored } from '../../api/object.js';
import { isReady } from '../../api/readiness.js';
import { DAEMONSETS, DEPLOYMENTS, JOBS, PODS, SECRETS, STATEFULSETS } from '../../api/resource.js';
import { PROJECT_LABEL, SERVICE_LABEL, STOPPED } from '../../api/skein/compose-labels.js';
import { EXEC_AS } from '../../api/skein/exec-as.js';
import { wordsSecretOf } from '../../api/skein/hidden-words.js';
import { commandKey, IN_SERVICE, OUTPUT, type JobCommand, runOf } from '../../api/skein/scheduled-jobs.js';
import { containersIn } from '../../api/backups/workloads.js';
import { templateOf } from '../../api/pod-template.js';
import type { Job } from '../../api/types/batch-v1.js';
import type { Pod } from '../../api/types/core-v1.js';
import { Controller, type ReconcileResult } from '../../client/controller.js';
import type { Output, PodCommand } from '../../cluster/network/pod-exec.js';
import type { SharedDeps } from '../../control/controllers/deps.js';
import { finalType, isFinished, withCondition } from '../../control/controllers/job/conditions.js';
import { OutputTail } from './output.js';
import { sealedInformer } from '../../client/tenant-work.js';

export type Exec = (command: PodCommand, output: Output, signal: AbortSignal) => Promise<string | undefined>;

/** Further commands of the namespace wait. */
export const MAX_COMMANDS_PER_NAMESPACE = 16;
const MAX_RUN_MS = 24 * 3_600_000;
/** A service that is being replaced or moved is waited for this long. */
const WAIT_MS = 5 * 60_000;
const RETRY = { requeueAfterMs: 2_000 };

interface Run {
  readonly namespace: string;
  readonly stop: AbortController;
  end?: { readonly failure: string | undefined; readonly output: string };
}

function commandIn(base64: string | undefined): string[] | undefined {
  try {
    const { words, user } = JSON.parse(Buffer.from(base64 ?? '', 'base64').toString()) as JobCommand;
    return [...(user ? [EXEC_AS, user] : []), ...words].map(String);
  } catch {
    return undefined;
  }
}

const informersOf = ({ informers }: SharedDeps) => ({
  jobs: sealedInformer(informers.of(JOBS)),
  pods: sealedInformer(informers.of(PODS)),
  secrets: sealedInformer(informers.of(SECRETS)),
  workloads: [
    sealedInformer(informers.of(DEPLOYMENTS)),
    sealedInformer(informers.of(STATEFULSETS)),
    sealedInformer(informers.of(DAEMONSETS)),
  ],
});

class Runner {
  /** By the Job's uid. */
  private readonly runs = new Map<string, Run>();

  constructor(
    private readonly deps: SharedDeps,
    private readonly seen: ReturnType<typeof informersOf>,
    private readonly exec: Exec,
    private readonly wake: (key: string) => void,
  ) {}

  forget(uid: string): void {
    this.runs.get(uid)?.stop.abort();
    this.runs.delete(uid);
  }

  async reconcile(key: string, signal: AbortSignal): Promise<ReconcileResult | void> {
    const { client, clock } = this.deps;
    const { namespace, name } = splitKey(key);
    const job = await client.get(JOBS, namespace, name).catch((error: unknown) => {
      if (!isNotFound(error)) throw error;
    });
    if (!job || job.spec?.managedBy !== IN_SERVICE || job.spec.suspend || job.metadata.deletionTimestamp) return;
    const run = this.runs.get(job.metadata.uid);
    if (isFinished(job)) return this.forget(job.metadata.uid);
    if (run && !run.end) return;
    if (run?.end && (run.end.failure === undefined || !this.isStopped(job)))
      return this.finish(job, run.end.failure, run.end.output);
    if (!run && job.status?.startTime)
      return this.finish(job, 'the peer that ran it has ended, so its outcome is unknown');
    // As with cron in a container, nothing runs and nothing fails while the service is stopped.
    if (this.isStopped(job)) {
      await client.delete(JOBS, namespace, name, { propagationPolicy: 'Background' });
      return;
    }
    const command = this.commandOf(job);
    const isLate = clock.nowMs() - runOf(job).startedMs > WAIT_MS;
    if (!command) return isLate ? this.finish(job, 'the service has no ready container with this command') : RETRY;
    if (
      this.runs
        .values()
        .filter((one) => one.namespace === namespace)
        .toArray().length >= MAX_COMMANDS_PER_NAMESPACE
    )
      return RETRY;
    await client.updateStatus(JOBS, { ...job, status: { startTime: rfc3339(clock.nowMs()), active: 1 } });
    void this.carryOut(job, command, signal);
  }

  private async carryOut(job: Stored<Job>, command: PodCommand, signal: AbortSignal): Promise<void> {
    const run: Run = { namespace: command.namespace, stop: new AbortController() };
    this.runs.set(job.metadata.uid, run);
    const tail = new OutputTail(this.deps.clock);
    const output = { stdout: tail.stream(), stderr: tail.stream() };
    const failure = await this.exec(command, output, AbortSignal.any([signal, run.stop.signal])).catch(errorText);
    run.end = { failure, output: tail.end() };
    this.wake(keyOf(job));
  }

  private ofService<T extends Stored>({ metadata: { labels } }: Stored<Job>, objects: readonly T[]): T[] {
    const has = (one: T) => containersIn((templateOf(one) ?? (one as Pod)).spec);
    return objects.filter(
      (one) =>
        one.metadata.labels?.[PROJECT_LABEL] === labels?.[PROJECT_LABEL] &&
        one.metadata.labels?.[SERVICE_LABEL] !== undefined &&
        has(one).some(({ name }) => name === labels?.[SERVICE_LABEL]),
    );
  }

  private isStopped(job: Stored<Job>): boolean {
    const { workloads } = this.seen;
    const { namespace } = job.metadata;
    return this.ofService<Stored>(
      job,
      workloads.flatMap((one): readonly Stored[] => one.list(namespace)),
    ).some(({ metadata, spec }) => metadata.annotations?.[STOPPED] ?? (spec as { replicas?: number }).replicas === 0);
  }

  /** It runs in one replica. */
  private commandOf(job: Stored<Job>): PodCommand | undefined {
    const { pods, secrets } = this.seen;
    const { namespace, labels } = job.metadata;
    const key = commandKey(templateOf(job)?.spec?.containers[0]?.args?.[0] ?? '');
    for (const pod of this.ofService(job, pods.list(namespace))) {
      const container = containersIn(pod.spec).find(({ name }) => name === labels?.[SERVICE_LABEL]);
      const node = pod.spec?.nodeName;
      if (!container || !node || !isReady(pod) || pod.metadata.deletionTimestamp) continue;
      const command = commandIn(secrets.get(namespace, wordsSecretOf(container) ?? '')?.data?.[key]);
      if (command)
        return { node, namespace, pod: pod.metadata.name, container: container.name, command, timeoutMs: MAX_RUN_MS };
    }
    return undefined;
  }

  private async finish({ metadata }: Stored<Job>, failure: string | undefined, output = ''): Promise<void> {
    const { client, clock } = this.deps;
    const patch = { metadata: { uid: metadata.uid, annotations: { [OUTPUT]: output } } };
    const job = await client.patch(JOBS, metadata.namespace, metadata.name, 'merge', patch);
    const [nowMs, isGood] = [clock.nowMs(), failure === undefined];
    const verdict = {
      type: isGood ? 'SuccessCriteriaMet' : 'FailureTarget',
      status: 'True',
      reason: isGood ? 'CompletionsReached' : 'CommandFailed',
      message: failure?.slice(0, 500) ?? '',
    } as const;
    const conditions = withCondition(
      withCondition([], verdict, nowMs),
      { ...verdict, type: finalType(verdict) },
      nowMs,
    );
    const startTime = job.status?.startTime ?? rfc3339(nowMs);
    const completionTime = rfc3339(Math.max(nowMs, Date.parse(startTime)));
    const status = { startTime, conditions, ...(isGood ? { succeeded: 1, completionTime } : { failed: 1 }) };
    await client.updateStatus(JOBS, { ...job, status });
    this.forget(metadata.uid);
  }
}

export function commandRunner(deps: SharedDeps, exec: Exec): Controller {
  const seen = informersOf(deps);
  const { jobs, pods, secrets, workloads } = seen;
  const runner = new Runner(deps, seen, exec, (key) => controller.queue.add(key));
  const controller: Controller = new Controller(deps, {
    name: 'service-commands',
    waitFor: [jobs, pods, secrets, ...workloads],
    reconcile: (key, signal) => runner.reconcile(key, signal),
  });
  jobs.addHandler({
    onUpsert: (job) => job.spec?.managedBy === IN_SERVICE && !isFinished(job) && controller.queue.add(keyOf(job)),
    onDelete: ({ metadata }) => runner.forget(metadata.uid),
  });
  return controller;
}
