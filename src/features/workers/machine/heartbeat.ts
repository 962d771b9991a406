/**
 * What a worker reports to the cluster besides its Node's status: its liveness, through its Lease, and its annotations.
 */
import type { Stored } from '../../../api/object.js';
import { isNotFound } from '../../../api/errors.js';
import { LEASES, NODES } from '../../../api/resource.js';
import type { Node } from '../../../api/types/core-v1.js';
import { rfc3339Micro } from '../../../base/clock.js';
import type { Service } from '../../../base/lifecycle.js';
import type { Client } from '../../../client/client.js';
import { Controller, type ControllerDeps } from '../../../client/controller.js';
import { ensureNodeLease } from '../../../node/kubelet/node-lease.js';

export interface HeartbeatDeps extends ControllerDeps {
  readonly client: Client;
  readonly isConnected: () => boolean;
  /** Renews the Lease without a write. Returns false if the peers do not accept that now. */
  readonly relay?: () => boolean;
  readonly node: () => Stored<Node> | undefined;
  readonly annotations: () => Readonly<Record<string, string>>;
}

/** The same renewal interval as Kubernetes' kubelet. */
const RENEW_MS = 10_000;
/** Peers forget relayed renewals when they all restart, so the stored Lease must not become much older than this. */
const WRITE_MS = 3_600_000;
/** Renewals fall on multiples of this wall-clock time, so that the peers commit those of many workers in one batch. */
const TOGETHER_MS = 1_000;
/** How often a due renewal checks for a peer. */
const UNCONNECTED_MS = 1_000;
/** As the kubelet's. Longer delays would outlast the grace period, and shorter ones add to an overload. */
const RETRIES = { baseMs: 200, maxMs: 7_000 };
const [LEASE, ANNOTATIONS] = ['lease', 'annotations'];

export class Heartbeat implements Service {
  readonly name = 'worker-heartbeat';
  private readonly controller: Controller;
  private writtenMs = -Infinity;

  constructor(
    private readonly deps: HeartbeatDeps,
    private readonly nodeName: string,
  ) {
    const reconcile = async (key: string) => {
      const node = deps.node();
      if (!node) return;
      // Renewals must not wait until the next feed has caught up, which can take long in a large cluster.
      if (!deps.isConnected()) return key === LEASE ? { requeueAfterMs: UNCONNECTED_MS } : undefined;
      return key === LEASE ? this.renew(node) : this.annotate(node);
    };
    this.controller = new Controller(deps, { name: this.name, waitFor: [], workers: 2, backoff: RETRIES, reconcile });
  }

  start(): Promise<void> {
    return this.controller.start();
  }

  stop(): Promise<void> {
    return this.controller.stop();
  }

  /** Must be called whenever a feed has caught up. */
  connected(): void {
    this.renewNow();
    this.changed();
  }

  renewNow(): void {
    this.controller.queue.add(LEASE);
  }

  /** The annotations or the Node may have changed. */
  changed(): void {
    this.controller.queue.add(ANNOTATIONS);
  }

  private async renew(node: Stored<Node>) {
    const { clock, relay } = this.deps;
    const isRelayed = clock.monotonicMs() - this.writtenMs < WRITE_MS && relay?.();
    if (!isRelayed) await this.write(node);
    return { requeueAfterMs: RENEW_MS - (clock.nowMs() % TOGETHER_MS) };
  }

  private async write(node: Stored<Node>): Promise<void> {
    const { client, clock } = this.deps;
    try {
      const spec = { renewTime: rfc3339Micro(clock.nowMs()) };
      await client.patch(LEASES, 'kube-node-lease', this.nodeName, 'merge', { spec });
    } catch (error) {
      if (!isNotFound(error)) throw error;
      if (!(await ensureNodeLease(client, clock, node))) return;
    }
    this.writtenMs = clock.monotonicMs();
  }

  private async annotate({ metadata }: Node): Promise<void> {
    const annotations = this.deps.annotations();
    if (Object.entries(annotations).every(([key, value]) => metadata.annotations?.[key] === value)) return;
    await this.deps.client.patch(NODES, '', this.nodeName, 'merge', { metadata: { annotations } });
  }
}
