/** What `skein login` and the dashboard ask before they have a credential. */
import { LOGIN_PATH, LOGIN_TOKEN_PATH } from '../api/authentication/login.js';
import { parseJsonBody } from '../api/body.js';
import { ApiError } from '../api/errors.js';
import { sendJson } from '../control/apiserver/http/response.js';
import type { Route, RouteCall } from '../control/apiserver/http/routes.js';
import type { Oidc } from '../security/authn/oidc/oidc.js';

export type LoginDeps = Pick<Oidc, 'loginSettings' | 'exchange'>;

const BODY_LIMITS = { maxBytes: 32 * 1024, maxDepth: 2 };

export function loginRoutes(oidc: LoginDeps): Route[] {
  const route = (
    method: string,
    path: string,
    body: Route['body'],
    answer: (call: RouteCall) => Promise<unknown>,
  ): Route => ({
    methods: [method],
    path,
    access: 'anonymous',
    body,
    deadlineMs: 30_000,
    async serve(call) {
      const found = await answer(call);
      if (found === undefined) throw new ApiError(404, 'NotFound', 'OIDC sign-in is not configured in this cluster');
      call.response.setHeader('Cache-Control', 'no-store');
      await sendJson(call.request, call.response, 200, found);
    },
  });
  return [
    route('GET', LOGIN_PATH, 'none', () => oidc.loginSettings()),
    route('POST', LOGIN_TOKEN_PATH, { maxBytes: BODY_LIMITS.maxBytes }, ({ body }) =>
      oidc.exchange(parseJsonBody(body, BODY_LIMITS).value),
    ),
  ];
}
