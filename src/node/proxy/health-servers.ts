/**
 * What external load balancers ask a node, answered as kube-proxy does: `/healthz` and `/livez` on the proxy's own
 * port, and at the `healthCheckNodePort` of each Service with `externalTrafficPolicy: Local` whether this node has a
 * ready endpoint of it.
 */
import { once } from 'node:events';
import type { IncomingMessage, Server } from 'node:http';
import { rfc3339, type Clock } from '../../base/clock.js';
import { errorText } from '../../base/log.js';
import { httpListener } from '../../platform/net/listeners.js';
import type { HealthCheck } from './model.js';

export interface HealthServersDeps {
  readonly clock: Clock;
  /** False while the node is being deleted. */
  readonly isNodeEligible: () => boolean;
}

export interface HealthServersOptions {
  /** The proxy's own port; 0 for none. */
  readonly port: number;
  /** The listening address; all addresses of both families by default. */
  readonly host: string | undefined;
  /** The proxy is unhealthy when a change has waited this long to be written. */
  readonly timeoutMs: number;
}

interface Answer {
  readonly status: number;
  readonly body: object;
  readonly headers?: Readonly<Record<string, number>>;
}

const CONNECTION_TIMEOUT_MS = 5_000;

export class HealthServers {
  private readonly servers = new Map<number, Server>();
  private checks: ReadonlyMap<number, HealthCheck> = new Map();
  private updatedMs: number | undefined;
  /** Since when, by the monotonic clock, a change has been waiting. */
  private pendingMs: number | undefined;

  constructor(
    private readonly deps: HealthServersDeps,
    private readonly options: HealthServersOptions,
  ) {}

  syncBegan(): void {
    this.pendingMs ??= this.deps.clock.monotonicMs();
  }

  syncSucceeded(): void {
    this.pendingMs = undefined;
    this.updatedMs = this.deps.clock.nowMs();
  }

  /** Returns why ports could not be opened; the next call tries them again. */
  async serve(checks: readonly HealthCheck[]): Promise<ReadonlyMap<number, string>> {
    this.checks = new Map(checks.map((check) => [check.port, check]));
    const wanted = new Set([this.options.port, ...this.checks.keys()].filter((port) => port > 0));
    for (const port of this.servers.keys()) if (!wanted.has(port)) await this.close(port);
    const failures = new Map<number, string>();
    for (const port of wanted) {
      if (!this.servers.has(port))
        await this.open(port).catch((error: unknown) => failures.set(port, errorText(error)));
    }
    return failures;
  }

  async stop(): Promise<void> {
    for (const port of this.servers.keys()) await this.close(port);
  }

  private async open(port: number): Promise<void> {
    const server = httpListener({ name: 'proxy-health', clock: this.deps.clock }, (request, response) => {
      const { status, body, headers } = port === this.options.port ? this.ofProxy(request) : this.ofService(port);
      response.writeHead(status, {
        'Content-Type': 'application/json',
        'X-Content-Type-Options': 'nosniff',
        Connection: 'close',
        ...headers,
      });
      response.end(JSON.stringify(body));
    });
    server.on('connection', (socket) =>
      socket.once(
        'close',
        this.deps.clock.timer(CONNECTION_TIMEOUT_MS, () => socket.destroy()),
      ),
    );
    await once(server.listen(port, this.options.host), 'listening');
    this.servers.set(port, server);
  }

  private async close(port: number): Promise<void> {
    const server = this.servers.get(port);
    if (!server) return;
    this.servers.delete(port);
    const closed = once(server.close(), 'close');
    server.closeAllConnections();
    await closed;
  }

  private get healthy(): boolean {
    const waitedMs = this.pendingMs === undefined ? 0 : this.deps.clock.monotonicMs() - this.pendingMs;
    return this.updatedMs !== undefined && waitedMs < this.options.timeoutMs;
  }

  private ofProxy({ url = '' }: IncomingMessage): Answer {
    const [path] = url.split('?', 1);
    if (path !== '/healthz' && path !== '/livez') return { status: 404, body: {} };
    const times = { lastUpdated: rfc3339(this.updatedMs ?? 0), currentTime: rfc3339(this.deps.clock.nowMs()) };
    if (path === '/livez') return { status: this.healthy ? 200 : 503, body: times };
    const nodeEligible = this.deps.isNodeEligible();
    return { status: this.healthy && nodeEligible ? 200 : 503, body: { ...times, nodeEligible } };
  }

  private ofService(port: number): Answer {
    const { service = '/', localEndpoints = 0 } = this.checks.get(port) ?? {};
    const [namespace, name] = service.split('/');
    return {
      status: localEndpoints > 0 && this.healthy ? 200 : 503,
      headers: { 'X-Load-Balancing-Endpoint-Weight': localEndpoints },
      body: { service: { namespace, name }, localEndpoints, serviceProxyHealthy: this.healthy },
    };
  }
}
