/** Gives an authorized request its share of the server: memory for its body, a seat, and its turn at the CPU. */
import type { Clock } from '../../../base/clock.js';
import { currentSpan, traced } from '../../../base/tracing.js';
import { TooManyRequests, type Fairness } from '../fairness/fairness.js';
import type { Release } from '../fairness/level.js';
import type { OverloadControl } from '../fairness/overload.js';
import { listWidth } from '../fairness/seats.js';
import type { ObjectReads } from '../reads/object-reads.js';
import type { Target } from './access.js';
import { connectionOf } from './exchange.js';
import type { Routed } from './gatekeeper.js';
import type { ApiRequest, ApiResponse } from './messages.js';
import { BodyBudget, hasBody, NO_BODY, receiveBody, type BodyLimits } from './request-body.js';
import { isNodeBound } from './request-info.js';
import type { RequestMeasurement } from './request-metrics.js';
import { isReview, MAX_REVIEW_BYTES } from './reviews.js';
import { isStreamed, type Route } from './routes.js';
import { isTokenRequest } from './token-request.js';

export interface IntakeDeps {
  readonly clock: Clock;
  /** Divides the server among its users; without it everybody is served at once. */
  readonly fairness?: Fairness;
  readonly overload?: OverloadControl | undefined;
}

export interface IntakeOptions {
  /** Bytes of a request body; 3 MiB by default. */
  readonly bodyBytes?: number;
  /** Within how many milliseconds a request body must have arrived; 60,000 by default. */
  readonly bodyMs?: number;
  /** Bytes of one client's bodies that may be in transit; 32 MiB by default. */
  readonly clientBodyBytes?: number;
}

/** Watches, logs and proxied connections wait like other requests, but hold nothing while they last. */
const lasts = ({ target, route, attributes }: Routed) =>
  (route && (route.longRunning === true || isStreamed(route.body))) ||
  attributes.subresource === 'log' ||
  (target && (target.verb === 'watch' || target.verb === 'connect' || isNodeBound(target.path, target.verb)));

/** Clients that time out and try again would otherwise keep the server busy with answers that nobody reads. */
async function unlessClosed(turn: Promise<Release | undefined>, response: ApiResponse): Promise<Release | undefined> {
  const client = { hasLeft: false };
  response.once('close', () => (client.hasLeft = true));
  const release = await turn;
  if (!client.hasLeft) return release;
  release?.();
  return undefined;
}

export class Intake {
  private readonly bodyLimits: BodyLimits;
  private readonly bodies: BodyBudget;

  constructor(
    private readonly deps: IntakeDeps,
    private readonly reads: Pick<ObjectReads, 'sizes'>,
    options: IntakeOptions,
  ) {
    this.bodyLimits = { maxBytes: options.bodyBytes ?? 3 * 1024 * 1024, timeoutMs: options.bodyMs ?? 60_000 };
    this.bodies = new BodyBudget(options.clientBodyBytes);
  }

  /** Receives the body, and only then takes a seat. */
  async admit(request: ApiRequest, response: ApiResponse, routed: Routed, measured?: RequestMeasurement) {
    const { clock } = this.deps;
    const limits = hasBody(request) ? this.bodyLimitsOf(routed) : undefined;
    const reservation = this.bodies.forUser(routed.requester);
    try {
      const body = limits && (await receiveBody({ request, response }, limits, reservation, clock));
      const queuedMs = clock.monotonicMs();
      const seat = () => this.seat(response, routed, body);
      const release = await (currentSpan() ? traced('wait for a seat', seat) : seat());
      measured?.waited(clock.monotonicMs() - queuedMs);
      if (lasts(routed)) release();
      return { body, release };
    } finally {
      reservation.release();
    }
  }

  /** The body counts against its sender's address until it has been used. */
  async withAnonymousBody(
    request: ApiRequest,
    response: ApiResponse,
    route: Route,
    use: (body: Buffer) => Promise<void>,
  ): Promise<void> {
    const limits = this.routeBodyLimits(route);
    const reservation = this.bodies.forAddress(connectionOf(request).remoteAddress);
    try {
      await use(limits ? await receiveBody({ request, response }, limits, reservation, this.deps.clock) : NO_BODY);
    } finally {
      reservation.release();
    }
  }

  private routeBodyLimits({ body, deadlineMs }: Route): BodyLimits | undefined {
    if (body === 'none' || isStreamed(body)) return undefined;
    const { timeoutMs } = this.bodyLimits;
    return { maxBytes: body.maxBytes, timeoutMs: deadlineMs === 'none' ? timeoutMs : Math.min(timeoutMs, deadlineMs) };
  }

  /** Undefined for a body that is streamed: to a kubelet, a pod or a route's handler. Such a request holds no seat. */
  private bodyLimitsOf({ target, route }: Routed): BodyLimits | undefined {
    if (route) return this.routeBodyLimits(route);
    if (target?.verb === 'connect') return undefined;
    const isSmall = target && (isReview(target.path) || isTokenRequest(target));
    return isSmall ? { ...this.bodyLimits, maxBytes: MAX_REVIEW_BYTES } : this.bodyLimits;
  }

  /** Waits for the server to have time for this request. */
  private async seat(
    response: ApiResponse,
    { target, attributes }: Routed,
    body: Buffer | undefined,
  ): Promise<Release> {
    const { fairness, overload } = this.deps;
    if (!fairness) return () => undefined;
    const gone = () => {
      const left = new AbortController();
      response.once('close', () => left.abort());
      return left.signal;
    };
    const width = this.widthOf(target);
    const { release, level, flowSchemaUid, priorityLevelUid } = await fairness.admit(attributes, width, gone);
    response.setHeader('X-Kubernetes-PF-FlowSchema-UID', flowSchemaUid);
    response.setHeader('X-Kubernetes-PF-PriorityLevel-UID', priorityLevelUid);
    // Probes, metrics, the status and the feeds of workers are needed most during an overload.
    if (!overload || !target) return release;
    const turn = overload.admit(attributes, level, width, body);
    const endTurn = turn instanceof Promise ? await unlessClosed(turn, response) : turn;
    if (!endTurn) {
      release();
      throw new TooManyRequests('time-out', flowSchemaUid, priorityLevelUid);
    }
    return () => {
      endTurn();
      release();
    };
  }

  /** Lists take seats by what they went through the last time. */
  private widthOf(target: Target | undefined): number {
    if (target?.verb !== 'list') return 1;
    const { path } = target;
    return listWidth(this.reads.sizes.of(path, path.namespace === '' ? undefined : path.namespace));
  }
}
