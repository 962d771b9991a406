import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { systemClock } from '../../../../src/base/clock.js';
import { silentLogger } from '../../../../src/base/log.js';
import { noMetrics } from '../../../../src/base/metrics.js';
import { systemRandom } from '../../../../src/base/random.js';
import { currentSpan, traced, traceHeaders, within } from '../../../../src/base/tracing.js';
import { OtlpTracer, parseTraceparent } from '../../../../src/platform/observability/tracing.js';

const TRACE = '4bf92f3577b34da6a3ce929d0e0e4736';
const CALLER = '00f067aa0ba902b7';

interface Sent {
  traceId: string;
  spanId: string;
  parentSpanId?: string;
  name: string;
  kind: number;
  links?: { traceId: string }[];
  status?: { code: number; message: string };
  startTimeUnixNano: string;
  endTimeUnixNano: string;
}

describe('tracing', () => {
  const taken: Sent[] = [];
  let answers: number[] = [];
  const collector = createServer((request, response) => {
    const parts: Buffer[] = [];
    request.on('data', (part: Buffer) => parts.push(part));
    request.on('end', () => {
      const code = request.url === '/v1/traces' ? (answers.shift() ?? 200) : 404;
      const { resourceSpans } = JSON.parse(Buffer.concat(parts).toString()) as {
        resourceSpans: { scopeSpans: { spans: Sent[] }[] }[];
      };
      if (code === 200) taken.push(...resourceSpans.flatMap((one) => one.scopeSpans.flatMap(({ spans }) => spans)));
      response.writeHead(code).end('{}');
    });
  });
  let endpoint: string;
  before(async () => {
    await once(collector.listen(0, '127.0.0.1'), 'listening');
    endpoint = `http://127.0.0.1:${(collector.address() as AddressInfo).port}`;
  });
  after(() => collector.close());
  beforeEach(() => {
    taken.length = 0;
    answers = [];
  });
  const tracerOf = (samplesPerMillion = 0) =>
    new OtlpTracer(
      { clock: systemClock, random: systemRandom, log: silentLogger, metrics: noMetrics },
      { endpoint, samplesPerMillion, resource: { 'service.name': 'skein' } },
    );

  it('reads headers as W3C says', () => {
    assert.deepEqual(parseTraceparent(`00-${TRACE}-${CALLER}-01`), { traceId: TRACE, spanId: CALLER, sampled: true });
    assert.equal(parseTraceparent(`00-${TRACE}-${CALLER}-00`)?.sampled, false);
    assert.equal(parseTraceparent(`cc-${TRACE}-${CALLER}-01-more`)?.sampled, true);
    for (const wrong of [
      undefined,
      '',
      `ff-${TRACE}-${CALLER}-01`,
      `00-${'0'.repeat(32)}-${CALLER}-01`,
      `00-${TRACE}-x-01`,
    ])
      assert.equal(parseTraceparent(wrong), undefined, wrong);
  });

  it("goes on with a trusted caller's trace, step by step, and sends it", async () => {
    const tracer = tracerOf();
    const root = tracer.begin('GET /x', { traceparent: `00-${TRACE}-${CALLER}-01`, trusted: true, kind: 'server' });
    await within(root, async () => {
      await traced('read', () => systemClock.sleep(5));
      await assert.rejects(traced('write', () => Promise.reject(new Error('full'))));
      assert.equal(traceHeaders().traceparent, root?.traceparent);
    });
    root?.end();
    assert.equal(within(root, currentSpan), undefined, 'an ended span has no more steps');
    await tracer.stop();
    assert.deepEqual(
      taken.map(({ name, traceId, kind }) => [name, traceId, kind]),
      [
        ['read', TRACE, 1],
        ['write', TRACE, 1],
        ['GET /x', TRACE, 2],
      ],
    );
    const [read, write, whole] = taken as [Sent, Sent, Sent];
    assert.equal(whole.parentSpanId, CALLER);
    assert.ok([read, write].every(({ parentSpanId }) => parentSpanId === whole.spanId));
    assert.deepEqual(write.status, { code: 2, message: 'full' });
    assert.ok(BigInt(read.endTimeUnixNano) - BigInt(read.startTimeUnixNano) >= 4_000_000n);
  });

  it('leaves it to nobody else what is traced', async () => {
    const asked = { traceparent: `00-${TRACE}-${CALLER}-01`, trusted: false };
    assert.equal(tracerOf().begin('GET /x', asked), undefined);
    assert.equal(tracerOf(1e6).begin('GET /x', { traceparent: `00-${TRACE}-${CALLER}-00`, trusted: true }), undefined);
    const tracer = tracerOf(1e6);
    tracer.begin('GET /x', asked)?.end();
    await tracer.stop();
    assert.notEqual(taken[0]?.traceId, TRACE);
    assert.equal(taken[0]?.links?.[0]?.traceId, TRACE);
  });

  it('sends again what a busy collector did not take, and drops what it refuses', async () => {
    const tracer = tracerOf(1e6);
    answers = [503, 200];
    tracer.begin('first', { trusted: false })?.end();
    await tracer.stop();
    assert.equal(taken.length, 0);
    await tracer.stop();
    assert.deepEqual(
      taken.map(({ name }) => name),
      ['first'],
    );
    answers = [400, 200];
    tracer.begin('second', { trusted: false })?.end();
    await tracer.stop();
    await tracer.stop();
    assert.equal(taken.length, 1);
  });
});
