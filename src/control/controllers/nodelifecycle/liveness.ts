/**
 * Which nodes are alive, and what is left of the others, as the controllers ask it; implemented from the mesh's
 * membership.
 */
import type { Clock } from '../../../base/clock.js';

/** What the machine of a node shows whose agent is not heard. */
export interface NodeTrace {
  /** Whether the machine's kernel responds, in which case its workloads may well still be running. */
  readonly answers: boolean;
  /** If the machine responds, how long its agent has been silent; otherwise, how long the machine has not responded. */
  readonly forMs: number;
}

export interface NodeLiveness {
  /** Undefined: the membership does not know this node (any more, or not yet). */
  isAlive(nodeName: string): boolean | undefined;
  /** Returns undefined if the machine has not been probed yet, or if its agent is responsive. */
  traceOf(nodeName: string): NodeTrace | undefined;
  /** Whether a peer says that its disk is full or hangs. It may be unable to write that into its Node. */
  hasDiskFault(nodeName: string): boolean;
  /** Reports the renewals of Leases that are not written. */
  readonly renewals?: { onRenewal(listener: (nodeName: string) => void): () => void };
  /** Calls back with the node's name on every change; the result ends that. */
  onChange(listener: (nodeName: string) => void): () => void;
}

export type NodeLife =
  /** `waitMs`: ask again then. */
  | { readonly state: 'alive'; readonly waitMs?: number }
  /** The machine answers, its agent does not: busy, stopped, restarting or ended. */
  | { readonly state: 'silent'; readonly forMs: number }
  /** Nothing answers. */
  | { readonly state: 'gone'; readonly forMs: number };

/**
 * Turns "not known" into an answer: a node of which the membership has never heard is given `unknownGraceMs` to appear
 * (this peer may have just started), then it counts as lost.
 */
export class LivenessJudge {
  private readonly unknownSince = new Map<string, number>();

  constructor(
    private readonly liveness: NodeLiveness,
    private readonly clock: Clock,
    private readonly unknownGraceMs: number,
  ) {}

  judge(nodeName: string): NodeLife {
    const alive = this.liveness.isAlive(nodeName);
    if (alive === undefined) {
      const now = this.clock.monotonicMs();
      const since = this.unknownSince.get(nodeName) ?? now;
      this.unknownSince.set(nodeName, since);
      const waitMs = since + this.unknownGraceMs - now;
      if (waitMs > 0) return { state: 'alive', waitMs };
    } else this.unknownSince.delete(nodeName);
    if (alive) return { state: 'alive' };
    const { answers, forMs } = this.liveness.traceOf(nodeName) ?? { answers: true, forMs: 0 };
    return { state: answers ? 'silent' : 'gone', forMs };
  }

  forget(nodeName: string): void {
    this.unknownSince.delete(nodeName);
  }
}
