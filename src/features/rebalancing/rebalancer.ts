/**
 * Looks for uneven workloads and moves one pod at a time (ADR 63). It runs among the controllers, for one term.
 *
 * Everything that a move depends on is stored in its two pods. What is kept in memory here only delays moves.
 */
import { controllerOf, keyOf, splitKey, type Stored } from '../../api/object.js';
import { moveOf } from '../../api/skein/rebalancing.js';
import type { Deployment, ReplicaSet } from '../../api/types/apps-v1.js';
import type { Namespace, Node, Pod } from '../../api/types/core-v1.js';
import type { NetworkPolicy } from '../../api/types/networking-v1.js';
import { errorText } from '../../base/log.js';
import type { Lister } from '../../client/informer.js';
import { TenantWork, type Sealed, type SealedInformer, type TenantWorkDeps } from '../../client/tenant-work.js';
import type { SharedDeps } from '../../control/controllers/deps.js';
import { BY_CONTROLLER } from '../../control/controllers/informer-set.js';
import { WhatIf } from '../../control/scheduler/what-if.js';
import { Moves } from './moves.js';
import { isAvailable, pauseOf, SETTLE_MS, SettledNodes } from './nodes.js';
import { assess, planMove, type Uneven } from './plan.js';
import { nextStep } from './progress.js';
import { Topology } from './spread.js';
import { workloadsOf, type Workload } from './workloads.js';

/** The interval between searches for uneven workloads, in milliseconds. */
const SURVEY_MS = 30_000;
/** The interval at which a move is checked, in milliseconds. */
const FOLLOW_MS = 2_000;
/** One move holds up the others for at most this long, in milliseconds. No move that began here takes longer. */
const TURN_MS = 12 * 60_000;
/** How many workloads the scheduler is asked about in one search. */
const MAX_QUESTIONS = 100;
/** How many pods or workloads are read before the event loop gets a turn. */
const SLICE = 500;
/** How many moves of one namespace are followed in a pass. A user can mark any number of pods, and marks expire. */
const MAX_FOLLOWED = 20;

export interface RebalancerView {
  readonly nodes: Lister<Stored<Node>>;
  readonly pods: SealedInformer<Pod>;
  readonly replicaSets: SealedInformer<ReplicaSet>;
  readonly deployments: SealedInformer<Deployment>;
  readonly namespaces: Lister<Stored<Namespace>>;
  readonly policies: SealedInformer<NetworkPolicy>;
  /** The keys of the pods whose move is in the phase `starting`. */
  readonly starting: ReadonlySet<string>;
  readonly isOn: () => boolean;
  readonly absentPeers: () => readonly string[];
}

export class Rebalancer {
  private readonly moves: Moves;
  private readonly tenants: TenantWork;
  private readonly settled = new SettledNodes();
  /** When each workload was last considered, by the uid of its ReplicaSet and the monotonic clock. */
  private askedMs = new Map<string | undefined, number>();
  private targets: ReadonlySet<string> = new Set();
  private surveyAtMs = 0;
  /**
   * The pods whose moves hold up the others: the last one created here, or those found at first. A user can mark any
   * pod as moving, and must not stop rebalancing with that.
   */
  private turn: { readonly keys: ReadonlySet<string>; readonly untilMs: number };

  constructor(
    private readonly deps: Pick<SharedDeps, 'client' | 'clock' | 'log' | 'majority' | 'events'> & TenantWorkDeps,
    private readonly view: RebalancerView,
  ) {
    this.moves = new Moves(deps);
    this.tenants = new TenantWork(deps, 'rebalancing');
    this.turn = this.turnOf(view.starting);
  }

  private turnOf(keys: Iterable<string>) {
    return { keys: new Set(keys), untilMs: this.deps.clock.monotonicMs() + TURN_MS };
  }

  /** Does what is due, and returns the milliseconds until the next call. */
  async run(signal: AbortSignal): Promise<number> {
    const { clock, majority } = this.deps;
    const { nodes, starting } = this.view;
    const pause = this.pause();
    const targets = this.settled.observe(pause === undefined ? nodes.list() : [], clock.monotonicMs());
    if ([...targets].some((name) => !this.targets.has(name))) this.askedMs.clear();
    this.targets = targets;
    if (!majority.held()) return SURVEY_MS;
    const isMoving = await this.followAll();
    if (isMoving) this.surveyAtMs = 0;
    else if (targets.size >= 2 && clock.monotonicMs() >= this.surveyAtMs) {
      this.surveyAtMs = clock.monotonicMs() + SURVEY_MS;
      await this.survey(signal);
    }
    const waitMs = this.surveyAtMs - clock.monotonicMs();
    return isMoving || starting.size > 0 ? FOLLOW_MS : waitMs > 0 ? waitMs : SURVEY_MS;
  }

  private pause(): string | undefined {
    const { nodes, isOn, absentPeers } = this.view;
    return isOn() ? pauseOf(nodes.list(), absentPeers(), this.deps.clock.nowMs()) : 'rebalancing was switched off';
  }

  /** Takes the next step of every move, and returns whether one has the turn. A failed step holds up no other. */
  private async followAll(): Promise<boolean> {
    const { pods, nodes, starting } = this.view;
    let isMoving = false;
    const pause = this.pause();
    const byNamespace = Map.groupBy(starting, (key) => splitKey(key).namespace);
    for (const key of [...byNamespace.values()].flatMap((keys) => keys.slice(-MAX_FOLLOWED))) {
      const { namespace, name } = splitKey(key);
      const pod = pods.get(namespace, name);
      const mark = pod && moveOf(pod);
      if (!pod || mark?.phase !== 'starting') continue;
      const node = pod.spec?.nodeName ?? '';
      const interruption =
        pause ?? (isAvailable(nodes.get('', node)) ? undefined : `the node ${node} is not available`);
      const next = this.tenants.run(namespace, () => {
        const progress = { pod, mark, workload: this.workloadOf(pod), interruption, nowMs: this.deps.clock.nowMs() };
        return { progress, step: nextStep(progress) };
      });
      if (!next) continue;
      const { progress, step } = next;
      const hasTurn = this.turn.keys.has(key) && this.deps.clock.monotonicMs() < this.turn.untilMs;
      isMoving ||= hasTurn && step.type !== 'release' && step.type !== 'delete';
      if (step.type === 'finish') this.askedMs.delete(progress.workload?.replicaSet.metadata.uid);
      await this.moves
        .take(step, progress)
        .catch((error: unknown) =>
          this.deps.log.debug('a step of a move failed', { pod: key, error: errorText(error) }),
        );
    }
    return isMoving;
  }

  private workloadOf(pod: Stored<Pod>): Workload | undefined {
    const { namespaces, deployments, replicaSets, pods } = this.view;
    const { namespace } = pod.metadata;
    const owner = controllerOf(pod);
    if (!owner) return undefined;
    const replicaSet = replicaSets.get(namespace, owner.name);
    const deployment = replicaSet && deployments.get(namespace, controllerOf(replicaSet)?.name ?? '');
    if (!replicaSet || !deployment) return undefined;
    return workloadsOf({
      namespaces: [namespaces.get('', namespace) ?? []].flat(),
      deployments: [deployment],
      replicaSets: [replicaSet],
      pods: pods.byIndex(BY_CONTROLLER, owner.uid),
    })[0];
  }

  /** Begins at most one move. */
  private async survey(signal: AbortSignal): Promise<void> {
    const { clock } = this.deps;
    const { nodes, pods, namespaces, policies } = this.view;
    const snapshot = { nodes: nodes.list(), pods: pods.all(), namespaces: namespaces.list() };
    const topology = new Topology(snapshot.nodes, this.targets);
    const due = await this.due(snapshot.pods, topology, signal);
    if (due.length === 0) return;
    const { results: known } = this.tenants.scan({ own: policies.all() }, ({ own }) => own);
    const scheduler = new WhatIf({ ...snapshot, policies: known });
    let added = 0;
    await this.tenants.forEach({ own: snapshot.pods }, signal, async ({ own }) => {
      for (const pod of own) {
        if (added++ % SLICE === 0) await clock.sleep(0, signal);
        scheduler.add(pod);
      }
    });
    for (const { workload, movable } of due) {
      await clock.sleep(0, signal);
      const { uid, namespace } = workload.replicaSet.metadata;
      this.askedMs.set(uid, clock.monotonicMs());
      const move = this.tenants.run(namespace, () => {
        // The workload may have changed since the snapshot.
        const current = movable[0] && this.workloadOf(movable[0]);
        const uneven = current && assess(current, topology, clock.nowMs());
        return uneven && planMove(uneven, scheduler);
      });
      if (!move || !isAvailable(nodes.get('', move.to)) || this.pause() !== undefined) continue;
      const created = await this.moves.begin(move, scheduler);
      if (!created) continue;
      this.turn = this.turnOf([keyOf(created)]);
      return this.deps.log.info('moving a pod', { pod: keyOf(move.pod), to: move.to });
    }
  }

  /** Returns the workloads to ask the scheduler about, the one that has waited longest first. */
  private async due(pods: Sealed<Stored<Pod>>, topology: Topology, signal: AbortSignal): Promise<Uneven[]> {
    const { clock } = this.deps;
    const { deployments, replicaSets, namespaces } = this.view;
    const nowMs = clock.nowMs();
    const uids = new Set<string | undefined>();
    const uneven: Uneven[] = [];
    const lists = { pods, deployments: deployments.all(), replicaSets: replicaSets.all() };
    await this.tenants.forEach(lists, signal, async (own, name) => {
      for (const workload of workloadsOf({ ...own, namespaces: [namespaces.get('', name) ?? []].flat() })) {
        if (uids.size % SLICE === 0) await clock.sleep(0, signal);
        uids.add(workload.replicaSet.metadata.uid);
        const one = assess(workload, topology, nowMs);
        if (one && one.movable.length > 0) uneven.push(one);
      }
    });
    const uidOf = ({ workload }: Uneven) => workload.replicaSet.metadata.uid;
    // A workload that rests keeps its place at the end of the line.
    this.askedMs = new Map([...this.askedMs].filter(([uid]) => uids.has(uid)));
    const askedMs = (one: Uneven) => this.askedMs.get(uidOf(one)) ?? -SETTLE_MS;
    return uneven
      .filter((one) => clock.monotonicMs() - askedMs(one) >= SETTLE_MS)
      .sort((a, b) => askedMs(a) - askedMs(b))
      .slice(0, MAX_QUESTIONS);
  }
}
