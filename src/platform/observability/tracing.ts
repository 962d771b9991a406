/**
 * Traces requests and sends the spans to a collector: OTLP over HTTP as JSON (OpenTelemetry Protocol 1). Which
 * requests, as upstream's API server decides: those that a trusted caller traces, and a share of the others. A
 * collector that is slow or gone costs spans, which are counted, and nothing else.
 */
import { errorText, type Logger } from '../../base/log.js';
import type { Cancel, Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import type { Counter, Metrics } from '../../base/metrics.js';
import type { Random } from '../../base/random.js';
import type { RootOptions, Span, SpanAttributes, SpanKind, SpanOptions, Tracer } from '../../base/tracing.js';

export interface OtlpTracerDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly metrics: Metrics;
}

export interface OtlpTracerOptions {
  /** The collector, such as `http://localhost:4318`; `/v1/traces` is added where there is no path. */
  readonly endpoint: string;
  /** The sampling rate for requests that no trusted client traces. */
  readonly samplesPerMillion: number;
  /** What the spans are of: `service.name` and the like. */
  readonly resource: SpanAttributes;
}

/** Spans that wait, and that go at once; how long they wait: OpenTelemetry's defaults. */
const MAX_WAITING = 2_048;
const MAX_BATCH = 512;
const SEND_EVERY_MS = 5_000;
const SEND_TIMEOUT_MS = 10_000;
const LAST_SEND_MS = 1_000;
/** Answers after which the same may be sent again (OTLP/HTTP). */
const PASSING = new Set([429, 502, 503, 504]);
const KINDS: Readonly<Record<SpanKind, number>> = { internal: 1, server: 2, client: 3 };
const FAILED = 2;

interface Context {
  readonly traceId: string;
  readonly spanId: string;
}

interface Finished extends Context {
  readonly parentSpanId?: string;
  readonly name: string;
  readonly kind: number;
  readonly startTimeUnixNano: string;
  readonly endTimeUnixNano: string;
  readonly attributes: readonly object[];
  readonly links?: readonly Context[];
  readonly status?: { readonly code: number; readonly message: string };
}

const HEADER = /^[\da-f]{2}-(?!0{32})([\da-f]{32})-(?!0{16})([\da-f]{16})-([\da-f]{2})(?:-|$)/;

/** The span that a header names, and whether it is recorded; undefined for what is no such header. */
export function parseTraceparent(header: string | undefined): (Context & { readonly sampled: boolean }) | undefined {
  const [, traceId, spanId, flags = ''] = HEADER.exec(header ?? '') ?? [];
  if (traceId === undefined || spanId === undefined || header?.startsWith('ff')) return undefined;
  return { traceId, spanId, sampled: (Number.parseInt(flags, 16) & 1) === 1 };
}

const attributeList = (attributes: SpanAttributes) =>
  Object.entries(attributes).map(([key, value]) => ({ key, value: valueOf(value) }));

function valueOf(value: string | number | boolean) {
  if (typeof value === 'string') return { stringValue: value };
  if (typeof value === 'boolean') return { boolValue: value };
  return Number.isInteger(value) ? { intValue: String(value) } : { doubleValue: value };
}

export class OtlpTracer implements Tracer, Service {
  readonly name = 'tracing';
  private readonly url: string;
  private readonly dropped: Counter;
  private waiting: Finished[] = [];
  private sending: Promise<void> | undefined;
  private cancel: Cancel | undefined;
  private complained = false;

  constructor(
    private readonly deps: OtlpTracerDeps,
    private readonly options: OtlpTracerOptions,
  ) {
    const url = new URL(options.endpoint);
    if (url.pathname === '/') url.pathname = '/v1/traces';
    this.url = url.href;
    this.dropped = deps.metrics.counter('skein_trace_spans_dropped_total', 'Spans that no collector took');
  }

  start(): Promise<void> {
    this.cancel = this.deps.clock.interval(SEND_EVERY_MS, () => void this.send());
    return Promise.resolve();
  }

  /** Sends what waits, if the collector takes it at once. */
  async stop(): Promise<void> {
    this.cancel?.();
    const sent = (this.sending ?? Promise.resolve()).then(() => this.send());
    await Promise.race([sent, this.deps.clock.sleep(LAST_SEND_MS)]);
  }

  begin(name: string, { traceparent, trusted, ...options }: RootOptions): Span | undefined {
    const caller = parseTraceparent(traceparent);
    if (trusted && caller) return caller.sampled ? this.span(name, options, caller.traceId, caller.spanId) : undefined;
    if (this.deps.random.next() * 1e6 >= this.options.samplesPerMillion) return undefined;
    const links = caller && [{ traceId: caller.traceId, spanId: caller.spanId }];
    return this.span(name, options, this.id(16), undefined, links);
  }

  /** The next batch is sent as soon as this one completes. */
  private send(): Promise<void> {
    this.sending ??= this.sendWaiting().finally(() => (this.sending = undefined));
    return this.sending;
  }

  private async sendWaiting(): Promise<void> {
    while (this.waiting.length > 0) {
      const batch = this.waiting.slice(0, MAX_BATCH);
      const outcome = await this.post(batch);
      if (outcome === 'later') return;
      this.waiting = this.waiting.slice(batch.length);
      if (outcome === 'refused') this.dropped.inc({}, batch.length);
    }
  }

  private async post(spans: readonly Finished[]): Promise<'taken' | 'later' | 'refused'> {
    const scopeSpans = [{ scope: { name: 'skein' }, spans }];
    const body = { resourceSpans: [{ resource: { attributes: attributeList(this.options.resource) }, scopeSpans }] };
    const late = new AbortController();
    const cancel = this.deps.clock.timer(SEND_TIMEOUT_MS, () => late.abort(new Error('no answer in time')));
    try {
      const answer = await fetch(this.url, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify(body),
        signal: late.signal,
      });
      await answer.body?.cancel();
      if (answer.ok) {
        this.complained = false;
        return 'taken';
      }
      this.complain(`it answered ${answer.status}`);
      return PASSING.has(answer.status) ? 'later' : 'refused';
    } catch (error) {
      this.complain(errorText(error));
      return 'later';
    } finally {
      cancel();
    }
  }

  /** Logs one warning until sending works again. */
  private complain(why: string): void {
    if (!this.complained) this.deps.log.warn('the collector takes no traces', { endpoint: this.url, error: why });
    this.complained = true;
  }

  private id(bytes: number): string {
    return Buffer.from(this.deps.random.bytes(bytes)).toString('hex');
  }

  private span(
    name: string,
    { kind = 'internal', attributes = {}, beganMs }: SpanOptions,
    traceId: string,
    parentSpanId: string | undefined,
    links?: readonly Context[],
  ): Span {
    const { clock } = this.deps;
    const spanId = this.id(8);
    const nowMs = clock.monotonicMs();
    const fromMs = beganMs ?? nowMs;
    // The wall clock gives the start time, and the monotonic clock the duration.
    const startMs = clock.nowMs() - (nowMs - fromMs);
    let all = attributes;
    let ended = false;
    return {
      traceparent: `00-${traceId}-${spanId}-01`,
      get ended() {
        return ended;
      },
      set: (more) => {
        all = { ...all, ...more };
      },
      child: (step, options = {}) => this.span(step, options, traceId, spanId),
      end: (failure) => {
        ended = true;
        if (this.waiting.length >= MAX_WAITING) {
          this.dropped.inc();
          return;
        }
        this.waiting.push({
          traceId,
          spanId,
          ...(parentSpanId === undefined ? {} : { parentSpanId }),
          name,
          kind: KINDS[kind],
          startTimeUnixNano: nanoseconds(startMs),
          endTimeUnixNano: nanoseconds(startMs + clock.monotonicMs() - fromMs),
          attributes: attributeList(all),
          ...(links ? { links } : {}),
          ...(failure === undefined ? {} : { status: { code: FAILED, message: failure } }),
        });
        if (this.waiting.length >= MAX_BATCH) void this.send();
      },
    };
  }
}

const nanoseconds = (ms: number): string => String(BigInt(Math.round(ms * 1e3)) * 1000n);
