/** The routes of `skein link`. By default only cluster administrators are authorized for these paths. */
import { badRequest } from '../../api/errors.js';
import { LINK_TOKENS_PATH, LINKS_PATH, type LinkSummary } from '../../api/skein/links.js';
import { isRecord } from '../../base/is-record.js';
import { sendJson } from '../../control/apiserver/http/response.js';
import type { Route, RouteCall } from '../../control/apiserver/http/routes.js';

type Request = Readonly<Record<string, unknown>>;

export interface LinkAdministration {
  createToken(request: Request): Promise<string>;
  add(request: Request): Promise<{ readonly name: string; readonly remote: { readonly clusterId: string } }>;
  grant(name: string, request: Request): Promise<object>;
  remove(name: string): Promise<void>;
}

export interface LinkRoutesDeps {
  list(): Promise<readonly LinkSummary[]>;
  /** Loads the code of links. */
  administration(): Promise<LinkAdministration>;
}

const BODY = { maxBytes: 256 * 1024 };
const DEADLINE_MS = 60_000;

function requestOf({ body }: RouteCall): Request {
  let value: unknown;
  try {
    value = JSON.parse(body.toString());
  } catch (cause) {
    throw badRequest('the body must be JSON', cause);
  }
  if (!isRecord(value)) throw badRequest('the body must be a JSON object');
  return value;
}

export function linkRoutes(deps: LinkRoutesDeps): Route[] {
  const route = (method: string, path: string, answer: (call: RouteCall) => Promise<object>): Route => ({
    methods: [method],
    path,
    access: 'path',
    body: method === 'POST' || method === 'PATCH' ? BODY : 'none',
    deadlineMs: DEADLINE_MS,
    serve: async (call) => sendJson(call.request, call.response, method === 'POST' ? 201 : 200, await answer(call)),
  });
  return [
    route('GET', LINKS_PATH, async () => ({ items: await deps.list() })),
    route('POST', LINKS_PATH, async (call) => {
      const { name, remote } = await (await deps.administration()).add(requestOf(call));
      return { name, clusterId: remote.clusterId };
    }),
    route('PATCH', `${LINKS_PATH}/*`, async (call) => (await deps.administration()).grant(call.rest, requestOf(call))),
    route('DELETE', `${LINKS_PATH}/*`, async ({ rest }) => {
      await (await deps.administration()).remove(rest);
      return { name: rest };
    }),
    route('POST', LINK_TOKENS_PATH, async (call) => ({
      token: await (await deps.administration()).createToken(requestOf(call)),
    })),
  ];
}
