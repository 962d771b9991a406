/**
 * Runs the pods that are bound to this node.
 *
 * Level-triggered: the pod informer, runtime events, probe results and timers only queue a pod's uid; a worker then
 * looks at everything again. One worker per pod at a time, `workers` pods at once. Stopping leaves all containers
 * running; the next start adopts them. What the runtime has of pods that the API does not know is ended, once the
 * informer is synced and `isCurrent` says that this peer's state can be believed.
 */
import { waitAtMost } from '../../base/at-most.js';
import type { Cancel } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText } from '../../base/log.js';
import { noMetrics } from '../../base/metrics.js';
import { within } from '../../base/tracing.js';
import { runQueueWorker } from '../../client/queue-worker.js';
import { unsupervised } from '../../client/supervisor.js';
import { WorkQueue } from '../../client/work-queue.js';
import type { Stored } from '../../api/object.js';
import { PODS } from '../../api/resource.js';
import type { Pod } from '../../api/types/core-v1.js';
import { LAST_EVENTS_MS } from '../../client/event-gathering.js';
import { createEventRecorder, type EventRecorder, type EventType } from '../../client/event-recorder.js';
import { Informer } from '../../client/informer.js';
import { Prober, type ProbeCount } from '../probes/prober.js';
import { objectSource } from '../../volumes/mounts/object-source.js';
import { PodVolumes, type PodFiles } from '../../volumes/mounts/pod-volumes.js';
import { ServiceAccountTokens } from '../../volumes/mounts/service-account-tokens.js';
import { StorageOperations } from '../../volumes/storage-operations.js';
import { deadContainers } from './eviction/dead-containers.js';
import { commandIn } from './hidden-words.js';
import { execAnswer, runCommand } from './hooks.js';
import type { KubeletDeps, KubeletOptions } from './kubelet-deps.js';
import { KubeletMetrics, type SyncKind } from './kubelet-metrics.js';
import { isTerminalPhase, sameStatus, changesOnlyStatus, type Observed } from './pod-model.js';
import type { Suspension, Verdict } from './plan.js';
import { orphan, podsSeenIn } from './orphans.js';
import { PodAdmitter } from './pod-admitter.js';
import { newPodState, PodWorker } from './pod-worker.js';
import { Resizer } from './resizer.js';
import { learn } from './status-writer.js';
import type { PodState } from './pod-state.js';
import { SyncSlots } from './sync-slots.js';
import { PodSleep } from './pod-sleep.js';
import { VolumeRefresher } from './volume-refresher.js';

const kindOf = ({ pod, observed, removed }: PodState): SyncKind => {
  if (removed || pod.metadata.deletionTimestamp !== undefined) return 'terminating';
  return observed.sandboxes.length === 0 ? 'create' : 'sync';
};

const RETRY = { baseMs: 500, maxMs: 30_000 } as const;
const FAILURES_BEFORE_REMOVAL = 3;
/** A sleeping pod has no files to refresh, and a wake syncs it anyway. */
const ASLEEP_RESYNC_MS = 600_000;
/**
 * More than a node has pods, since each pod may be waiting for a slow step. {@link SyncSlots} limits how many work at
 * once.
 */
const QUEUE_WORKERS = 128;

export class Kubelet implements Service {
  readonly name = 'kubelet';
  readonly sleep: PodSleep;
  private readonly pods: Informer<Pod>;
  private readonly events: EventRecorder;
  private readonly queue: WorkQueue;
  private readonly prober: Prober;
  private readonly volumes: PodFiles;
  private readonly admitter: PodAdmitter;
  private readonly worker: PodWorker;
  private readonly slots: SyncSlots;
  private readonly states = new Map<string, PodState>();
  private readonly metrics: KubeletMetrics;
  private readonly refresher: VolumeRefresher;
  /** Pods that were removed without a sync; only finalizers keep them. */
  private readonly released = new WeakSet<PodState>();
  private readonly cancels: Cancel[] = [];
  private loops: Promise<void>[] = [];
  private knowsPods = false;
  private stopped = false;
  private isClosed = false;

  constructor(
    private readonly deps: KubeletDeps,
    private readonly options: KubeletOptions,
  ) {
    const { client, clock, log, runtime } = deps;
    const { nodeName } = options.context;
    this.metrics = new KubeletMetrics(clock, deps.metrics ?? noMetrics);
    this.pods = new Informer({ client, clock, log }, PODS, { fieldSelector: `spec.nodeName=${nodeName}` });
    this.events = createEventRecorder(deps, { component: 'kubelet', host: nodeName, gathers: true });
    this.queue = new WorkQueue(clock, RETRY);
    this.slots = new SyncSlots(clock, options.workers ?? 10);
    const again = (uid: string) => this.queue.add(uid);
    const event = (pod: Pod, type: EventType, reason: string, message: string, container?: string) =>
      this.event(pod, type, reason, message, container);
    const probeSource = (uid: string) => this.sleep.supervisor?.probeSource(uid);
    this.prober = new Prober({
      clock,
      probeSource,
      exec: (id, command, timeoutMs, notes) =>
        execAnswer(runCommand(runtime, clock, id, commandIn(notes, command), timeoutMs, { sinceBegun: true }), command),
      event: (pod, container, type, reason, message) => event(pod, type, reason, message, container),
      isFrozen: async (pod) => (await deps.claims?.isFrozen?.(pod)) === true,
      onChange: again,
    });
    const objects = objectSource(client);
    const sources = {
      objects,
      view: deps.view,
      ownNode: async () => deps.node?.known() ?? deps.node?.read(),
      tokens: new ServiceAccountTokens(deps),
      operations: new StorageOperations(clock, deps.metrics ?? noMetrics),
      ...(deps.claims ? { claims: deps.claims } : {}),
    };
    const onDisk = () => new PodVolumes(sources, { root: options.root, tmpfs: options.tmpfs ?? false });
    this.volumes = deps.files?.(sources) ?? onDisk();
    this.sleep = new PodSleep({ clock, log, again, volumes: this.volumes, stateOf: (uid) => this.states.get(uid) });
    this.admitter = new PodAdmitter({ ...deps, context: options.context, event, states: () => this.states.values() });
    const resizer = new Resizer({
      runtime,
      clock,
      event,
      again,
      volumes: this.volumes,
      states: () => this.states.values(),
      allocatable: () => deps.node?.known()?.status?.allocatable ?? options.context.allocatable,
      // Downward API files show the resources.
      allocated: (uid) => this.refresher.expire(uid),
    });
    this.worker = new PodWorker(
      {
        runtime,
        client,
        clock,
        log,
        images: deps.images,
        prober: this.prober,
        resizer,
        sleep: this.sleep,
        probeSource,
        volumes: this.volumes,
        objects,
        devices: deps.devices,
        event,
        node: options.context,
        slots: this.slots,
        keepData: deps.keepData,
        again,
        ...(deps.endpointDrain ? { endpointDrain: deps.endpointDrain } : {}),
      },
      options.backoff,
    );
    this.refresher = new VolumeRefresher(
      {
        clock,
        refresh: (state) => this.worker.refreshVolumes(state),
        onFailure: ({ pod }, error) => event(pod, 'Warning', 'FailedMount', errorText(error)),
      },
      options.resyncMs ?? 60_000,
    );
  }

  /** May be started before the kubelet itself: others can ask for its pods then, and nothing is done to them yet. */
  readonly knownPods: Service = {
    name: 'known-pods',
    start: async () => {
      this.pods.addHandler({
        onUpsert: (pod, previous) => this.upsert(pod, previous),
        onDelete: (pod) => this.gone(pod),
      });
      this.knowsPods = true;
      await this.pods.start();
    },
    stop: () => this.pods.stop(),
  };

  /** Resolves when work has begun. */
  async start(): Promise<void> {
    if (!this.knowsPods) await this.knownPods.start();
    this.cancels.push(this.deps.runtime.onEvent(({ podUid }) => this.states.has(podUid) && this.queue.add(podUid)));
    if (this.deps.devices) this.cancels.push(this.deps.devices.onChange((uid) => this.queue.add(uid)));
    if (this.deps.tokenKeys) this.cancels.push(this.deps.tokenKeys.onChange(() => this.refreshAllVolumes()));
    this.loops = Array.from({ length: QUEUE_WORKERS }, () => this.work());
    void this.pods.synced.then(() => this.sweepAndLog());
    this.cancels.push(this.deps.clock.interval(this.options.sweepMs ?? 60_000, () => void this.sweepAndLog()));
  }

  async stop(): Promise<void> {
    this.stopped = true;
    for (const cancel of this.cancels.splice(0)) cancel();
    this.prober.stop();
    this.queue.close();
    this.worker.stop();
    for (const state of this.states.values()) state.ending.abort(new Error('the kubelet stops'));
    await this.pods.stop();
    await Promise.all(this.loops);
    await waitAtMost(this.deps.clock, LAST_EVENTS_MS, this.events.flush());
  }

  /** The pods of this node as the API has them, newest status included. */
  list(): Stored<Pod>[] {
    return [...this.states.values()].filter(({ removed }) => !removed).map(({ pod }) => pod);
  }

  probeCounts(): ProbeCount[] {
    return this.prober.counts();
  }

  /** A pod of this node with what the runtime last showed of it. */
  find(namespace: string, name: string): Readonly<Pick<PodState, 'pod' | 'observed' | 'held'>> | undefined {
    for (const { pod, observed, held, removed } of this.states.values()) {
      if (!removed && pod.metadata.name === name && pod.metadata.namespace === namespace)
        return { pod, observed, held };
    }
    return undefined;
  }

  findByUid(uid: string): Readonly<Pick<PodState, 'pod' | 'observed'>> | undefined {
    return this.states.get(uid);
  }

  keepAwake(uid: string, cause: string): Promise<Cancel> | undefined {
    return this.sleep.supervisor?.keepAwake(uid, cause);
  }

  /** The pod that has this address now. */
  podAt(address: string): Pod | undefined {
    for (const { pod, observed, removed } of this.states.values()) {
      if (!removed && observed.sandboxes.some(({ state, ips }) => state === 'ready' && ips.includes(address)))
        return pod;
    }
    return undefined;
  }

  /** The pods that may still run something here, with what the runtime last showed of them. */
  running(): { readonly pod: Stored<Pod>; readonly containers: Observed['containers'] }[] {
    return [...this.states.values()]
      .filter(({ removed, admitted }) => admitted && !removed)
      .filter(({ pod, verdict, freed, observed }) => {
        const over = verdict !== undefined || isTerminalPhase(pod.status?.phase);
        // What an evicted pod has written is there until its volumes are gone.
        const ending = verdict !== undefined && !freed;
        return !over || ending || observed.containers.some(({ state }) => state === 'running');
      })
      .map(({ pod, observed }) => ({ pod, containers: observed.containers }));
  }

  /** The same for all pods of this node, also those that have ended. */
  observed(): ReturnType<Kubelet['running']> {
    return [...this.states.values()].map(({ pod, observed }) => ({ pod, containers: observed.containers }));
  }

  /** Ends the pod for good, whatever its containers do. It stays in the API as failed. */
  evict({ metadata: { uid } }: Stored<Pod>, verdict: Verdict): void {
    const state = this.states.get(uid);
    if (!state || state.removed || state.verdict) return;
    state.verdict = verdict;
    this.event(state.pod, 'Warning', verdict.reason, verdict.message);
    this.queue.add(uid);
  }

  /** Removes the exited containers that no pod needs, those of evicted pods first, until there is enough room. */
  async removeDeadContainers(isEnough: () => Promise<boolean>): Promise<void> {
    const states = [...this.states.values()].toSorted((a, b) => Number(!a.verdict) - Number(!b.verdict));
    for (const state of states) {
      const dead = deadContainers(state);
      if (dead.length === 0) continue;
      for (const { id } of dead) {
        await this.worker
          .removeContainer(id)
          .catch((error: unknown) => this.deps.log.warn('dead container not removed', { id, error: errorText(error) }));
      }
      this.queue.add(state.uid);
      if (await isEnough()) return;
    }
  }

  /** From now on, pods that are bound to this node are not started. */
  close(): void {
    this.isClosed = true;
  }

  /** Stops the pod's containers until the next kubelet starts. */
  suspend({ metadata: { uid } }: Stored<Pod>, suspension: Suspension): void {
    const state = this.states.get(uid);
    if (!state) return;
    state.suspension = suspension;
    state.ending.abort(new Error('the pod is suspended'));
    this.queue.add(uid);
  }

  /** Whether a pod that was suspended runs nothing and uses no claim. */
  isAtRest({ metadata: { uid } }: Stored<Pod>): boolean {
    return this.states.get(uid)?.isAtRest ?? true;
  }

  private event(pod: Pod, type: EventType, reason: string, message: string, container?: string): void {
    const object = { ...pod, apiVersion: 'v1', kind: 'Pod' };
    const init = pod.spec?.initContainers?.some(({ name }) => name === container);
    const path = container === undefined ? undefined : `spec.${init ? 'initContainers' : 'containers'}{${container}}`;
    this.events.event(object, type, reason, message, path);
  }

  private upsert(pod: Stored<Pod>, previous: Pod | undefined): void {
    const { uid } = pod.metadata;
    const state = this.states.get(uid);
    if (!state || state.removed) this.replaceNamesake(pod);
    if (!state) {
      this.states.set(uid, newPodState(pod, false));
      if (this.isClosed) this.suspend(pod, { graceSeconds: Infinity });
      if (pod.status?.phase === undefined || pod.status.phase === 'Pending') this.metrics.given(uid);
    } else {
      // Our own status write may be newer than what the informer brings on its way.
      learn(state, pod);
      // Nothing new in our own words. The version before is the informer's: what came with an answer has not been acted
      // on.
      const isEcho = previous && changesOnlyStatus(previous, pod) && sameStatus(pod.status, state.reported);
      if (isEcho && !state.removed) return;
      state.removed = false;
      if (pod.metadata.deletionTimestamp !== undefined) state.ending.abort(new Error('the pod is ending'));
    }
    this.queue.add(uid);
  }

  /** Only one pod has a name at a time, so an earlier one is gone even if its deletion was not reported. */
  private replaceNamesake({ metadata: { uid, name, namespace } }: Stored<Pod>): void {
    for (const { pod, uid: other, removed } of this.states.values()) {
      const same = pod.metadata.name === name && pod.metadata.namespace === namespace;
      if (same && other !== uid && !removed) this.gone(pod);
    }
  }

  private gone(pod: Stored<Pod>): void {
    const state = this.states.get(pod.metadata.uid);
    if (!state) return;
    state.removed = true;
    state.ending.abort(new Error('the pod is gone'));
    this.queue.add(state.uid);
  }

  private work(): Promise<void> {
    return runQueueWorker(this.queue, this.deps.supervisor ?? unsupervised, {
      describe: (uid) => {
        const state = this.states.get(uid);
        return { component: 'kubelet', key: uid, subject: state && { resource: PODS, object: state.pod } };
      },
      process: (uid) => this.slots.run(() => this.syncMeasured(uid)),
      skipped: (uid) => this.removeIgnoringSpec(uid),
      failed: async (uid, error) => {
        const warn = (why: unknown) =>
          this.deps.log.warn('pod not synced, trying again', { uid, error: errorText(why) });
        warn(error);
        if (this.isStuckTerminating(uid)) await this.removeIgnoringSpec(uid).catch(warn);
        return 'retry' as const;
      },
    });
  }

  /** Whether the pod's grace period is over and its syncs keep failing. */
  private isStuckTerminating(uid: string): boolean {
    const state = this.states.get(uid);
    if (!state || this.stopped || this.queue.failuresOf(uid) < FAILURES_BEFORE_REMOVAL) return false;
    return state.removed || Date.parse(state.pod.metadata.deletionTimestamp ?? '') <= this.deps.clock.nowMs();
  }

  /** A pod that cannot be synced can still be deleted: it is removed like an orphan. Does nothing to other pods. */
  private async removeIgnoringSpec(uid: string): Promise<void> {
    const state = this.states.get(uid);
    if (!state) return;
    const isDue = state.pod.metadata.deletionTimestamp !== undefined && !this.released.has(state);
    if (!state.removed && !isDue) return;
    this.sleep.supervisor?.synced(state);
    const { namespace, name, deletionGracePeriodSeconds = 30 } = state.pod.metadata;
    const pod = orphan(uid, namespace, name, deletionGracePeriodSeconds);
    const { gone } = await this.worker.sync({ ...state, pod, known: pod, removed: true });
    if (!gone) return;
    if (state.removed) return this.forget(uid);
    await this.deps.client.delete(PODS, namespace, name, { gracePeriodSeconds: 0, preconditions: { uid } });
    this.released.add(state);
  }

  private forget(uid: string): void {
    this.prober.forget(uid);
    this.metrics.forget(uid);
    this.states.delete(uid);
    this.refresher.forget(uid);
  }

  private async syncMeasured(uid: string): Promise<void> {
    const state = this.states.get(uid);
    if (!state) return;
    const { clock, tracer } = this.deps;
    const { namespace, name } = state.pod.metadata;
    const kind = kindOf(state);
    const began = clock.monotonicMs();
    const span = tracer?.begin('syncPod', { trusted: false, attributes: { 'k8s.pod': `${namespace}/${name}`, kind } });
    try {
      await within(span, () => this.sync(uid));
      span?.end();
    } catch (error) {
      span?.end(errorText(error));
      throw error;
    } finally {
      this.metrics.synced(uid, kind, clock.monotonicMs() - began, state.pod);
    }
  }

  private async sync(uid: string): Promise<void> {
    const state = this.states.get(uid);
    if (!state || this.stopped) return;
    await this.admitter.admitOnce(state);
    await this.refresher.refreshIfDue(state);
    const { requeueAfterMs, gone } = await this.worker.sync(state);
    this.sleep.supervisor?.synced(state);
    if (gone) {
      this.forget(uid);
      return;
    }
    const resyncMs = state.sleep?.phase === 'asleep' ? ASLEEP_RESYNC_MS : (this.options.resyncMs ?? 60_000);
    this.queue.addAfter(uid, Math.min(requeueAfterMs ?? Infinity, resyncMs));
  }

  private refreshAllVolumes(): void {
    for (const uid of this.states.keys()) {
      this.refresher.expire(uid);
      this.queue.add(uid);
    }
  }

  private async sweepAndLog(): Promise<void> {
    try {
      await this.sweep();
    } catch (error) {
      this.deps.log.warn('orphans not looked for', { error: errorText(error) });
    }
  }

  /** Takes what runs or lies around of unknown pods as pods that were removed. */
  private async sweep(): Promise<void> {
    if (this.stopped || !this.pods.hasSynced || this.deps.isCurrent?.() === false) return;
    const listed = await this.deps.runtime.list();
    const holders = [...(await this.volumes.known()), ...(this.deps.devices?.holders() ?? [])];
    for (const [uid, pod] of podsSeenIn(listed, holders)) {
      if (this.states.has(uid)) continue;
      this.states.set(uid, newPodState(pod, true));
      this.queue.add(uid);
    }
  }
}
