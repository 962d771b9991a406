/**
 * Aggregated API servers, as kube-aggregator serves them: requests for a version whose APIService names a Service are
 * proxied there on behalf of the caller. Authentication, authorization, audit and fairness run here first; admission is
 * left to the other server. Each peer proxies the requests that it receives, based on its own store.
 */
import type { Duplex } from 'node:stream';
import type { Logger } from '../../../base/log.js';
import type { Metrics } from '../../../base/metrics.js';
import type { Service } from '../../../base/lifecycle.js';
import { ApiError, notFoundPath, serviceUnavailable, type Status } from '../../../api/errors.js';
import type { KindRegistry } from '../../../api/schema/registry.js';
import type { APIService } from '../../../api/types/apiregistration-v1.js';
import type { UserInfo } from '../../../security/authn/user.js';
import type { ObservedResource } from '../../../store/resource-observer.js';
import type { ShownGroups } from '../discovery/discovery.js';
import { sendText } from '../http/response.js';
import { connectionText } from '../proxy/connection-text.js';
import { forwardedHeaders, forwardExchange, tunnelExchange } from '../proxy/forwarding.js';
import { UnresolvedService } from '../proxy/service-resolver.js';
import { frontProxyHeaders, withoutClaims } from './front-proxy-headers.js';
import { RemoteApis, remoteApiOf, type RemoteApi } from './remote-apis.js';
import { RemoteDiscovery } from './remote-discovery.js';
import { RemoteNamespaces } from './remote-namespaces.js';
import { RemoteServers, type RemoteRequest, type RemoteServersDeps } from './remote-servers.js';
import { ServedGroups } from './served-groups.js';
import type { ApiRequest, ApiResponse } from '../http/messages.js';

export interface AggregationDeps extends RemoteServersDeps {
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly registry: KindRegistry;
  /** Waits until this peer has applied what was acknowledged before, at whichever peer. */
  readonly fresh: () => Promise<void>;
}

/** A request as it is to be passed on. */
export interface AggregatedRequest {
  readonly request: ApiRequest;
  readonly user: UserInfo;
  /** Under which both servers record it. */
  readonly auditId: string;
  readonly url: URL;
  /** Where it has been received already. */
  readonly body?: Buffer | undefined;
}

/** Upstream's message for any server that cannot be reached. */
const UNAVAILABLE = 'service unavailable';
/** How many ways to the server are tried in one check, and how long it may take, as kube-aggregator does. */
const CHECK_ATTEMPTS = 5;
const CHECK_TIMEOUT_MS = 6_000;
/** How long a server may take to answer skein itself, in milliseconds. */
const ANSWER_TIMEOUT_MS = 10_000;

/** The reason why a request cannot be proxied. It is returned as text, as upstream's aggregator does. */
class Unreachable extends Error {
  readonly code = 'ERR_REMOTE_UNREACHABLE';
}

export class Aggregation implements Service {
  readonly name = 'aggregation';
  readonly groups: ShownGroups;
  /** What other servers keep in namespaces. */
  readonly namespaces: RemoteNamespaces;
  private readonly apis: RemoteApis;
  private readonly servers: RemoteServers;
  private readonly discovery: RemoteDiscovery;

  constructor(private readonly deps: AggregationDeps) {
    const { registry } = deps;
    this.servers = new RemoteServers(deps);
    this.apis = new RemoteApis(
      (group) => registry.isBuiltInGroup(group),
      (name) => this.discovery.refresher.queue.add(name),
    );
    this.discovery = new RemoteDiscovery({ ...deps, apis: this.apis, servers: this.servers });
    this.groups = new ServedGroups(registry, this.apis, this.discovery);
    this.namespaces = new RemoteNamespaces(this.apis, this.discovery, this.servers);
  }

  /** The resource that must be observed in the store before requests are served. */
  get followed(): ObservedResource {
    return this.apis;
  }

  start(): Promise<void> {
    return this.discovery.refresher.start();
  }

  async stop(): Promise<void> {
    await this.discovery.refresher.stop();
    this.servers.close();
  }

  /** Whether another server answers there. */
  serves(path: string): boolean {
    return this.apis.at(path) !== undefined;
  }

  /**
   * Passes a request on and its answer back: with 503 when the server is not available or does not answer. False: this
   * server is the one to answer, and nothing was done.
   */
  async forward(asked: AggregatedRequest, response: ApiResponse): Promise<boolean> {
    const api = this.apis.at(asked.url.pathname);
    if (!api) return false;
    const sent = passedOn(asked, false);
    try {
      const open = await this.open(api);
      await forwardExchange(asked.request, response, {
        open: () => open(sent),
        failure: unreachable,
        body: asked.body,
      });
    } catch (error) {
      if (!(error instanceof Unreachable)) throw error;
      await sendText(asked.request, response, 503, `${error.message}\n`);
    }
    return true;
  }

  /** The same for a connection that changes its protocol. Throws a 503. */
  async tunnel(asked: AggregatedRequest, socket: Duplex, head: Buffer): Promise<boolean> {
    const api = this.apis.at(asked.url.pathname);
    if (!api) return false;
    const sent = passedOn(asked, true);
    try {
      const open = await this.open(api);
      await tunnelExchange(socket, head, { open: () => open(sent), failure: unreachable }, this.deps.clock);
    } catch (error) {
      throw error instanceof Unreachable ? serviceUnavailable(error.message) : error;
    }
    return true;
  }

  /** The versions of a group that other servers serve. */
  versions(group: string): readonly string[] {
    return this.apis.versions().get(group) ?? [];
  }

  /** Returns another server's response to a request of skein's own. Rejects with that server's error. */
  async get(path: string): Promise<unknown> {
    const api = this.apis.at(path.split('?')[0] ?? '');
    if (!api) throw notFoundPath();
    if (!api.isAvailable) throw serviceUnavailable('the server is currently unable to handle the request');
    const { status, body } = await this.servers.ask(api, { path }, ANSWER_TIMEOUT_MS);
    const answer: unknown = JSON.parse(body.toString());
    if (status > 299) throw ApiError.fromStatus(answer as Partial<Status>);
    return answer;
  }

  /** Whether a server answers where every one must; resolves with what is wrong, undefined when nothing is. */
  async check(service: APIService): Promise<string | undefined> {
    const api = remoteApiOf(service);
    if (!api) return undefined;
    const path = `/apis/${api.group}/${api.version}`;
    const where = `https://${api.service.name}.${api.service.namespace}.svc:${api.service.port}${path}`;
    const attempt = async () => {
      const { status } = await this.servers.ask(api, { path }, CHECK_TIMEOUT_MS);
      if (status < 200 || status > 299) throw new Error(`bad status from ${where}: ${status}`);
    };
    try {
      await Promise.any(Array.from({ length: CHECK_ATTEMPTS }, attempt));
      return undefined;
    } catch (error) {
      const [first] = error instanceof AggregateError ? (error.errors as readonly unknown[]) : [error];
      return `failing or missing response from ${where}: ${first instanceof Error ? connectionText(first) : String(first)}`;
    }
  }

  /**
   * This peer's state may be older than what the client saw at another peer, so it is checked once more before the
   * request is refused.
   */
  private async open(api: RemoteApi) {
    const opener = async (candidate: RemoteApi | undefined) => {
      if (candidate?.isAvailable !== true) throw new Unreachable(UNAVAILABLE);
      return (await this.servers.opener(candidate)).open;
    };
    try {
      return await opener(api);
    } catch (error) {
      if (!(error instanceof Unreachable || error instanceof UnresolvedService)) throw error;
    }
    await this.deps.fresh().catch(() => undefined);
    try {
      return await opener(this.apis.named(api.name));
    } catch (error) {
      throw error instanceof UnresolvedService ? new Unreachable(UNAVAILABLE, { cause: error }) : error;
    }
  }
}

const unreachable = (error: Error): Error =>
  new Unreachable(`error trying to reach service: ${connectionText(error)}`, { cause: error });

function passedOn({ request, user, auditId, url }: AggregatedRequest, upgrade: boolean): RemoteRequest {
  return {
    method: request.method ?? 'GET',
    path: `${url.pathname}${url.search}`,
    headers: {
      ...withoutClaims(forwardedHeaders(request, upgrade)),
      'audit-id': auditId,
      ...frontProxyHeaders(user),
    },
  };
}
