/** `/metrics/slis`: the health checks as metrics (KEP-3466). They are computed on request. */

interface Results {
  ok: boolean;
  success: number;
  error: number;
}

export class HealthSlis {
  private readonly results = new Map<string, Results>();

  constructor(
    private readonly checks: readonly HealthCheck[],
    private readonly type: 'readyz' | 'healthz' = 'readyz',
  ) {}

  async text(): Promise<string> {
    this.count('ping', true);
    for (const one of this.checks) this.count(one.name, (await one.check()) === undefined);
    const all = [...this.results].map(([name, results]) => [`name="${name}",type="${this.type}"`, results] as const);
    return [
      '# HELP kubernetes_healthcheck Whether a health check passes',
      '# TYPE kubernetes_healthcheck gauge',
      ...all.map(([labels, { ok }]) => `kubernetes_healthcheck{${labels}} ${Number(ok)}`),
      '# HELP kubernetes_healthchecks_total Health checks made, by result',
      '# TYPE kubernetes_healthchecks_total counter',
      ...all.flatMap(([labels, results]) =>
        (['success', 'error'] as const).map(
          (status) => `kubernetes_healthchecks_total{${labels},status="${status}"} ${results[status]}`,
        ),
      ),
      '',
    ].join('\n');
  }

  private count(name: string, ok: boolean): void {
    const results = this.results.get(name) ?? { ok, success: 0, error: 0 };
    results.ok = ok;
    results[ok ? 'success' : 'error']++;
    this.results.set(name, results);
  }
}

export interface HealthCheck {
  readonly name: string;
  /** Undefined when all is well, else what is wrong. */
  check(): string | undefined | Promise<string | undefined>;
  /** Failing makes `/livez` fail too, not just `/readyz`. */
  readonly live: boolean;
}
