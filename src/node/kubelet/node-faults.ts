/** Collects the functions that this agent has given up. The node's registration publishes them as conditions. */
import { conditionTypeOf, NODE_FAULTS, type FaultReporter, type NodeFault } from '../../api/problems/node-faults.js';
import { MAX_TEXT } from '../../api/problems/problem.js';
import { oneLine } from '../../api/problems/text.js';
import type { NodeCondition } from '../../api/types/core-v1.js';

export class NodeFaults implements FaultReporter {
  private readonly causes = new Map<string, string>();

  /** @param onChange Is called when a fault begins or ends. A new text alone waits for the next status. */
  constructor(private readonly onChange: () => void) {}

  set(fault: NodeFault, cause: string | undefined): void {
    const before = this.causes.get(fault);
    if (cause === undefined) this.causes.delete(fault);
    else this.causes.set(fault, oneLine(cause, MAX_TEXT) || fault);
    // `skein up` reads the text of these faults as soon as it has published a port.
    const isNews =
      (fault === 'FirewallClosesPorts' || fault === 'PublishedPortInUse') && before !== this.causes.get(fault);
    if (isNews || (before !== undefined) !== this.causes.has(fault)) this.onChange();
  }

  /** A fault that the node never had gets no condition. */
  conditions(present: readonly NodeCondition[]) {
    return Object.keys(NODE_FAULTS).flatMap((fault) => {
      const [type, cause] = [conditionTypeOf(fault), this.causes.get(fault)];
      if (cause !== undefined) return { type, isTrue: true, reason: fault, message: cause };
      return present.some((one) => one.type === type)
        ? { type, isTrue: false, reason: 'Recovered', message: 'it works again' }
        : [];
    });
  }
}
