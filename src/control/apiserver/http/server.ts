/**
 * The HTTPS front of a peer: authentication, authorization, routing. Every answer is Kubernetes' own: objects, tables,
 * `Status` failures. Nothing is kept per client but open watches and upgraded connections, which end with the server.
 */
import { setMaxListeners } from 'node:events';
import type { AddressInfo } from 'node:net';
import type { Duplex } from 'node:stream';
import type { Clock } from '../../../base/clock.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText, type Logger } from '../../../base/log.js';
import type { Metrics } from '../../../base/metrics.js';
import { uuid, type Random } from '../../../base/random.js';
import { parseRequestTarget } from '../../../platform/net/request-target.js';
import { traced, within, type Span, type Tracer } from '../../../base/tracing.js';
import { ApiError, badRequest, methodNotAllowed, notFoundPath, unauthorized } from '../../../api/errors.js';
import type { KubeObject } from '../../../api/object.js';
import type { KindRegistry } from '../../../api/schema/registry.js';
import { type Authenticator, basicPasswordOf, bearerTokenOf } from '../../../security/authn/authenticator.js';
import { ANONYMOUS_USER, type UserInfo } from '../../../security/authn/user.js';
import type { AuthorizationAttributes, Authorizer } from '../../../security/authz/authorizer.js';
import type { ServiceAccounts } from '../../../security/serviceaccounts/service-accounts.js';
import type { ObjectStore } from '../../../store/object-store.js';
import { addAuditAnnotations } from '../audit/annotations.js';
import type { Aggregation } from '../aggregation/aggregation.js';
import type { AuditLog } from '../audit/audit-log.js';
import { TooManyRequests, type Fairness } from '../fairness/fairness.js';
import { listWidth } from '../fairness/seats.js';
import { connectSubject } from '../webhooks/connection.js';
import type { WebhookStage } from '../webhooks/webhook-stage.js';
import type { NodeProxy } from '../proxy/node-proxy.js';
import type { ConsistentRead } from '../reads/consistent-read.js';
import { ObjectReads } from '../reads/object-reads.js';
import { METRICS_GROUP } from '../resourcemetrics/kinds.js';
import type { ResourceMetrics } from '../resourcemetrics/resource-metrics.js';
import { unknownPath } from '../unknown-path.js';
import { attributesOf, decide, decisionAnnotations, refusal, type Target } from './access.js';
import { actingUser } from './impersonation.js';
import { connectionOf, dropBody, sendGoAway } from './exchange.js';
import { CrossOrigin } from './cross-origin.js';
import { observerOf } from './exchange-observer.js';
import { Listener, type Front, type ListenerHandlers, type ListenerOptions } from './listener.js';
import { FrontThread, type SpawnFront } from '../front/front-thread.js';
import { PathHandler } from './path-handler.js';
import { BodyBudget, hasBody, NO_BODY, receiveBody, recordBody, type BodyLimits } from './request-body.js';
import { checkTimeout, parseResourcePath, scopeFits, verbOf, type ApiVerb, type ResourcePath } from './request-info.js';
import { RequestMetrics, type RequestMeasurement } from './request-metrics.js';
import { requestSpan } from './request-span.js';
import { ResourceHandler } from './resource-handler.js';
import { handleReview, isReview, MAX_REVIEW_BYTES } from './reviews.js';
import { sendError, sendText, warningHeaders } from './response.js';
import { isStreamed, routesAt, runRoute, type PathExtension, type Route } from './routes.js';
import { handleTokenRequest, isTokenRequest } from './token-request.js';
import { isWebSocket, takeProtocolToken, WebSocketResponse } from './web-socket.js';
import { DEFAULT_WATCH_LIMITS, type WatchStreamLimits } from './watch-stream.js';
import type { ApiRequest, ApiResponse } from './messages.js';
import type { HealthCheck } from './health-slis.js';

export interface ApiServerDeps {
  /** Judges what is no write: exec, attach, port-forward, proxying, tokens. Without it all of that is admitted. */
  readonly admission?: Pick<WebhookStage, 'admit'>;
  readonly store: ObjectStore;
  readonly reads?: ObjectReads;
  /** May refuse a read of the newest state by throwing, once this peer has all that its partition has. */
  readonly checkRead?: (read: ConsistentRead) => void;
  readonly registry: KindRegistry;
  readonly authenticator: Authenticator;
  readonly authorizer: Authorizer;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  /** Issues service account tokens; without it the `token` subresource is not served. */
  readonly serviceAccounts?: ServiceAccounts;
  /** Named checks of `/healthz`, `/livez` and `/readyz`. */
  readonly health?: readonly HealthCheck[];
  /** Where requests are counted; without it they are not. */
  readonly metrics?: Metrics;
  /** Says which requests are traced; without it none is. */
  readonly tracer?: Tracer;
  /** The text of `/metrics` in Prometheus' format. */
  readonly metricsText?: () => Promise<string>;
  /** Reaches kubelets; without it logs, exec and proxying answer 503. */
  readonly nodes?: NodeProxy;
  /** Passes on what other servers answer; without it everything is answered here. */
  readonly aggregation?: Aggregation;
  /** Answers `metrics.k8s.io`; without it its kinds are unknown. */
  readonly resourceMetrics?: ResourceMetrics;
  /** Records requests; without it nothing is recorded. */
  readonly audit?: AuditLog;
  /** Divides the server among its users; without it everybody is served at once. */
  readonly fairness?: Fairness;
  /** Paths beside the Kubernetes API. */
  readonly extension?: PathExtension;
  /** Starts the thread that holds TLS connections. */
  readonly spawnFront?: SpawnFront;
}

export interface ApiServerOptions extends Omit<ListenerOptions, 'feedBytes'> {
  /** Bytes of a request body; 3 MiB by default. */
  readonly bodyBytes?: number;
  /** Within how many milliseconds a request body must have arrived; 60,000 by default. */
  readonly bodyMs?: number;
  /** Bytes of one client's bodies that may be in transit; 32 MiB by default. */
  readonly clientBodyBytes?: number;
  readonly watch?: WatchStreamLimits;
  /** Patterns of the sites whose pages may use the API in a browser; none by default. */
  readonly corsAllowedOrigins?: readonly string[];
  /** The user of plain-HTTP requests, in place of authentication (tests only). */
  readonly insecureUser?: UserInfo;
}

/** What is answered on: a response, or the connection once the protocol has changed. */
interface Answered {
  statusCode: number;
  setHeader?(name: string, value: string | readonly string[]): unknown;
  once(event: 'close', listener: () => void): unknown;
}

const upgraded = (socket: Duplex): Answered => ({
  statusCode: 101,
  once: (event, listener) => socket.once(event, listener),
});

/** The id that the client, or a proxy before this server, has given to the request. */
function auditIdOf({ headers }: ApiRequest): string | undefined {
  const id = headers['audit-id'];
  return typeof id === 'string' && /^[\w.-]{1,64}$/.test(id) ? id : undefined;
}

function urlOf(request: ApiRequest): URL {
  const url = parseRequestTarget(request.url);
  if (!url) throw badRequest('the request target is not a valid path');
  return url;
}

const codeOf = (error: unknown): number =>
  error instanceof ApiError ? error.code : error instanceof TooManyRequests ? 429 : 500;

interface Routed {
  /** When the request came, on the monotonic clock. */
  readonly beganMs: number;
  /** The user who sent the request; `user` is the effective user. */
  readonly requester: UserInfo;
  readonly user: UserInfo;
  /** The request's target in the Kubernetes API. A request has this, or `route`, or neither. */
  readonly target: Target | undefined;
  readonly route: Route | undefined;
  readonly attributes: AuthorizationAttributes;
  readonly auditId: string;
}

/** The seconds after which a rejected client may retry, as upstream sends it. */
const RETRY_AFTER_SECONDS = 1;

const MAX_LOGGED_PATH = 1024;

export class ApiServer implements Service {
  readonly name = 'apiserver';
  readonly reads: ObjectReads;
  private readonly stopping = new AbortController();
  private readonly resources: ResourceHandler;
  private readonly paths: PathHandler;
  private readonly listener: Front;
  private readonly cors: CrossOrigin | undefined;
  private readonly requests: RequestMetrics | undefined;
  private readonly bodyLimits: BodyLimits;
  private readonly bodies: BodyBudget;

  constructor(
    private readonly deps: ApiServerDeps,
    private readonly options: ApiServerOptions,
  ) {
    // Every watch listens to it.
    setMaxListeners(0, this.stopping.signal);
    this.reads = deps.reads ?? new ObjectReads(deps);
    this.bodyLimits = { maxBytes: options.bodyBytes ?? 3 * 1024 * 1024, timeoutMs: options.bodyMs ?? 60_000 };
    this.bodies = new BodyBudget(options.clientBodyBytes);
    const limits = { watch: options.watch ?? DEFAULT_WATCH_LIMITS };
    this.resources = new ResourceHandler(
      { ...deps, reads: this.reads, fanOut: () => this.listener.fanOut() },
      limits,
      this.stopping.signal,
    );
    this.paths = new PathHandler({
      ...deps,
      fresh: () => this.reads.fresh(undefined),
      ...(deps.serviceAccounts ? { openId: deps.serviceAccounts.documents } : {}),
      ...(deps.aggregation ? { groups: deps.aggregation.groups } : {}),
    });
    this.requests = deps.metrics && new RequestMetrics(deps.clock, deps.metrics);
    const { corsAllowedOrigins: origins = [] } = options;
    this.cors = origins.length > 0 ? new CrossOrigin(origins) : undefined;
    const handlers: ListenerHandlers = {
      request: (request, response) => this.contain(request, response, this.serve(request, response)),
      upgrade: (request, socket, head) => this.contain(request, socket, this.upgrade(request, socket, head)),
    };
    const frontDeps = { ...deps, ...(deps.spawnFront ? { spawn: deps.spawnFront } : {}) };
    const { tls, ...plain } = { ...options, feedBytes: limits.watch.bufferBytes };
    this.listener = tls
      ? new FrontThread(frontDeps, { ...plain, tls }, handlers)
      : new Listener(deps.clock, plain, handlers);
  }

  /** Where the server listens. Throws before it has started. */
  get address(): AddressInfo {
    return this.listener.address;
  }

  start(): Promise<void> {
    return this.listener.start();
  }

  async stop(): Promise<void> {
    // Ends watches, which would keep their connections open.
    this.stopping.abort(new Error('the API server stops'));
    await this.listener.stop();
  }

  /** The last resort, for a failure while a failure is being reported. */
  private contain(request: ApiRequest, connection: { destroy(): unknown }, serving: Promise<void>): void {
    serving.catch((error: unknown) => {
      this.logFailure(request, error);
      connection.destroy();
    });
  }

  private async serve(request: ApiRequest, response: ApiResponse): Promise<void> {
    response.on('error', () => undefined);
    try {
      if (this.cors?.answer(request, response) === true) return;
      await this.answer(request, response);
    } catch (error) {
      if (!(error instanceof ApiError || error instanceof TooManyRequests)) {
        this.logFailure(request, error);
      }
      if (response.headersSent) response.destroy();
      else if (error instanceof TooManyRequests) await this.sendTooManyRequests(request, response, error);
      else await sendError(request, response, error);
      // An unread body would keep the connection busy.
      dropBody(request);
    }
  }

  private logFailure({ method, url }: ApiRequest, error: unknown): void {
    this.deps.log.error('request failed', { method, path: url?.slice(0, MAX_LOGGED_PATH), error: errorText(error) });
  }

  private async sendTooManyRequests(request: ApiRequest, response: ApiResponse, error: TooManyRequests): Promise<void> {
    response.setHeader('Retry-After', RETRY_AFTER_SECONDS);
    response.setHeader('X-Kubernetes-PF-FlowSchema-UID', error.flowSchemaUid);
    response.setHeader('X-Kubernetes-PF-PriorityLevel-UID', error.priorityLevelUid);
    await sendText(request, response, 429, `${error.message}\n`);
  }

  private async answer(request: ApiRequest, response: ApiResponse): Promise<void> {
    const { extension } = this.deps;
    const url = urlOf(request);
    if (extension?.preflight(request, response) === true) return;
    if (await this.serveAnonymous(request, response, url)) return;
    const measured = this.measure(request, url);
    let span: Span | undefined;
    try {
      checkTimeout(url);
      const routed = await this.route(request, response, url);
      span = requestSpan(this.deps, { request, url, ...routed });
      await within(span, async () => {
        const { body, release } = await this.admit(request, response, routed, measured);
        try {
          await this.dispatch(request, response, url, routed, body);
        } finally {
          release();
        }
      });
      measured?.end(response.statusCode);
      span?.set({ 'http.response.status_code': response.statusCode });
      span?.end();
    } catch (error) {
      const code = codeOf(error);
      if (error instanceof TooManyRequests) measured?.terminated(code);
      else measured?.end(code);
      span?.set({ 'http.response.status_code': code });
      // What the client did wrong is no fault of the server, as OpenTelemetry's conventions have it.
      span?.end(code < 500 ? undefined : errorText(error));
      throw error;
    }
  }

  /** False when the path is not open to everybody. */
  private async serveAnonymous(request: ApiRequest, response: ApiResponse, url: URL): Promise<boolean> {
    const { extension, clock } = this.deps;
    const routes = routesAt(extension?.routes ?? [], url.pathname).filter(({ access }) => access === 'anonymous');
    if (routes.length === 0) return false;
    const route = routes.find(({ methods }) => methods.includes(request.method ?? 'GET'));
    if (!route) throw methodNotAllowed();
    const beganMs = clock.monotonicMs();
    const limits = this.routeBodyLimits(route);
    const reservation = this.bodies.forAddress(connectionOf(request).remoteAddress);
    try {
      const body = limits ? await receiveBody({ request, response }, limits, reservation, clock) : NO_BODY;
      await runRoute(route, { request, response, url, body, isAllowed: () => false }, beganMs, clock);
    } finally {
      reservation.release();
    }
    return true;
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

  /** Receives the body, and only then takes a seat. */
  private async admit(request: ApiRequest, response: ApiResponse, routed: Routed, measured?: RequestMeasurement) {
    const { clock } = this.deps;
    const limits = hasBody(request) ? this.bodyLimitsOf(routed) : undefined;
    const reservation = this.bodies.forUser(routed.requester);
    try {
      const body = limits && (await receiveBody({ request, response }, limits, reservation, clock));
      const queuedMs = clock.monotonicMs();
      const release = await traced('wait for a seat', () => this.seat(response, routed));
      measured?.waited(clock.monotonicMs() - queuedMs);
      return { body, release };
    } finally {
      reservation.release();
    }
  }

  private measure(request: ApiRequest, url: URL): RequestMeasurement | undefined {
    if (!this.requests) return undefined;
    const { method } = request;
    const path = parseResourcePath(url.pathname);
    const verb = path && verbOf(method ?? 'GET', path, url.searchParams);
    const info = path && this.deps.registry.find(path.group, path.version, path.resource);
    return this.requests.begin({ method, url, target: path && verb ? { path, verb } : undefined, info });
  }

  /**
   * Waits for the server to have time for this request. What lasts (watches, logs, proxied connections) holds no seat.
   */
  private async seat(response: ApiResponse, { target, route, attributes }: Routed): Promise<() => void> {
    const { fairness } = this.deps;
    if (!fairness) return () => undefined;
    const gone = () => {
      const left = new AbortController();
      response.once('close', () => left.abort());
      return left.signal;
    };
    const { release, flowSchemaUid, priorityLevelUid } = await fairness.admit(attributes, this.widthOf(target), gone);
    response.setHeader('X-Kubernetes-PF-FlowSchema-UID', flowSchemaUid);
    response.setHeader('X-Kubernetes-PF-PriorityLevel-UID', priorityLevelUid);
    const lasts =
      (route && (route.longRunning === true || isStreamed(route.body))) ||
      attributes.subresource === 'log' ||
      (target && (target.verb === 'watch' || target.verb === 'connect' || this.isNodeBound(target.path, target.verb)));
    if (lasts) release();
    return release;
  }

  /** Lists take seats by what they went through the last time. */
  private widthOf(target: Target | undefined): number {
    if (target?.verb !== 'list') return 1;
    const { path } = target;
    return listWidth(this.reads.sizes.of(path, path.namespace === '' ? undefined : path.namespace));
  }

  private async dispatch(
    request: ApiRequest,
    response: ApiResponse,
    url: URL,
    { user, target, route, attributes, auditId, beganMs }: Routed,
    body: Buffer | undefined,
  ): Promise<void> {
    const { aggregation, extension, authorizer, clock } = this.deps;
    if (route) {
      const asked = { pathname: url.pathname, method: request.method ?? 'GET' };
      const attributesFor = (other: Target | string) =>
        typeof other === 'string'
          ? attributesOf(user, undefined, { pathname: other, method: 'GET' })
          : attributesOf(user, other, asked);
      const isAllowed = (other: Target | string) => authorizer.authorize(attributesFor(other)).decision === 'allow';
      await runRoute(route, { request, response, url, body: body ?? NO_BODY, isAllowed }, beganMs, clock);
      return;
    }
    const passedOn = async () => (await aggregation?.forward({ request, user, auditId, url, body }, response)) === true;
    if (await passedOn()) return;
    if (!target) {
      if (extension && url.pathname.startsWith(extension.root)) {
        throw routesAt(extension.routes, url.pathname).length > 0 ? methodNotAllowed() : notFoundPath();
      }
      await this.paths.handle(request, response, url);
      return;
    }
    const { path, verb } = target;
    if (this.isNodeBound(path, verb)) {
      this.checkScope({ namespaced: path.resource !== 'nodes' }, target);
      // A body that was received is no longer there to be forwarded.
      if (body) throw badRequest('a request for logs must not have a body');
      await this.admitConnection(response, target, user, url);
      await this.nodes().forward(request, response, path, url);
      return;
    }
    const info = await this.kindOf(path);
    if (!info) {
      // Another peer may just have learned which server serves the path.
      if (await passedOn()) return;
      throw unknownPath(this.deps.registry, path.group);
    }
    this.checkScope(info, target);
    if (body) recordBody(request, body);
    const call = {
      request,
      response,
      body: body ?? NO_BODY,
      query: url.searchParams,
      user,
      path,
      verb,
      info,
      id: uuid(this.deps.random),
      attributes,
    };
    const { serviceAccounts, resourceMetrics } = this.deps;
    if (resourceMetrics && path.group === METRICS_GROUP) await resourceMetrics.handle(call);
    else if (verb === 'create' && isReview(info))
      await handleReview(call, this.deps.authorizer, this.deps.authenticator);
    else if (serviceAccounts && isTokenRequest(call)) await handleTokenRequest(call, serviceAccounts, this.deps);
    else await this.resources.handle(call);
  }

  /** What is served must be what was authorized: not a collection for a subresource, nor an object of another scope. */
  private checkScope(info: { readonly namespaced: boolean }, { path, verb }: Target): void {
    const isUnnamedSubresource = path.subresource !== '' && path.name === '';
    if (isUnnamedSubresource || !scopeFits(info, path, verb)) throw unknownPath(this.deps.registry, path.group);
  }

  private isNodeBound({ group, resource, subresource }: ResourcePath, verb: ApiVerb): boolean {
    if (group !== '') return false;
    return verb === 'connect' || (verb === 'get' && resource === 'pods' && subresource === 'log');
  }

  private async admitConnection(answered: Answered, { path, verb }: Target, user: UserInfo, url: URL): Promise<void> {
    const { admission } = this.deps;
    if (verb !== 'connect' || !admission) return;
    const subject = connectSubject(path, user, url);
    const { warnings, annotations } = await admission.admit(subject, (patched) => patched as KubeObject);
    addAuditAnnotations(answered, annotations);
    if (warnings.length > 0) answered.setHeader?.('Warning', warningHeaders(warnings));
  }

  private nodes(): NodeProxy {
    if (!this.deps.nodes) throw new ApiError(503, 'ServiceUnavailable', 'this server cannot reach nodes');
    return this.deps.nodes;
  }

  /** Another peer may just have received a new kind, so the lookup is retried once this peer is up to date. */
  private async kindOf({ group, version, resource, subresource }: ResourcePath) {
    const { registry } = this.deps;
    const served = () => {
      const info = registry.find(group, version, resource);
      return info && registry.isServed(info, subresource) ? info : undefined;
    };
    const known = served();
    if (known || group === '') return known;
    await this.reads.fresh(undefined);
    return served();
  }

  private async upgrade(request: ApiRequest, socket: Duplex, head: Buffer): Promise<void> {
    socket.on('error', () => socket.destroy());
    const answered = upgraded(socket);
    try {
      const url = urlOf(request);
      if (head.length === 0 && this.deps.extension?.upgrade?.(url.pathname, socket) === true) return;
      if (isWebSocket(request) && this.answersInMessages(request, url)) {
        await this.serve(request, new WebSocketResponse(request, socket, head));
        return;
      }
      const measured = this.measure(request, url);
      socket.once('close', () => measured?.end(answered.statusCode));
      const routed = await this.route(request, answered, url);
      const span = requestSpan(this.deps, { request, url, ...routed });
      socket.once('close', () => span?.end());
      await within(span, () => this.connect(request, answered, url, routed, socket, head));
    } catch (error) {
      if (!(error instanceof ApiError)) this.logFailure(request, error);
      const failure = error instanceof ApiError ? error : new ApiError(500, 'InternalError', errorText(error));
      const body = JSON.stringify(failure.toStatus());
      answered.statusCode = failure.code;
      observerOf(request)?.answer?.(failure.code, Buffer.from(body), 'application/json');
      socket.once('finish', () => socket.destroy());
      socket.end(
        `HTTP/1.1 ${failure.code} ${failure.reason || 'Error'}\r\nContent-Type: application/json\r\n` +
          `Content-Length: ${Buffer.byteLength(body)}\r\nConnection: close\r\n\r\n${body}`,
      );
    }
  }

  private async connect(
    request: ApiRequest,
    answered: Answered,
    url: URL,
    { target, user, auditId }: Routed,
    socket: Duplex,
    head: Buffer,
  ): Promise<void> {
    if (await this.deps.aggregation?.tunnel({ request, user, auditId, url }, socket, head)) return;
    if (!target || !this.isNodeBound(target.path, target.verb)) throw methodNotAllowed();
    this.checkScope({ namespaced: target.path.resource !== 'nodes' }, target);
    await this.admitConnection(answered, target, user, url);
    await this.nodes().tunnel(request, socket, head, target.path, url);
  }

  /** Whether it is a request like others (a watch, a log), and not for a connection to somewhere else. */
  private answersInMessages({ method = 'GET' }: ApiRequest, url: URL): boolean {
    const path = parseResourcePath(url.pathname);
    if (!path || verbOf(method, path, url.searchParams) === 'connect') return false;
    return this.deps.aggregation?.serves(url.pathname) !== true;
  }

  /** Authenticates, resolves and authorizes a request. Throws 401, 403 and 404. */
  private async route(request: ApiRequest, response: Answered, url: URL): Promise<Routed> {
    const [receivedMs, beganMs] = [this.deps.clock.nowMs(), this.deps.clock.monotonicMs()];
    const auditId = auditIdOf(request) ?? uuid(this.deps.random);
    response.setHeader?.('Audit-Id', auditId);
    const method = request.method ?? 'GET';
    const path = parseResourcePath(url.pathname);
    const verb = path && verbOf(method, path, url.searchParams);
    const target = path && verb ? { path, verb } : undefined;
    const { audit, authorizer, extension } = this.deps;
    const { pathname, searchParams } = url;
    const routes = path || !extension ? [] : routesAt(extension.routes, pathname);
    const route = routes.find(({ methods }) => methods.includes(method));
    let requester;
    try {
      requester = await this.authenticate(request, route);
      if (route?.basicAuth && requester.name === ANONYMOUS_USER) throw unauthorized();
    } catch (error) {
      if (route?.basicAuth) response.setHeader?.('WWW-Authenticate', 'Basic realm="skein"');
      audit?.unauthenticated(request, auditId, verb ?? method.toLowerCase());
      sendGoAway(request);
      throw error;
    }
    if (requester.name === ANONYMOUS_USER) sendGoAway(request);
    if (path && !verb) throw methodNotAllowed();
    const asked =
      typeof route?.access === 'function'
        ? attributesOf(requester, route.access(url), { pathname, method })
        : attributesOf(requester, target, { pathname, method, fieldSelector: searchParams.get('fieldSelector') });
    const { user, constraint } = actingUser(request, asked, authorizer);
    const { attributes, decision } = decide(authorizer, user === requester ? asked : { ...asked, user });
    audit?.follow({
      request,
      response,
      auditId,
      receivedMs,
      attributes,
      ...(user === requester ? {} : { impersonator: requester, constraint }),
      annotations: decisionAnnotations(decision),
    });
    if (decision.decision !== 'allow') throw refusal(attributes, decision.reason);
    return { requester, user, target, route, attributes, auditId, beganMs };
  }

  private async authenticate(request: ApiRequest, route: Route | undefined): Promise<UserInfo> {
    if (this.options.insecureUser && !this.options.tls && !request.headers.authorization)
      return this.options.insecureUser;
    const { certificate } = connectionOf(request);
    if (certificate?.expiresMs !== undefined) {
      this.requests?.certificate(certificate.expiresMs - this.deps.clock.nowMs());
    }
    const { authorization } = request.headers;
    const bearerToken =
      bearerTokenOf(authorization) ?? (route?.basicAuth ? basicPasswordOf(authorization) : takeProtocolToken(request));
    return this.deps.authenticator.authenticate({
      ...(certificate ? { certificate } : {}),
      ...(bearerToken === undefined ? {} : { bearerToken }),
    });
  }
}
