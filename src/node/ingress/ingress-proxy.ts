/**
 * Serves Ingresses and Gateways on this node by keeping HAProxy up to date. An object that HAProxy rejects is left out
 * and gets an Event, and a port that another program holds is skipped; everything else keeps being served. Without an
 * Ingress or a Gateway no process runs and the ports are free.
 */
import { someOf } from '../../api/problems/text.js';
import type { FaultReporter } from '../../api/problems/node-faults.js';
import type { Clock } from '../../base/clock.js';
import type { Command } from '../../platform/host/command.js';
import type { Service as Running } from '../../base/lifecycle.js';
import type { Logger } from '../../base/log.js';
import type { Metrics } from '../../base/metrics.js';
import { sameJson } from '../../base/same-json.js';
import type { Gateway } from '../../api/types/gateway-v1.js';
import type { KubeObject } from '../../api/object.js';
import type { Client } from '../../client/client.js';
import { Controller, type ReconcileResult } from '../../client/controller.js';
import { SharedWork, type SharedWorkDeps } from '../../client/shared-work.js';
import { Applier } from './applier.js';
import { Haproxy, UnusableHaproxyError } from './haproxy.js';
import { ownersOf } from './rejections.js';
import type { ListenPort, Problem, RoutingTable } from './routes.js';
import type { ProxySettings } from './settings.js';
import type { EndpointHosts } from '../proxy/host-endpoints.js';
import { RoutingSources } from './sources.js';
import { type RequestCounts } from './request-counts.js';

export interface IngressProxyDeps extends SharedWorkDeps {
  readonly hosts?: EndpointHosts;
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
  readonly faults?: FaultReporter;
  readonly metrics: Metrics;
  readonly command: Command;
  /** Records a Warning on an object. */
  readonly event: (object: KubeObject, reason: string, message: string) => void;
  /** Every node finds the same problems, so only one of them records Events. */
  readonly recordsEvents: () => boolean;
  /** Whether a port of this machine is free. */
  readonly isFree: (port: number) => Promise<boolean>;
}

export interface IngressProxyOptions extends ProxySettings {
  /** See `haproxyDirectory`. */
  readonly directory: string;
  readonly maxOldWorkers?: number;
  readonly nodeName: string;
  readonly reservedPorts?: ReadonlySet<number>;
}

const KEY = 'routes';
/** Changes within this time are applied together. */
const DEBOUNCE_MS = 20;
const RESYNC_MS = 60_000;
/** A port that another program holds may be free again soon. */
const PORT_RETRY_MS = 5_000;
const MAX_EVENTS_PER_OBJECT = 10;
/** The most objects that get a warning that this node has no usable HAProxy. */
const MAX_WARNED_OWNERS = 100;
const MAX_MESSAGE_LENGTH = 1000;

export class IngressProxy implements Running {
  readonly name = 'ingress';
  private readonly sources: RoutingSources;
  private readonly controller: Controller;
  private readonly haproxy: Haproxy;
  private readonly applier: Applier;
  private readonly work: SharedWork;
  private reported = new Set<string>();
  private warnedOwners = new Set<string>();
  /** True until the first sync has shown otherwise: an earlier agent may have left HAProxy running. */
  private active = true;
  private claimed: readonly number[] | undefined;
  private readonly claimListeners = new Set<() => void>();

  constructor(
    private readonly deps: IngressProxyDeps,
    private readonly options: IngressProxyOptions,
  ) {
    this.haproxy = new Haproxy(deps, options.directory);
    this.sources = new RoutingSources(deps, { ...options, reservedPorts: options.reservedPorts ?? new Set() });
    this.applier = new Applier(
      { haproxy: this.haproxy, services: this.sources, log: deps.log, clock: deps.clock },
      options,
    );
    this.work = new SharedWork(deps, 'ingress');
    this.controller = new Controller(deps, {
      name: 'ingress',
      fault: 'IngressUnavailable',
      waitFor: [this.sources],
      reconcile: () => this.sync(),
    });
    const always = () => this.controller.queue.addAfter(KEY, DEBOUNCE_MS);
    this.sources.onChange(always, () => (this.active ? always() : undefined));
  }

  async start(): Promise<void> {
    await this.sources.start();
    await this.controller.start();
    this.controller.queue.add(KEY);
  }

  /** HAProxy keeps serving, as containers keep running. */
  async stop(): Promise<void> {
    await this.controller.stop();
    await this.sources.stop();
  }

  /** Undefined while there is nothing to serve. */
  async requests(): Promise<RequestCounts | undefined> {
    return this.active ? this.haproxy.requests() : undefined;
  }

  /** The ports that HAProxy listens on; none while there is nothing to serve. */
  async ports(): Promise<ReadonlySet<number>> {
    return this.active ? this.haproxy.ports() : new Set();
  }

  /** The ports that HAProxy needs or may need at any moment. Undefined until the Gateways have been read. */
  get claimedPorts(): readonly number[] | undefined {
    return this.claimed;
  }

  onClaimsChange(listener: () => void): () => void {
    this.claimListeners.add(listener);
    return () => void this.claimListeners.delete(listener);
  }

  private claim(gateways: readonly Gateway[]): void {
    const ofGateways = gateways.flatMap(({ spec }) => spec.listeners.map(({ port }) => port));
    const ports = [...new Set([this.options.httpPort, this.options.httpsPort, ...ofGateways])];
    if (sameJson(ports, this.claimed)) return;
    this.claimed = ports;
    for (const listener of this.claimListeners) listener();
  }

  private async sync(): Promise<ReconcileResult | void> {
    const { work, sources } = this;
    const admitted = await work.run(sources.admitted(work.isQuarantined));
    this.claim(admitted.gateways);
    const wanted = await work.charging(admitted.suspect, () => work.run(sources.table(admitted)));
    if (!wanted) {
      if (this.active) await this.haproxy.stop();
      this.active = false;
      this.applier.reset();
      this.deps.faults?.set('IngressPortInUse', undefined);
      this.report(admitted.problems);
      return admitted.problems.length > 0 ? { requeueAfterMs: work.nextPassInMs(RESYNC_MS) } : undefined;
    }
    this.active = true;
    await this.requireHaproxy(wanted);
    const ports = await this.usablePorts(wanted.ports);
    const rejected = await work.charging(admitted.suspect, () => this.applier.apply({ ...wanted, ports }));
    this.report([...admitted.problems, ...wanted.problems, ...rejected]);
    const stopped = await this.haproxy.stopExcessWorkers(this.options.maxOldWorkers);
    if (stopped > 0)
      this.deps.log.warn('too many old HAProxy workers: closed the connections of the least used', { stopped });
    return { requeueAfterMs: work.nextPassInMs(ports.length < wanted.ports.length ? PORT_RETRY_MS : RESYNC_MS) };
  }

  /** Only this node knows that its HAProxy is missing or too old, so it records these Events itself. */
  private async requireHaproxy(wanted: RoutingTable): Promise<void> {
    try {
      await this.haproxy.hasLua();
    } catch (error) {
      if (!(error instanceof UnusableHaproxyError)) throw error;
      const owners = ownersOf(wanted).slice(-MAX_WARNED_OWNERS);
      const message = `node ${this.options.nodeName} does not serve it: ${error.message}`.slice(0, MAX_MESSAGE_LENGTH);
      for (const owner of owners.filter((one) => !this.warnedOwners.has(one))) {
        const object = this.sources.objectOf(owner);
        if (object) this.deps.event(object, 'ProxyUnavailable', message);
      }
      this.warnedOwners = new Set(owners);
      throw error;
    }
  }

  /** One port that another program holds would keep HAProxy from binding any. */
  private async usablePorts(wanted: readonly ListenPort[]): Promise<ListenPort[]> {
    const own = await this.haproxy.ports();
    const usable: ListenPort[] = [];
    const taken: string[] = [];
    for (const one of wanted) {
      if (own.has(one.port) || (await this.deps.isFree(one.port))) usable.push(one);
      else {
        taken.push(`${one.port}`);
        this.deps.log.warn('a port of Ingresses or Gateways is in use by another program', { port: one.port });
      }
    }
    this.deps.faults?.set(
      'IngressPortInUse',
      taken.length > 0 ? `Another program listens on port ${someOf(taken, 5)}.` : undefined,
    );
    return usable;
  }

  /** Records each problem once for as long as it lasts. */
  private report(problems: readonly Problem[]): void {
    const current = new Set<string>();
    const counts = new Map<string, number>();
    for (const { owner, reason, message: full } of problems) {
      const message = full.slice(0, MAX_MESSAGE_LENGTH);
      const key = `${owner} ${reason} ${message}`;
      const count = counts.get(owner) ?? 0;
      if (current.has(key) || count >= MAX_EVENTS_PER_OBJECT) continue;
      current.add(key);
      counts.set(owner, count + 1);
      if (this.reported.has(key)) continue;
      const object = this.sources.objectOf(owner);
      if (object && this.deps.recordsEvents()) this.deps.event(object, reason, message);
    }
    this.reported = current;
  }
}
