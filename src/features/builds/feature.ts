/** The route by which a build reaches its node. A peer authorizes the request, and passes both bodies on unread. */
import { pipeline } from 'node:stream/promises';
import { ApiError, badRequest, forbidden, serviceUnavailable } from '../../api/errors.js';
import { NODES, PODS, type ResourceRef } from '../../api/resource.js';
import { BUILD_SUBRESOURCE, BUILDS_PREFIX, MAX_BUILD_MS, MAX_CONTEXT_BYTES } from '../../api/skein/builds.js';
import { errorText } from '../../base/log.js';
import { NodeCallError, type NodeCalls } from '../../client/node-calls/calls.js';
import type { Target } from '../../control/apiserver/http/access.js';
import { bodyOf } from '../../control/apiserver/http/exchange.js';
import type { Route, RouteCall } from '../../control/apiserver/http/routes.js';
import type { Feature } from '../feature.js';

const creating = (
  { group, version, resource }: ResourceRef,
  namespace: string,
  name: string,
  subresource: string,
): Target => ({
  verb: 'create',
  path: { group, version, resource, namespace, name, subresource, rest: '' },
});

async function forward(calls: NodeCalls, { url, rest: node, upload, response, isAllowed }: RouteCall): Promise<void> {
  const namespace = url.searchParams.get('namespace');
  const pod = url.searchParams.get('pod');
  if (!node || !namespace || !pod) throw badRequest('a build needs a node, a namespace and a pod');
  if (!isAllowed(creating(PODS, namespace, pod, 'exec')))
    throw forbidden(PODS, pod, "a build in a pod's network needs the right to create pods/exec");
  const gone = new AbortController();
  response.once('close', () => gone.abort());
  const { content } = await calls
    .call(node, 'builds.run', { namespace, pod }, { data: upload, signal: gone.signal })
    .catch((error: unknown) => {
      if (error instanceof ApiError) throw error;
      if (error instanceof NodeCallError && error.status === 429)
        throw new ApiError(429, 'TooManyRequests', error.message);
      throw (error instanceof NodeCallError && error.status < 409 ? badRequest : serviceUnavailable)(errorText(error));
    });
  response.writeHead(200, { 'content-type': 'application/octet-stream' });
  await pipeline(content, bodyOf(response));
}

export const buildRoutes = (calls: NodeCalls): Route[] => [
  {
    methods: ['POST'],
    path: `${BUILDS_PREFIX}*`,
    access: ({ pathname }) => creating(NODES, '', pathname.slice(BUILDS_PREFIX.length), BUILD_SUBRESOURCE),
    body: { maxBytes: MAX_CONTEXT_BYTES, streamed: true },
    deadlineMs: MAX_BUILD_MS,
    longRunning: true,
    serve: (call) => forward(calls, call),
  },
];

export const createBuilds = (calls: NodeCalls): Feature => ({ routes: buildRoutes(calls) });
