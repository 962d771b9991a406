/**
 * How evenly one workload's replicas are spread. Pure.
 *
 * The measure is the sum of the squared numbers of replicas per node, plus the same sum per zone. A move is allowed
 * only if it lowers one of the two sums and raises neither, so a series of moves ends and never repeats a placement. A
 * node without a zone counts as a zone of its own.
 */
import type { Stored } from '../../api/object.js';
import { zoneOf } from '../../api/topology.js';
import type { Node, Pod } from '../../api/types/core-v1.js';

/** The zone of each node that takes part, by the node's name. */
export class Topology {
  readonly zones: ReadonlyMap<string, string>;
  readonly zoneCount: number;

  constructor(
    all: readonly Stored<Node>[],
    /** The names of the nodes that pods may move to. */
    readonly targets: ReadonlySet<string>,
  ) {
    // A label's value cannot contain a space.
    this.zones = new Map(all.map((node) => [node.metadata.name, zoneOf(node) ?? `node ${node.metadata.name}`]));
    this.zoneCount = new Set([...targets].map((name) => this.zones.get(name))).size;
  }
}

export class Spread {
  readonly onNode = new Map<string, number>();
  private readonly inZone = new Map<string | undefined, number>();

  constructor(
    pods: readonly Pod[],
    private readonly topology: Topology,
  ) {
    for (const { spec } of pods) {
      if (!spec?.nodeName) continue;
      const zone = topology.zones.get(spec.nodeName);
      this.onNode.set(spec.nodeName, (this.onNode.get(spec.nodeName) ?? 0) + 1);
      this.inZone.set(zone, (this.inZone.get(zone) ?? 0) + 1);
    }
  }

  /** Whether moving one replica between these nodes improves the measure. */
  improves(from: string, to: string): boolean {
    const { zones, targets } = this.topology;
    const [zoneFrom, zoneTo] = [zones.get(from), zones.get(to)];
    // A move across a gap of one replica leaves a sum as it is.
    const nodeGap = (this.onNode.get(from) ?? 0) - (this.onNode.get(to) ?? 0);
    const zoneGap = zoneFrom === zoneTo ? 1 : (this.inZone.get(zoneFrom) ?? 0) - (this.inZone.get(zoneTo) ?? 0);
    return targets.has(to) && Math.min(nodeGap, zoneGap) >= 1 && Math.max(nodeGap, zoneGap) >= 2;
  }

  /**
   * Returns the nodes with at least two replicas more than another node, or in such a zone, the fullest first. Only a
   * move from one of these can improve the measure. The cost does not depend on the size of the cluster.
   */
  crowded(): string[] {
    const { zones, targets, zoneCount } = this.topology;
    const used = [...this.onNode.keys()].filter((name) => targets.has(name));
    const usedZones = [...new Set(used.map((name) => zones.get(name)))];
    const onNode = (name: string) => this.onNode.get(name) ?? 0;
    const inZone = (zone: string | undefined) => this.inZone.get(zone) ?? 0;
    const leastOnNode = least(used.map(onNode), targets.size);
    const leastInZone = least(usedZones.map(inZone), zoneCount);
    return used
      .filter((name) => onNode(name) >= leastOnNode + 2 || inZone(zones.get(name)) >= leastInZone + 2)
      .sort((a, b) => onNode(b) - onNode(a) || inZone(zones.get(b)) - inZone(zones.get(a)));
  }
}

/** Returns the smallest count among `places` places, given the counts of those that are not empty. */
const least = (counts: readonly number[], places: number): number =>
  counts.length < places ? 0 : counts.reduce((a, b) => Math.min(a, b), Infinity);
