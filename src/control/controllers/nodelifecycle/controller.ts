/**
 * What happens to the API when a node stops answering, and when it comes back.
 *
 * Not heard: its conditions become Unknown and nothing new is placed on it. Whether its machine is gone, or only its
 * agent silent, decides the rest. Gone: its pods become not ready at once, so that Services stop sending to them, and
 * it gets the taint that evicts them after their tolerationSeconds (`taint-eviction.ts`). Silent, or not ready by its
 * own word: its pods go on as long as they answer, and none is evicted before `eviction-limits.ts` says so. Back: the
 * taints go when its kubelet has reported Ready; its kubelet also reports its pods again.
 *
 * Split: each component of a split cluster sees the machines of the others as gone and repairs with the nodes it has,
 * down to the last one standing. One without a majority takes its time (`Delays` in `eviction-limits.ts`).
 */
import type { Service } from '../../../base/lifecycle.js';
import type { Stored } from '../../../api/object.js';
import { NODES, PODS } from '../../../api/resource.js';
import type { Node } from '../../../api/types/core-v1.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { BY_NODE } from '../informer-set.js';
import { listening } from '../listening.js';
import { LivenessJudge, type NodeLife, type NodeLiveness } from './liveness.js';
import { patienceLeftMs, Zones, type Pace, type Patience } from './eviction-limits.js';
import { absenceTaint, hasNoExecute, plannedTaints, readyOf, unknownStatus, type Absence } from './plan.js';
import { PodReadiness, type PodAnswers } from './pod-readiness.js';

export interface NodeLifecycleOptions extends Patience, Pace {
  /** A node that the membership does not know counts as lost after this, in milliseconds; 40,000 by default. */
  readonly unknownGraceMs?: number;
  /** Asks pods whose kubelet does not speak for them; without it they stay as they are while their machine answers. */
  readonly podAnswers?: PodAnswers;
  /** The interval for checking an absent node and probing its pods, in milliseconds; 1,000 by default. */
  readonly awayCheckMs?: number;
}

/** The factor by which the check interval grows for a machine that is down and was given up on. */
const SETTLED_CHECKS = 5;
/**
 * How long a node must be absent before its pods are probed, in milliseconds; by then it is known whether its machine
 * is down.
 */
const ASK_AFTER_MS = 1_000;
/** How old a count of ready nodes may be, in milliseconds. */
const COUNT_MS = 200;

export function nodeLifecycleController(
  deps: SharedDeps,
  liveness: NodeLiveness,
  options: NodeLifecycleOptions = {},
): Service {
  const { client, clock } = deps;
  const nodes = deps.informers.of(NODES);
  const pods = deps.informers.of(PODS);
  const judge = new LivenessJudge(liveness, clock, options.unknownGraceMs ?? 40_000);
  const readiness = new PodReadiness(deps, options.podAnswers);
  /** Since when nodes whose agents are alive have not been ready. */
  const unreadySince = new Map<string, number>();
  let nextTaintMs = 0;
  let counted: { readonly atMs: number; readonly zones: Zones } | undefined;
  const controller = new Controller(deps, { name: 'nodelifecycle', workers: 4, waitFor: [nodes, pods], reconcile });
  nodes.addHandler({
    onUpsert: ({ metadata }) => controller.queue.add(metadata.name),
    onDelete: ({ metadata }) => {
      judge.forget(metadata.name);
      unreadySince.delete(metadata.name);
    },
  });
  // A pod that a lost node's kubelet reported ready last, or one that was bound to it since.
  pods.addHandler({
    onUpsert: ({ spec }) => {
      if (spec?.nodeName && liveness.isAlive(spec.nodeName) !== true) controller.queue.add(spec.nodeName);
    },
    onDelete: (pod) => readiness.forget(pod),
  });

  async function reconcile(name: string): Promise<ReconcileResult | void> {
    const node = nodes.get('', name);
    if (!node) return;
    const life = judge.judge(name);
    const nowMs = clock.nowMs();
    const current = life.state === 'alive' ? node : await markUnknown(node, nowMs);
    const absence = absenceOf(current, life);
    const taints = plannedTaints(current, absence, nowMs, liveness.hasDiskFault(name));
    if (taints) await client.update(NODES, { ...current, spec: { ...current.spec, taints } });
    if (!absence) return life.state === 'alive' && life.waitMs ? { requeueAfterMs: life.waitMs } : undefined;
    const own = pods.byIndex(BY_NODE, name);
    // A live kubelet that can see its pods reports them itself, and would be at odds with us.
    if (life.state === 'gone') await readiness.allGone(own);
    else if (absence.forMs >= ASK_AFTER_MS && (life.state === 'silent' || readyOf(current) === 'False')) {
      await readiness.ask(own);
    }
    const checkMs = options.awayCheckMs ?? 1_000;
    if (absence.evicts && life.state === 'gone') return { requeueAfterMs: checkMs * SETTLED_CHECKS };
    const waits = [patienceLeftMs(life.state, absence.forMs, options), nextTaintMs - clock.monotonicMs()];
    return { requeueAfterMs: Math.min(checkMs, ...waits.filter((wait) => wait > 0)) };
  }

  /** Undefined when the node is there for its pods. */
  function absenceOf(node: Stored<Node>, life: NodeLife): Absence | undefined {
    const { name } = node.metadata;
    const taint = absenceTaint(node, life.state === 'alive');
    const monotonicMs = clock.monotonicMs();
    if (!taint || life.state !== 'alive') unreadySince.delete(name);
    if (!taint) return undefined;
    if (life.state === 'alive' && !unreadySince.has(name)) unreadySince.set(name, monotonicMs);
    const forMs = life.state === 'alive' ? monotonicMs - (unreadySince.get(name) ?? monotonicMs) : life.forMs;
    return { taint, forMs, evicts: mayEvict(node, taint, life.state, forMs) };
  }

  /** Counts against the pace when the node newly loses its pods. */
  function mayEvict(node: Node, taint: Absence['taint'], state: NodeLife['state'], forMs: number): boolean {
    if (patienceLeftMs(state, forMs, options) > 0) return false;
    const zones = zonesNow();
    if (zones.nowhereToGo) return false;
    if (hasNoExecute(node, taint)) return true;
    const perSecond = zones.perSecond(node, state);
    if (perSecond === 0 || clock.monotonicMs() < nextTaintMs) return false;
    nextTaintMs = clock.monotonicMs() + 1_000 / perSecond;
    return true;
  }

  /** Many nodes that leave at once share one count. */
  function zonesNow(): Zones {
    const nowMs = clock.monotonicMs();
    if (counted && nowMs - counted.atMs < COUNT_MS) return counted.zones;
    counted = { atMs: nowMs, zones: new Zones(nodes.list(), isReady, options) };
    return counted.zones;
  }

  const isReady = (node: Stored<Node>) => readyOf(node) === 'True' && judge.judge(node.metadata.name).state === 'alive';

  async function markUnknown(node: Stored<Node>, nowMs: number): Promise<Stored<Node>> {
    const status = unknownStatus(node, nowMs);
    if (!status) return node;
    const updated = await client.updateStatus(NODES, { ...node, status });
    const message = `Node ${node.metadata.name} status is now: NodeNotReady`;
    deps.events('node-controller').event(updated, 'Normal', 'NodeNotReady', message);
    return updated;
  }
  return listening(controller, () => liveness.onChange((name) => controller.queue.add(name)));
}
