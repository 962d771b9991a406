/**
 * Carries out the round on the peer that runs the controllers, and starts one for a machine whose window is open. All
 * state is in the store, so another peer just continues.
 *
 * Each pass asks the machine first, then confirms the majority, and only then reads the round. The machine accepts the
 * command only shortly after its answer, so a coordinator that was cut off or frozen cannot reboot it later.
 */
import { isConflict } from '../../api/errors.js';
import type { Stored } from '../../api/object.js';
import { isReady } from '../../api/readiness.js';
import { NODES } from '../../api/resource.js';
import { REBOOT_BLOCKED } from '../../api/skein/reboots.js';
import type { Node } from '../../api/types/core-v1.js';
import { errorText } from '../../base/log.js';
import { uuid } from '../../base/random.js';
import { sameJson } from '../../base/same-json.js';
import type { ReconcileResult } from '../../client/controller.js';
import { nodeReference } from '../../client/event-recorder.js';
import type { SharedDeps } from '../../control/controllers/deps.js';
import { MAJORITY_RETRY_MS } from '../../control/controllers/majority.js';
import { nameOf, readClusterState, type ClusterState } from './cluster-state.js';
import { conditionPatch } from './condition-patch.js';
import { Drainer, type DrainerDeps } from './drainer.js';
import { failurePatch, marksPatch, unblockingPatch } from './node-marks.js';
import { isActive, readRound, type Round } from './record.js';
import { automaticPause, isDue } from './required.js';
import { askMachine, swapRound } from './round-store.js';
import { beginRound, named, obstaclesOf, step, type MachineState } from './round.js';
import { checkDrain } from './drain-check.js';

export type CoordinatorDeps = DrainerDeps & Pick<SharedDeps, 'events'>;

/** The interval between passes while a round is in progress, and while a machine waits in its window. */
const ACTIVE_MS = 1_000;
const DUE_MS = 10_000;

export class Coordinator {
  private readonly drainer: Drainer;
  private watched = { what: '', sinceMs: 0 };

  constructor(private readonly deps: CoordinatorDeps) {
    this.drainer = new Drainer(deps);
  }

  /** The drains of Nodes and that of the round take turns, so that each plans with the evictions of the others. */
  async reconcile(signal: AbortSignal): Promise<ReconcileResult> {
    const drainsMs = await this.drainer.reconcile(signal);
    const result = await this.reconcileRound(signal);
    return drainsMs === undefined ? result : { requeueAfterMs: Math.min(drainsMs, result?.requeueAfterMs ?? Infinity) };
  }

  private async reconcileRound(signal: AbortSignal): Promise<ReconcileResult> {
    const { replica, majority } = this.deps;
    const before = readRound(replica);
    const asked = isActive(before) ? before.queue[0]?.node : undefined;
    const machine = asked === undefined ? undefined : (await askMachine(this.deps, asked, signal)).state;
    signal.throwIfAborted();
    if (!(await majority.confirm())) {
      this.watched.what = '';
      return { requeueAfterMs: MAJORITY_RETRY_MS };
    }
    await replica.barrier();
    const round = readRound(replica);
    if (!sameJson(round, before)) return { requeueAfterMs: 0 };
    const cluster = readClusterState(this.deps);
    const isMarked = await this.markNodes(round, cluster);
    await this.drainer.tidy(cluster, round?.phase === 'draining' ? round.queue[0]?.node : undefined);
    if (isActive(round)) await this.advance(round, cluster, machine);
    else if (isMarked) return this.startIfDue(round, cluster);
    return { requeueAfterMs: ACTIVE_MS };
  }

  /** Resolves with whether all writes succeeded. A Node that cannot be written must not stop the round's deadlines. */
  private async markNodes(round: Round | undefined, { nodes, nowMs }: ClusterState): Promise<boolean> {
    const { client, log } = this.deps;
    let isMarked = true;
    for (const node of nodes) {
      try {
        const marks = marksPatch(node, round, nowMs);
        const patched = marks ? await client.patch(NODES, '', nameOf(node), 'merge', marks) : node;
        // One write of the status causes another pass, which makes the next.
        const status = failurePatch(patched, round, nowMs) ?? unblockingPatch(patched, round, nowMs);
        if (status) await client.patch(NODES, '', nameOf(node), 'merge', status, { subresource: 'status' });
      } catch (error) {
        const fields = { node: nameOf(node), error: errorText(error) };
        log[isConflict(error) ? 'debug' : 'warn']('a Node was not updated for its reboot', fields);
        isMarked = false;
      }
    }
    return isMarked;
  }

  private async advance(round: Round, cluster: ClusterState, machine: MachineState | undefined) {
    const { clock, calls, log } = this.deps;
    const [target] = round.queue;
    if (!target) return;
    // A cancellation restarts the watch, because a command that was sent just before it may still arrive.
    const what = `${round.id} ${target.node} ${round.phase} ${round.isCancelled === true}`;
    if (this.watched.what !== what) this.watched = { what, sinceMs: clock.monotonicMs() };
    const watchedMs = clock.monotonicMs() - this.watched.sinceMs;
    const next = step(round, { cluster, machine, watchedMs, refusals: this.drainer.refusalsOn(target.node) });
    if (!sameJson(next.round, round)) await swapRound(this.deps, round, next.round);
    if (next.round.phase !== round.phase) this.report(target.node, next.round);
    if (next.drain) await this.drainer.carryOut(target.node, next.drain, round.id);
    if (!next.reboot || !machine) return;
    // The next pass learns from the machine whether the command has arrived.
    await calls
      .call(target.node, 'reboot.start', { boot: target.boot, round: round.id, answeredMs: machine.nowMs })
      .catch((error: unknown) =>
        log.warn('a reboot was not confirmed', { node: target.node, error: errorText(error) }),
      );
  }

  private report(node: string, { phase, failures }: Round): void {
    const recorder = this.deps.events('reboot-controller');
    const record = (type: 'Normal' | 'Warning', reason: string, message: string) =>
      recorder.event(nodeReference(node), type, reason, message);
    this.deps.log.info('the reboot round entered a phase', { node, phase });
    if (phase === 'draining') record('Normal', 'RebootDraining', `Draining node ${node} for a reboot`);
    if (phase === 'rebooting') record('Normal', 'Rebooting', `Rebooting node ${node}`);
    if (phase === 'settling') record('Normal', 'Rebooted', `Node ${node} is ready after its reboot`);
    if (phase === 'failed') record('Warning', 'RebootFailed', failures.at(-1)?.message ?? '');
  }

  /** A round starts only if it need not wait, so that no machine goes down long after its window has closed. */
  private async startIfDue(last: Round | undefined, cluster: ClusterState): Promise<ReconcileResult> {
    const due = cluster.nodes.filter(isDue);
    if (due.length === 0) return {};
    if (automaticPause(last, cluster) !== undefined) return { requeueAfterMs: DUE_MS };
    const blocked = new Map<Stored<Node>, readonly string[]>();
    for (const object of due.filter(isReady)) {
      const node = nameOf(object);
      const check = checkDrain(cluster, node);
      const isBlocked = (allowDowntime: boolean) => {
        const obstacles = obstaclesOf(check, allowDowntime, true);
        if (obstacles.length > 0) blocked.set(object, obstacles);
        return obstacles.length > 0;
      };
      if (isBlocked(true)) continue;
      // The condition may be stale; the machine knows.
      const { state, problem } = await askMachine(this.deps, node);
      if (!state?.due || problem !== undefined) continue;
      const { allowDowntime } = state.due;
      if (isBlocked(allowDowntime)) continue;
      const request = { id: uuid(this.deps.random), automatic: true, allowDowntime };
      await swapRound(this.deps, last, beginRound(last, { ...request, queue: [{ node, boot: state.boot }] }, cluster));
      return { requeueAfterMs: 0 };
    }
    for (const [node, obstacles] of blocked) {
      const message = `The reboot is waiting for ${named(obstacles).join('; ')}`;
      const patch = conditionPatch(node, REBOOT_BLOCKED, { reason: 'CannotBeSpared', message }, cluster.nowMs);
      if (patch) await this.deps.client.patch(NODES, '', nameOf(node), 'merge', patch, { subresource: 'status' });
    }
    return { requeueAfterMs: DUE_MS };
  }
}
