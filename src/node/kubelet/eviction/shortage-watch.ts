/**
 * Names the pod behind a shortage that no eviction threshold covers. Each {@link Gauge} reads a few counters of the
 * machine, and pods are measured only while one of them is short.
 */
import type { Stored } from '../../../api/object.js';
import type { Shortage } from '../../../api/problems/shortages.js';
import type { Pod } from '../../../api/types/core-v1.js';
import type { Cancel, Clock } from '../../../base/clock.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText, type Logger } from '../../../base/log.js';
import { sum } from './kernel-files.js';
import type { MeteredPod } from './pod-meter.js';
import { NO_POD, type ShortageReport } from './shortage-report.js';

export interface Scarcity {
  readonly measure: (pod: MeteredPod) => number | Promise<number>;
  /** The pod that uses most is the cause if it uses at least this. */
  readonly least: number;
  /** Ends a sentence that begins with the pod's name. Undefined if the pod is entitled to that amount. */
  readonly describe: (amount: number, pod: Stored<Pod>) => string | undefined;
  /** Whether it is a problem even if no pod is the cause. A machine that is merely busy has none. */
  readonly isExhausted?: boolean;
  /**
   * The pod that uses most is evicted from the amount `least`, unless all amounts add up to more than is `plausible`.
   * Absent if other pods can live with the shortage.
   */
  readonly eviction?: { readonly least: number; readonly plausible: number; readonly resource: string } | undefined;
}

export interface Gauge {
  readonly shortage: Shortage;
  /** `measure` gives a counter, and `least` and `describe` are about its increase per second. */
  readonly isRate?: boolean;
  /** Undefined while there is enough. */
  look(nowMs: number): Scarcity | undefined | Promise<Scarcity | undefined>;
}

interface Sample {
  readonly atMs: number;
  readonly least: number;
  readonly amounts: ReadonlyMap<string, number>;
}

export interface ShortageWatchDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly pods: () => readonly MeteredPod[];
  readonly report: Pick<ShortageReport, 'note'>;
  readonly evict: (pod: Stored<Pod>, resource: string) => void;
}

const INTERVAL_MS = 10_000;
/** A rate is judged over this many samples in a row, at least and at most. */
const FEWEST_SAMPLES = 3;
const MOST_SAMPLES = 6;
/** Measuring the pods for one gauge may take this share of the time, if that keeps a report from expiring. */
const MEASURING_SHARE = 0.02;
const LONGEST_PAUSE_MS = 40_000;

export class ShortageWatch implements Service {
  readonly name = 'kubelet/shortages';
  private cancel: Cancel | undefined;
  private readonly samples = new Map<Gauge, Sample[]>();
  private readonly pausedUntilMs = new Map<Gauge, number>();
  private readonly busy = new Set<Gauge>();

  constructor(
    private readonly deps: ShortageWatchDeps,
    private readonly gauges: readonly Gauge[],
  ) {}

  start(): Promise<void> {
    this.cancel = this.deps.clock.interval(INTERVAL_MS, () => void this.check());
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.cancel?.();
    return Promise.resolve();
  }

  /** Reads each gauge once. Never rejects. */
  async check(): Promise<void> {
    const read = async (gauge: Gauge) => {
      this.busy.add(gauge);
      await this.read(gauge).catch((error: unknown) =>
        this.deps.log.warn('failed to check for a shortage', { shortage: gauge.shortage, error: errorText(error) }),
      );
      this.busy.delete(gauge);
    };
    await Promise.all(this.gauges.filter((gauge) => !this.busy.has(gauge)).map(read));
  }

  private async read(gauge: Gauge): Promise<void> {
    const { clock, report } = this.deps;
    const atMs = clock.monotonicMs();
    const scarcity = await gauge.look(atMs);
    if (!scarcity) return void this.samples.delete(gauge);
    const isKnown = !gauge.isRate || (this.samples.get(gauge)?.length ?? 0) >= FEWEST_SAMPLES;
    if (isKnown && atMs < (this.pausedUntilMs.get(gauge) ?? 0)) return;
    const pods = this.deps.pods();
    const amounts = new Map<string, number>();
    for (const one of pods) amounts.set(one.pod.metadata.uid, await scarcity.measure(one));
    this.pausedUntilMs.set(gauge, atMs + Math.min(LONGEST_PAUSE_MS, (clock.monotonicMs() - atMs) / MEASURING_SHARE));
    const sample = { atMs, amounts, least: scarcity.least };
    const judged = gauge.isRate ? this.ratesUntil(gauge, sample) : sample;
    const [most] = pods
      .map(({ pod }) => ({ pod, amount: judged?.amounts.get(pod.metadata.uid) ?? 0 }))
      .toSorted((a, b) => b.amount - a.amount);
    const text = most && judged && most.amount >= judged.least ? scarcity.describe(most.amount, most.pod) : undefined;
    if (text !== undefined) report.note(gauge.shortage, { pod: most?.pod, text });
    else if (scarcity.isExhausted) report.note(gauge.shortage, NO_POD);
    const { eviction } = scarcity;
    if (most && eviction && most.amount >= eviction.least && sum([...amounts.values()]) <= eviction.plausible)
      this.deps.evict(most.pod, eviction.resource);
  }

  /** The average rates during the shortage; undefined while it is too young. */
  private ratesUntil(gauge: Gauge, last: Sample): Sample | undefined {
    const samples = [...(this.samples.get(gauge) ?? []), last].slice(-MOST_SAMPLES);
    this.samples.set(gauge, samples);
    if (samples.length < FEWEST_SAMPLES) return undefined;
    const seconds = (last.atMs - (samples[0]?.atMs ?? 0)) / 1000;
    // A counter goes back when a container restarts, so only its increases are added up.
    const increase = (uid: string) =>
      sum(
        samples.map(({ amounts }, i) =>
          Math.max(0, (amounts.get(uid) ?? 0) - (samples[i - 1]?.amounts.get(uid) ?? Infinity)),
        ),
      );
    return {
      atMs: last.atMs,
      least: sum(samples.slice(1).map(({ least }) => least)) / (samples.length - 1),
      amounts: new Map([...last.amounts.keys()].map((uid) => [uid, increase(uid) / seconds])),
    };
  }
}

/** Turns counters into rates. */
export class Rates {
  private readonly last = new Map<string, { readonly value: number; readonly atMs: number }>();

  /** The increase per second since the last call with this key; NaN at the first. */
  of(key: string, value: number, atMs: number): number {
    const before = this.last.get(key);
    this.last.set(key, { value, atMs });
    return before ? ((value - before.value) * 1000) / (atMs - before.atMs) : NaN;
  }
}
