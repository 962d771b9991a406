import assert from 'node:assert/strict';
import { systemClock } from '../../../../src/base/clock.js';
import { silentLogger } from '../../../../src/base/log.js';
import { seededRandom } from '../../../../src/base/random.js';
import type { RootOptions, Span, Tracer } from '../../../../src/base/tracing.js';
import { ApiServer } from '../../../../src/control/apiserver/http/server.js';
import { SYSTEM_USER } from '../../../../src/control/apiserver/writes/executor.js';
import { PrometheusMetrics } from '../../../../src/platform/observability/metrics.js';
import { Authenticator } from '../../../../src/security/authn/authenticator.js';
import { baseAuthorizer } from '../../../support/base-authorizer.js';
import { registry, setUp } from './setup.js';

describe('what requests tell of themselves', () => {
  let server: ApiServer;
  let url: string;
  const metrics = new PrometheusMetrics();
  const begun: [string, RootOptions][] = [];
  const ended: unknown[] = [];
  let trouble: string | undefined;
  const spanOf = (name: string): Span => {
    let isEnded = false;
    const told: Record<string, unknown> = { name };
    return {
      traceparent: '',
      get ended() {
        return isEnded;
      },
      set: (attributes) => Object.assign(told, attributes),
      child: (step) => spanOf(step),
      end: (failure) => {
        isEnded = true;
        ended.push(failure === undefined ? told : { ...told, failure });
      },
    };
  };
  const tracer: Tracer = {
    begin: (name, options) => {
      begun.push([name, options]);
      return spanOf(name);
    },
  };

  before(async () => {
    const { store, reads } = await setUp();
    server = new ApiServer(
      {
        store,
        reads,
        registry,
        authenticator: new Authenticator(),
        authorizer: baseAuthorizer,
        clock: systemClock,
        random: seededRandom(1),
        log: silentLogger,
        metrics,
        metricsText: () => metrics.render(),
        tracer,
        health: [{ name: 'store', live: true, check: () => trouble }],
      },
      { port: 0, host: '127.0.0.1', insecureUser: SYSTEM_USER },
    );
    await server.start();
    url = `http://127.0.0.1:${server.address.port}`;
  });
  after(() => server.stop());

  const read = async (path: string, init: RequestInit = {}) => {
    const answer = await fetch(url + path, init);
    return { status: answer.status, text: await answer.text() };
  };
  const count = (text: string, ...labels: string[]) => {
    const line = text
      .split('\n')
      .find((one) => one.startsWith('apiserver_request_total{') && labels.every((label) => one.includes(label)));
    return Number(line?.split(' ').at(-1) ?? 0);
  };

  it("counts them by upstream's names and labels, and takes no label from a client", async () => {
    await read('/api/v1/namespaces/default/configmaps');
    await read('/api/v1/namespaces/default/configmaps/none');
    await read('/api/v1/namespaces/default/configmaps/none/made-up');
    await read('/api/v1/namespaces/default/made-up/none');
    await read('/made-up');
    const { text } = await read('/metrics');
    assert.equal(count(text, 'verb="LIST"', 'resource="configmaps"', 'scope="namespace"', 'code="200"'), 1);
    assert.equal(count(text, 'verb="GET"', 'resource="configmaps"', 'scope="resource"', 'code="404"'), 2);
    assert.doesNotMatch(text, /made-up/);
    assert.match(text, /^apiserver_request_duration_seconds_bucket\{le="1",verb="LIST",.*resource="configmaps"/m);
    assert.match(text, /^apiserver_current_inflight_requests\{request_kind="readOnly"\} 1$/m);
  });

  it('shows its health checks as figures', async () => {
    await read('/metrics/slis');
    trouble = 'full';
    const { text } = await read('/metrics/slis');
    trouble = undefined;
    assert.match(text, /^kubernetes_healthcheck\{name="store",type="readyz"\} 0$/m);
    assert.match(text, /^kubernetes_healthchecks_total\{name="store",type="readyz",status="success"\} 1$/m);
    assert.match(text, /^kubernetes_healthchecks_total\{name="ping",type="readyz",status="success"\} 2$/m);
    assert.equal((await read('/metrics/none')).status, 404);
  });

  it('traces them with their steps', async () => {
    begun.length = 0;
    ended.length = 0;
    const traceparent = '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01';
    await read('/api/v1/namespaces/default/configmaps/none?x=1', { headers: { traceparent } });
    const [[name, options] = []] = begun;
    assert.equal(name, 'GET /api/v1/namespaces/{:namespace}/configmaps/{:name}');
    assert.deepEqual([options?.traceparent, options?.trusted], [traceparent, true]);
    assert.deepEqual(
      ended.map((one) => (one as { name: string }).name),
      ['wait for a seat', name],
    );
    assert.equal((ended[1] as Record<string, unknown>)['http.response.status_code'], 404);
  });
});
