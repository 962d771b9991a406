/**
 * The node's own admission check of a pod that was bound to it: it covers what the scheduler could not know, or was
 * never asked.
 */
import { HeldPorts, hostPortsOf } from '../../api/placement/host-ports.js';
import { selectable, selectsNodes } from '../../api/placement/node-rules.js';
import { parseQuantity, Quantity } from '../../api/quantity.js';
import { podRequests } from '../../api/quota/pod-resources.js';
import type { Node, Pod } from '../../api/types/core-v1.js';
import type { Verdict } from './plan.js';
import { isTerminalPhase } from './pod-model.js';

/** Undefined when the pod may run here beside the others. */
export function admit(pod: Pod, others: readonly Pod[], node: Node | undefined): Verdict | undefined {
  const os = pod.spec?.os?.name;
  if (os && os !== (node?.status?.nodeInfo?.operatingSystem || 'linux')) {
    const message = "Pod was rejected: Failed to admit pod as the OS field doesn't match node OS";
    return { reason: 'PodOSNotSupported', message, rejected: true };
  }
  if (!node) return undefined;
  const active = others.filter((other) => !isTerminalPhase(other.status?.phase));
  if (selectsNodes(pod.spec)?.(selectable(node)) === false) {
    const text = "Predicate NodeAffinity failed: node(s) didn't match Pod's node affinity/selector";
    return { reason: 'NodeAffinity', message: `Pod was rejected: ${text}`, rejected: true };
  }
  if (hasPortConflict(pod, active)) {
    const text = "Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports";
    return { reason: 'NodePorts', message: `Pod was rejected: ${text}`, rejected: true };
  }
  return lacking(pod, active, node);
}

function lacking(pod: Pod, active: readonly Pod[], node: Node): Verdict | undefined {
  const allocatable = node.status?.allocatable ?? {};
  const refuse = (name: string, requested: number, used: number, capacity: number): Verdict => ({
    reason: `OutOf${name}`,
    rejected: true,
    message:
      `Pod was rejected: Node didn't have enough resource: ${name}, ` +
      `requested: ${requested}, used: ${used}, capacity: ${capacity}`,
  });
  const pods = allocatable['pods'];
  if (pods !== undefined && active.length + 1 > parseQuantity(pods).value) {
    return refuse('pods', 1, active.length, parseQuantity(pods).value);
  }
  const wanted = podRequests(pod.spec);
  const taken = wanted.size === 0 ? [] : active.map(({ spec }) => podRequests(spec));
  for (const [name, available] of Object.entries(allocatable)) {
    const isClaimed = pod.status?.extendedResourceClaimStatus?.requestMappings.some((one) => one.resourceName === name);
    if (name === 'pods' || isClaimed) continue;
    const requested = amount(name, wanted.get(name));
    if (requested === 0) continue;
    const used = taken.reduce((sum, other) => sum + amount(name, other.get(name)), 0);
    const capacity = amount(name, parseQuantity(available));
    if (requested + used > capacity) return refuse(name, requested, used, capacity);
  }
  return undefined;
}

/** CPU is counted in thousandths. */
const amount = (name: string, quantity = Quantity.ZERO) => (name === 'cpu' ? quantity.milliValue : quantity.value);

export const requestOf = (pod: Pod, name: string): number => amount(name, podRequests(pod.spec).get(name));

function hasPortConflict(pod: Pod, active: readonly Pod[]): boolean {
  const wanted = hostPortsOf(pod);
  if (wanted.length === 0) return false;
  const held = new HeldPorts();
  for (const port of active.flatMap(hostPortsOf)) held.count(port, 1);
  return wanted.some((port) => held.conflictsWith(port));
}
