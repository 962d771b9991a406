/**
 * Reports what this machine is short of, and which pod is the cause. A report keeps its first words for as long as it
 * is about the same pod, so that a lasting shortage causes no further writes.
 */
import type { FaultReporter } from '../../../api/problems/node-faults.js';
import { PRESSURE_CAUSES, type Shortage } from '../../../api/problems/shortages.js';
import type { Stored } from '../../../api/object.js';
import type { Pod } from '../../../api/types/core-v1.js';
import type { Clock } from '../../../base/clock.js';

export interface Finding {
  /** Absent if no pod is to blame. */
  readonly pod?: Stored<Pod> | undefined;
  /** With a pod, the end of a sentence that begins with its name. */
  readonly text: string;
}

export const NO_POD: Finding = {
  text: 'No single pod uses much of it. The cause is many pods together, or something outside skein.',
};

/** The longest that a pressure condition outlives its cause. Its report lasts as long. */
export const TRANSITION_MS = 300_000;
const OTHERS_MS = 60_000;
const LASTING = new Set([...PRESSURE_CAUSES.values()].flat());

export class ShortageReport {
  private readonly open = new Map<Shortage, Finding & { readonly foundMs: number; seenMs: number }>();

  constructor(private readonly deps: { readonly clock: Clock; readonly faults?: FaultReporter }) {}

  /** The machine is short now. Without a finding, the earlier one stands. */
  note(shortage: Shortage, finding?: Finding): void {
    const nowMs = this.deps.clock.monotonicMs();
    const before = this.open.get(shortage);
    if (before) before.seenMs = nowMs;
    if (!finding) return;
    const { pod } = finding;
    // A pod stays named for a while after its eviction, when nothing else is found.
    if (before?.pod && !pod && nowMs - before.foundMs < TRANSITION_MS) return;
    const text = pod && before?.pod?.metadata.uid === pod.metadata.uid ? before.text : finding.text;
    this.open.set(shortage, { pod, text, foundMs: nowMs, seenMs: nowMs });
    this.deps.faults?.set(shortage, pod ? `Pod ${pod.metadata.namespace}/${pod.metadata.name} ${text}` : text);
  }

  /** Ends the reports of shortages that are over. */
  expire(): void {
    const nowMs = this.deps.clock.monotonicMs();
    for (const [shortage, { seenMs }] of this.open) {
      if (nowMs - seenMs < (LASTING.has(shortage) ? TRANSITION_MS : OTHERS_MS)) continue;
      this.open.delete(shortage);
      this.deps.faults?.set(shortage, undefined);
    }
  }
}
