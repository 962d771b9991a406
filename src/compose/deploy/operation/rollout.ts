/** Carries out a plan: each step when those that it depends on are ready, until all are healthy or one fails. */
import { asHealthCheck } from '../../../api/problems/problem.js';
import { isNotFound } from '../../../api/errors.js';
import { STOP_SECONDS } from '../../../api/skein/docker-annotations.js';
import type { KubeObject, Stored } from '../../../api/object.js';
import { isReady } from '../../../api/readiness.js';
import type { Pod, Service } from '../../../api/types/core-v1.js';
import { EAGERLY, poll } from '../../../base/poll.js';
import { printable } from '../../../base/printable.js';
import type { Condition } from '../../translate/dependencies.js';
import { identityOf } from '../../translate/translate.js';
import { serviceOf, storageOf } from '../plans/changes.js';
import { ClaimWatch } from './claim-watch.js';
import { DeployError } from '../environment.js';
import { recordChoices } from '../observation/exposure.js';
import { rememberRemoved } from '../images/kept-images.js';
import { recordHomes } from '../observation/machines.js';
import type { Observed } from '../observation/observe.js';
import { trimExtensions } from '../commands/one-off-policies.js';
import { operationsOf, type Operation, type Plan, type Step } from '../plans/plan.js';
import {
  exitText,
  hasStarted,
  isShaky,
  ProgressJudge,
  restartsOf,
  statusOf,
  type Progress,
  type Stage,
} from './progress.js';
import { isClaim, isWorkload, unless, type ProjectClient } from '../project-client.js';
import type { Session } from '../session.js';
import { isChange, type UpdatePoint } from './update-point.js';

const SATISFIED: Readonly<Record<Condition, readonly Stage[]>> = {
  service_started: ['started', 'healthy', 'done'],
  service_healthy: ['healthy', 'done'],
  service_completed_successfully: ['done'],
};
/** A new service may fail until its database has been initialized; an update has no such reason. */
const MAX_RESTARTS = { new: 5, updated: 2 };
/** How long to wait for a load balancer to get its address. */
const ADDRESS_MS = 10_000;

const lacksAddress = (object: KubeObject) =>
  (object as Service).spec?.type === 'LoadBalancer' && !(object as Service).status?.loadBalancer?.ingress?.length;

export class Rollout {
  private readonly claims: ClaimWatch;
  private readonly judges = new Map<string, ProgressJudge>();
  private readonly progress = new Map<string, Progress>();
  private readonly finished = new Set<string>();
  private readonly crashesShown = new Set<string>();
  private readonly logsRead = new Set<string>();
  private readonly said = new Map<string, string>();
  private readonly unaddressedSinceMs = new Map<string, number>();
  private readonly client: ProjectClient;

  constructor(
    private readonly session: Session,
    private readonly plan: Plan,
    private readonly observed: Observed,
    /** Taken before the first change. */
    private point?: UpdatePoint,
  ) {
    const { client, clock, timeoutMs } = session;
    this.client = client;
    this.claims = new ClaimWatch(client, clock, timeoutMs, (name, text) => this.say(name, text));
  }

  /** Runs the plan up to the end of its steps. Throws when a service fails or the time is up. */
  async run(): Promise<void> {
    try {
      await this.runSteps();
    } catch (error) {
      // The pods that it has not ended keep their own time to stop.
      const services = operationsOf(this.plan).flatMap((one) => (one.type === 'stop-within' ? one.services : []));
      if (services.length > 0) await this.setStopTime(services, undefined);
      throw error;
    }
  }

  private async runSteps(): Promise<void> {
    const { before, steps, claims } = this.plan;
    const { clock, timeoutMs } = this.session;
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    const removed = before.flatMap((one) => (one.type === 'remove' ? one.objects : []));
    // The next `up` after `down` starts the same images on the data that has stayed.
    if (steps.length === 0 && removed.some(isWorkload)) await rememberRemoved(this.client, this.observed, removed);
    // A step is not left half done, so a service that it has stopped is not left so.
    for (const operation of before) {
      this.session.cancelled?.throwIfAborted();
      await this.carryOut(operation);
    }
    if (steps.length === 0) return;
    await poll(clock, EAGERLY, deadlineMs - clock.monotonicMs(), async (isLate) => {
      this.session.cancelled?.throwIfAborted();
      const ready = steps.filter((one) => !this.judges.has(one.name) && this.awaitedBy(one).length === 0);
      const earlier = ready.length > 0 ? await this.client.pods() : [];
      for (const step of ready) await this.start(step, earlier);
      const [objects, pods] = await Promise.all([this.client.running(), this.client.pods()]);
      await this.claims.check(claims, objects.filter(isClaim));
      for (const service of steps) await this.observe(service, objects, pods);
      const areAddressed = await this.checkAddresses(objects);
      const late = steps.find(({ name }) => this.progress.get(name)?.stage !== 'done');
      if (!late && areAddressed) return true;
      if (late && isLate()) {
        const { text = 'starting', pod } = this.progress.get(late.name) ?? {};
        throw await this.failure(late.name, late.workload, { stage: 'failed', text: `timed out (${text})`, pod });
      }
      return undefined;
    });
  }

  private awaitedBy({ dependencies }: Step): string[] {
    return dependencies
      .filter(
        ({ service, condition }) => !SATISFIED[condition].includes(this.progress.get(service)?.stage ?? 'waiting'),
      )
      .map(({ service }) => service);
  }

  private needsHealthy({ name, dependencies }: Step, other: string): boolean {
    const waits = dependencies.some(({ service, condition }) => service === other && condition === 'service_healthy');
    return waits && !this.judges.has(name);
  }

  async perform(operations: readonly Operation[]): Promise<void> {
    for (const operation of operations) await this.carryOut(operation);
  }

  private async carryOut(operation: Operation): Promise<unknown> {
    const { client, report, timeoutMs } = this.session;
    switch (operation.type) {
      case 'apply':
        return client.apply(operation.object);
      case 'patch':
        return client.patch(operation.object, operation.patch);
      case 'remove':
        return client.remove(operation.objects, timeoutMs);
      case 'reapply': {
        const hasBegun = this.plan.steps.some(
          ({ name, workload }) => identityOf(workload) === identityOf(operation.object) && this.judges.has(name),
        );
        return hasBegun && client.apply(operation.object);
      }
      case 'await-stop':
        return this.untilStopped(operation.workloads.map(serviceOf));
      case 'stop-within':
        return this.setStopTime(operation.services, operation.seconds);
      case 'renew-claim':
        return this.claims.renew(operation.object, this.session.isResumed);
      case 'record-homes':
        return recordHomes(client, this.observed.machines, operation.homes);
      case 'record-choices':
        return recordChoices(client, this.observed.existing);
      case 'label-namespace':
        return client.labelNamespace(operation.labels);
      case 'trim-extensions':
        return trimExtensions(client, operation.objects);
      case 'say':
        return report.progress(`${printable(operation.text)}\n`);
    }
  }

  private async setStopTime(services: readonly string[], seconds: number | undefined): Promise<void> {
    const patch = { metadata: { annotations: { [STOP_SECONDS]: seconds?.toString() ?? null } } };
    const pods = (await this.client.pods()).filter(
      (one) => services.includes(serviceOf(one)) && (seconds !== undefined || !one.metadata.deletionTimestamp),
    );
    await Promise.all(pods.map((pod) => this.client.patch(pod, patch).catch(unless(isNotFound))));
  }

  private async untilStopped(services: readonly string[]): Promise<void> {
    const { clock, timeoutMs } = this.session;
    const isLeft = ({ metadata, status }: Pod) =>
      metadata.deletionTimestamp !== undefined || !['Succeeded', 'Failed'].includes(status?.phase ?? '');
    await poll(clock, EAGERLY, timeoutMs, async (isLate) => {
      const pod = (await this.client.pods()).find((one) => services.includes(serviceOf(one)) && isLeft(one));
      if (pod && isLate()) throw new DeployError(`timed out while the pod ${pod.metadata.name} is stopping`);
      return !pod || undefined;
    });
  }

  private async start(step: Step, before: readonly Stored<Pod>[]): Promise<void> {
    const maxRestarts = step.start === 'new' ? MAX_RESTARTS.new : MAX_RESTARTS.updated;
    const known = new Set(this.observed.machines.pods.map(({ metadata }) => metadata.uid));
    // Others may be from this very step, as another peer has carried it out.
    const pods = before.filter(({ metadata }) => !this.session.isResumed || known.has(metadata.uid));
    const earlier = new Map(pods.map((pod) => [pod.metadata.uid, restartsOf(pod)]));
    const shaky = new Set(
      pods.filter((pod) => isShaky(pod, this.session.clock.nowMs())).map((pod) => pod.metadata.uid),
    );
    const isTrusted =
      step.isTrusted && !pods.some((pod) => serviceOf(pod) === serviceOf(step.workload) && shaky.has(pod.metadata.uid));
    if (isChange(step)) await this.takePoint();
    await this.perform(step.operations);
    this.judges.set(
      step.name,
      new ProgressJudge({
        ...step,
        maxRestarts,
        earlier,
        ...(!isTrusted && { shaky }),
        isRestart: step.start === 'restarted',
      }),
    );
  }

  private async takePoint(): Promise<void> {
    const { point } = this;
    this.point = undefined;
    const ready = this.plan.steps.filter((one) => !this.judges.has(one.name) && this.awaitedBy(one).length === 0);
    await point?.take(ready, (operations) => this.perform(operations));
  }

  private async observe(service: Step, objects: readonly KubeObject[], pods: readonly Stored<Pod>[]): Promise<void> {
    const { name, workload } = service;
    const live = objects.find((one) => identityOf(one) === identityOf(workload));
    const judge = this.judges.get(name);
    if (!judge) {
      if (this.awaitedBy(service).length > 0) this.say(name, `waiting for ${this.awaitedBy(service).join(', ')}`);
      return;
    }
    if (!live) throw new DeployError(`${name}: ${identityOf(workload)} was deleted by somebody else`);
    if (service.isUnwatched) this.progress.set(name, { stage: 'done', text: '' });
    if (this.finished.has(name) || service.isUnwatched) return;
    const progress = judge.judge(live, pods, this.session.clock.monotonicMs());
    const hookFailure = await this.hookFailure(service, pods);
    if (hookFailure) throw await this.failure(name, live, hookFailure);
    if (service.isAttached && this.hasHandedOver(service, progress)) {
      this.finished.add(name);
      this.progress.set(name, { stage: 'done', text: 'started' });
      return this.say(name, 'started');
    }
    if (progress.stage === 'failed') throw await this.failure(name, live, progress);
    const waiter = progress.isUnhealthy && this.plan.steps.find((one) => this.needsHealthy(one, name));
    if (waiter) {
      const text = `it is unhealthy, and ${waiter.name} waits for it: ${progress.text}; a slow start needs start_period`;
      throw await this.failure(name, live, { ...progress, text });
    }
    const dependent = progress.hasExited && this.plan.steps.find((one) => this.needsHealthy(one, name));
    if (dependent) {
      const text = `it exited with 0, but ${dependent.name} needs it to be healthy; to wait for its end, use the condition service_completed_successfully`;
      throw await this.failure(name, live, { stage: 'failed', text });
    }
    if (progress.stage === 'finished') this.finished.add(name);
    // `start` and `restart` have the deployed workload, whose settings they keep.
    if (progress.stage === 'finished' && workload.metadata.uid === undefined) {
      this.session.report.warning(
        `Warning: ${name} exited with 0 and is scaled to 0; set restart: "no" to run it exactly once\n`,
      );
      await this.client.apply({ ...workload, spec: { ...(workload.spec as object), replicas: 0 } });
    }
    this.progress.set(name, progress.stage === 'finished' ? { ...progress, stage: 'done' } : progress);
    this.say(name, progress.text);
    if (progress.pod) await this.showCrash(name, progress.pod);
  }

  /** Whether its containers have run, and no other step waits for more than that. */
  private hasHandedOver({ name }: Step, { stage, pod }: Progress): boolean {
    const isAwaited = this.plan.steps.some(
      (one) =>
        !this.judges.has(one.name) &&
        one.dependencies.some(({ service, condition }) => service === name && condition !== 'service_started'),
    );
    return !isAwaited && (stage === 'failed' ? pod !== undefined && hasStarted(pod) : stage !== 'waiting');
  }

  /** The kubelet ends a container whose `post_start` has failed, which would look like any other exit. */
  private async hookFailure({ workload }: Step, pods: readonly Stored<Pod>[]): Promise<Progress | undefined> {
    const suspects = pods.filter(
      (pod) =>
        serviceOf(pod) === serviceOf(workload) &&
        !this.observed.machines.pods.some(({ metadata }) => metadata.uid === pod.metadata.uid) &&
        !isReady(pod) &&
        pod.spec?.containers.some(({ lifecycle }) => lifecycle?.postStart),
    );
    const events = suspects.length > 0 ? await this.client.warnings() : [];
    const pod = suspects.find(({ metadata }) =>
      events.some(
        ({ reason, involvedObject }) => reason === 'FailedPostStartHook' && involvedObject.uid === metadata.uid,
      ),
    );
    return pod && { stage: 'failed', text: 'its post_start hook failed', pod };
  }

  /** The restarts that a service is allowed take minutes, so the log of its first crash is shown at once. */
  private async showCrash(name: string, pod: Stored<Pod>): Promise<void> {
    const { state, lastState, restartCount } = statusOf(pod) ?? {};
    const exit = state?.terminated ?? lastState?.terminated;
    const attempt = `${pod.metadata.uid} ${restartCount} ${state?.terminated === undefined}`;
    if (!exit?.exitCode || this.crashesShown.has(name) || this.logsRead.has(attempt)) return;
    this.logsRead.add(attempt);
    const lines = await this.logOf(pod, state?.terminated === undefined);
    if (lines.length === 0) return;
    this.crashesShown.add(name);
    const head = `${name}: ${exitText(pod)}, and may still recover. The end of its log:`;
    this.session.report.progress(`${[head, ...lines].map(printable).join('\n    ')}\n`);
  }

  private async logOf(pod: Stored<Pod>, isPrevious: boolean): Promise<string[]> {
    const status = statusOf(pod);
    const log = status ? await this.client.logTail(pod.metadata.name, status.name, isPrevious) : '';
    return log.split('\n').flatMap((line) => (line ? `| ${line}` : []));
  }

  /**
   * False while a load balancer may still get its address. One that was refused fails; without a controller there is
   * nothing to wait for.
   */
  private async checkAddresses(objects: readonly Stored[]): Promise<boolean> {
    const nowMs = this.session.clock.monotonicMs();
    const applied = operationsOf(this.plan).flatMap((one) => (one.type === 'apply' ? [identityOf(one.object)] : []));
    let isSettled = true;
    for (const { metadata } of objects.filter((one) => lacksAddress(one) && applied.includes(identityOf(one)))) {
      const { uid, name } = metadata;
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
      .map(({ reason, message = '' }) => `${reason}: ${asHealthCheck(message.trim())}`);
    const log = pod ? await this.logOf(pod, statusOf(pod)?.state?.waiting !== undefined) : [];
    const lines = [...[...new Set(events)].slice(-3), ...log];
    return new DeployError([`${name}: ${text}`, ...lines].map(printable).join('\n    '));
  }

  private say(name: string, text: string): void {
    if (this.said.get(name) !== text) this.session.report.progress(`${name}: ${printable(text)}\n`);
    this.said.set(name, text);
  }
}
