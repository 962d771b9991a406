/**
 * Which nodes get the condition NetworkUnavailable. Pure, and every node comes to the same result.
 *
 * A broken path has two ends, and usually one is at fault. The node with the most broken paths is taken out, until all
 * that remain reach each other. Between equals the one that joined later goes. So at least one node always stays
 * schedulable.
 */
import { compareText } from '../../base/text-order.js';

export interface NodePaths {
  readonly name: string;
  /** RFC 3339. */
  readonly created: string;
  readonly unreachable: readonly string[];
}

/** For each such node, the nodes that it cannot exchange pod traffic with. `nodes` are the live ones. */
export function unavailableNodes(nodes: readonly NodePaths[]): Map<string, readonly string[]> {
  const broken = new Map(nodes.map(({ name }) => [name, new Set<string>()]));
  for (const { name, unreachable } of nodes) {
    for (const other of unreachable.filter((one) => one !== name && broken.has(one))) {
      broken.get(name)?.add(other);
      broken.get(other)?.add(name);
    }
  }
  const remaining = new Map([...broken].map(([name, others]) => [name, others.size]));
  const countOf = (name: string) => remaining.get(name) ?? 0;
  const newestFirst = nodes.toSorted((a, b) => compareText(b.created, a.created) || compareText(b.name, a.name));
  const unavailable = new Map<string, readonly string[]>();
  for (;;) {
    let worst = '';
    for (const { name } of newestFirst) if (countOf(name) > countOf(worst)) worst = name;
    if (worst === '') return unavailable;
    const others = [...(broken.get(worst) ?? [])];
    unavailable.set(worst, others.toSorted(compareText));
    remaining.delete(worst);
    for (const other of others) if (remaining.has(other)) remaining.set(other, countOf(other) - 1);
  }
}
