/**
 * Serves Ingresses and Gateways on this node: keeps HAProxy as they must be. What only moves pods is told to the running process;
 * anything else gives it a new configuration, without a connection lost.
 *
 * An object that HAProxy refuses is left out and told so, and so is a port that another program has; all others go on. Without an Ingress
 * or a Gateway no process runs and the ports are free.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Clock } from '../../base/clock.js';
import type { Command } from '../../host/command.js';
import type { Service as Running } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Metrics } from '../../base/metrics.js';
import type { KubeObject } from '../../api/object.js';
import type { Client } from '../../client/client.js';
import { Controller, type ReconcileResult } from '../../client/controller.js';
import { render, type Configuration, type ConfigurationOptions } from './configuration.js';
import { Haproxy } from './haproxy.js';
import type { ListenPort, Problem, Route, RoutingTable } from './routes.js';
import { RoutingSources } from './sources.js';

export interface IngressProxyDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly command: Command;
  /** Records a Warning on an object. */
  readonly event: (object: KubeObject, reason: string, message: string) => void;
  /** Every node sees the same faults of objects: only one of them tells. */
  readonly tells: () => boolean;
  /** Whether nobody listens on a port of this machine. */
  readonly isFree: (port: number) => Promise<boolean>;
}

export interface IngressProxyOptions extends ConfigurationOptions {
  readonly nodeName: string;
  readonly reservedPorts?: ReadonlySet<number>;
}

const KEY = 'routes';
/** Changes within so many milliseconds are taken together. */
const GATHER_MS = 20;
/** Objects left out of one configuration before it is given up. */
const MAX_TRIES = 50;
/** The process is looked after so often, in milliseconds. */
const RESYNC_MS = 60_000;
/** A port that another program has may be free again soon. */
const PORT_RETRY_MS = 5_000;

interface Refusal extends Problem {
  readonly routes: readonly Route[];
}

const ownRoutes = ({ routes }: RoutingTable, owner: string) => routes.filter((route) => route.owner === owner);

/**
 * What is left of a route once HAProxy has refused its object. Where it kept somebody out it is closed first: without it a shorter path of
 * another object could be open. Only a route that cannot even be found is nothing.
 */
function lessOf(route: Route, refused: readonly Refusal[]): Route[] {
  const times = refused.filter(({ owner }) => owner === route.owner).length;
  if (times === 0) return [route];
  const { gate, auth, allow, deny } = route.options;
  const guarded = [gate, auth, allow, deny].some((one) => one !== undefined);
  return times === 1 && guarded ? [{ ...route, targets: [], options: { closed: true } }] : [];
}

export class IngressProxy implements Running {
  readonly name = 'ingress';
  private readonly sources: RoutingSources;
  private readonly controller: Controller;
  private readonly haproxy: Haproxy;
  private current: Configuration | undefined;
  private refused: Refusal[] = [];
  private told = new Set<string>();
  private running = true;

  constructor(
    private readonly deps: IngressProxyDeps,
    private readonly options: IngressProxyOptions,
  ) {
    this.haproxy = new Haproxy(deps, options.directory);
    this.sources = new RoutingSources(deps, { ...options, reservedPorts: options.reservedPorts ?? new Set() });
    this.controller = new Controller(deps, {
      name: 'ingress',
      waitFor: [this.sources],
      reconcile: () => this.sync(),
    });
    const always = () => this.controller.queue.addAfter(KEY, GATHER_MS);
    this.sources.onChange(always, () => (this.running ? always() : undefined));
  }

  async start(): Promise<void> {
    await this.sources.start();
    await this.controller.start();
    this.controller.queue.add(KEY);
  }

  /** HAProxy serves on, as containers run on. */
  async stop(): Promise<void> {
    await this.controller.stop();
    await this.sources.stop();
  }

  /** Where clients reach it on this machine; none while there is nothing to serve. */
  async ports(): Promise<ReadonlySet<number>> {
    return this.current ? this.haproxy.ports() : new Set();
  }

  private async sync(): Promise<ReconcileResult | void> {
    const wanted = this.sources.table();
    if (!wanted) {
      if (this.running) await this.haproxy.stop();
      this.running = false;
      this.current = undefined;
      return undefined;
    }
    this.running = true;
    const ports = await this.usablePorts(wanted.ports ?? []);
    const problems = [...wanted.problems, ...(await this.serve({ ...wanted, ports }))];
    this.tell(problems);
    return { requeueAfterMs: ports.length < (wanted.ports ?? []).length ? PORT_RETRY_MS : RESYNC_MS };
  }

  /** One port that another program has would keep HAProxy from all the others. */
  private async usablePorts(wanted: readonly ListenPort[]): Promise<ListenPort[]> {
    const own = await this.haproxy.ports();
    const usable: ListenPort[] = [];
    for (const one of wanted) {
      if (own.has(one.port) || (await this.deps.isFree(one.port))) usable.push(one);
      else
        this.deps.log.warn('another program has a port of Ingresses or Gateways on this machine', { port: one.port });
    }
    return usable;
  }

  /** Returns what HAProxy did not take. Throws when it takes nothing at all. */
  private async serve(table: RoutingTable): Promise<Problem[]> {
    // What was refused is so as long as it stays the same: others' changes need not try it again.
    const refused = this.refused.filter(({ routes, owner }) => isDeepStrictEqual(routes, ownRoutes(table, owner)));
    this.refused = refused;
    const { sources } = this;
    const places = {
      endpointsOf: sources.endpointsOf.bind(sources),
      mirrorOf: sources.addressOf.bind(sources),
    };
    for (let tries = 0; tries < MAX_TRIES; tries++) {
      const rest = { ...table, routes: table.routes.flatMap((route) => lessOf(route, refused)) };
      const wanted = render(rest, places, this.current?.backends ?? [], this.options);
      if (await this.isUpdated(wanted)) return refused;
      const applied = await this.haproxy.apply(wanted);
      if (applied.ok) {
        this.current = wanted;
        return refused;
      }
      this.current = undefined;
      if (applied.owners.size === 0) throw new Error(applied.reason);
      for (const [owner, message] of applied.owners) {
        refused.push({ owner, reason: 'RouteNotUsed', message, routes: ownRoutes(table, owner) });
      }
    }
    throw new Error(`HAProxy refuses more than ${MAX_TRIES} objects`);
  }

  /** True when the running process serves this already, or has just been told what is new. */
  private async isUpdated(wanted: Configuration): Promise<boolean> {
    const { current } = this;
    if (current?.structure !== wanted.structure) return false;
    try {
      const same = (['backends', 'told'] as const).every((key) => isDeepStrictEqual(current[key], wanted[key]));
      if (!same) await this.haproxy.update(current, wanted);
      else if (!(await this.haproxy.isAlive())) return false;
    } catch (error) {
      this.deps.log.warn('HAProxy did not take new addresses, starting it anew', { error: errorText(error) });
      return false;
    }
    this.current = wanted;
    return true;
  }

  /** Each fault once. */
  private tell(problems: readonly Problem[]): void {
    const now = new Set<string>();
    for (const { owner, reason, message } of problems) {
      const text = `${owner} ${reason} ${message}`;
      now.add(text);
      if (this.told.has(text)) continue;
      const object = this.sources.objectOf(owner);
      if (object && this.deps.tells()) this.deps.event(object, reason, message);
    }
    this.told = now;
  }
}
