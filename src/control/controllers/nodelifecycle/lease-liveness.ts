/**
 * Liveness of nodes that are not peers: such a node is alive while it renews its Lease, by a write or through
 * the peers. Renewals are timed by this machine's monotonic clock, so the node's clock does not matter. Once the Lease
 * has expired, the probes of its machine decide as they do for a peer.
 */
import type { Cancel } from '../../../base/clock.js';
import type { Service } from '../../../base/lifecycle.js';
import type { Stored } from '../../../api/object.js';
import { KUBELET_LABEL } from '../../../api/skein/node-kinds.js';
import { readyCondition } from '../../../api/readiness.js';
import { LEASES, NODES } from '../../../api/resource.js';
import type { Node } from '../../../api/types/core-v1.js';
import type { SharedDeps } from '../deps.js';
import type { NodeLiveness, NodeTrace } from './liveness.js';

const NAMESPACE = 'kube-node-lease';
/** Upstream's `node-monitor-grace-period`. */
export const LEASE_GRACE_MS = 50_000;

interface Heartbeat {
  /** The expiry time on the monotonic clock; undefined while the Lease is fresh. */
  readonly expiredMs?: number;
  readonly cancel?: Cancel;
}

export class LeaseLiveness implements NodeLiveness, Service {
  readonly name = 'lease-liveness';
  private readonly heartbeats = new Map<string, Heartbeat>();
  private readonly listeners = new Set<(nodeName: string) => void>();
  private stopped = false;
  private unsubscribe: Cancel | undefined;

  /** This must be created before the controllers that query it, so that it is notified of a node first. */
  constructor(
    private readonly deps: SharedDeps,
    private readonly peers: NodeLiveness,
  ) {
    deps.informers.of(NODES).addHandler({
      onUpsert: (node) => this.track(node),
      onDelete: ({ metadata }) => this.set(metadata.name, undefined),
    });
    deps.informers.of(LEASES).addHandler({
      onUpsert: ({ metadata: { namespace, name }, spec }, previous) => {
        const isRenewal = previous !== undefined && previous.spec?.renewTime !== spec?.renewTime;
        if (namespace === NAMESPACE && isRenewal && this.heartbeats.has(name)) this.renew(name);
      },
    });
  }

  start(): Promise<void> {
    this.unsubscribe = this.peers.renewals?.onRenewal((name) => {
      if (this.heartbeats.has(name)) this.renew(name);
    });
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.stopped = true;
    this.unsubscribe?.();
    for (const { cancel } of this.heartbeats.values()) cancel?.();
    return Promise.resolve();
  }

  isAlive(nodeName: string): boolean | undefined {
    const heartbeat = this.heartbeats.get(nodeName);
    return this.peers.isAlive(nodeName) ?? (heartbeat && heartbeat.expiredMs === undefined);
  }

  traceOf(nodeName: string): NodeTrace | undefined {
    const trace = this.peers.traceOf(nodeName);
    const expiredMs = this.heartbeats.get(nodeName)?.expiredMs;
    if (expiredMs === undefined || trace?.answers === false) return trace;
    // The mesh has never heard this node, so its count of the silence begins too early.
    return { answers: true, forMs: this.deps.clock.monotonicMs() - expiredMs };
  }

  hasDiskFault(nodeName: string): boolean {
    return this.peers.hasDiskFault(nodeName);
  }

  onChange(listener: (nodeName: string) => void): () => void {
    const unsubscribe = this.peers.onChange(listener);
    this.listeners.add(listener);
    return () => {
      unsubscribe();
      this.listeners.delete(listener);
    };
  }

  /** A node gets a full grace period when it is first seen, unless an earlier controller had already given up on it. */
  private track(node: Stored<Node>): void {
    const { name, labels } = node.metadata;
    if (labels?.[KUBELET_LABEL] === undefined) return this.set(name, undefined);
    if (this.heartbeats.has(name)) return;
    if (readyCondition(node)?.status === 'Unknown') this.expire(name);
    else this.renew(name);
  }

  private renew(name: string): void {
    if (!this.stopped) this.set(name, { cancel: this.deps.clock.timer(LEASE_GRACE_MS, () => this.expire(name)) });
  }

  private expire(name: string): void {
    this.set(name, { expiredMs: this.deps.clock.monotonicMs() });
  }

  private set(name: string, heartbeat: Heartbeat | undefined): void {
    const before = this.heartbeats.get(name);
    before?.cancel?.();
    if (heartbeat) this.heartbeats.set(name, heartbeat);
    else this.heartbeats.delete(name);
    if (before?.expiredMs !== heartbeat?.expiredMs) for (const listener of this.listeners) listener(name);
  }
}
