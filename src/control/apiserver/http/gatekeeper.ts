/** Finds out who asks for what, and whether they may: authentication, impersonation, authorization and their audit. */
import type { Clock } from '../../../base/clock.js';
import { uuid, type Random } from '../../../base/random.js';
import { methodNotAllowed, unauthorized } from '../../../api/errors.js';
import { basicPasswordOf, bearerTokenOf } from '../../../security/authn/authenticator.js';
import type { Authenticator, Credentials } from '../../../security/authn/authenticator.js';
import { ANONYMOUS_USER, type UserInfo } from '../../../security/authn/user.js';
import type { AuthorizationAttributes, Authorizer } from '../../../security/authz/authorizer.js';
import type { AuditLog } from '../audit/audit-log.js';
import { attributesOf, decide, decisionAnnotations, refusal, type Target } from './access.js';
import { connectionOf, sendGoAway } from './exchange.js';
import { actingUser } from './impersonation.js';
import type { ApiRequest } from './messages.js';
import { verbOf, type ResourcePath } from './request-info.js';
import type { RequestMetrics } from './request-metrics.js';
import { routesAt, type PathExtension, type Route } from './routes.js';
import { takeProtocolToken } from './web-socket.js';

export interface GatekeeperDeps {
  readonly authenticator: Authenticator;
  readonly authorizer: Authorizer;
  readonly clock: Clock;
  readonly random: Random;
  /** Records requests; without it nothing is recorded. */
  readonly audit?: AuditLog;
  /** Paths beside the Kubernetes API. */
  readonly extension?: PathExtension;
}

/** What is answered on: a response, or the connection once the protocol has changed. */
export interface Answered {
  statusCode: number;
  setHeader?(name: string, value: string | readonly string[]): unknown;
  once(event: 'close', listener: () => void): unknown;
}

export interface Routed {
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
  /** Rejects if the request would be refused now. */
  readonly recheck: () => Promise<void>;
}

/**
 * A pod's token and an identity provider's expire in the ordinary course of things, and are then renewed. That must not
 * end a shell, so only the rights of their users are checked again.
 */
const canBeRevoked = ({ name, extra }: UserInfo) =>
  name.startsWith('system:') && extra?.['authentication.kubernetes.io/pod-name'] === undefined;

/** The id that the client, or a proxy before this server, has given to the request. */
function auditIdOf({ headers }: ApiRequest): string | undefined {
  const id = headers['audit-id'];
  return typeof id === 'string' && /^[\w.-]{1,64}$/.test(id) ? id : undefined;
}

export class Gatekeeper {
  constructor(
    private readonly deps: GatekeeperDeps,
    private readonly requests: RequestMetrics | undefined,
    /** The user of requests without credentials, in place of authentication. */
    private readonly insecureUser: UserInfo | undefined,
  ) {}

  /** Authenticates, resolves and authorizes a request. Throws 401, 403 and 404. */
  async route(request: ApiRequest, response: Answered, url: URL, path: ResourcePath | undefined): Promise<Routed> {
    const [receivedMs, beganMs] = [this.deps.clock.nowMs(), this.deps.clock.monotonicMs()];
    const auditId = auditIdOf(request) ?? uuid(this.deps.random);
    response.setHeader?.('Audit-Id', auditId);
    const method = request.method ?? 'GET';
    const verb = path && verbOf(method, path, url.searchParams);
    const target = path && verb ? { path, verb } : undefined;
    const { audit, authorizer, extension } = this.deps;
    const { pathname, searchParams } = url;
    const routes = path || !extension ? [] : routesAt(extension.routes, pathname);
    const route = routes.find(({ methods }) => methods.includes(method));
    let requester: UserInfo;
    let credentials: Credentials | undefined;
    try {
      credentials = this.credentialsOf(request, route);
      requester = await this.authenticate(credentials);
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
    const recheck = async () => {
      if (canBeRevoked(requester)) await this.authenticate(credentials);
      if (user !== requester) actingUser(request, asked, authorizer);
      const now = decide(authorizer, attributes);
      if (now.decision.decision !== 'allow') throw refusal(now.attributes, now.decision.reason);
    };
    return { requester, user, target, route, attributes, auditId, beganMs, recheck };
  }

  private authenticate(credentials: Credentials | undefined): Promise<UserInfo> {
    if (!credentials && this.insecureUser) return Promise.resolve(this.insecureUser);
    return this.deps.authenticator.authenticate(credentials ?? {});
  }

  /** Undefined if the insecure user stands in for them. */
  private credentialsOf(request: ApiRequest, route: Route | undefined): Credentials | undefined {
    if (this.insecureUser && !request.headers.authorization) return undefined;
    const { certificate } = connectionOf(request);
    if (certificate?.expiresMs !== undefined) {
      this.requests?.certificate(certificate.expiresMs - this.deps.clock.nowMs());
    }
    const { authorization } = request.headers;
    const bearerToken =
      bearerTokenOf(authorization) ?? (route?.basicAuth ? basicPasswordOf(authorization) : takeProtocolToken(request));
    return { ...(certificate ? { certificate } : {}), ...(bearerToken === undefined ? {} : { bearerToken }) };
  }
}
