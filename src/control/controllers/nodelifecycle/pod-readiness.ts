/**
 * Reports readiness for the pods of a node that does not: pods that respond stay ready, so that Services keep sending
 * to them; the others do not. Their kubelet takes over again when it is back.
 */
import type { Clock } from '../../../base/clock.js';
import { isConflict, isNotFound } from '../../../api/errors.js';
import type { Stored } from '../../../api/object.js';
import { PODS } from '../../../api/resource.js';
import type { Pod } from '../../../api/types/core-v1.js';
import type { Client } from '../../../client/client.js';
import { isPodTerminated } from '../pod-state.js';
import { readinessStatus } from './plan.js';

/** Resolves with undefined if the result is unknown. */
export type PodAnswers = (pod: Pod) => Promise<boolean | undefined>;

/** The number of pods of one node that are probed concurrently. */
const AT_ONCE = 16;
/** Questions in a row without an answer after which a pod is not ready. */
const MISSES = 2;

export class PodReadiness {
  private readonly misses = new Map<string, number>();

  constructor(
    private readonly deps: { readonly client: Client; readonly clock: Clock },
    private readonly answers: PodAnswers | undefined,
  ) {}

  /** Nothing of the machine answers: neither do its pods. */
  async allGone(pods: readonly Pod[]): Promise<void> {
    for (const pod of pods) await this.write(pod, false);
  }

  /** Asks them all, once. */
  async ask(pods: readonly Stored<Pod>[]): Promise<void> {
    const { answers } = this;
    if (!answers) return;
    const asked = pods.filter((pod) => !isPodTerminated(pod));
    for (let from = 0; from < asked.length; from += AT_ONCE) {
      await Promise.all(
        asked.slice(from, from + AT_ONCE).map(async (pod) => {
          const answer = await answers(pod);
          if (answer !== undefined) await this.note(pod, answer);
        }),
      );
    }
  }

  forget({ metadata }: Stored<Pod>): void {
    this.misses.delete(metadata.uid);
  }

  private async note(pod: Stored<Pod>, answer: boolean): Promise<void> {
    const { uid } = pod.metadata;
    const misses = answer ? 0 : (this.misses.get(uid) ?? 0) + 1;
    if (answer) this.misses.delete(uid);
    else this.misses.set(uid, misses);
    if (answer || misses >= MISSES) await this.write(pod, answer);
  }

  private async write(pod: Pod, answers: boolean): Promise<void> {
    const status = readinessStatus(pod, answers, this.deps.clock.nowMs());
    if (!status) return;
    try {
      await this.deps.client.updateStatus(PODS, { ...pod, status });
    } catch (error) {
      // The pod is gone, or its kubelet is back and has updated it. It is checked again when the change arrives.
      if (!isNotFound(error) && !isConflict(error)) throw error;
    }
  }
}
