/**
 * Notices a second running instance of this worker, such as a clone of its machine. Each writes a claim into the Node,
 * and answers a claim of another boot by naming it. An earlier boot cannot have named this process, so such an answer
 * proves that both run. The younger one yields.
 */
import type { KubeObject } from '../../../api/object.js';
import { MESH_ANNOTATION } from '../../../api/workers/nodes.js';
import { isRecord } from '../../../base/is-record.js';
import type { MachineInstance } from '../../../platform/host/machine-instance.js';

interface Claim {
  readonly id: string;
  /** Differs in every process. */
  readonly run: string;
  /** The `run` of the claim that this one answers, and the writer's uptime then. */
  readonly answers?: string;
  readonly uptimeMs?: number;
  /** The writer knows that both run, and does not yield. */
  readonly stays?: boolean;
}

/** Uptimes that differ by less are equal, and the instance that was there first stays. */
const SAME_AGE_MS = 5_000;

/** The claim is a field of an annotation that peers of every release let a worker write. */
export function claimIn({ metadata }: KubeObject): unknown {
  try {
    const said: unknown = JSON.parse(metadata.annotations?.[MESH_ANNOTATION] ?? '{}');
    return isRecord(said) ? said['instance'] : undefined;
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

export class InstanceClaim {
  own: Claim;

  constructor(
    private readonly instance: MachineInstance,
    run: string,
  ) {
    this.own = { id: instance.id, run };
  }

  /** Takes in the claim that the Node has now. True when this instance must stop. */
  mustYieldTo(other: unknown): boolean {
    const { id, run, answers, uptimeMs, stays } = isRecord(other) ? other : ({} as Record<string, unknown>);
    const { own, instance } = this;
    if (typeof id !== 'string' || typeof run !== 'string' || run.length > 64 || id === own.id) return false;
    const isRunning = answers === own.run;
    // The two instances' responses crossed, and each decided to stay.
    if (isRunning && stays === true && own.stays) return id < own.id;
    if (isRunning && (stays === true || Number(uptimeMs) > instance.uptimeMs() + SAME_AGE_MS)) return true;
    if (own.answers !== run || (isRunning && !own.stays))
      this.own = { ...own, answers: run, uptimeMs: Math.round(instance.uptimeMs()), stays: isRunning };
    return false;
  }
}
