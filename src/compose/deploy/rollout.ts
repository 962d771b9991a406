/**
 * Carries out the changes of `up`: each service when those that it depends on are ready, until all are healthy or one
 * fails.
 */
import type { KubeObject } from '../../api/object.js';
import type { Pod, Service } from '../../api/types/core-v1.js';
import type { Condition } from '../translate/dependencies.js';
import { identityOf, type ServicePlan, type Translation } from '../translate/translate.js';
import { printable } from '../../base/printable.js';
import { containersOf, hasFailed, isData, isOutdatedClaim, serviceOf, templateOf, type Changes } from './changes.js';
import { ClaimWatch } from './claim-watch.js';
import { Journal } from './journal.js';
import { trimExtensions } from './one-off-policies.js';
import { isStopped, ProgressJudge, restartsOf, statusOf, type Progress, type Stage } from './progress.js';
import { isClaim, isWorkload, POLL_MS, type ProjectClient } from './project-client.js';
import { DeployError, type Environment } from './environment.js';

const SATISFIED: Readonly<Record<Condition, readonly Stage[]>> = {
  service_started: ['started', 'healthy', 'done'],
  service_healthy: ['healthy', 'done'],
  service_completed_successfully: ['done'],
};
/** A new service may fail until its database has been initialized; an update has no such reason. */
const MAX_RESTARTS = { new: 5, updated: 2 };
/** How long to wait for a load balancer to get its address. */
const ADDRESS_MS = 10_000;

export interface RolloutPlan {
  readonly translation: Translation;
  readonly changes: Changes;
  readonly existing: readonly KubeObject[];
  readonly timeoutMs: number;
}

/** Claims and host paths that a workload writes to. */
export function storageOf(workload: KubeObject | undefined): string[] {
  const { volumes = [] } = (workload && templateOf(workload)?.spec) ?? {};
  const mounts = containersOf(workload).flatMap(({ volumeMounts = [] }) => volumeMounts);
  return volumes
    .filter(({ name }) => mounts.some((mount) => mount.name === name && !mount.readOnly))
    .flatMap(
      ({ persistentVolumeClaim, hostPath, nfs }) =>
        persistentVolumeClaim?.claimName ?? hostPath?.path ?? nfs?.path ?? [],
    );
}

/**
 * Workloads that must be gone before `workload` starts: the same service under another kind or name, and whatever hands
 * a volume over to it, as a renamed database does.
 */
export function predecessorsOf(
  workload: KubeObject,
  { translation, changes, existing }: Omit<RolloutPlan, 'timeoutMs'>,
): KubeObject[] {
  const storage = storageOf(workload);
  return existing.filter((other) => {
    const hasEnded = other.kind === 'Job' && !(other.status as { active?: number } | undefined)?.active;
    if (!isWorkload(other) || hasEnded || identityOf(other) === identityOf(workload)) return false;
    const next = translation.services.find((one) => identityOf(one.workload) === identityOf(other))?.workload;
    if (!next && !changes.obsolete.includes(other)) return false;
    const handedOver = storageOf(other).filter((one) => !storageOf(next).includes(one));
    // A service may join another's pod, or leave it.
    const namesOf = (one: KubeObject | undefined) => containersOf(one).map(({ name }) => name);
    const isMoving = namesOf(other).some((name) => namesOf(workload).includes(name) && !namesOf(next).includes(name));
    return serviceOf(other) === serviceOf(workload) || isMoving || handedOver.some((one) => storage.includes(one));
  });
}

const lacksAddress = (object: KubeObject) =>
  (object as Service).spec?.type === 'LoadBalancer' && !(object as Service).status?.loadBalancer?.ingress?.length;

export class Rollout {
  private readonly journal: Journal;
  private readonly claims: ClaimWatch;
  private readonly judges = new Map<string, ProgressJudge>();
  private readonly progress = new Map<string, Progress>();
  private readonly finished = new Set<string>();
  private readonly said = new Map<string, string>();
  private readonly unaddressedSinceMs = new Map<string, number>();

  constructor(
    private readonly client: ProjectClient,
    private readonly environment: Environment,
    private readonly plan: RolloutPlan,
  ) {
    this.journal = new Journal(client, plan.timeoutMs);
    this.claims = new ClaimWatch(client, environment.clock, plan.timeoutMs, (name, text) => this.say(name, text));
  }

  /** Throws when a service fails or the time is up. */
  async run(): Promise<void> {
    const { translation, changes, timeoutMs } = this.plan;
    const { clock } = this.environment;
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    const staying = this.plan.existing.filter(
      (one) => !changes.obsolete.includes(one) && !changes.changed.has(identityOf(one)),
    );
    await trimExtensions(this.client, [...staying, ...Array.from(changes.changed.values(), ({ wanted }) => wanted)]);
    // Names must resolve before anything starts; a published port may pass from one service to another.
    await this.journal.remove(
      changes.obsolete.filter((one) => (one as Service).spec?.type === 'LoadBalancer' || one.kind === 'NetworkPolicy'),
    );
    const isEarly = (object: KubeObject) =>
      isData(object) || object.kind === 'NetworkPolicy' || !changes.changed.get(identityOf(object))?.live;
    await this.apply([
      ...translation.claims.map(({ object }) => object),
      ...translation.services.flatMap(({ objects }) => objects.filter(isEarly)),
    ]);
    for (;;) {
      for (const service of translation.services) {
        if (this.judges.has(service.name) || this.awaitedBy(service).length > 0) continue;
        await this.start(
          service,
          service.objects.filter((object) => !isEarly(object)),
        );
      }
      const [objects, pods] = await Promise.all([this.client.running(), this.client.pods()]);
      await this.claims.check(translation.claims, objects.filter(isClaim));
      for (const service of translation.services) await this.observe(service, objects, pods);
      const areAddressed = await this.checkAddresses(objects);
      const late = translation.services.find(({ name }) => this.progress.get(name)?.stage !== 'done');
      if (!late && areAddressed) return;
      if (late && clock.monotonicMs() > deadlineMs) {
        const { text = 'starting', pod } = this.progress.get(late.name) ?? {};
        throw await this.failure(late.name, late.workload, { stage: 'failed', text: `timed out (${text})`, pod });
      }
      await clock.sleep(POLL_MS);
    }
  }

  /** Resolves with whether the earlier workloads are healthy again. */
  async rollBack(): Promise<boolean> {
    const { clock } = this.environment;
    let isHealthy = true;
    await trimExtensions(this.client, this.plan.existing);
    await this.journal.undo(async (workload) => {
      const expected = {
        mayFinish: false,
        mustFinish: false,
        unhealthySeconds: undefined,
        maxRestarts: MAX_RESTARTS.updated,
      };
      const judge = new ProgressJudge({ ...expected, earlier: await this.restartCounts() });
      const deadlineMs = clock.monotonicMs() + this.plan.timeoutMs;
      for (;;) {
        const [live, pods] = await Promise.all([this.client.find(workload), this.client.pods()]);
        const { stage, text } = judge.judge(live ?? workload, pods, clock.monotonicMs());
        this.say(workload.metadata.name ?? '', text);
        if (stage === 'done') return;
        if (stage === 'failed' || clock.monotonicMs() > deadlineMs) break;
        await clock.sleep(POLL_MS);
      }
      isHealthy = false;
    });
    return isHealthy;
  }

  private awaitedBy({ dependencies }: ServicePlan): string[] {
    return dependencies
      .filter(
        ({ service, condition }) => !SATISFIED[condition].includes(this.progress.get(service)?.stage ?? 'waiting'),
      )
      .map(({ service }) => service);
  }

  private async apply(objects: readonly KubeObject[]): Promise<void> {
    for (const object of objects) {
      const change = this.plan.changes.changed.get(identityOf(object));
      if (!change) continue;
      if (isClaim(object) && change.live && isOutdatedClaim(object, change.live)) {
        await this.claims.renew(object);
        continue;
      }
      const failedJob = change.live && hasFailed(change.live) ? change.live : undefined;
      if (failedJob) await this.client.remove([failedJob], this.plan.timeoutMs);
      await this.journal.apply(change.wanted, failedJob ? undefined : change.live);
    }
  }

  private async restartCounts(): Promise<Map<string, number>> {
    return new Map((await this.client.pods()).map((pod) => [pod.metadata.uid ?? '', restartsOf(pod)]));
  }

  private async start(service: ServicePlan, objects: readonly KubeObject[]): Promise<void> {
    const { workload } = service;
    const change = this.plan.changes.changed.get(identityOf(workload));
    for (const other of change ? predecessorsOf(workload, this.plan) : []) {
      this.say(service.name, `stopping ${identityOf(other)} first`);
      const successor = this.plan.translation.services.find((one) => identityOf(one.workload) === identityOf(other));
      await this.journal.remove([other]);
      // A service whose turn has passed would not be created again otherwise.
      if (successor && this.judges.has(successor.name)) await this.apply([successor.workload]);
    }
    if (!change && workload.kind === 'Job')
      this.environment.report.warning(`Warning: ${service.name} has not changed, so it is not run again\n`);
    // As in Docker, `up` restarts a service that has stopped.
    const stopped = change
      ? []
      : (await this.client.pods()).filter((pod) => serviceOf(pod) === serviceOf(workload) && isStopped(pod));
    await this.client.remove(stopped, this.plan.timeoutMs);
    const maxRestarts = change && !change.live ? MAX_RESTARTS.new : MAX_RESTARTS.updated;
    this.judges.set(service.name, new ProgressJudge({ ...service, maxRestarts, earlier: await this.restartCounts() }));
    await this.apply([...objects, workload]);
  }

  private async observe(service: ServicePlan, objects: readonly KubeObject[], pods: readonly Pod[]): Promise<void> {
    const { name, workload } = service;
    const live = objects.find((one) => identityOf(one) === identityOf(workload));
    const judge = this.judges.get(name);
    if (!judge) {
      if (this.awaitedBy(service).length > 0) this.say(name, `waiting for ${this.awaitedBy(service).join(', ')}`);
      return;
    }
    if (!live) throw new DeployError(`${name}: ${identityOf(workload)} was deleted by somebody else`);
    if (this.finished.has(name)) return;
    const progress = judge.judge(live, pods, this.environment.clock.monotonicMs());
    if (progress.stage === 'failed') throw await this.failure(name, live, progress);
    if (progress.stage === 'finished') {
      this.finished.add(name);
      this.environment.report.warning(
        `Warning: ${name} exited with 0 and is scaled to 0; set restart: "no" to run it exactly once\n`,
      );
      await this.client.apply({ ...workload, spec: { ...(workload.spec as object), replicas: 0 } });
    }
    this.progress.set(name, progress.stage === 'finished' ? { ...progress, stage: 'done' } : progress);
    this.say(name, progress.text);
  }

  /**
   * False while a load balancer may still get its address. One that was refused fails; without a controller there is
   * nothing to wait for.
   */
  private async checkAddresses(objects: readonly KubeObject[]): Promise<boolean> {
    const nowMs = this.environment.clock.monotonicMs();
    let isSettled = true;
    for (const { metadata } of objects.filter(
      (one) => lacksAddress(one) && this.plan.changes.changed.has(identityOf(one)),
    )) {
      const { uid = '', name } = metadata;
      const sinceMs = this.unaddressedSinceMs.get(uid) ?? nowMs;
      this.unaddressedSinceMs.set(uid, sinceMs);
      isSettled &&= nowMs - sinceMs > ADDRESS_MS;
      const refusal =
        nowMs - sinceMs > ADDRESS_MS &&
        (await this.client.warnings()).find(({ involvedObject }) => involvedObject.uid === uid);
      if (refusal) throw new DeployError(`service/${name} got no address: ${printable(refusal.message ?? '')}`);
    }
    return isSettled;
  }

  /** The failure includes the cluster's and the container's messages, because a rollback is about to delete the pod. */
  private async failure(name: string, workload: KubeObject, { text, pod }: Progress): Promise<DeployError> {
    const claims = storageOf(workload);
    const events = (await this.client.warnings())
      .filter(({ involvedObject: { kind, name: of = '' } }) =>
        kind === 'PersistentVolumeClaim'
          ? claims.includes(of)
          : pod
            ? of === pod.metadata.name
            : kind !== 'Pod' && of.startsWith(workload.metadata.name ?? ''),
      )
      .map(({ reason, message = '' }) => `${reason}: ${message.trim()}`);
    const status = pod && statusOf(pod);
    const isBetweenRuns = status?.state?.waiting !== undefined;
    const log = pod && status ? await this.client.logTail(pod.metadata.name ?? '', status.name, isBetweenRuns) : '';
    const lines = [
      ...[...new Set(events)].slice(-3),
      ...log
        .split('\n')
        .filter(Boolean)
        .map((line) => `| ${line}`),
    ];
    return new DeployError([`${name}: ${text}`, ...lines].map(printable).join('\n    '));
  }

  private say(name: string, text: string): void {
    if (this.said.get(name) !== text) this.environment.report.progress(`${name}: ${printable(text)}\n`);
    this.said.set(name, text);
  }
}
