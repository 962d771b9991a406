/** Any peer gathers the nodes' figures for whoever may list the pods of the namespace (ADR 92). */
import { badRequest } from '../../api/errors.js';
import { isReady } from '../../api/readiness.js';
import { NAMESPACES, NODES } from '../../api/resource.js';
import { BUCKET_MS, KEPT_MS, reportOf, USAGE_PATH, type NodeSeries, type UsageReport } from '../../api/skein/usage.js';
import type { Clock } from '../../base/clock.js';
import { concurrently } from '../../base/concurrently.js';
import type { Client } from '../../client/client.js';
import type { NodeCalls } from '../../client/node-calls/calls.js';
import { sendJson } from '../../control/apiserver/http/response.js';
import type { Route } from '../../control/apiserver/http/routes.js';
import type { Feature } from '../feature.js';

interface Deps {
  readonly client: Client;
  readonly clock: Clock;
  readonly calls: NodeCalls;
}

const MAX_STEPS = 200;
const NODES_AT_ONCE = 32;

async function gather({ client, clock, calls }: Deps, query: URLSearchParams): Promise<UsageReport> {
  const [nowMs, namespace] = [clock.nowMs(), query.get('namespace') ?? ''];
  const [sinceMs, steps] = [Number(query.get('sinceMs') ?? nowMs - KEPT_MS), Number(query.get('steps') ?? MAX_STEPS)];
  if (!Number.isSafeInteger(sinceMs) || !Number.isInteger(steps) || steps < 1 || steps > MAX_STEPS)
    throw badRequest(`sinceMs must be a whole number, and steps one from 1 to ${MAX_STEPS}`);
  const local = { resourceVersion: '0' };
  const [nodes, namespaces] = await Promise.all([client.list(NODES, local), client.list(NAMESPACES, local)]);
  // The figures of a deleted namespace are not for the users of a later one with its name.
  const starts = new Map(
    namespaces.items.map(({ metadata }) => [metadata.name, Date.parse(metadata.creationTimestamp ?? '')]),
  );
  const [all, missing]: [NodeSeries[], string[]] = [[], []];
  await concurrently(nodes.items, NODES_AT_ONCE, async (node) => {
    const { name } = node.metadata;
    const answer =
      isReady(node) && (await calls.call(name, 'usage.read', { namespace, sinceMs }).catch(() => undefined));
    if (!answer) return void missing.push(name);
    for (const series of answer.series) {
      const [own = ''] = series.key.split('/', 1);
      const rows = series.rows.filter(([bucket = 0]) => (bucket + 1) * BUCKET_MS > (starts.get(own) ?? Infinity));
      if (rows.length > 0 && own === (namespace || own)) all.push({ ...series, rows });
    }
  });
  return { ...reportOf(all, { sinceMs, nowMs, steps }), missing: missing.sort() };
}

export function usageRoutes(deps: Deps): Route[] {
  const route: Route = {
    methods: ['GET'],
    path: USAGE_PATH,
    access: ({ searchParams }) => ({
      verb: 'list',
      path: {
        group: '',
        version: 'v1',
        resource: 'pods',
        namespace: searchParams.get('namespace') ?? '',
        name: '',
        subresource: '',
        rest: '',
      },
    }),
    body: 'none',
    deadlineMs: 60_000,
    serve: async ({ request, response, url }) => sendJson(request, response, 200, await gather(deps, url.searchParams)),
  };
  return [route];
}

export const createUsage = (deps: Deps): Feature => ({ routes: usageRoutes(deps) });
