/** Which machines get copies of a volume. Pure. */
import type { Stored } from '../../api/object.js';
import type { Node } from '../../api/types/core-v1.js';
import { zoneOf } from '../../api/skein/node-lans.js';
import { isReady, readyCondition } from '../../api/readiness.js';
import { takesVolumeCopies } from '../../api/workers/nodes.js';
import { receivesCopies } from './departures.js';

export interface CopyPlan {
  /** Machines to send to now: all that live, and new ones in place of those given up. */
  readonly targets: readonly string[];
  /** Machines that have a copy and keep it, whether the next one arrives or not. */
  readonly kept: readonly string[];
  /** Machines whose copies are to be recreated elsewhere. */
  readonly givenUp: readonly string[];
  /** Machines that have only a part of the group. */
  readonly partial: readonly string[];
  readonly copies: number;
}

/** Machines at which the last copy did not arrive. */
export interface Refusals {
  /** The machines in order of failure, the most recent last. */
  readonly all: readonly string[];
  /** None has for {@link REPLACE_MS}. */
  readonly lasting: readonly string[];
}

/**
 * How long a machine may be not ready, or accept no copy, before it is replaced if another can take its place, in
 * milliseconds.
 */
export const REPLACE_MS = 60_000;

export interface WantedCopies {
  /** The machines that have all volumes of the group. */
  readonly homes: readonly string[];
  readonly partial?: readonly string[];
  readonly self: string;
  readonly copies: number;
  readonly refusals: Refusals;
  /** No copy could take over, as after a failover: a machine that is away is not waited for. */
  readonly isUrgent?: boolean;
  /** Whether a node may get a new copy. */
  readonly isAllowed?: (node: Node) => boolean;
  /** Whether the pods could run on a node. A copy elsewhere is still better than none. */
  readonly suits?: (node: Node) => boolean;
  /** Whether the last copy arrived at a node. */
  readonly follows?: (node: string) => boolean;
}

const architectureOf = ({ metadata }: Node) => metadata.labels?.['kubernetes.io/arch'];

export function planCopies(wanted: WantedCopies, nodes: readonly Stored<Node>[], nowMs: number): CopyPlan {
  const { homes, self, copies, refusals, isUrgent = false, isAllowed = () => true, follows = () => false } = wanted;
  const byName = new Map(nodes.map((node) => [node.metadata.name, node]));
  const ask = <T>(question: (node: Node) => T, name: string) => {
    const node = byName.get(name);
    return node && question(node);
  };
  const suits = (name: string) => !wanted.suits || ask(wanted.suits, name) === true;
  // A worker that the volume's pod has left gets nothing that is written afterwards.
  const mayKeep = (home: string) => home !== self && ask(takesVolumeCopies, home) === true;
  const listed = homes.filter(mayKeep);
  const partial = wanted.partial?.filter(mayKeep) ?? [];
  const fresh = listed.filter((home) => follows(home) && isReady(byName.get(home)));
  const surplus = fresh.filter((home) => !suits(home)).slice(0, Math.max(0, fresh.length - copies));
  const others = fresh.some(suits) ? listed.filter((home) => !surplus.includes(home)) : listed;
  const living = others.filter((home) => receivesCopies(byName.get(home)));
  const givenUp = others.filter(
    (home) =>
      refusals.lasting.includes(home) ||
      isAwayFor(byName.get(home), REPLACE_MS, nowMs) ||
      (isUrgent && (!living.includes(home) || refusals.all.includes(home))),
  );
  const kept = others.filter((home) => !givenUp.includes(home));
  const free = nodes
    .filter((node) => isReady(node) && !node.spec?.unschedulable && takesVolumeCopies(node) && isAllowed(node))
    .map(({ metadata: { name } }) => name)
    .filter((name) => name !== self && !homes.includes(name));
  const chosen: string[] = [];
  const choose = (among: readonly string[]) => {
    // A copy in another zone outlives the loss of a site.
    const covered = new Set([self, ...kept, ...chosen].map((name) => ask(zoneOf, name)));
    const flaws = (name: string) =>
      (suits(name) ? 0 : 8) +
      (covered.has(ask(zoneOf, name)) ? 4 : 0) +
      // The pod's images may exist for one architecture only.
      (ask(architectureOf, name) === ask(architectureOf, self) ? 0 : 2) +
      (partial.includes(name) ? 0 : 1);
    const ranked = among
      .filter((name) => !chosen.includes(name))
      .sort((a, b) => refusals.all.indexOf(a) - refusals.all.indexOf(b) || flaws(a) - flaws(b) || (a < b ? -1 : 1));
    chosen.push(...ranked.slice(0, 1));
  };
  while (chosen.length < Math.min(copies - kept.length, free.length)) choose(free);
  // The copy that this one replaces is kept up to date until then.
  if (copies > 0 && ![...kept, ...chosen].some(suits)) choose(free.filter(suits));
  return { targets: [...living, ...chosen], kept, givenUp, partial, copies };
}

/**
 * Returns the machines that have a copy afterwards. An abandoned copy is better than none until another has arrived.
 */
export function copiesAfter({ kept, givenUp, copies }: CopyPlan, reached: Iterable<string>): string[] {
  const holders = new Set([...kept, ...reached]);
  for (const home of givenUp) if (holders.size < copies) holders.add(home);
  return [...holders];
}

/**
 * The same for the last copy before a volume is given back: no living machine is struck off, for a pod may wait there.
 */
export const lastCopiesAfter = (plan: CopyPlan, reached: readonly string[]): string[] =>
  copiesAfter(plan, [...reached, ...plan.givenUp.filter((home) => plan.targets.includes(home))]);

/** Whether a machine has not been ready for this long, in milliseconds. */
export const isNotReadyFor = (node: Node | undefined, ms: number, nowMs: number): boolean =>
  !isReady(node) && awayMs(node, nowMs) >= ms;

/** The same, except for a machine that still receives copies while it shuts down. */
export const isAwayFor = (node: Node | undefined, ms: number, nowMs: number): boolean =>
  !receivesCopies(node) && awayMs(node, nowMs) >= ms;

function awayMs(node: Node | undefined, nowMs: number): number {
  const since = readyCondition(node)?.lastTransitionTime;
  return since ? nowMs - Date.parse(since) : Number.POSITIVE_INFINITY;
}
