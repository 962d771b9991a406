/** Keeps this node's link annotations and zone label as {@link planLan} and {@link planNetwork} decide. */
import { networkInterfaces } from 'node:os';
import type { Cancel } from '../../base/clock.js';
import { firstAddress, inNetwork, parseNetwork, specialRangeOf, type IpNetwork } from '../../base/ip-address.js';
import type { Service } from '../../base/lifecycle.js';
import { MAX_LAN_NETWORKS, NETWORK_ANNOTATION, networkOf } from '../../api/skein/node-lans.js';
import { NODES } from '../../api/resource.js';
import type { Node } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import { Controller, type ControllerDeps, type ReconcileResult } from '../../client/controller.js';
import type { Informer } from '../../client/informer.js';
import type { PathView } from '../../node/network/paths/status.js';
import { internalIp } from '../../node/network/peers.js';
import { planLan, planNetwork, type LanFacts } from './lan-plan.js';
import type { NodeAddresses } from './node-addresses.js';

export interface LanLabelerDeps extends ControllerDeps {
  readonly client: Client;
  /** Started by the caller. */
  readonly nodes: Informer<Node>;
  readonly view: PathView;
  readonly addresses: Pick<NodeAddresses, 'isDirect'>;
  readonly networks: () => readonly IpNetwork[];
}

/**
 * How long a plan must be stable before it is written, in milliseconds: a neighbour seems distant until its link has
 * been probed.
 */
export const LAN_SETTLE_MS = 10_000;
/** Networks change without an event here (a new IPv6 prefix). In milliseconds. */
const RESYNC_MS = 60_000;
const GATHER_MS = 1_000;
const KEY = 'link';

/** The networks of the interface that has this address. Single addresses, as a load balancer's, are none. */
export function networksOf(address: string): IpNetwork[] {
  const entries = Object.values(networkInterfaces()).find((list) => list?.some((one) => one.address === address)) ?? [];
  const networks = entries
    .flatMap(({ cidr, family }) => (cidr?.endsWith(family === 'IPv4' ? '/32' : '/128') ? [] : [cidr ?? '']))
    .flatMap((cidr) => parseNetwork(cidr) ?? [])
    .filter((network) => !specialRangeOf(firstAddress(network)));
  return [...new Set(networks)].slice(0, MAX_LAN_NETWORKS).toSorted();
}

export class LanLabeler implements Service {
  readonly name = 'network/link';
  private readonly controller: Controller;
  private pending: { readonly text: string; readonly sinceMs: number } | undefined;
  private cancel: Cancel | undefined;

  constructor(
    private readonly deps: LanLabelerDeps,
    private readonly nodeName: string,
  ) {
    const options = { name: 'network-link', waitFor: [deps.nodes], reconcile: () => this.reconcile() };
    this.controller = new Controller(deps, options);
  }

  start(): Promise<void> {
    const wake = () => this.controller.queue.addAfter(KEY, GATHER_MS);
    this.cancel = this.deps.view.onPathChange(wake);
    this.deps.nodes.addHandler({ onUpsert: wake });
    return this.controller.start();
  }

  async stop(): Promise<void> {
    this.cancel?.();
    await this.controller.stop();
  }

  private async reconcile(): Promise<ReconcileResult> {
    const self = this.deps.nodes.get('', this.nodeName);
    const facts = self && this.facts(self);
    const network = facts && planNetwork(facts);
    if (self && network !== networkOf(self)) {
      const metadata = { annotations: { [NETWORK_ANNOTATION]: network } };
      await this.deps.client.patch(NODES, '', this.nodeName, 'merge', { metadata });
      return { requeueAfterMs: GATHER_MS };
    }
    const patch = facts && planLan(facts);
    if (!self || !patch) {
      this.pending = undefined;
      return { requeueAfterMs: RESYNC_MS };
    }
    const [text, nowMs] = [JSON.stringify(patch), this.deps.clock.monotonicMs()];
    if (this.pending?.text !== text) this.pending = { text, sinceMs: nowMs };
    const leftMs = this.pending.sinceMs + LAN_SETTLE_MS - nowMs;
    if (leftMs > 0) return { requeueAfterMs: leftMs };
    const metadata = { ...patch, resourceVersion: self.metadata.resourceVersion };
    await this.deps.client.patch(NODES, '', this.nodeName, 'merge', { metadata });
    return { requeueAfterMs: RESYNC_MS };
  }

  private facts(self: Node): LanFacts {
    const { view, nodes, addresses } = this.deps;
    const networks = this.deps.networks();
    const [neighbours, distant]: [Node[], Node[]] = [[], []];
    for (const { node: name, sameLink, reachable } of view.paths()) {
      const node = nodes.get('', name);
      const address = node && internalIp(node);
      if (!node || !address) continue;
      // A cloud's network drops the probes of a link, but not the agents' connection.
      const isNeighbour = addresses.isDirect(name) && networks.some((network) => inNetwork(address, network));
      if (sameLink || isNeighbour) neighbours.push(node);
      else if (reachable === true) distant.push(node);
    }
    return { self, networks, neighbours, distant };
  }
}
