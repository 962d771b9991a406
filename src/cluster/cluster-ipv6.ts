/**
 * Whether the cluster has IPv6, as every peer sees it, and the setting that gives it to the cluster: one peer with it
 * is enough. The first prefix stays, since pods and Services have addresses of it.
 */
import { createHash } from 'node:crypto';
import type { Cancel, Clock } from '../base/clock.js';
import type { Service } from '../base/lifecycle.js';
import type { Logger } from '../base/log.js';
import type { Metrics } from '../base/metrics.js';
import {
  clusterIpv6,
  ipv6ConfigMap,
  ipv6Of,
  IPV6_NAME,
  IPV6_NAMESPACE,
  type ClusterIpv6,
} from '../api/skein/cluster-ipv6.js';
import { isAlreadyExists, isNotFound } from '../api/errors.js';
import { CONFIGMAPS } from '../api/resource.js';
import type { ConfigMap } from '../api/types/core-v1.js';
import type { Client } from '../client/client.js';
import { Controller } from '../client/controller.js';
import { Informer } from '../client/informer.js';

interface Deps {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
  readonly metrics: Metrics;
}

export const AUTO = 'auto';
/** The retry interval while the setting's namespace does not exist, in milliseconds. */
const FOUNDING_MS = 200;

/** Private addresses that no other cluster is likely to have (RFC 4193), the same whichever peer makes them. */
export function privatePrefix(clusterId: string): string {
  const digits = createHash('sha256').update(clusterId).digest('hex').slice(0, 10);
  return `fd${digits.slice(0, 2)}:${digits.slice(2, 6)}:${digits.slice(6, 10)}::/48`;
}

export class ClusterIpv6Setting implements Service {
  readonly name = 'cluster-ipv6';
  private readonly informer: Informer<ConfigMap>;
  private readonly controller: Controller;
  private readonly listeners = new Set<() => void>();
  private known: ClusterIpv6 | undefined;

  constructor(
    private readonly deps: Deps,
    private readonly options: { readonly prefix: string | undefined; readonly clusterId: string },
  ) {
    this.informer = new Informer(deps, CONFIGMAPS, {
      namespace: IPV6_NAMESPACE,
      fieldSelector: `metadata.name=${IPV6_NAME}`,
    });
    this.controller = new Controller(deps, {
      name: this.name,
      waitFor: [this.informer],
      reconcile: () => this.reconcile(),
    });
  }

  /** Undefined while the cluster has only IPv4. */
  get current(): ClusterIpv6 | undefined {
    return this.known;
  }

  onChange(listener: () => void): Cancel {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }

  async start(): Promise<void> {
    const take = (map: ConfigMap) => {
      const now = clusterIpv6(map);
      // Gone: pods and Services still have their addresses, and it is made again with the same.
      if (now === undefined || now.prefix === this.known?.prefix) return;
      this.known = now;
      for (const listener of this.listeners) listener();
    };
    this.informer.addHandler({ onUpsert: take, onDelete: () => this.controller.queue.add(IPV6_NAME) });
    await this.informer.start();
    this.controller.queue.add(IPV6_NAME);
    await this.controller.start();
  }

  async stop(): Promise<void> {
    await this.controller.stop();
    await this.informer.stop();
  }

  private async reconcile() {
    const { prefix, clusterId } = this.options;
    const has = this.known?.prefix;
    const asked = prefix === AUTO ? (has ?? privatePrefix(clusterId)) : prefix && ipv6Of(prefix)?.prefix;
    const wanted = has ?? asked;
    if (wanted === undefined) return undefined;
    if (asked !== undefined && asked !== wanted) {
      this.deps.log.warn('the cluster keeps the IPv6 prefix that it has', { prefix: has, asked });
    }
    if (this.informer.get(IPV6_NAMESPACE, IPV6_NAME)) return undefined;
    try {
      await this.deps.client.create(CONFIGMAPS, ipv6ConfigMap(wanted));
    } catch (error) {
      // A cluster that is being founded has no namespaces yet.
      if (isNotFound(error)) return { requeueAfterMs: FOUNDING_MS };
      if (!isAlreadyExists(error)) throw error;
    }
    return undefined;
  }
}
