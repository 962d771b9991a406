/**
 * Whether the standby has room: an estimate from requests, node selectors and taints, largest pods first. Affinity
 * between pods, spread constraints, host ports and preemption are not considered. Pure.
 */
import { addTo, amountsOf, type QuantityMap } from '../../../../api/quota/amounts.js';
import { podRequests } from '../../../../api/quota/pod-resources.js';
import { evaluatorOf, quotaCounts } from '../../../../api/quota/usage.js';
import { Quantity } from '../../../../api/quantity.js';
import { isReady } from '../../../../api/readiness.js';
import { PODS } from '../../../../api/resource.js';
import { mayRunOn } from '../../../../api/placement/node-rules.js';
import type { Node, Pod, ResourceQuota } from '../../../../api/types/core-v1.js';
import { isFinished, type Item } from '../objects/inventory.js';
import type { PodGroup } from './pods.js';

type Room = Map<string, number>;

const inThousandths = (amounts: ReadonlyMap<string, Quantity>): Room =>
  new Map([...amounts].map(([name, amount]) => [name, amount.milliValue]));
const needsOf = ({ spec }: Pod): Room => inThousandths(podRequests(spec)).set('pods', 1_000);

function takeFrom(room: Room, needs: Room, times: number): void {
  for (const [name, amount] of needs) room.set(name, (room.get(name) ?? 0) - amount * times);
}

export function missingCapacity(
  groups: readonly PodGroup[],
  nodes: readonly Node[],
  running: readonly Pod[],
): string[] {
  const usable = nodes.filter((node) => isReady(node) && !node.spec?.unschedulable);
  const rooms = new Map(
    usable.map(({ metadata, status }) => [metadata.name, inThousandths(amountsOf(status?.allocatable as QuantityMap))]),
  );
  for (const pod of running) {
    const room = rooms.get(pod.spec?.nodeName);
    if (room && !isFinished({ kind: PODS, object: pod })) takeFrom(room, needsOf(pod), 1);
  }
  const sized = groups.map((group) => ({ ...group, needs: needsOf(group.pod) }));
  const size = ({ count, needs }: (typeof sized)[number]) =>
    count === 'every node' ? Number.MAX_VALUE : (needs.get('memory') ?? 0);
  return sized
    .sort((a, b) => size(b) - size(a))
    .flatMap(({ owner, pod, count, needs }) => {
      const named = pod.spec?.nodeName;
      const fitting = usable.filter(({ metadata }) => !named || named === metadata.name).filter(mayRunOn(pod));
      const wanted = count === 'every node' ? fitting.length : count;
      const scarce = new Set<string>();
      let left = wanted;
      for (const { metadata } of fitting) {
        const room = rooms.get(metadata.name) ?? new Map<string, number>();
        const most = count === 'every node' ? 1 : left;
        let fits = most;
        for (const [name, amount] of needs) {
          const times = amount > 0 ? Math.max(0, Math.floor((room.get(name) ?? 0) / amount)) : most;
          if (times < most) scarce.add(name);
          fits = Math.min(fits, times);
        }
        takeFrom(room, needs, fits);
        left -= fits;
      }
      if (left === 0) return [];
      const why = fitting.length === 0 ? 'no ready node matches' : `insufficient ${[...scarce].sort().join(', ')}`;
      return [`no capacity for ${left} of ${wanted} pods of ${owner}: ${why}`];
    });
}

/** A dry run checks one object against a quota; this adds them all up. */
export function exceededQuotas(
  quotas: readonly ResourceQuota[],
  items: readonly Item[],
  groups: readonly PodGroup[],
  nodes: number,
): string[] {
  const all = [
    ...items.filter(({ kind }) => kind !== PODS).map((item) => ({ ...item, times: 1 })),
    ...groups.map(({ pod, count }) => ({ kind: PODS, object: pod, times: count === 'every node' ? nodes : count })),
  ];
  return quotas.flatMap((quota) => {
    const hard = amountsOf(quota.spec?.hard as QuantityMap);
    const total = amountsOf(quota.status?.used as QuantityMap);
    for (const { kind, object, times } of all) {
      const evaluator = evaluatorOf(kind.group, kind.resource);
      if (!evaluator || !quotaCounts(quota, hard.keys(), evaluator, object)) continue;
      const multiplied = (amount: Quantity) => Quantity.ofMilli(BigInt(Math.round(amount.milliValue)) * BigInt(times));
      addTo(total, new Map([...evaluator.usage(object, 0)].map(([name, amount]) => [name, multiplied(amount)])));
    }
    return [...hard].flatMap(([name, limit]) => {
      const needed = total.get(name) ?? Quantity.ZERO;
      return needed.compare(limit) > 0
        ? [`quota ${quota.metadata.name} allows ${limit.toString()} of ${name}, and ${needed.toString()} are needed`]
        : [];
    });
  });
}
