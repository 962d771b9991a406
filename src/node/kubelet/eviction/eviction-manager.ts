/**
 * Keeps a node that runs short of memory, disk or processes alive, as the kubelet does: says so in the node's
 * conditions, refuses new pods, frees what nobody uses, and then ends pods, one at a time, in upstream's order. Pods
 * that write more than they may are ended whatever the node has left.
 *
 * One round at a time. What cannot be read counts as enough: nothing is ended on a guess.
 */
import type { Stored } from '../../../api/object.js';
import type { FaultReporter } from '../../../api/problems/node-faults.js';
import type { Cancel, Clock } from '../../../base/clock.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText, type Logger } from '../../../base/log.js';
import type { Metrics } from '../../../base/metrics.js';
import type { Pod } from '../../../api/types/core-v1.js';
import type { Verdict } from '../plan.js';
import { brokenDiskLimit } from './disk-limits.js';
import type { MeteredPod, PodMeter } from './pod-meter.js';
import { evictionMessage, isCritical, ranked, type Candidate } from './rank.js';
import {
  conditionOf,
  passed,
  resourceOf,
  type PressureCondition,
  type Readings,
  type Threshold,
} from './thresholds.js';
import { hasDiskLimit } from './usage.js';

export interface EvictionDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly faults?: FaultReporter;
  readonly metrics?: Metrics;
  readonly readings: () => Promise<Readings>;
  /** Pods that run here, with what the runtime has of them. */
  readonly pods: () => readonly MeteredPod[];
  readonly meter: Pick<PodMeter, 'measure'>;
  readonly evict: (pod: Stored<Pod>, verdict: Verdict) => void;
  /** Removes images that no container uses, all that may go. */
  readonly reclaimImages: () => Promise<void>;
  /** A Warning on the node. */
  readonly nodeEvent: (reason: string, message: string) => void;
  /** The node's conditions have changed. */
  readonly onChange: () => void;
}

export interface EvictionOptions {
  readonly thresholds: readonly Threshold[];
  /** The check interval in milliseconds; 10,000 by default. */
  readonly intervalMs?: number;
  /** Milliseconds that a condition outlives its cause, so that it does not flap; 300 000 by default. */
  readonly transitionMs?: number;
}

/** Grace of pods that a node in need ends, in seconds. */
const GRACE_SECONDS = 1;
/** The next pod is chosen when the last one is gone, or after this many milliseconds. */
const CLEANUP_MS = 30_000;
/** Counting a pod's files may take this share of the time at most. */
const MEASURING_SHARE = 0.05;

export class EvictionManager implements Service {
  readonly name = 'kubelet/eviction';
  private cancel: Cancel | undefined;
  private running: Promise<void> | undefined;
  private readonly evictions;
  private readonly observedMs = new Map<PressureCondition, number>();
  private shown = '';
  /** When a pod's files may be counted again, by uid. */
  private readonly measureAtMs = new Map<string, number>();
  private victim: { readonly uid: string; readonly sinceMs: number } | undefined;

  constructor(
    private readonly deps: EvictionDeps,
    private readonly options: EvictionOptions,
  ) {
    const help = 'Pods that this node has ended for want of a resource, by signal';
    this.evictions = deps.metrics?.counter('kubelet_evictions', help, ['eviction_signal']);
  }

  start(): Promise<void> {
    const look = () => {
      this.running ??= this.check()
        .then(() => this.deps.faults?.set('PressureUnchecked', undefined))
        .catch((error: unknown) => {
          this.deps.log.warn('failed to check node pressure', { error: errorText(error) });
          this.deps.faults?.set('PressureUnchecked', errorText(error));
        })
        .finally(() => (this.running = undefined));
    };
    this.cancel = this.deps.clock.interval(this.options.intervalMs ?? 10_000, look);
    return Promise.resolve();
  }

  async stop(): Promise<void> {
    this.cancel?.();
    await this.running;
  }

  /** The conditions that the node is in, or was in a moment ago. */
  conditions(): readonly PressureCondition[] {
    const since = this.deps.clock.monotonicMs() - (this.options.transitionMs ?? 300_000);
    return [...this.observedMs].filter(([, atMs]) => atMs > since).map(([condition]) => condition);
  }

  /** The reason why a node under pressure rejects a new pod; undefined when the pod is admitted. */
  refusal(pod: Pod): Verdict | undefined {
    const conditions = this.conditions();
    if (conditions.length === 0 || isCritical(pod)) return undefined;
    if (conditions.every((one) => one === 'MemoryPressure')) {
      const tolerated = pod.spec?.tolerations?.some(
        ({ key, operator, effect }) =>
          (key === 'node.kubernetes.io/memory-pressure' || (key === undefined && operator === 'Exists')) &&
          (effect === undefined || effect === 'NoSchedule'),
      );
      if (pod.status?.qosClass !== 'BestEffort' || tolerated) return undefined;
    }
    const message = `Pod was rejected: The node had condition: [${conditions.join(' ')}]. `;
    return { reason: 'Evicted', message, rejected: true };
  }

  /** Checks the node once. */
  async check(): Promise<void> {
    const met = this.met(await this.deps.readings());
    this.note(met);
    const pods = this.deps.pods();
    if (await this.endBreakers(pods)) return;
    const [threshold] = met;
    if (!threshold || this.isEnding(pods)) return;
    const resource = resourceOf(threshold.signal);
    this.deps.nodeEvent('EvictionThresholdMet', `Attempting to reclaim ${resource}`);
    if (conditionOf(threshold.signal) === 'DiskPressure') {
      await this.deps.reclaimImages();
      if (!passed(threshold, await this.deps.readings())) return;
    }
    await this.endOne(pods, threshold);
  }

  /** Memory first: without it nothing else can be done. */
  private met(readings: Readings): Threshold[] {
    return this.options.thresholds
      .filter((threshold) => passed(threshold, readings))
      .toSorted((a, b) => Number(b.signal === 'memory.available') - Number(a.signal === 'memory.available'));
  }

  private note(met: readonly Threshold[]): void {
    const now = this.deps.clock.monotonicMs();
    for (const { signal } of met) this.observedMs.set(conditionOf(signal), now);
    const shown = this.conditions().join(' ');
    if (shown === this.shown) return;
    this.shown = shown;
    this.deps.onChange();
  }

  private isEnding(pods: readonly MeteredPod[]): boolean {
    const { victim } = this;
    const left = victim && pods.some(({ pod }) => pod.metadata.uid === victim.uid);
    if (left && this.deps.clock.monotonicMs() - victim.sinceMs < CLEANUP_MS) return true;
    this.victim = undefined;
    return false;
  }

  private async endOne(pods: readonly MeteredPod[], threshold: Threshold): Promise<void> {
    const memory = resourceOf(threshold.signal) === 'memory';
    const candidates: Candidate[] = [];
    for (const metered of pods) {
      if (isCritical(metered.pod)) continue;
      candidates.push({
        pod: metered.pod,
        use: await this.deps.meter.measure(metered, memory ? { memory } : { disk: true }),
      });
    }
    const reading = (await this.deps.readings())[threshold.signal];
    // Counting took a while: perhaps there is enough again.
    if (!reading || !passed(threshold, { [threshold.signal]: reading })) return;
    const [first] = ranked(candidates, threshold);
    if (!first) {
      this.deps.log.warn('eviction threshold met, but no pod can be evicted', { signal: threshold.signal });
      return;
    }
    this.victim = { uid: first.pod.metadata.uid, sinceMs: this.deps.clock.monotonicMs() };
    const message = evictionMessage(first, threshold, reading);
    this.evictions?.inc({ eviction_signal: threshold.signal });
    this.deps.evict(first.pod, { reason: 'Evicted', message, graceSeconds: GRACE_SECONDS, disruption: true });
  }

  /** Ends the pods that wrote more than they may; true when there were some. */
  private async endBreakers(pods: readonly MeteredPod[]): Promise<boolean> {
    const { clock, meter, evict } = this.deps;
    const here = new Set(pods.map(({ pod }) => pod.metadata.uid));
    for (const uid of this.measureAtMs.keys()) if (!here.has(uid)) this.measureAtMs.delete(uid);
    let some = false;
    for (const metered of pods) {
      const { pod } = metered;
      const uid = pod.metadata.uid;
      const beganMs = clock.monotonicMs();
      if (!hasDiskLimit(pod) || isCritical(pod) || (this.measureAtMs.get(uid) ?? 0) > beganMs) continue;
      const use = await meter.measure(metered, { disk: true });
      this.measureAtMs.set(uid, clock.monotonicMs() + (clock.monotonicMs() - beganMs) / MEASURING_SHARE);
      const broken = use && brokenDiskLimit(pod, use);
      if (!broken) continue;
      const { signal, message } = broken;
      this.evictions?.inc({ eviction_signal: signal });
      evict(pod, { reason: 'Evicted', message, graceSeconds: GRACE_SECONDS });
      some = true;
    }
    return some;
  }
}
