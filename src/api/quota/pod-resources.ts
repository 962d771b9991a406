/** What a pod requests and is limited to as a whole (component-helpers `resource.PodRequests`, `PodLimits`). */
import type { DeepReadonly } from '../object.js';
import type { Container, PodSpec } from '../types/core-v1.js';
import { addTo, amountsOf, raiseTo, type Amounts } from './amounts.js';
import { Quantity } from '../quantity.js';

type Spec = DeepReadonly<PodSpec> | undefined;

/**
 * Containers and sidecars (init containers that keep running) together, at least what any init container has beside the
 * sidecars started before it.
 */
function whole(spec: Spec, which: 'requests' | 'limits', assumed?: Amounts): Map<string, Quantity> {
  const of = (container: DeepReadonly<Container>) => {
    const stated = amountsOf(container.resources?.[which]);
    return assumed ? new Map([...assumed, ...stated]) : stated;
  };
  const total = new Map<string, Quantity>();
  for (const container of spec?.containers ?? []) addTo(total, of(container));
  if ((spec?.initContainers ?? []).length === 0) return total;
  const sidecars = new Map<string, Quantity>();
  const peak = new Map<string, Quantity>();
  for (const container of spec?.initContainers ?? []) {
    const needs = of(container);
    if (container.restartPolicy === 'Always') {
      addTo(total, needs);
      addTo(sidecars, needs);
    } else {
      // What only the sidecars name is in the total already, so the work is linear in the size of the pod.
      for (const [name, amount] of needs) needs.set(name, amount.add(sidecars.get(name) ?? Quantity.ZERO));
      raiseTo(peak, needs);
    }
  }
  raiseTo(total, peak);
  return total;
}

/** What the containers come to, whatever the pod as a whole states. */
export const containersTotal = (spec: Spec, which: 'requests' | 'limits'): Amounts => whole(spec, which);

/** Pod-level amounts replace those of the containers. */
function effective(spec: Spec, which: 'requests' | 'limits', assumed?: Amounts): Map<string, Quantity> {
  const total = whole(spec, which, assumed);
  if (spec?.resources) for (const [name, amount] of amountsOf(spec.resources[which])) total.set(name, amount);
  return total;
}

/** `overhead` false leaves out what the runtime class adds. `assumed` stands in for what a container omits. */
export function podRequests(spec: Spec, overhead = true, assumed?: Amounts): Amounts {
  const total = effective(spec, 'requests', assumed);
  if (overhead && spec?.overhead) addTo(total, amountsOf(spec.overhead));
  return total;
}

/** The overhead raises only limits that there are. */
export function podLimits(spec: Spec, overhead = true): Amounts {
  const total = effective(spec, 'limits');
  if (!overhead || !spec?.overhead) return total;
  for (const [name, amount] of amountsOf(spec.overhead)) {
    const present = total.get(name);
    if (present !== undefined && !present.isZero) total.set(name, present.add(amount));
  }
  return total;
}
