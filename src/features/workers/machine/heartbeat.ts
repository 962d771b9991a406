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
  readonly node: () => Stored<Node> | undefined;
  readonly annotations: () => Readonly<Record<string, string>>;
}

/** The same renewal interval as Kubernetes' kubelet. */
const RENEW_MS = 10_000;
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
    this.controller.queue.add(LEASE);
    this.changed();
  }

  /** The annotations or the Node may have changed. */
  changed(): void {
    this.controller.queue.add(ANNOTATIONS);
  }

  private async renew(node: Stored<Node>) {
    const { client, clock } = this.deps;
    try {
      const spec = { renewTime: rfc3339Micro(clock.nowMs()) };
      await client.patch(LEASES, 'kube-node-lease', this.nodeName, 'merge', { spec });
    } catch (error) {
      if (!isNotFound(error)) throw error;
      await ensureNodeLease(client, clock, node);
    }
    return { requeueAfterMs: RENEW_MS - (clock.nowMs() % TOGETHER_MS) };
  }

  private async annotate({ metadata }: Node): Promise<void> {
    const annotations = this.deps.annotations();
    if (Object.entries(annotations).every(([key, value]) => metadata.annotations?.[key] === value)) return;
    await this.deps.client.patch(NODES, '', this.nodeName, 'merge', { metadata: { annotations } });
  }
}
