/** The route by which a build reaches its node. A peer authorizes the request, and passes its body on unread. */
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { ApiError, badRequest, forbidden, serviceUnavailable } from '../../api/errors.js';
import type { KubeObject } from '../../api/object.js';
import { parseRepository } from '../../api/registry/names.js';
import { NAMESPACES, NODES, PODS, SERVICEACCOUNTS, type ResourceRef } from '../../api/resource.js';
import {
  BUILD_LIMITS,
  BUILD_SUBRESOURCE,
  buildLimitsIn,
  BUILDS_PREFIX,
  MAX_BUILD_MS,
  MAX_CONTEXT_BYTES,
  type BuildRights,
} from '../../api/skein/builds.js';
import { RUNNER, RUNNER_LABEL } from '../../api/skein/git-sources.js';
import { ACCESS_NAMESPACE } from '../../api/skein/grants.js';
import type { Clock } from '../../base/clock.js';
import { errorText } from '../../base/log.js';
import type { HttpClient } from '../../client/http-client.js';
import { NodeCallError, type NodeCalls } from '../../client/node-calls/calls.js';
import type { Target } from '../../control/apiserver/http/access.js';
import { bodyOf } from '../../control/apiserver/http/exchange.js';
import { sendJson } from '../../control/apiserver/http/response.js';
import type { Route, RouteCall } from '../../control/apiserver/http/routes.js';
import type { Feature } from '../feature.js';
import { buildCacheDirectory } from './node-feature.js';

const CHECK_MS = 30_000;
const ACCOUNT = 'system:serviceaccount:';

const creating = (
  { group, version, resource }: ResourceRef,
  namespace: string,
  name: string,
  subresource: string,
): Target => ({
  verb: 'create',
  path: { group, version, resource, namespace, name, subresource, rest: '' },
});

interface Reader {
  get(key: { group: string; resource: string; namespace: string; name: string }): KubeObject | undefined;
}

/**
 * Whoever may proxy to the node can enter every pod there, and so is its administrator. An administrator has also
 * chosen the limits that a Git runner asks for.
 */
export function rightsOf(
  reader: Reader,
  { rest: node, user, isAllowed }: Pick<RouteCall, 'rest' | 'user' | 'isAllowed'>,
): BuildRights {
  if (isAllowed(creating(NODES, '', node, 'proxy'))) return {};
  const userName = user?.name ?? '';
  const [namespace = '', name = ''] = userName.startsWith(ACCOUNT) ? userName.slice(ACCOUNT.length).split(':') : [];
  const home = reader.get({ group: '', resource: NAMESPACES.resource, namespace: '', name: namespace });
  if (name === RUNNER && home?.metadata.labels?.[RUNNER_LABEL] !== undefined) return {};
  const grant =
    namespace === ACCESS_NAMESPACE
      ? reader.get({ group: '', resource: SERVICEACCOUNTS.resource, namespace, name })
      : undefined;
  return { limits: buildLimitsIn(grant?.metadata.annotations?.[BUILD_LIMITS]) };
}

/** What a peer needs to push the images itself. */
export interface Pusher {
  readonly clock: Clock;
  readonly connectAs: (user: NonNullable<RouteCall['user']>) => Promise<HttpClient>;
  readonly dataDir: string;
}

async function forward(calls: NodeCalls, reader: Reader, pusher: Pusher | undefined, call: RouteCall): Promise<void> {
  const { url, rest: node, upload, response, user, isAllowed } = call;
  const namespace = url.searchParams.get('namespace');
  const pod = url.searchParams.get('pod');
  if (!node || !namespace || !pod) throw badRequest('a build needs a node, a namespace and a pod');
  if (!isAllowed(creating(PODS, namespace, pod, 'exec')))
    throw forbidden(PODS, pod, "a build in a pod's network needs the right to create pods/exec");
  const granted = rightsOf(reader, call);
  const rights = JSON.stringify(granted);
  const gone = new AbortController();
  response.once('close', () => gone.abort());
  const { content } = await calls
    .call(node, 'builds.run', { namespace, pod, rights }, { data: upload, signal: gone.signal })
    .catch((error: unknown) => {
      if (error instanceof ApiError) throw error;
      if (error instanceof NodeCallError && error.status === 429)
        throw new ApiError(429, 'TooManyRequests', error.message);
      throw (error instanceof NodeCallError && error.status < 409 ? badRequest : serviceUnavailable)(errorText(error));
    });
  response.writeHead(200, { 'content-type': 'application/octet-stream' });
  const repository = parseRepository(url.searchParams.get('repository') ?? '');
  if (!repository || !pusher || !user) return pipeline(content, bodyOf(response));
  const { clock, connectAs, dataDir } = pusher;
  // Its reader begins later, and gets the error then.
  content.on('error', () => undefined);
  const [{ delivered }, http] = await Promise.all([import('./delivery.js'), connectAs(user)]);
  const maxBytes = Math.min(Number(url.searchParams.get('diskBytes')) || 0, granted.limits?.diskBytes ?? Infinity);
  const scratch = join(buildCacheDirectory(dataDir), 'pushed');
  await pipeline(delivered(content, { clock, http, repository, maxBytes, scratch }), bodyOf(response)).finally(() => {
    content.destroy();
    http.close();
  });
}

export const buildRoutes = (calls: NodeCalls, reader: Reader, pusher?: Pusher): Route[] => [
  {
    methods: ['GET'],
    path: `${BUILDS_PREFIX}*`,
    access: ({ pathname }) => creating(NODES, '', pathname.slice(BUILDS_PREFIX.length), BUILD_SUBRESOURCE),
    body: 'none',
    deadlineMs: CHECK_MS,
    async serve({ rest: node, request, response }) {
      const answer = await calls.call(node, 'builds.check', {}).catch((error: unknown) => {
        throw error instanceof ApiError ? error : serviceUnavailable(errorText(error));
      });
      await sendJson(request, response, 200, answer);
    },
  },
  {
    methods: ['POST'],
    path: `${BUILDS_PREFIX}*`,
    access: ({ pathname }) => creating(NODES, '', pathname.slice(BUILDS_PREFIX.length), BUILD_SUBRESOURCE),
    body: { maxBytes: MAX_CONTEXT_BYTES, streamed: true },
    deadlineMs: MAX_BUILD_MS,
    longRunning: true,
    serve: (call) => forward(calls, reader, pusher, call),
  },
];

export const createBuilds = (calls: NodeCalls, reader: Reader, pusher: Pusher): Feature => ({
  routes: buildRoutes(calls, reader, pusher),
});
