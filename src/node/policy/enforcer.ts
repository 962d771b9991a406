/**
 * Enforces NetworkPolicies on this node's pods by a table of nftables. Level-triggered: whatever changed, the table
 * that must be is compiled again and the difference to what was written last is applied, as one transaction. Without
 * any policy nothing is in the packet filter, and no pod is watched.
 *
 * Guarantee: {@link PolicyEnforcer.ready} resolves once the pod's address is where its own policies and those of this
 * node's other pods want it; a container started afterwards sends and receives nothing that they refuse. Rules stay
 * when the agent stops, and are taken over by the next. Without nftables it rejects for a pod that a policy selects.
 */
import type { FaultReporter } from '../../api/problems/node-faults.js';
import type { Clock } from '../../base/clock.js';
import { CommandError, type Command } from '../../platform/host/command.js';
import type { Service } from '../../base/lifecycle.js';
import type { Logger } from '../../base/log.js';
import type { Metrics } from '../../base/metrics.js';
import { sameJson } from '../../base/same-json.js';
import { keyOf, type Stored } from '../../api/object.js';
import { policySelecting } from '../../api/policy-selection.js';
import { NAMESPACES, NETWORKPOLICIES, PODS } from '../../api/resource.js';
import type { Namespace, Node, Pod } from '../../api/types/core-v1.js';
import type { NetworkPolicy } from '../../api/types/networking-v1.js';
import type { Client } from '../../client/client.js';
import { Controller, type ReconcileResult } from '../../client/controller.js';
import { Informer } from '../../client/informer.js';
import { ProblemReporter, type Problem, type ProblemReporterDeps } from '../../client/problem-reporter.js';
import { SharedWork, type SharedWorkDeps } from '../../client/shared-work.js';
import { PolicyCompiler, type PolicyWorld } from './compiler.js';
import { affectedNodes } from './affected-nodes.js';
import { FaultyPolicies } from './faulty-policies.js';
import { nodeAddressesOf } from './node-addresses.js';
import { PacketFilter, PacketFilterUnusableError } from './packet-filter.js';
import { PodDirectory } from './pod-directory.js';

export interface PolicyEnforcerDeps extends ProblemReporterDeps, SharedWorkDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
  readonly faults?: FaultReporter;
  readonly metrics: Metrics;
  readonly command: Command;
  /** All nodes; started and stopped by the caller. */
  readonly nodes: Pick<Informer<Node>, 'list' | 'addHandler' | 'synced'>;
  /**
   * Pods that run here: the API may not show the addresses of those that an earlier life of this agent started last.
   * Undefined while that is not known.
   */
  readonly sandboxes: () => Promise<readonly { readonly uid: string; readonly ips: readonly string[] }[] | undefined>;
  /** False while this peer's copy of the cluster's state may lack policies that the packet filter still has. */
  readonly isCurrent: () => boolean;
  /** The listener of {@link TABLE_EVENTS}; followed while there are policies. */
  readonly tableEvents: Pick<Service, 'start' | 'stop'> & { onChange(listener: () => void): void };
  /** A Warning on the node. */
  readonly nodeEvent: (reason: string, message: string) => void;
}

export interface PolicyEnforcerOptions {
  readonly nodeName: string;
  /** A pod's containers wait this long for its policies, in milliseconds, and then fail to start; 10,000 by default. */
  readonly waitMs?: number;
  /** The interval between periodic checks that the rules still exist, in milliseconds; 300,000 by default. */
  readonly verifyMs?: number;
}

/** A pod by its names and uid. */
export interface PodName {
  readonly namespace: string;
  readonly name: string;
  readonly uid: string;
}

/** A pod's policies could not be put in place in time. */
export class PolicyNotInPlaceError extends Error {
  readonly code = 'ERR_POLICY_NOT_IN_PLACE';
}

interface Waiting {
  readonly pod: PodName;
  readonly done: PromiseWithResolvers<void>;
}

/** What the enforcer knew when it began a table. */
interface Known {
  /** The uids of the waiting pods that had an address. */
  readonly pods: ReadonlySet<string>;
  readonly policies: ReadonlyMap<string, NetworkPolicy>;
}

const KEY = 'policies';
const GATHER_MS = 10;
/** Somebody waits for what the API already has and this cache has not. */
const CATCH_UP_MS = 20;
/** A node may be without a pod network for long. */
const UNKNOWN_RETRY_MS = 200;
const VERIFY_MS = 300_000;
/** nft may be installed while the agent runs. */
const UNUSABLE_RETRY_MS = 30_000;

export class PolicyEnforcer implements Service {
  readonly name = 'policy';
  private readonly policies: Informer<NetworkPolicy>;
  private readonly namespaces: Informer<Namespace>;
  private readonly pods: Informer<Pod>;
  private readonly directory = new PodDirectory();
  private readonly compiler = new PolicyCompiler();
  private readonly faulty = new FaultyPolicies();
  private readonly problems: ProblemReporter;
  private readonly filter: PacketFilter;
  private readonly work: SharedWork;
  private readonly controller: Controller;
  private readonly waiting = new Set<Waiting>();
  /** What the Node reports, once that is known. */
  private reported: string | undefined;
  private verifiedMs = -Infinity;
  private begun = false;
  private watching = false;
  private following = false;

  constructor(
    private readonly deps: PolicyEnforcerDeps,
    private readonly options: PolicyEnforcerOptions,
  ) {
    this.filter = new PacketFilter(deps.command);
    this.problems = new ProblemReporter(deps);
    this.work = new SharedWork(deps, 'policy');
    this.policies = new Informer(deps, NETWORKPOLICIES);
    this.namespaces = new Informer(deps, NAMESPACES);
    this.pods = new Informer(deps, PODS);
    this.controller = new Controller(deps, {
      name: 'policy',
      fault: 'NetworkPolicyOutdated',
      waitFor: [this.policies, deps.nodes],
      reconcile: () => this.reconcile(),
    });
    const wake = () => this.controller.queue.add(KEY);
    deps.tableEvents.onChange(() => {
      this.verifiedMs = -Infinity;
      wake();
    });
    this.policies.addHandler({ onUpsert: wake, onDelete: wake });
    this.namespaces.addHandler({ onUpsert: wake, onDelete: wake });
    // A rollout changes many pods at about the same time.
    const gather = (changed: boolean) => (changed ? this.controller.queue.addAfter(KEY, GATHER_MS) : undefined);
    deps.nodes.addHandler({
      onUpsert: (node, before) =>
        gather(!before || !sameJson([node.spec, node.status?.addresses], [before.spec, before.status?.addresses])),
      onDelete: wake,
    });
    this.pods.addHandler({
      onUpsert: (pod) => gather(this.directory.upsert(pod)),
      onDelete: ({ metadata: { uid } }) => {
        gather(this.directory.remove(uid));
        for (const { pod, done } of this.waiting) {
          if (pod.uid === uid) done.reject(new PolicyNotInPlaceError('the pod is gone'));
        }
      },
    });
  }

  /** Resolves at once; rules follow as soon as the policies are known. */
  async start(): Promise<void> {
    this.controller.queue.add(KEY);
    await this.policies.start();
    await this.controller.start();
  }

  async stop(): Promise<void> {
    await this.controller.stop();
    await this.follow(false);
    await Promise.all([this.policies, this.namespaces, this.pods].map((informer) => informer.stop()));
  }

  /** To be called with a pod's addresses before its first container starts. Throws {@link PolicyNotInPlaceError}. */
  async ready(pod: PodName, addresses: readonly string[]): Promise<void> {
    // This reads from the API, not the cache, which may be behind what the kubelet has seen.
    const { items } = await this.deps.client.list(NETWORKPOLICIES, { resourceVersion: '0' });
    if (items.length === 0) return;
    const { waitMs = 10_000 } = this.options;
    const waiting: Waiting = { pod, done: Promise.withResolvers<void>() };
    const cancel = this.deps.clock.timer(waitMs, () =>
      waiting.done.reject(
        new PolicyNotInPlaceError(`the pod's network policies are not in place after ${waitMs / 1000} s`),
      ),
    );
    this.directory.claim(pod.uid, addresses);
    this.waiting.add(waiting);
    this.controller.queue.add(KEY);
    try {
      await waiting.done.promise;
    } finally {
      cancel();
      this.waiting.delete(waiting);
      this.directory.disclaim(pod.uid);
    }
  }

  /** Undefined for a pod that is not known here. */
  nodeOf({ uid }: PodName): string | undefined {
    return this.directory.get(uid)?.node;
  }

  /**
   * Other nodes whose policies allow traffic between this pod and their pods. Call this once the pod is {@link ready}.
   */
  affected({ uid }: PodName): ReadonlySet<string> {
    const pod = this.directory.get(uid);
    return pod ? affectedNodes(this.world(), pod) : new Set();
  }

  private world(): PolicyWorld {
    const { nodes } = this.deps;
    return {
      node: this.options.nodeName,
      policies: this.policies.list().map((policy) => this.faulty.enforceable(policy)),
      namespaces: this.namespaces.list(),
      pods: this.directory,
      get nodeAddresses() {
        return nodes.list().flatMap(nodeAddressesOf);
      },
    };
  }

  private async reconcile(): Promise<ReconcileResult> {
    const { verifyMs = VERIFY_MS } = this.options;
    if (!this.begun && !this.deps.isCurrent()) return { requeueAfterMs: CATCH_UP_MS };
    this.begun = true;
    const waiting = [...this.waiting];
    const some = this.policies.list().length > 0;
    // What an earlier life of the agent wrote stays in force until then.
    if (some && !(await this.watch())) return { requeueAfterMs: UNKNOWN_RETRY_MS };
    // Pods and policies may change while the table is compiled and written, and are then in the next one.
    const known: Known = {
      pods: new Set(waiting.map(({ pod }) => pod.uid).filter((uid) => this.directory.get(uid)?.addresses.length)),
      policies: new Map(waiting.length > 0 ? this.policies.list().map((policy) => [keyOf(policy), policy]) : []),
    };
    try {
      await this.applyWhatIsAccepted();
      this.tell(undefined);
    } catch (error) {
      if (!(error instanceof PacketFilterUnusableError)) throw error;
      this.tell(some ? `NetworkPolicies are not enforced on this node: ${error.message}` : undefined);
      const isBehind = await this.refuseSelected(waiting, error.message);
      return isBehind ? { requeueAfterMs: CATCH_UP_MS } : some ? { requeueAfterMs: UNUSABLE_RETRY_MS } : {};
    }
    let behind = false;
    for (const { pod, done } of waiting) {
      if (await this.covers(pod, known)) done.resolve();
      else behind = true;
    }
    return behind ? { requeueAfterMs: CATCH_UP_MS } : some ? { requeueAfterMs: this.work.nextPassInMs(verifyMs) } : {};
  }

  /** Without a packet filter, only pods that no policy selects may start. True if some pod's labels are not known. */
  private async refuseSelected(waiting: readonly Waiting[], cause: string): Promise<boolean> {
    let isBehind = false;
    for (const { pod, done } of waiting) {
      const { items } = await this.deps.client.list(NETWORKPOLICIES, {
        namespace: pod.namespace,
        resourceVersion: '0',
      });
      const labels = this.directory.get(pod.uid)?.labels;
      const policy = labels && policySelecting({ metadata: { labels } }, items);
      if (policy) {
        const message = `the NetworkPolicy ${policy.metadata.name} selects this pod, and cannot be enforced here: ${cause}`;
        done.reject(new PolicyNotInPlaceError(message));
      } else if (labels || items.length === 0) done.resolve();
      else isBehind = true;
    }
    return isBehind;
  }

  private async applyWhatIsAccepted(): Promise<void> {
    let leftOut: readonly Problem[];
    try {
      leftOut = await this.apply();
    } catch (error) {
      if (!(error instanceof CommandError)) throw error;
      const refusal = async (policies: readonly Stored<NetworkPolicy>[]) => {
        const steps = new PolicyCompiler().steps({ ...this.world(), policies }, [], this.work.isQuarantined);
        const { table, suspect } = await this.work.run(steps);
        return this.work.charging(suspect, () => this.filter.refusalOf(table));
      };
      if (!(await this.faulty.findRejected(this.policies.list(), refusal))) throw error;
      leftOut = await this.apply();
    }
    this.problems.report([...leftOut, ...this.faulty.problemsOf(this.policies.list())]);
  }

  /** Returns the policies that are left out. */
  private async apply(): Promise<readonly Problem[]> {
    const { clock, metrics } = this.deps;
    const some = this.policies.list().length > 0;
    const began = clock.monotonicMs();
    const isDue = began - this.verifiedMs >= (this.options.verifyMs ?? VERIFY_MS);
    if (isDue) this.faulty.retryRejected();
    const steps = this.compiler.steps(this.world(), this.directory.takeChanges(), this.work.isQuarantined);
    const { table, problems, suspect } = await this.work.run(steps);
    await this.follow(some);
    if (!some) {
      await this.filter.remove();
      return [];
    }
    if (isDue) {
      await this.filter.verify();
      this.verifiedMs = began;
    }
    if (await this.work.charging(suspect, () => this.filter.apply(table))) {
      metrics
        .histogram('skein_policy_sync_seconds', 'Duration of bringing the packet filter in line with NetworkPolicies')
        .observe((clock.monotonicMs() - began) / 1000);
    }
    return problems;
  }

  /**
   * Pods and namespaces are watched once the first policy exists. Returns false while this node's own pods are not
   * known.
   */
  private async watch(): Promise<boolean> {
    if (this.watching) return true;
    for (const informer of [this.namespaces, this.pods]) {
      await informer.start();
      await informer.synced;
    }
    const sandboxes = await this.deps.sandboxes();
    if (!sandboxes) return false;
    for (const { uid, ips } of sandboxes) if (ips.length > 0) this.directory.claim(uid, ips);
    this.watching = true;
    return true;
  }

  private async follow(wanted: boolean): Promise<void> {
    if (this.following === wanted) return;
    this.following = wanted;
    await (wanted ? this.deps.tableEvents.start() : this.deps.tableEvents.stop());
  }

  /** Whether what was just applied knew the pod and all policies of its namespace that the API has. */
  private async covers({ uid, namespace }: PodName, known: Known): Promise<boolean> {
    if (!known.pods.has(uid)) return this.policies.list().length === 0;
    const { items } = await this.deps.client.list(NETWORKPOLICIES, { namespace, resourceVersion: '0' });
    return items.every(
      (policy) => known.policies.get(keyOf(policy))?.metadata.resourceVersion === policy.metadata.resourceVersion,
    );
  }

  private tell(problem: string | undefined): void {
    this.deps.faults?.set('NetworkPolicyUnenforced', problem);
    if (problem !== undefined && problem !== this.reported) this.deps.nodeEvent('NetworkPolicyUnenforced', problem);
    this.reported = problem;
  }
}
