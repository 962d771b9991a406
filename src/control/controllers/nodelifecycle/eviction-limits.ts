/**
 * How long a node may be away before it loses its pods, and how fast nodes may lose them. Pure.
 *
 * | the node                                     | may lose pods after | while many of its zone are not ready      |
 * |----------------------------------------------|---------------------|-------------------------------------------|
 * | gone: nothing of the machine answers         | `goneMs`            | slowly                                    |
 * | silent: its kernel answers, its agent not    | `silentMs`          | slowly in a large zone, not in a small one |
 * | not ready: its agent says so (engine, network) | `silentMs`        | the same                                  |
 *
 * Zones and their states are upstream's: *full* disruption is no ready node, *partial* more than two and 55 % not
 * ready. When no node of any zone is ready, there is nowhere to go, and nobody loses anything. Unlike upstream,
 * machines that are gone are replaced in small zones too: the control plane is on every machine, and what is left of a
 * cluster goes on alone.
 */
import type { Stored } from '../../../api/object.js';
import type { Node } from '../../../api/types/core-v1.js';
import type { NodeLife } from './liveness.js';

export interface Patience {
  /** How long a machine must have answered no peer, in milliseconds; 1,500 by default. */
  readonly goneMs?: number;
  /** How long an agent must have been unresponsive, or its node not ready, in milliseconds; 120,000 by default. */
  readonly silentMs?: number;
}

/** Milliseconds until the node may lose its pods: 0 or less when it may now. */
export function patienceLeftMs(state: NodeLife['state'], forMs: number, { goneMs, silentMs }: Patience): number {
  return (state === 'gone' ? (goneMs ?? 1_500) : (silentMs ?? 120_000)) - forMs;
}

/**
 * How much longer a node keeps pods whose toleration has run out, in milliseconds, for each reason to doubt its loss.
 */
export interface Delays {
  /** This peer's own link is down or was lately, or its majority has just returned. It holds for every pod. */
  readonly ownFaultMs: number;
  /** This peer is in a minority. It holds for pods with the default toleration. */
  readonly minorityMs: number;
  /** The node keeps coming back. It holds for the same pods unless they are fenced, and so do not run meanwhile. */
  readonly flappingMs: number;
}

export const NO_DELAYS: Delays = { ownFaultMs: 0, minorityMs: 0, flappingMs: 0 };

export interface Pace {
  /** Nodes that may newly lose their pods in a second; 10 by default. */
  readonly taintedNodesPerSecond?: number;
  /** The same while many nodes of a zone are not ready; 1 by default. */
  readonly secondaryNodesPerSecond?: number;
  /** The share of a zone's nodes that are "many"; 0.55 by default. */
  readonly unhealthyZoneThreshold?: number;
  /** A zone with more nodes than this is large; 50 by default. */
  readonly largeClusterThreshold?: number;
}

interface Zone {
  ready: number;
  unready: number;
}

const REGION_LABELS = ['topology.kubernetes.io/region', 'failure-domain.beta.kubernetes.io/region'];
const ZONE_LABELS = ['topology.kubernetes.io/zone', 'failure-domain.beta.kubernetes.io/zone'];

/** Region and zone in one text; empty for nodes that name neither. */
export function zoneOf({ metadata: { labels = {} } }: Node): string {
  const [region, zone] = [REGION_LABELS, ZONE_LABELS].map((names) => names.map((name) => labels[name]).find(Boolean));
  return region || zone ? `${region ?? ''}:\0:${zone ?? ''}` : '';
}

/** How many nodes stand where: of one moment. */
export class Zones {
  private readonly zones = new Map<string, Zone>();

  constructor(
    nodes: readonly Stored<Node>[],
    isReady: (node: Stored<Node>) => boolean,
    private readonly pace: Pace = {},
  ) {
    for (const node of nodes) {
      const name = zoneOf(node);
      const zone = this.zones.get(name) ?? { ready: 0, unready: 0 };
      this.zones.set(name, zone);
      if (isReady(node)) zone.ready++;
      else zone.unready++;
    }
  }

  /** No node is ready: what runs may stay where it is. */
  get nowhereToGo(): boolean {
    return [...this.zones.values()].every(({ ready }) => ready === 0);
  }

  /** How many nodes like this one may lose their pods in a second. */
  perSecond(node: Node, state: NodeLife['state']): number {
    const { taintedNodesPerSecond = 10, secondaryNodesPerSecond = 1, largeClusterThreshold = 50 } = this.pace;
    if (this.nowhereToGo) return 0;
    const { ready, unready } = this.zones.get(zoneOf(node)) ?? { ready: 0, unready: 0 };
    const share = unready / Math.max(1, ready + unready);
    const partial = ready > 0 && unready > 2 && share >= (this.pace.unhealthyZoneThreshold ?? 0.55);
    if (!partial) return taintedNodesPerSecond;
    return state === 'gone' || ready + unready > largeClusterThreshold ? secondaryNodesPerSecond : 0;
  }
}
