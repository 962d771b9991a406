/**
 * Publishes this node's broken paths to the other peers, and sets the condition NetworkUnavailable on its own Node when
 * {@link unavailableNodes} names it. The node lifecycle controller turns the condition into a taint; running pods stay.
 */
import { rfc3339, type Cancel } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { sameJson } from '../../base/same-json.js';
import { NODES } from '../../api/resource.js';
import type { Node } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import { Controller, type ControllerDeps, type ReconcileResult } from '../../client/controller.js';
import type { Informer } from '../../client/informer.js';
import { podNetworkAddress, type PathView } from '../../node/network/paths/status.js';
import type { Member, MembershipView } from '../../p2p/membership-view.js';
import { isTunneled } from './node-addresses.js';
import { MAX_UNREACHABLE_CHARACTERS, summaryOf, type PathSummary } from './path-summary.js';
import { unavailableNodes } from './unavailable-nodes.js';

export interface PathMonitorDeps extends ControllerDeps {
  readonly client: Client;
  /** Started by the caller. */
  readonly nodes: Informer<Node>;
  readonly view: PathView;
  readonly membership: Pick<MembershipView, 'members' | 'onChange'>;
  readonly publish: (summary: PathSummary) => void;
  readonly nodeEvent: (type: 'Normal' | 'Warning', reason: string, message: string) => void;
}

const CONDITION = 'NetworkUnavailable';
const UNREACHABLE = 'PodsUnreachable';
/** How long a path must be broken before it is reported, in milliseconds. This leaves time to find another. */
export const BROKEN_MS = 5_000;
/** How long the verdict must be stable, in milliseconds, because the nodes' reports arrive one by one. */
export const SETTLE_MS = 5_000;
const RECHECK_MS = 1_000;
const NAMES_IN_MESSAGE = 5;
const KEY = 'paths';

export class PathMonitor implements Service {
  readonly name = 'network/monitor';
  private readonly controller: Controller;
  private brokenSinceMs: ReadonlyMap<string, number> = new Map();
  private accusedSinceMs: number | undefined;
  private published: PathSummary | undefined;
  private cancels: Cancel[] = [];

  constructor(
    private readonly deps: PathMonitorDeps,
    private readonly nodeName: string,
  ) {
    const options = { name: 'network-monitor', waitFor: [deps.nodes], reconcile: () => this.reconcile() };
    this.controller = new Controller(deps, options);
  }

  start(): Promise<void> {
    const { view, membership, nodes } = this.deps;
    const wake = () => this.controller.queue.add(KEY);
    this.cancels = [view.onPathChange(wake), membership.onChange(wake)];
    nodes.addHandler({ onUpsert: ({ metadata }) => (metadata.name === this.nodeName ? wake() : undefined) });
    return this.controller.start();
  }

  async stop(): Promise<void> {
    for (const cancel of this.cancels.splice(0)) cancel();
    await this.controller.stop();
  }

  private async reconcile(): Promise<ReconcileResult> {
    const { clock, membership, nodes, view } = this.deps;
    const node = nodes.get('', this.nodeName);
    if (!node) return {};
    const nowMs = clock.monotonicMs();
    const live = membership.members().filter(({ liveness }) => liveness !== 'dead');
    const unreachable = this.brokenPaths(new Set(live.map(({ name }) => name)), nowMs);
    const elders = this.unreachableElders(live);
    const others = this.verdict(live, unreachable) ?? elders;
    this.accusedSinceMs = others && (this.accusedSinceMs ?? nowMs);
    const unavailable = elders !== undefined || nowMs - (this.accusedSinceMs ?? nowMs) >= SETTLE_MS;
    const address = view.paths().some(isTunneled) ? podNetworkAddress(node) : undefined;
    this.publish({
      ...(address === undefined ? {} : { address }),
      ...(unreachable.length > 0 ? { unreachable } : {}),
      ...(unavailable ? { unavailable } : {}),
    });
    // After a restart of the agent the condition stays until the paths have been probed again.
    const isProbing = view.paths().some((path) => path.reachable === undefined && this.reportsPaths(live, path.node));
    if (others && unavailable) await this.setCondition(node, this.problemText(others));
    else if (!others && !isProbing && !this.isPending(nowMs)) await this.setCondition(node, undefined);
    return this.isPending(nowMs) || (others && !unavailable) ? { requeueAfterMs: RECHECK_MS } : {};
  }

  private reportsPaths(live: readonly Member[], node: string): boolean {
    return live.some((member) => member.name === node && summaryOf(member) !== undefined);
  }

  private isPending(nowMs: number): boolean {
    return [...this.brokenSinceMs.values()].some((sinceMs) => nowMs - sinceMs < BROKEN_MS);
  }

  private brokenPaths(live: ReadonlySet<string>, nowMs: number): string[] {
    const broken = this.deps.view.paths().filter(({ node, reachable }) => reachable === false && live.has(node));
    const before = this.brokenSinceMs;
    this.brokenSinceMs = new Map(broken.map(({ node }) => [node, before.get(node) ?? nowMs]));
    let characters = 0;
    // The other end of a path that is left out here reports it too.
    return [...this.brokenSinceMs]
      .flatMap(([node, sinceMs]) => (nowMs - sinceMs >= BROKEN_MS ? [node] : []))
      .filter((node) => (characters += node.length + 3) <= MAX_UNREACHABLE_CHARACTERS);
  }

  /**
   * The older nodes that this one cannot reach for lack of WireGuard. That needs no probe, so it takes no pods from the
   * start. The oldest node is left to {@link verdict}: it may have run the cluster's pods alone until now.
   */
  private unreachableElders(live: readonly Member[]): readonly string[] | undefined {
    const { view, nodes } = this.deps;
    if (view.lacksEncryption !== true) return undefined;
    const rankOf = (name: string) => `${nodes.get('', name)?.metadata.creationTimestamp ?? ''} ${name}`;
    const elders = view
      .paths()
      .filter(({ node, path }) => path === 'none' && live.some(({ name }) => name === node))
      .flatMap(({ node }) => (rankOf(node) < rankOf(this.nodeName) ? [node] : []));
    return elders.length > 0 ? elders : undefined;
  }

  /** The nodes that this one does not reach, if it is the one to be taken out. */
  private verdict(live: readonly Member[], own: readonly string[]): readonly string[] | undefined {
    const reports = live.map((member) => ({
      name: member.name,
      created: this.deps.nodes.get('', member.name)?.metadata.creationTimestamp ?? '',
      unreachable: member.name === this.nodeName ? own : (summaryOf(member)?.unreachable ?? []),
    }));
    return unavailableNodes(reports).get(this.nodeName);
  }

  private problemText(others: readonly string[]): string {
    const more = others.length > NAMES_IN_MESSAGE ? ` and ${others.length - NAMES_IN_MESSAGE} more` : '';
    const reason = this.deps.view.paths().find((path) => others.includes(path.node) && path.reason)?.reason;
    const names = others.slice(0, NAMES_IN_MESSAGE).join(', ') + more;
    return `no pod traffic passes between this node and ${names}: ${reason ?? 'see `skein check --network`'}`;
  }

  private publish(summary: PathSummary): void {
    if (sameJson(summary, this.published)) return;
    this.deps.publish(summary);
    this.published = summary;
  }

  /** A healthy node gets no condition, and one that somebody else set is left alone. */
  private async setCondition(node: Node, problem: string | undefined): Promise<void> {
    const present = node.status?.conditions?.find(({ type }) => type === CONDITION);
    const wasSet = present?.status === 'True' && present.reason === UNREACHABLE;
    if (problem === undefined ? !wasSet : wasSet && present.message === problem) return;
    const now = rfc3339(this.deps.clock.nowMs());
    const isTransition = wasSet !== (problem !== undefined);
    const condition = {
      type: CONDITION,
      ...(problem === undefined
        ? { status: 'False', reason: 'PodsReachable', message: 'pod traffic passes between this node and the others' }
        : { status: 'True', reason: UNREACHABLE, message: problem }),
      lastHeartbeatTime: now,
      ...(isTransition ? { lastTransitionTime: now } : {}),
    };
    const patch = { metadata: { resourceVersion: node.metadata.resourceVersion }, status: { conditions: [condition] } };
    await this.deps.client.patch(NODES, '', this.nodeName, 'strategic', patch, { subresource: 'status' });
    if (!isTransition) return;
    if (problem === undefined) this.deps.nodeEvent('Normal', 'NetworkAvailable', condition.message);
    else this.deps.nodeEvent('Warning', CONDITION, problem);
  }
}
