/**
 * The HTTPS front of a peer: takes each request to its handler. Every answer is Kubernetes' own: objects, tables,
 * `Status` failures. Nothing is kept per client but open watches and upgraded connections, which end with the server.
 */
import { setMaxListeners } from 'node:events';
import type { AddressInfo } from 'node:net';
import type { Duplex } from 'node:stream';
import type { Service } from '../../../base/lifecycle.js';
import { errorText, type Logger } from '../../../base/log.js';
import type { Metrics } from '../../../base/metrics.js';
import { uuid } from '../../../base/random.js';
import { parseRequestTarget } from '../../../platform/net/request-target.js';
import { within, type Span, type Tracer } from '../../../base/tracing.js';
import { ApiError, badRequest, methodNotAllowed, notFoundPath } from '../../../api/errors.js';
import type { KubeObject } from '../../../api/object.js';
import type { KindRegistry } from '../../../api/schema/registry.js';
import { ANONYMOUS_USER, type UserInfo } from '../../../security/authn/user.js';
import type { ServiceAccounts } from '../../../security/serviceaccounts/service-accounts.js';
import type { ObjectStore } from '../../../store/object-store.js';
import { addAuditAnnotations } from '../audit/annotations.js';
import type { Aggregation } from '../aggregation/aggregation.js';
import { TooManyRequests } from '../fairness/fairness.js';
import { connectSubject } from '../webhooks/connection.js';
import type { WebhookStage } from '../webhooks/webhook-stage.js';
import type { NodeProxy } from '../proxy/node-proxy.js';
import type { ConsistentRead } from '../reads/consistent-read.js';
import { ObjectReads, storeFailure } from '../reads/object-reads.js';
import { METRICS_GROUP } from '../resourcemetrics/kinds.js';
import type { ResourceMetrics } from '../resourcemetrics/resource-metrics.js';
import { unknownPath } from '../unknown-path.js';
import { attributesOf, type Target } from './access.js';
import { dropBody } from './exchange.js';
import { CrossOrigin } from './cross-origin.js';
import { observerOf } from './exchange-observer.js';
import { Gatekeeper, type Answered, type GatekeeperDeps, type Routed } from './gatekeeper.js';
import { Intake, type IntakeDeps, type IntakeOptions } from './intake.js';
import { Listener, type Front, type ListenerHandlers, type ListenerOptions } from './listener.js';
import { LongRequests } from './long-requests.js';
import { FrontThread, type SpawnFront } from '../front/front-thread.js';
import { PathHandler } from './path-handler.js';
import { NO_BODY, recordBody } from './request-body.js';
import { checkTimeout, isNodeBound, parseResourcePath, scopeFits, verbOf, type ResourcePath } from './request-info.js';
import { RequestMetrics, type RequestMeasurement } from './request-metrics.js';
import { requestSpan } from './request-span.js';
import { ResourceHandler } from './resource-handler.js';
import { PEERS_HEADER, peersText, type Peers } from '../../../api/skein/client-failover.js';
import { keyedIdOf, refuseUnsafeRepeat } from './repeated-writes.js';
import { handleReview, isReview } from './reviews.js';
import { sendError, sendText, warningHeaders } from './response.js';
import { routesAt, runRoute, type Route } from './routes.js';
import { handleTokenRequest, isTokenRequest } from './token-request.js';
import { isWebSocket, WebSocketResponse } from './web-socket.js';
import { DEFAULT_WATCH_LIMITS, type WatchStreamLimits } from './watch-stream.js';
import type { ApiRequest, ApiResponse } from './messages.js';
import type { HealthCheck } from './health-slis.js';

export interface ApiServerDeps extends GatekeeperDeps, IntakeDeps {
  /** Judges what is no write: exec, attach, port-forward, proxying, tokens. Without it all of that is admitted. */
  readonly admission?: Pick<WebhookStage, 'admit'>;
  readonly store: ObjectStore;
  readonly reads?: ObjectReads;
  /** May refuse a read of the newest state by throwing, once this peer has all that its partition has. */
  readonly checkRead?: (read: ConsistentRead) => void;
  readonly registry: KindRegistry;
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
  /** For clients that fail over. */
  readonly peers?: () => Peers;
  /** Starts the thread that holds TLS connections. */
  readonly spawnFront?: SpawnFront;
}

export interface ApiServerOptions extends Omit<ListenerOptions, 'feedBytes'>, IntakeOptions {
  readonly watch?: WatchStreamLimits;
  /** Patterns of the sites whose pages may use the API in a browser; none by default. */
  readonly corsAllowedOrigins?: readonly string[];
  /** The user of plain-HTTP requests, in place of authentication (tests only). */
  readonly insecureUser?: UserInfo;
}

const upgraded = (socket: Duplex): Answered => ({
  statusCode: 101,
  once: (event, listener) => socket.once(event, listener),
});

function urlOf(request: ApiRequest): URL {
  const url = parseRequestTarget(request.url);
  if (!url) throw badRequest('the request target is not a valid path');
  return url;
}

const mayBeLong = ({ target }: Routed) => !target || target.verb === 'watch' || isNodeBound(target.path, target.verb);

const codeOf = (error: unknown): number =>
  error instanceof ApiError ? error.code : error instanceof TooManyRequests ? 429 : 500;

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
  private readonly gatekeeper: Gatekeeper;
  private readonly intake: Intake;
  private readonly longRequests: LongRequests;

  constructor(
    private readonly deps: ApiServerDeps,
    options: ApiServerOptions,
  ) {
    // Every watch listens to it.
    setMaxListeners(0, this.stopping.signal);
    this.reads = deps.reads ?? new ObjectReads(deps);
    this.intake = new Intake(deps, this.reads, options);
    this.longRequests = new LongRequests(deps);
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
    this.requests = deps.metrics && new RequestMetrics(deps.clock, deps.metrics, deps.registry);
    this.gatekeeper = new Gatekeeper(deps, this.requests, options.tls ? undefined : options.insecureUser);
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
    } catch (thrown) {
      const error = storeFailure(thrown, true);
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
    // Mostly a client that has left in the middle of an answer.
    const level =
      (error as NodeJS.ErrnoException | undefined)?.code === 'ERR_STREAM_PREMATURE_CLOSE' ? 'debug' : 'error';
    this.deps.log[level]('request failed', { method, path: url?.slice(0, MAX_LOGGED_PATH), error: errorText(error) });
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
    const open = routesAt(extension?.routes ?? [], url.pathname).filter(({ access }) => access === 'anonymous');
    if (open.length > 0) return this.serveAnonymous(request, response, url, open);
    const path = parseResourcePath(url.pathname);
    const measured = this.measure(request, url, path);
    let span: Span | undefined;
    try {
      checkTimeout(url);
      const routed = await this.gatekeeper.route(request, response, url, path);
      this.tellPeers(request, response, routed.user);
      span = requestSpan(this.deps, { request, url, ...routed });
      const { body, release } = await within(span, () => this.intake.admit(request, response, routed, measured));
      const over = mayBeLong(routed)
        ? this.longRequests.follow({ check: routed.recheck, end: () => response.destroy() })
        : undefined;
      try {
        await within(span, () => this.dispatch(request, response, url, routed, body));
      } finally {
        over?.();
        release();
      }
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

  private tellPeers({ headers }: ApiRequest, response: ApiResponse, { name }: UserInfo): void {
    const { peers } = this.deps;
    if (headers[PEERS_HEADER] !== undefined && peers && name !== ANONYMOUS_USER)
      response.setHeader(PEERS_HEADER, peersText(peers()));
  }

  /** `routes` are those at the request's path that are open to everybody. */
  private async serveAnonymous(request: ApiRequest, response: ApiResponse, url: URL, routes: Route[]): Promise<void> {
    const { clock } = this.deps;
    const route = routes.find(({ methods }) => methods.includes(request.method ?? 'GET'));
    if (!route) throw methodNotAllowed();
    const beganMs = clock.monotonicMs();
    await this.intake.withAnonymousBody(request, response, route, (body) =>
      runRoute(route, { request, response, url, body, isAllowed: () => false }, beganMs, clock),
    );
  }

  private measure(request: ApiRequest, url: URL, path: ResourcePath | undefined): RequestMeasurement | undefined {
    if (!this.requests) return undefined;
    const { method } = request;
    const verb = path && verbOf(method ?? 'GET', path, url.searchParams);
    const info = path && this.deps.registry.find(path.group, path.version, path.resource);
    return this.requests.begin({ method, url, target: path && verb ? { path, verb } : undefined, info });
  }

  private async dispatch(
    request: ApiRequest,
    response: ApiResponse,
    url: URL,
    { user, target, route, attributes, auditId, beganMs }: Routed,
    body: Buffer | undefined,
  ): Promise<void> {
    const { aggregation, extension, authorizer, clock } = this.deps;
    refuseUnsafeRepeat(request, route || aggregation?.serves(url.pathname) ? undefined : target);
    if (route) {
      const asked = { pathname: url.pathname, method: request.method ?? 'GET' };
      const attributesFor = (other: Target | string) =>
        typeof other === 'string'
          ? attributesOf(user, undefined, { pathname: other, method: 'GET' })
          : attributesOf(user, other, asked);
      const isAllowed = (other: Target | string) => authorizer.authorize(attributesFor(other)).decision === 'allow';
      await runRoute(route, { request, response, url, body: body ?? NO_BODY, user, isAllowed }, beganMs, clock);
      return;
    }
    const passedOn = async () => (await aggregation?.forward({ request, user, auditId, url, body }, response)) === true;
    if (aggregation?.serves(url.pathname) && (await passedOn())) return;
    if (!target) {
      if (extension && url.pathname.startsWith(extension.root)) {
        throw routesAt(extension.routes, url.pathname).length > 0 ? methodNotAllowed() : notFoundPath();
      }
      await this.paths.handle(request, response, url);
      return;
    }
    const { path, verb } = target;
    if (isNodeBound(path, verb)) {
      this.checkScope({ namespaced: path.resource !== 'nodes' }, target);
      // A body that was received is no longer there to be forwarded.
      if (body) throw badRequest('a request for logs must not have a body');
      await this.admitConnection(response, target, user, url);
      await this.nodes().forward(request, response, path, url);
      return;
    }
    const info = this.kindOf(path) ?? (await this.newKindOf(path));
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
      id: keyedIdOf(request, user.name, target, body ?? NO_BODY) ?? uuid(this.deps.random),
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

  private kindOf({ group, version, resource }: ResourcePath) {
    return this.deps.registry.find(group, version, resource);
  }

  /** Another peer may just have received a new kind, so the lookup is retried once this peer is up to date. */
  private async newKindOf(path: ResourcePath) {
    if (path.group === '') return undefined;
    await this.reads.fresh(undefined);
    return this.kindOf(path);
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
      const path = parseResourcePath(url.pathname);
      const measured = this.measure(request, url, path);
      socket.once('close', () => measured?.end(answered.statusCode));
      const routed = await this.gatekeeper.route(request, answered, url, path);
      if (!socket.destroyed)
        socket.once('close', this.longRequests.follow({ check: routed.recheck, end: () => socket.destroy() }));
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
    if (!target || !isNodeBound(target.path, target.verb)) throw methodNotAllowed();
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
}
