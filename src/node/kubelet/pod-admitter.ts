/** Decides once for each pod whether this node runs it, and notes the verdict in the pod's state. */
import type { Node, Pod } from '../../api/types/core-v1.js';
import type { EventType } from '../../client/event-recorder.js';
import type { Runtime } from '../runtime/runtime.js';
import { admit } from './admission.js';
import { unsupportedFeature } from './node-features.js';
import { admitSecurity, PLAIN_NODE } from './node-security.js';
import type { NodeContext } from './container-starter.js';
import type { Verdict } from './plan.js';
import type { PodState } from './pod-state.js';

/** Two ways to see this node: what is at hand, and what the API has now. */
export interface NodeView {
  known(): Node | undefined;
  /**
   * The result is not older than any pod that this kubelet has received. Throws the API's errors, except "not found".
   */
  read(): Promise<Node | undefined>;
}

interface PodAdmitterDeps {
  readonly runtime: Runtime;
  readonly context: NodeContext;
  readonly node?: NodeView;
  readonly refusal?: (pod: Pod) => Verdict | undefined;
  readonly states: () => Iterable<PodState>;
  readonly event: (pod: Pod, type: EventType, reason: string, message: string) => void;
}

export class PodAdmitter {
  constructor(private readonly deps: PodAdmitterDeps) {}

  async admitOnce(state: PodState): Promise<void> {
    const known = this.judge(state, this.deps.node?.known());
    // A refusal is for ever. What the scheduler saw of the node, a label of a moment ago, the node at hand may not have
    // yet.
    const verdict = known && this.deps.node ? this.judge(state, await this.deps.node.read()) : known;
    if (state.admitted || state.removed) return;
    state.admitted = true;
    state.verdict = verdict;
    if (verdict)
      this.deps.event(state.pod, 'Warning', verdict.reason, verdict.message.replace('Pod was rejected: ', ''));
  }

  private judge(state: PodState, node: Node | undefined): Verdict | undefined {
    const { pod, admitted, removed } = state;
    // A pod that was already reported on by this node has been admitted.
    if (admitted || removed || pod.status?.startTime !== undefined || pod.metadata.deletionTimestamp !== undefined) {
      return undefined;
    }
    const others = [...this.deps.states()]
      .filter((other) => other !== state && other.admitted && !other.removed && !other.verdict)
      .map((other) => other.pod);
    const { security = PLAIN_NODE } = this.deps.context;
    const unsupported = admitSecurity(pod, security) ?? unsupportedFeature(pod, this.deps.runtime);
    return this.deps.refusal?.(pod) ?? unsupported ?? admit(pod, others, node);
  }
}
