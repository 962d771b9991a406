/**
 * Carries out drains: those that Nodes ask for (ADR 94), and that of a round. Each pass plans again from the store, so
 * another peer just continues. Only a majority evicts.
 */
import { ApiError, isConflict, isNotFound } from '../../api/errors.js';
import { keyOf, type Stored } from '../../api/object.js';
import { drainRefusal } from '../../api/previous-release.js';
import { oneLine } from '../../api/problems/text.js';
import { isReady } from '../../api/readiness.js';
import { NODES, PODS } from '../../api/resource.js';
import { CANCEL_DRAIN, DRAIN, DRAINED, drainOf, type DrainProgress, type NodeDrain } from '../../api/skein/drains.js';
import type { Node, Pod } from '../../api/types/core-v1.js';
import { errorText } from '../../base/log.js';
import { REPLICA_SET_IDENTITY } from '../../client/identity.js';
import type { SharedDeps } from '../../control/controllers/deps.js';
import { nameOf, nodeNamed, readClusterState, type ClusterState } from './cluster-state.js';
import { conditionPatch } from './condition-patch.js';
import { planNodeDrain, type Drain } from './drain.js';
import type { ReadyPod } from './record.js';
import { readyPodsOn } from './recovery.js';
import { hasDrainMarks } from './required.js';
import type { RoundDeps } from './round-store.js';
import { surgeMarkPatches, surgePodFor } from './surge-pods.js';

export type DrainerDeps = RoundDeps & Pick<SharedDeps, 'client' | 'log' | 'majority'>;

/** The interval between passes while pods leave, and after that, when only the notes can change. */
const ACTIVE_MS = 1_000;
const SETTLED_MS = 10_000;
/** How soon what the API has refused is tried again, as in `kubectl drain`. */
const RETRY_MS = 5_000;
/** A Node's condition has at most this many lines, which is one for each pod of a full node. */
const MAX_LINES = 110;
const NO_MAJORITY = 'the peers have no majority now';

export class Drainer {
  /** Why the API last refused to evict or duplicate a pod, by node and by the pod's uid. */
  private readonly refusals = new Map<string, { readonly of: ReadonlyMap<string, string>; readonly retryMs: number }>();
  /** By node, its ready pods when this peer first saw the drain. */
  private readonly readyBefore = new Map<string, readonly ReadyPod[]>();

  constructor(private readonly deps: DrainerDeps) {}

  refusalsOn = (node = ''): ReadonlyMap<string, string> => this.refusals.get(node)?.of ?? new Map();

  /** Advances the drains that Nodes ask for. Resolves with the time until the next pass, if one is needed. */
  async reconcile(signal: AbortSignal): Promise<number | undefined> {
    const { replica, majority, log } = this.deps;
    const names = replica.list(NODES).filter(hasDrainMarks).map(nameOf);
    if (names.length === 0) return undefined;
    const hasMajority = await majority.confirm();
    let isActive = false;
    for (const node of names) {
      signal.throwIfAborted();
      const progress = await this.advance(node, hasMajority).catch((error: unknown) => {
        log[isConflict(error) ? 'debug' : 'warn']('a drain did not advance', { node, error: errorText(error) });
      });
      isActive ||= (progress?.reason ?? 'Draining') === 'Draining';
    }
    return isActive ? ACTIVE_MS : SETTLED_MS;
  }

  private async advance(name: string, hasMajority: boolean): Promise<DrainProgress | undefined> {
    const { client, replica } = this.deps;
    // The drain of the node before may just have taken another replica of the same workload.
    await replica.barrier();
    const cluster = readClusterState(this.deps);
    const node = nodeNamed(cluster, name);
    if (!node || !hasDrainMarks(node)) return undefined;
    const wish = drainOf(node);
    if (!wish || drainRefusal(cluster.nodes) !== undefined) {
      const metadata = { ...CANCEL_DRAIN.metadata, resourceVersion: node.metadata.resourceVersion };
      await client.patch(NODES, '', name, 'merge', { metadata });
      return undefined;
    }
    const progress = await this.step(cluster, node, wish, hasMajority);
    const { reason, lines } = progress;
    const shown = lines.length > MAX_LINES ? [...lines.slice(0, MAX_LINES), `${lines.length - MAX_LINES} more`] : lines;
    const message = shown.map((line) => oneLine(line, 500)).join('\n');
    const status = reason === 'PodsGone' ? 'True' : 'False';
    const patch = conditionPatch(node, DRAINED, { status, reason, message }, cluster.nowMs);
    if (patch) await client.patch(NODES, '', name, 'merge', patch, { subresource: 'status' });
    return progress;
  }

  private async step(cluster: ClusterState, node: Stored<Node>, wish: NodeDrain, hasMajority: boolean) {
    const name = nameOf(node);
    const awaited = [
      ...(isReady(node) ? [] : [`node ${name} to be ready, because only it can tell that its pods have stopped`]),
      ...(hasMajority ? [] : ['a majority of the peers']),
    ];
    if (awaited.length > 0) {
      if (wish.reason !== 'PodsGone') return { reason: 'Draining', lines: awaited } as const;
      // A drained machine is meant to be switched off, so it stays drained.
      const lines = wish.lines.filter((line) => line !== NO_MAJORITY);
      return { reason: 'PodsGone', lines: hasMajority ? lines : [...lines, NO_MAJORITY] } as const;
    }
    const readyBefore = this.readyBefore.getOrInsertComputed(name, () => readyPodsOn(cluster, name));
    const plan = planNodeDrain(cluster, name, wish, { refusals: this.refusalsOn(name), readyBefore });
    await this.carryOut(name, plan, wish.sinceMs.toString(36).slice(-3), node.metadata.annotations?.[DRAIN]);
    return plan.progress;
  }

  /**
   * @param attempt three characters that tell this drain's second pods from those of an earlier one.
   * @param wish the Node's annotation. The API server refuses the evictions once that has changed.
   */
  async carryOut(node: string, { duplicate, evict }: Drain, attempt: string, wish?: string): Promise<void> {
    const { client, clock } = this.deps;
    const last = this.refusals.get(node);
    const paused = last && clock.monotonicMs() < last.retryMs ? last : undefined;
    const refusals = new Map(paused?.of);
    const isDue = ({ metadata }: Stored<Pod>) => !paused?.of.has(metadata.uid);
    const noteRefusal = (pod: Stored<Pod>) => (error: unknown) => {
      if (!(error instanceof ApiError)) throw error;
      if (isNotFound(error) || isConflict(error)) return;
      const reason = error.toStatus().details?.causes?.[0]?.message ?? error.message;
      refusals.set(pod.metadata.uid, reason.slice(0, 300));
    };
    const creator = client.actingAs?.(REPLICA_SET_IDENTITY) ?? client;
    for (const { pod, replicaSet } of duplicate.filter((one) => isDue(one.pod)))
      await creator.create(PODS, surgePodFor(pod, replicaSet, attempt, clock.nowMs())).catch(noteRefusal(pod));
    for (const pod of evict.filter(isDue)) {
      const { namespace, name, uid } = pod.metadata;
      const eviction = {
        apiVersion: 'policy/v1',
        kind: 'Eviction',
        metadata: { namespace, name, ...(wish !== undefined && { annotations: { [DRAIN]: wish } }) },
        deleteOptions: { preconditions: { uid } },
      };
      await client.createSubresource(PODS, namespace, name, 'eviction', eviction).catch(noteRefusal(pod));
    }
    this.refusals.set(node, { of: refusals, retryMs: paused?.retryMs ?? clock.monotonicMs() + RETRY_MS });
  }

  /** Renews the second pods of the drains in force, and removes all that is left of the others. */
  async tidy(cluster: ClusterState, ofRound: string | undefined): Promise<void> {
    const { client, log } = this.deps;
    const drained = new Set([
      ...cluster.nodes.filter(drainOf).map(nameOf),
      ...(ofRound === undefined ? [] : [ofRound]),
    ]);
    for (const byNode of [this.refusals, this.readyBefore])
      for (const node of byNode.keys()) if (!drained.has(node)) byNode.delete(node);
    // A mark expires by itself if this fails.
    for (const { pod, patch } of surgeMarkPatches(cluster, drained)) {
      await client
        .patch(PODS, pod.metadata.namespace, nameOf(pod), 'merge', patch)
        .catch((error: unknown) => log.debug('a spare pod stays', { pod: keyOf(pod), error: errorText(error) }));
    }
  }
}
