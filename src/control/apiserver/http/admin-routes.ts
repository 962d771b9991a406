/** What the routes below `/skein/v1/` have in common. */
import type { Target } from './access.js';
import { sendJson } from './response.js';
import type { Route, RouteCall } from './routes.js';

export const ADMIN_ROOT = '/skein/v1/';

/** Any user who may ask who they are may also get a token for that identity. */
export const WHO_AM_I: Target = {
  verb: 'create',
  path: {
    group: 'authentication.k8s.io',
    version: 'v1',
    resource: 'selfsubjectreviews',
    namespace: '',
    name: '',
    subresource: '',
    rest: '',
  },
};

/** A handler whose result is the JSON body of the response. */
export const json =
  (answer: (call: RouteCall) => unknown, code = 200) =>
  async (call: RouteCall) =>
    sendJson(call.request, call.response, code, await answer(call));

/** By default only cluster administrators are authorized for such a route. */
export const adminRoute = (method: string, path: string, body: Route['body'], serve: Route['serve']): Route => ({
  methods: [method],
  path: ADMIN_ROOT + path,
  access: 'path',
  body,
  deadlineMs: 60_000,
  serve,
});
