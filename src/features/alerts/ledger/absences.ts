/** Follows the nodes that are away, and decides which problems are effects of that. Pure. */
import type { Stored } from '../../../api/object.js';
import { inMaintenance, isMarkedByWorker, MAX_MAINTENANCE_MS } from '../../../api/skein/maintenance.js';
import { workloadOf } from '../../../api/problems/owner.js';
import type { Node } from '../../../api/types/core-v1.js';
import { isWorkerNode } from '../../../api/workers/nodes.js';
import { MAJORITY_LOST, NODE_DOWN } from '../../../api/problems/machines.js';
import type { Placements } from '../../../api/problems/placements.js';
import { AFTER_MS, MINUTE_MS, nameOf, type Problem } from '../../../api/problems/problem.js';
import { counted, oneLine, someOf } from '../../../api/problems/text.js';
import { elapsedMs, type Absence } from './ledger.js';

/** After a node has returned, its pods and volumes get this long to recover. Warnings get their own longer time. */
const RECOVERY_MS = 5 * MINUTE_MS;
/** The pods of a machine that still answers are replaced after two minutes, and may then find no room. */
const REPLACEMENT_MS = 5 * MINUTE_MS;
const MAX_NAMESPACES = 250;

export interface Whereabouts {
  readonly nodes: readonly Stored<Node>[];
  readonly problems: readonly Problem[];
  /** From the previous check and from this one, because a lost node's pods are evicted within seconds. */
  readonly placements: readonly Placements[];
}

/**
 * A worker's own mark explains only the problems of its pods and volumes, so its absence has no namespaces. It counts
 * for an hour, however often the worker renews it or removes it in between.
 */
export function followAbsences(before: readonly Absence[], seen: Whereabouts, nowMs: number): Absence[] {
  const known = new Map(before.map((absence) => [absence.node, absence]));
  const namesOf = (holds: (node: Node) => boolean) => seen.nodes.filter(holds).map(({ metadata }) => metadata.name);
  const [workers, selfMarked] = [new Set(namesOf(isWorkerNode)), new Set(namesOf(isMarkedByWorker))];
  const isOverdue = (node: string) =>
    selfMarked.has(node) && elapsedMs(known.get(node)?.sinceMs ?? nowMs, nowMs) >= MAX_MAINTENANCE_MS;
  const marked = new Set(namesOf((node) => inMaintenance(node, nowMs)).filter((node) => !isOverdue(node)));
  const down = seen.problems.filter(({ rule }) => rule === NODE_DOWN).map(({ about }) => about.name);
  const away = new Set([...down, ...marked]);
  let contents: ReturnType<typeof contentsOf> | undefined;
  const present = [...away].map((node): Absence => {
    const [last, isPlanned] = [known.get(node), marked.has(node)];
    const confined = isPlanned && selfMarked.has(node) && { namespaces: [] };
    if (last && last.backMs === undefined) return { ...last, isPlanned, ...confined };
    const resumed = workers.has(node) && last?.namespaces.length === 0 && { sinceMs: last.sinceMs, namespaces: [] };
    contents ??= contentsOf(seen.placements);
    return { node, sinceMs: nowMs, isPlanned, ...contents(node), ...confined, ...resumed };
  });
  const returned = before
    .filter(({ node, backMs = nowMs }) => !away.has(node) && elapsedMs(backMs, nowMs) < AFTER_MS.warning)
    .map((absence) => ({ ...absence, backMs: absence.backMs ?? nowMs }));
  return [...present, ...returned];
}

/** Returns a function that describes what a node held. */
function contentsOf(placements: readonly Placements[]): (node: string) => Pick<Absence, 'namespaces' | 'held'> {
  const running = placements
    .flatMap(({ pods }) => pods)
    .filter(({ status }) => status?.phase !== 'Succeeded' && status?.phase !== 'Failed');
  const podsOn = Map.groupBy(
    new Map(running.map((pod) => [pod.metadata.uid, pod])).values(),
    ({ spec }) => spec?.nodeName,
  );
  const claimsOn = Map.groupBy(
    placements.flatMap(({ claims }) => [...claims].flatMap(([claim, nodes]) => nodes.map((node) => ({ claim, node })))),
    ({ node }) => node,
  );
  return (node) => {
    const pods = podsOn.get(node) ?? [];
    const claims = [...new Set(claimsOn.get(node)?.map(({ claim }) => claim))];
    const workloads = [...new Set(pods.map((pod) => oneLine(nameOf(workloadOf(pod)), 80)))];
    const namespaces = new Set([
      ...claims.map((claim) => claim.slice(0, claim.indexOf('/'))),
      ...pods.map(({ metadata }) => metadata.namespace),
    ]);
    const held = [
      pods.length > 0 && `It ran ${counted(pods.length, 'pod')} of ${someOf(workloads, 5)}`,
      claims.length > 0 && `It held ${counted(claims.length, 'volume')}: ${someOf(claims, 5)}`,
    ];
    return {
      namespaces: [...namespaces].slice(0, MAX_NAMESPACES),
      held: held.flatMap((line) => (line ? [oneLine(line, 400)] : [])),
    };
  };
}

export class Causes {
  private readonly byNode: ReadonlyMap<string, Absence>;
  private readonly byNamespace: ReadonlyMap<string, readonly { readonly absence: Absence }[]>;

  /** @param missing The names of the registered peers that are not in this part of the cluster. */
  constructor(
    absences: readonly Absence[],
    private readonly missing: readonly string[],
    private readonly nowMs: number,
  ) {
    this.byNode = new Map(absences.map((absence) => [absence.node, absence]));
    this.byNamespace = Map.groupBy(
      absences.flatMap((absence) => absence.namespaces.map((namespace) => ({ namespace, absence }))),
      ({ namespace }) => namespace,
    );
  }

  /** Whether the problem is only that machines are away on purpose. */
  isPlanned({ rule, about }: Problem): boolean {
    const nodes = rule === NODE_DOWN ? [about.name] : rule === MAJORITY_LOST ? this.missing : [];
    return (
      nodes.length > 0 &&
      nodes.map((node) => this.byNode.get(node)).every((one) => one?.isPlanned && one.backMs === undefined)
    );
  }

  /** Returns an absence if every pod or volume of the problem depends on a node that is away. */
  certain(problem: Problem): Absence | undefined {
    const causes = (problem.dependsOn ?? []).map((nodes) =>
      nodes.map((node) => this.byNode.get(node)).find((absence) => absence && this.lasts(absence, problem)),
    );
    return causes.includes(undefined) ? undefined : causes[0];
  }

  /**
   * Returns an absence that hit the problem's namespace shortly before the problem began: replacements find no room,
   * or a client has lost its database. After a failure, this covers little more than what the first message lists.
   */
  likely(problem: Problem, sinceMs: number): Absence | undefined {
    if (!problem.dependsOn) return undefined;
    const withinMs = problem.isWait ? REPLACEMENT_MS : AFTER_MS.critical;
    return this.in(problem.about.namespace).find((absence) => {
      const afterMs = sinceMs - absence.sinceMs;
      return afterMs >= 0 && (absence.isPlanned || afterMs < withinMs) && this.lasts(absence, problem);
    });
  }

  /** Returns the absences that a notice about a volume or a node may belong to. */
  around({ about }: Problem): Absence[] {
    if (about.kind !== 'Node') return this.in(about.namespace);
    const absence = this.byNode.get(about.name);
    return absence ? [absence] : [];
  }

  private in(namespace: string): Absence[] {
    return (this.byNamespace.get(namespace) ?? []).map(({ absence }) => absence);
  }

  private lasts({ backMs }: Absence, { severity }: Problem): boolean {
    const recoveryMs = Math.max(RECOVERY_MS, AFTER_MS[severity]);
    return backMs === undefined || elapsedMs(backMs, this.nowMs) < recoveryMs;
  }
}
