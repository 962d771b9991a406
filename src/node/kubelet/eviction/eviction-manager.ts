/**
 * Keeps a node that runs short of memory, disk or processes alive, as the kubelet does: says so in the node's
 * conditions, refuses new pods, gives up what skein keeps itself, and then ends the pods that use the resource, one at
 * a time, in upstream's order. Pods that write more than they may are ended whatever the node has left.
 *
 * Counting files can take minutes, so each condition and the pods' limits are worked on side by side. What cannot be
 * read counts as enough: nothing is ended on a guess.
 */
import type { Stored } from '../../../api/object.js';
import type { FaultReporter } from '../../../api/problems/node-faults.js';
import type { Shortage } from '../../../api/problems/shortages.js';
import { bytesText } from '../../../base/bytes-text.js';
import type { Cancel, Clock } from '../../../base/clock.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText, type Logger } from '../../../base/log.js';
import type { Metrics } from '../../../base/metrics.js';
import type { Pod } from '../../../api/types/core-v1.js';
import type { Verdict } from '../plan.js';
import { brokenDiskLimit } from './disk-limits.js';
import type { MeteredPod, PodMeter } from './pod-meter.js';
import { lasts, seenAgain, type Pressure } from './pressure-hold.js';
import { amountOf, culprits, evictionMessage, isCritical, leastRelief, ranked, type Candidate } from './rank.js';
import { NO_POD, TRANSITION_MS, type Finding, type ShortageReport } from './shortage-report.js';
import {
  conditionOf,
  passed,
  resourceOf,
  type PressureCondition,
  type Reading,
  type Readings,
  type Signal,
  type Threshold,
} from './thresholds.js';
import { hasDiskLimit } from './usage.js';

export interface EvictionDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly faults?: FaultReporter;
  readonly metrics?: Metrics;
  readonly readings: () => Promise<Readings>;
  /** Only the readings of the data directory's disk, which are cheap enough for every second. */
  readonly diskReadings?: () => Promise<Readings>;
  /** Only the reading of memory, which waits for neither a disk nor the runtime. */
  readonly memoryReadings?: (() => Readings) | undefined;
  /** True if memory is about to be freed without an eviction. */
  readonly relieveMemory?: () => boolean;
  /** Pods that run here, with what the runtime has of them. */
  readonly pods: () => readonly MeteredPod[];
  readonly meter: Pick<PodMeter, 'measure' | 'claimed'>;
  readonly report: Pick<ShortageReport, 'note' | 'expire'>;
  readonly evict: (pod: Stored<Pod>, verdict: Verdict) => void;
  /** Gives up what skein keeps on the signal's disk, until there is enough. */
  readonly reclaim: (signal: Signal, isEnough: () => Promise<boolean>) => Promise<void>;
  /** A Warning on the node. */
  readonly nodeEvent: (reason: string, message: string) => void;
  /** The node's conditions have changed. */
  readonly onChange: () => void;
}

export interface EvictionOptions {
  readonly thresholds: readonly Threshold[];
  /** The check interval in milliseconds; 10,000 by default. */
  readonly intervalMs?: number;
}

/** A pod can take all memory or disk space at once. Either stalls the store, and the volumes are frozen 8 s later. */
const QUICK_LOOK_MS = 1_000;
/** Grace of pods that a node in need ends, in seconds. */
const GRACE_SECONDS = 1;
/** The next pod is chosen when the last one is gone, or after this many milliseconds. */
const CLEANUP_MS = 30_000;
/** Counting a pod's files may take this share of the time at most. */
const MEASURING_SHARE = 0.05;
/** The same for the search of all pods, while the disk stays short and none is to blame. */
const SEARCHING_SHARE = 0.1;

const RESOURCES: Readonly<Record<ReturnType<typeof resourceOf>, readonly [Shortage, (amount: number) => string]>> = {
  memory: ['ShortOfMemory', (bytes) => `${bytesText(bytes)} of memory`],
  'ephemeral-storage': ['ShortOfDiskSpace', (bytes) => `${bytesText(bytes)} of disk space`],
  inodes: ['ShortOfInodes', (count) => `${count} inodes`],
  pids: ['ShortOfProcesses', (count) => `${count} processes and threads`],
};

const RECLAIMED: Finding = { text: 'skein has made room by removing old logs, caches, dead containers or images.' };

export class EvictionManager implements Service {
  readonly name = 'kubelet/eviction';
  private cancel: Cancel | undefined;
  /** The work that is under way, by what it is for. */
  private readonly running = new Map<string, Promise<void>>();
  private isStopped = false;
  /** When the pods may be searched again for the cause of a signal. */
  private readonly searchAtMs = new Map<Signal, number>();
  private readonly evictions;
  private readonly pressures = new Map<PressureCondition, Pressure>();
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
    const look = (known?: Readings) => {
      void this.check(known)
        .then(() => this.deps.faults?.set('PressureUnchecked', undefined))
        .catch((error: unknown) => {
          this.deps.log.warn('failed to check node pressure', { error: errorText(error) });
          this.deps.faults?.set('PressureUnchecked', errorText(error));
        });
    };
    const { clock, diskReadings, memoryReadings } = this.deps;
    const short = new Set<Threshold>();
    const lookIfNewlyShort = (readings: Readings = {}) => {
      const read = this.options.thresholds.filter(({ signal }) => readings[signal]);
      if (read.some((one) => passed(one, readings) && !short.has(one))) look(readings);
      for (const one of read) {
        if (passed(one, readings)) short.add(one);
        else short.delete(one);
      }
    };
    const cancels = [
      clock.interval(this.options.intervalMs ?? 10_000, () => look()),
      clock.interval(QUICK_LOOK_MS, () => {
        lookIfNewlyShort(memoryReadings?.());
        void this.alone('disk', async () => lookIfNewlyShort(await diskReadings?.()));
      }),
    ];
    this.cancel = () => cancels.forEach((cancel) => cancel());
    return Promise.resolve();
  }

  async stop(): Promise<void> {
    this.cancel?.();
    this.isStopped = true;
    await Promise.allSettled(this.running.values());
  }

  /** The conditions that the node is in, or was in a moment ago. */
  conditions(): readonly PressureCondition[] {
    const nowMs = this.deps.clock.monotonicMs();
    return [...this.pressures].filter(([, pressure]) => lasts(pressure, nowMs)).map(([condition]) => condition);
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

  /** Checks the node once. Work that an earlier check began is neither repeated nor waited for. */
  async check(known?: Readings): Promise<void> {
    let met: Threshold[] = [];
    const judge = (readings: Readings) => {
      met = this.options.thresholds.filter((threshold) => passed(threshold, readings));
      this.note(met);
      // Usually the images are on the disk of the data directory, and one search of it is enough.
      const diskOf = ({ signal }: Threshold) =>
        `${resourceOf(signal)} ${readings[signal]?.capacity} ${readings[signal]?.available}`;
      met = met.filter((one, at, all) => all.findIndex((other) => diskOf(other) === diskOf(one)) === at);
    };
    if (known) judge(known);
    else await this.alone('readings', async () => judge(await this.deps.readings()));
    const relieve = async (condition: PressureCondition) => {
      for (const threshold of met) if (conditionOf(threshold.signal) === condition) await this.relieve(threshold);
    };
    const conditions = new Set(met.map(({ signal }) => conditionOf(signal)));
    await Promise.all([
      this.alone('limits', () => this.endBreakers(this.deps.pods())),
      ...[...conditions].map((condition) => this.alone(condition, () => relieve(condition))),
    ]);
  }

  /** Evicts a running pod that has exhausted a resource without a threshold, unless another is being evicted. */
  evictFor(pod: Stored<Pod>, resource: string): void {
    if (isCritical(pod) || this.isEnding(this.deps.pods())) return;
    this.end(pod, resource, `The node was low on resource: ${resource}. `);
  }

  private async alone(purpose: string, work: () => Promise<void>): Promise<void> {
    if (this.running.has(purpose) || this.isStopped) return;
    const done = work().finally(() => this.running.delete(purpose));
    this.running.set(purpose, done);
    await done;
  }

  private note(met: readonly Threshold[]): void {
    const now = this.deps.clock.monotonicMs();
    for (const { signal } of met) {
      const condition = conditionOf(signal);
      this.pressures.set(condition, seenAgain(this.pressures.get(condition), now));
      this.deps.report.note(RESOURCES[resourceOf(signal)][0]);
    }
    this.deps.report.expire();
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

  /** The reading, if the threshold is still passed. */
  private async stillShort(threshold: Threshold): Promise<Reading | undefined> {
    const memory = threshold.signal === 'memory.available' ? this.deps.memoryReadings?.() : undefined;
    const readings = memory ?? (await this.deps.readings());
    return passed(threshold, readings) && !this.isStopped ? readings[threshold.signal] : undefined;
  }

  private async relieve(threshold: Threshold): Promise<void> {
    const { clock, meter, report, pods } = this.deps;
    const { signal } = threshold;
    const [shortage] = RESOURCES[resourceOf(signal)];
    const isDisk = conditionOf(signal) === 'DiskPressure';
    if (this.isEnding(pods()) || (signal === 'memory.available' && this.deps.relieveMemory?.())) return;
    this.deps.nodeEvent('EvictionThresholdMet', `Attempting to reclaim ${resourceOf(signal)}`);
    if (isDisk) {
      const isEnough = async () => !(await this.stillShort(threshold));
      if (await isEnough()) return;
      await this.deps.reclaim(signal, isEnough);
      if (await isEnough()) return report.note(shortage, RECLAIMED);
    }
    const beganMs = clock.monotonicMs();
    if (beganMs < (this.searchAtMs.get(signal) ?? 0)) return;
    const measured: Candidate[] = [];
    for (const one of pods())
      if (!this.isStopped) measured.push({ pod: one.pod, use: await meter.measure(one, signal) });
    // Counting took a while: perhaps there is enough again.
    const reading = await this.stillShort(threshold);
    if (!reading) return;
    const evictable = measured.filter(({ pod }) => !isCritical(pod));
    const [first] = ranked(culprits(evictable, threshold, reading), threshold);
    if (first && !this.isEnding(pods())) this.end(first.pod, signal, evictionMessage(first, threshold, reading));
    report.note(shortage, await this.blame(measured, threshold, reading, isDisk && !first));
    if (first) return;
    this.deps.log.warn('eviction threshold met, but no eviction would help', { signal });
    const pauseMs = Math.min(TRANSITION_MS, (clock.monotonicMs() - beganMs) / SEARCHING_SHARE);
    if (isDisk) this.searchAtMs.set(signal, beganMs + pauseMs);
  }

  /** Finds the pod that uses most, whether or not it can be evicted. */
  private async blame(
    measured: readonly Candidate[],
    threshold: Threshold,
    reading: Reading,
    withClaims: boolean,
  ): Promise<Finding> {
    const uses = measured.map((one) => ({ pod: one.pod, amount: amountOf(one, threshold), where: '' }));
    for (const one of withClaims ? this.deps.pods() : []) {
      const amount = this.isStopped ? 0 : await this.deps.meter.claimed(one, threshold.signal);
      uses.push({ pod: one.pod, amount, where: ' in its claims, which no eviction frees' });
    }
    const [most] = uses.toSorted((a, b) => b.amount - a.amount);
    const resource = resourceOf(threshold.signal);
    const least = resource === 'memory' ? reading.capacity / 10 : leastRelief(threshold, reading);
    if (!most || most.amount < least) return NO_POD;
    const amount = most.amount === Infinity ? 'more files than can be counted' : RESOURCES[resource][1](most.amount);
    return { pod: most.pod, text: `used the most: ${amount}${most.where}.` };
  }

  private end(pod: Stored<Pod>, signal: string, message: string): void {
    this.victim = { uid: pod.metadata.uid, sinceMs: this.deps.clock.monotonicMs() };
    this.evictions?.inc({ eviction_signal: signal });
    this.deps.evict(pod, { reason: 'Evicted', message, graceSeconds: GRACE_SECONDS, disruption: true });
  }

  /** Ends the pods that wrote more than they may. */
  private async endBreakers(pods: readonly MeteredPod[]): Promise<void> {
    const { clock, meter, evict } = this.deps;
    const here = new Set(pods.map(({ pod }) => pod.metadata.uid));
    for (const uid of this.measureAtMs.keys()) if (!here.has(uid)) this.measureAtMs.delete(uid);
    for (const metered of pods) {
      const { pod } = metered;
      const uid = pod.metadata.uid;
      const beganMs = clock.monotonicMs();
      if (this.isStopped || !hasDiskLimit(pod) || isCritical(pod) || (this.measureAtMs.get(uid) ?? 0) > beganMs)
        continue;
      const use = await meter.measure(metered);
      this.measureAtMs.set(uid, clock.monotonicMs() + (clock.monotonicMs() - beganMs) / MEASURING_SHARE);
      const broken = use && brokenDiskLimit(pod, use);
      if (!broken) continue;
      const { signal, message } = broken;
      this.evictions?.inc({ eviction_signal: signal });
      evict(pod, { reason: 'Evicted', message, graceSeconds: GRACE_SECONDS });
    }
  }
}
