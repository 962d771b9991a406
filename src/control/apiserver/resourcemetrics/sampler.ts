/**
 * Queries kubelets for their containers' usage on demand; nothing runs without a request. Results are cached for a
 * while, so that many callers cost no more than one; concurrent callers wait for the same round.
 */
import { withTimeout } from '../../../base/timeout.js';
import { concurrently } from '../../../base/concurrently.js';
import type { Clock } from '../../../base/clock.js';
import { sampleOf, usageBetween, type NodeSample, type NodeUsage, type StatsSummary } from './usage.js';

/** Reaches kubelets. Rejects when one cannot be reached or refuses. */
export interface KubeletReader {
  json(node: string, path: string, limits: { readonly bytes: number; readonly signal: AbortSignal }): Promise<unknown>;
}

export interface SamplerOptions {
  /** Milliseconds for which figures are good enough to be shown again. */
  readonly maxAgeMs: number;
  /** Milliseconds between two samples where there is no earlier one to compare with. */
  readonly windowMs: number;
  /** Milliseconds after which a sample is too old to be compared with. */
  readonly forgetMs: number;
  /** Milliseconds for which the figures of a node that does not answer are shown as they were. */
  readonly keepMs: number;
  /** The number of kubelets that are queried concurrently. */
  readonly concurrency: number;
  /** Milliseconds that a kubelet may take. */
  readonly timeoutMs: number;
  /** Bytes of a kubelet's answer. */
  readonly maxBytes: number;
}

export const DEFAULT_SAMPLER: SamplerOptions = Object.freeze({
  maxAgeMs: 15_000,
  windowMs: 1_000,
  forgetMs: 300_000,
  keepMs: 60_000,
  concurrency: 16,
  timeoutMs: 5_000,
  maxBytes: 16 * 1024 * 1024,
});

interface Round {
  readonly takenAtMs: number;
  /** Usage by node. */
  readonly usages: ReadonlyMap<string, NodeUsage>;
}

export class UsageSampler {
  private samples: ReadonlyMap<string, NodeSample> = new Map();
  private latest: Round | undefined;
  private running: Promise<Round> | undefined;

  constructor(
    private readonly deps: { readonly clock: Clock; readonly kubelets: KubeletReader },
    private readonly options: SamplerOptions = DEFAULT_SAMPLER,
  ) {}

  /**
   * Returns the usage of each node that reports it, by name. Never rejects: nodes that cannot be queried are omitted.
   */
  async usages(nodes: readonly string[]): Promise<ReadonlyMap<string, NodeUsage>> {
    const { latest, options } = this;
    if (latest && this.deps.clock.monotonicMs() - latest.takenAtMs < options.maxAgeMs) return latest.usages;
    this.running ??= this.round(nodes).finally(() => {
      this.running = undefined;
    });
    return (await this.running).usages;
  }

  private async round(nodes: readonly string[]): Promise<Round> {
    const { clock } = this.deps;
    let before = this.samples;
    const oldest = clock.monotonicMs() - this.options.forgetMs;
    if (nodes.some((node) => (before.get(node)?.takenAtMs ?? -Infinity) < oldest)) {
      before = await this.sampleAll(nodes);
      await clock.sleep(this.options.windowMs);
    }
    const after = await this.sampleAll(nodes);
    const usages = new Map<string, NodeUsage>();
    for (const [node, sample] of after) {
      const first = before.get(node);
      if (first !== undefined) usages.set(node, usageBetween(first, sample));
    }
    const takenAtMs = clock.monotonicMs();
    const samples = new Map(after);
    // A busy node may be late once; nodes that are gone are not remembered.
    for (const [node, usage] of this.latest?.usages ?? []) {
      if (usages.has(node) || !nodes.includes(node) || usage.takenAtMs < takenAtMs - this.options.keepMs) continue;
      usages.set(node, usage);
      const sample = this.samples.get(node);
      if (sample && !samples.has(node)) samples.set(node, sample);
    }
    this.samples = samples;
    this.latest = { takenAtMs, usages };
    return this.latest;
  }

  private async sampleAll(nodes: readonly string[]): Promise<ReadonlyMap<string, NodeSample>> {
    const samples = new Map<string, NodeSample>();
    await concurrently(nodes, this.options.concurrency, async (node) => {
      const sample = await this.sample(node).catch(() => undefined);
      if (sample !== undefined) samples.set(node, sample);
    });
    return samples;
  }

  private async sample(node: string): Promise<NodeSample> {
    const { maxBytes: bytes, timeoutMs } = this.options;
    const summary = await withTimeout(this.deps.clock, timeoutMs, (signal) =>
      this.deps.kubelets.json(node, '/stats/summary?only_cpu_and_memory=true', { bytes, signal }),
    );
    return sampleOf(node, this.deps.clock.monotonicMs(), summary as StatsSummary);
  }
}
