/**
 * The scheduler: gives every pending pod a node. A pure core (`Placer` over `ClusterState`) and this thin loop around
 * it.
 *
 * Guarantees: one pod at a time is decided, against a picture that includes all earlier decisions; bindings are written
 * concurrently and a failed one is undone and retried; a pod that fits nowhere says why in an Event and in its
 * condition and is tried again when something changed that may help; where ending pods of lower priority makes room for
 * it, they are ended and the room is kept (`Preemptor`). The API refuses to bind a pod twice, so two schedulers at once
 * (during a takeover) do no harm beyond wasted work.
 */
import type { Cancel, Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Metrics } from '../../base/metrics.js';
import type { Random } from '../../base/random.js';
import { isNotFound } from '../../api/errors.js';
import type { KubeObject, Stored } from '../../api/object.js';
import type { Namespace, Node, Pod, Service as KubeService } from '../../api/types/core-v1.js';
import type { PodDisruptionBudget } from '../../api/types/policy-v1.js';
import { NAMESPACES, NETWORKPOLICIES, NODES, PODDISRUPTIONBUDGETS, PODS, SERVICES } from '../../api/resource.js';
import type { Client } from '../../client/client.js';
import { Informer } from '../../client/informer.js';
import { SharedWork } from '../../client/shared-work.js';
import { unsupervised, type Supervisor } from '../../client/supervisor.js';
import { ClusterState } from './cluster-state.js';
import { DynamicResources } from './devices/dynamic-resources.js';
import { filtersWith } from './filters/default-filters.js';
import { podAffinity } from './filters/pod-affinity.js';
import { isLost, reachable } from './filters/reachable.js';
import { volumeBinding } from './filters/volume-binding.js';
import { volumeLimits } from './filters/volume-limits.js';
import { volumeRestrictions } from './filters/volume-restrictions.js';
import { PendingPods } from './pending-pods.js';
import { SchedulerMetrics } from './scheduler-metrics.js';
import { Placer } from './placement.js';
import type { PodInfo } from './pod-info.js';
import { Preemptor } from './preemptor.js';
import { Reporter } from './reporter.js';
import { DEFAULT_SCHEDULER_OPTIONS, type SchedulerOptions } from './scheduler-options.js';
import { DEFAULT_SCORES } from './scores/default-scores.js';
import { SchedulingQueue, type Entry } from './scheduling-queue.js';
import { VolumeBinder, type Reservation } from './volumes/volume-binder.js';
import { VolumeView } from './volumes/volume-view.js';
import type { NetworkPolicy } from '../../api/types/networking-v1.js';
import { nodeKind, UNUSUAL_NODES } from './filters/node-kind.js';

export interface SchedulerDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly supervisor?: Supervisor;
  /** Breaks ties between equally good nodes. */
  readonly random: Random;
  /** Returns the names of the nodes known to be dead right now. If absent, only taints are used. */
  readonly unreachable?: () => ReadonlySet<string>;
  /** Whether this partition has a majority of the registered peers; true by default. */
  readonly hasMajority?: () => boolean;
}

const BY_NAMESPACE = { namespace: ({ metadata }: KubeObject) => [metadata.namespace ?? ''] };

/** A new instance for each term of office: stop it when the role is lost, make another when it is won again. */
export function createScheduler(deps: SchedulerDeps, options: SchedulerOptions = {}): Service {
  return new Scheduler(deps, { ...DEFAULT_SCHEDULER_OPTIONS, ...options });
}

class Scheduler implements Service {
  readonly name = 'scheduler';
  private readonly state: ClusterState;
  private readonly queue: SchedulingQueue;
  private readonly placer: Placer;
  private readonly reporter: Reporter;
  private readonly preemptor: Preemptor;
  private readonly informers: {
    readonly pods: Informer<Pod>;
    readonly nodes: Informer<Node>;
    readonly policies: Informer<NetworkPolicy>;
    readonly services: Informer<KubeService>;
    readonly namespaces: Informer<Namespace>;
    readonly budgets: Informer<PodDisruptionBudget>;
  };
  private readonly volumes: VolumeView;
  private readonly volumeBinder: VolumeBinder;
  private readonly devices: DynamicResources;
  private readonly bindings = new Set<Promise<void>>();
  /** Pods that wait for volumes; no more than there are pending pods. */
  private readonly preparing = new Set<Promise<void>>();
  private readonly abort = new AbortController();
  private running: Promise<void> | undefined;
  private wakeUp: PromiseWithResolvers<void> | undefined;
  private readonly metrics: SchedulerMetrics;

  constructor(
    private readonly deps: SchedulerDeps,
    private readonly options: Required<SchedulerOptions>,
  ) {
    const { metrics } = deps;
    const affinity = new SharedWork(deps, 'affinity');
    this.state = new ClusterState({
      hooks: {
        charge: (object, work) => affinity.runSync({ resource: PODS, object }, work),
        isQuarantined: (object) => affinity.isQuarantined({ resource: PODS, object }),
        onIgnored: (pod, why) => this.reporter.termsIgnored(pod, why),
      },
    });
    this.informers = {
      pods: new Informer(deps, PODS, { slicesFirstList: true }),
      nodes: new Informer(deps, NODES, { indexes: UNUSUAL_NODES }),
      policies: new Informer(deps, NETWORKPOLICIES, { indexes: BY_NAMESPACE }),
      services: new Informer(deps, SERVICES, { indexes: BY_NAMESPACE }),
      namespaces: new Informer(deps, NAMESPACES),
      budgets: new Informer(deps, PODDISRUPTIONBUDGETS, { indexes: BY_NAMESPACE }),
    };
    this.volumes = new VolumeView(deps);
    this.devices = new DynamicResources(deps);
    const isAlive = (name: string) => this.state.node(name) !== undefined && !deps.unreachable?.().has(name);
    const isGivenUp = (name: string) => isLost(this.state.node(name)) && deps.hasMajority?.() !== false;
    const mayProvision = (name: string) => isAlive(name) && !isGivenUp(name);
    this.volumeBinder = new VolumeBinder(deps, this.volumes, { mayProvision, isGivenUp }, options.volumeTimeoutMs);
    const ordinary = filtersWith(
      nodeKind({ ...this.informers, volumes: this.volumes }),
      volumeRestrictions(this.volumes),
      volumeLimits(this.volumes),
      volumeBinding(this.volumes, isAlive, mayProvision),
    ).concat(this.devices.filter);
    const filters = deps.unreachable ? [reachable(deps.unreachable), ...ordinary] : ordinary;
    this.queue = new SchedulingQueue(deps.clock, filters, options);
    this.placer = new Placer({ state: this.state, serviceSelector: (pod) => this.serviceSelector(pod) }, deps.random, {
      filters,
      scores: [...DEFAULT_SCORES, this.devices.score],
      percentageOfNodesToScore: options.percentageOfNodesToScore,
    });
    this.reporter = new Reporter(deps, {
      maxWrites: options.maxReportWrites,
      maxWaiting: options.maxReportsWaiting,
      maxRemembered: 10_000,
    });
    const { pods, budgets } = this.informers;
    this.preemptor = new Preemptor({
      ...deps,
      state: this.state,
      queue: this.queue,
      reporter: this.reporter,
      pods,
      budgets,
    });
    this.metrics = new SchedulerMetrics(metrics);
  }

  /** Begins in the background, once its view of the cluster is complete. */
  async start(): Promise<void> {
    this.listen();
    for (const informer of this.watched()) await informer.start();
    this.running ??= this.run(this.abort.signal);
  }

  async stop(): Promise<void> {
    this.abort.abort(new Error('scheduler stopped'));
    this.wake();
    await Promise.all(this.watched().map((informer) => informer.stop()));
    await this.running;
    await Promise.all(this.preparing);
    await Promise.all(this.bindings);
    await this.preemptor.stop();
    await this.reporter.stop();
  }

  private watched() {
    return [...Object.values(this.informers), ...this.volumes.informers, ...this.devices.view.informers];
  }

  private listen(): void {
    const { state, queue } = this;
    const pods = new PendingPods(state, queue, ({ metadata: { uid } }) => {
      this.reporter.forget(uid);
      this.preemptor.forget(uid);
    });
    const waking =
      <A extends unknown[]>(handle: (...args: A) => void) =>
      (...args: A) => {
        handle(...args);
        this.wake();
      };
    this.informers.namespaces.addHandler({
      onUpsert: waking(({ metadata }: Stored<Namespace>) => {
        // Terms with a namespace selector may mean other pods now.
        if (state.setNamespace(metadata.name, metadata.labels ?? {})) queue.note('pod-placed');
      }),
      onDelete: ({ metadata }) => void state.setNamespace(metadata.name, undefined),
    });
    this.informers.nodes.addHandler({
      onUpsert: waking((node: Stored<Node>) => {
        if (state.upsertNode(node)) queue.note('node-changed');
      }),
      onDelete: waking(({ metadata }: Stored<Node>) => {
        state.removeNode(metadata.name);
        queue.note('node-changed');
      }),
    });
    this.informers.policies.addHandler({
      onUpsert: waking((_: NetworkPolicy, previous?: NetworkPolicy) => previous && queue.note('node-changed')),
      onDelete: waking(() => queue.note('node-changed')),
    });
    this.volumes.onChange(waking(() => queue.note('volume-changed')));
    this.devices.view.onChange(waking(() => queue.note('device-changed')));
    this.informers.pods.addHandler({
      onUpsert: waking((pod: Stored<Pod>, previous: Stored<Pod> | undefined) => pods.upsert(pod, previous)),
      onDelete: waking((pod: Pod) => pods.remove(pod)),
    });
  }

  private async run(signal: AbortSignal): Promise<void> {
    const stopped = new Promise<void>((resolve) => signal.addEventListener('abort', () => resolve(), { once: true }));
    await Promise.race([Promise.all(this.watched().map(({ synced }) => synced)), stopped]);
    while (!signal.aborted) {
      this.queue.settle();
      this.state.terms.settle();
      const more = this.turn();
      this.metrics.pending(this.queue.size - this.queue.refusedCount, this.queue.refusedCount);
      try {
        if (more) await this.deps.clock.sleep(0, signal);
        else await this.rest();
      } catch {
        return;
      }
    }
  }

  /** Decides as many pods as one turn of the event loop allows. True when there may be more to do at once. */
  private turn(): boolean {
    const { clock } = this.deps;
    const began = clock.monotonicMs();
    for (let decided = 0; decided < this.options.turnPods; decided++) {
      if (this.bindings.size >= this.options.maxBindings) return false;
      if (this.preemptor.size >= this.options.maxPreemptions) return false;
      const entry = this.queue.take();
      if (!entry) return false;
      this.attempt(entry);
      if (clock.monotonicMs() - began >= this.options.turnMs) return true;
    }
    return true;
  }

  /** A pod that is quarantined, or whose decision throws, is retried with back-off and holds up no other. */
  private attempt(entry: Entry): void {
    const { supervisor = unsupervised, log } = this.deps;
    const { pod, key } = entry.info;
    const item = { component: 'scheduler', key, subject: this.informers.pods.subject(key) };
    if (supervisor.isQuarantined(item)) {
      this.queue.retry(entry);
      return;
    }
    try {
      supervisor.runSync(item, () => this.decide(entry));
    } catch (error) {
      this.metrics.attempted('error');
      if (this.state.isAssumed(key)) this.state.removePod(key);
      this.queue.retry(entry);
      log.error('scheduling failed, will retry', { pod: key, error: errorText(error) });
      this.reporter.failed(pod, `internal error: ${errorText(error)}`, false);
    }
  }

  private decide(entry: Entry): void {
    const { clock } = this.deps;
    const { info } = entry;
    const began = clock.monotonicMs();
    const refusal = this.state.terms.refusalOf(info);
    if (refusal !== undefined) {
      this.metrics.decided('unschedulable', 0);
      this.reporter.failed(info.pod, `0/${this.state.nodes.length} nodes are available: ${refusal}.`, true);
      // Only removing a pod can free room in the budget, and nothing helps a pod that is too large by itself.
      this.queue.refuse(entry, new Set([info.oversized ? 'PodSize' : podAffinity.name]));
      return;
    }
    this.devices.begin(info);
    if (this.devices.isGated) return this.queue.refuse(entry, new Set([this.devices.filter.name]));
    const placement = this.placer.place(info);
    this.metrics.decided(placement.ok ? 'scheduled' : 'unschedulable', (clock.monotonicMs() - began) / 1000);
    if (placement.ok) {
      this.metrics.bound((clock.nowMs() - Date.parse(info.pod.metadata.creationTimestamp ?? '')) / 1000);
      this.reporter.withdraw(info.pod.metadata.uid);
      this.state.assume(info, placement.node.name);
      const nominated = this.state.nominations.remove(info.key);
      if (nominated !== undefined && nominated !== placement.node.name) this.queue.note('pod-removed');
      this.queue.note('pod-placed');
      const volumes = this.volumeBinder.reserve(info.pod, placement.node);
      const devices = this.devices.reserve(placement.node);
      if (volumes || devices)
        this.prepare(entry, placement.node.name, { VolumeBinding: volumes, DynamicResources: devices });
      else this.startBinding(entry, placement.node.name);
      return;
    }
    const { search } = placement;
    const givingBack: Promise<void> | undefined = this.devices
      .refused()
      ?.finally(() => givingBack && this.preparing.delete(givingBack));
    if (givingBack) this.preparing.add(givingBack);
    const whyNoRoom = this.preemptor.attempt(entry, search, () => this.wake());
    this.reporter.failed(info.pod, search.text(whyNoRoom), true);
    this.queue.refuse(entry, search.refusing);
  }

  private startBinding(entry: Entry, nodeName: string): void {
    const binding = this.bind(entry, nodeName).finally(() => {
      this.bindings.delete(binding);
      this.wake();
    });
    this.bindings.add(binding);
  }

  /** First the volumes and devices, which may take long: others are bound meanwhile. */
  private prepare(entry: Entry, nodeName: string, reservations: Record<string, Reservation | undefined>): void {
    const binds = Object.entries(reservations).map(async ([plugin, reservation]) => {
      await reservation?.bind(this.abort.signal).catch((cause: unknown) => {
        throw new Error(`running PreBind plugin "${plugin}": ${errorText(cause)}`, { cause });
      });
    });
    const preparing = Promise.all(binds)
      .then(
        () => {
          // The pod may have gone while its volumes were made.
          const { key } = entry.info;
          if (this.state.isAssumed(key) && this.state.placedPod(key) === entry.info) this.startBinding(entry, nodeName);
        },
        (error: Error) => this.notBound(entry, nodeName, error.cause, error.message),
      )
      .finally(() => {
        this.preparing.delete(preparing);
        this.wake();
      });
    this.preparing.add(preparing);
  }

  private async bind(entry: Entry, nodeName: string): Promise<void> {
    const { pod, key } = entry.info;
    const { namespace, name, uid } = pod.metadata;
    const binding = {
      apiVersion: 'v1',
      kind: 'Binding',
      metadata: { namespace, name, ...(uid ? { uid } : {}) },
      target: { apiVersion: 'v1', kind: 'Node', name: nodeName },
    };
    // The write waits until after this turn's decisions: between two of them, it would push the nodes out of the CPU's
    // caches.
    await Promise.resolve();
    try {
      await this.deps.client.createSubresource(PODS, namespace, name, 'binding', binding);
    } catch (error) {
      this.notBound(entry, nodeName, error, `binding rejected: ${errorText(error)}`);
      return;
    }
    if (this.queue.get(key) === entry) this.queue.remove(key);
    this.reporter.scheduled(pod, nodeName);
  }

  /** What was decided is undone, and the pod tried again. */
  private notBound(entry: Entry, nodeName: string, error: unknown, text: string): void {
    const { pod, key } = entry.info;
    const { namespace, name } = pod.metadata;
    this.metrics.attempted('error');
    // Unless the informer has confirmed it meanwhile: then the write did take place.
    if (this.state.isAssumed(key)) {
      this.state.removePod(key);
      this.queue.note('pod-removed');
    }
    const nominated = this.informers.pods.get(namespace, name)?.status?.nominatedNodeName;
    if (nominated && this.queue.get(key) === entry) this.state.nominations.set(entry.info, nominated);
    if (isNotFound(error) && !this.informers.pods.get(namespace, name)) this.queue.remove(key);
    else this.queue.retry(entry);
    if (this.abort.signal.aborted) return;
    this.deps.log.warn('binding failed', { pod: key, node: nodeName, error: errorText(error) });
    if (!isNotFound(error)) this.reporter.failed(pod, text, false);
  }

  private serviceSelector(pod: PodInfo): Readonly<Record<string, string>> | undefined {
    let merged: Record<string, string> | undefined;
    for (const { spec } of this.informers.services.byIndex('namespace', pod.namespace)) {
      const selector = Object.entries(spec?.selector ?? {});
      if (selector.length === 0 || !selector.every(([key, value]) => pod.labels[key] === value)) continue;
      Object.assign((merged ??= {}), spec?.selector);
    }
    return merged;
  }

  /** Sleeps until something happens or becomes due. */
  private async rest(): Promise<void> {
    const wakeUp = (this.wakeUp = Promise.withResolvers<void>());
    const dueInMs = this.queue.nextDueInMs();
    let cancel: Cancel | undefined;
    // The queue may be full of due pods while all binding slots are taken: then a finished binding wakes us.
    if (dueInMs !== undefined) cancel = this.deps.clock.timer(Math.max(dueInMs, 1), () => wakeUp.resolve());
    if (this.abort.signal.aborted) wakeUp.resolve();
    await wakeUp.promise;
    cancel?.();
    this.wakeUp = undefined;
  }

  private wake(): void {
    this.wakeUp?.resolve();
  }
}
