/**
 * Routes beside the Kubernetes API. A route declares its authorization, body limit and deadline, and the server
 * enforces them before and around its handler.
 */
import { Readable, type Duplex } from 'node:stream';
import type { Clock } from '../../../base/clock.js';
import { slowestPace, watchProgress } from '../../../base/progress.js';
import type { Target } from './access.js';
import { dropBody, closeAfterResponse } from './exchange.js';
import { requestTimeout, streamBody } from './request-body.js';
import type { ApiRequest, ApiResponse } from './messages.js';
import type { UserInfo } from '../../../security/authn/user.js';

export type RouteAccess =
  /** No authentication. */
  | 'anonymous'
  /** The HTTP method as a verb on the path, as RBAC's `nonResourceURLs` grant it. */
  | 'path'
  /**
   * Authorized as a request for these objects; the handler must serve no others. Selectors in the query grant nothing.
   * Undefined falls back to `path`.
   */
  | ((url: URL) => Target | undefined);

export type RouteBody =
  /** Whatever is sent is discarded. */
  | 'none'
  /** The body is read into memory before the handler runs. */
  | { readonly maxBytes: number }
  /** Read by the handler as it arrives. */
  | { readonly maxBytes: number; readonly streamed: true };

export interface RouteCall {
  readonly request: ApiRequest;
  readonly response: ApiResponse;
  readonly url: URL;
  /** What the `*` of the route's path matched, still percent-encoded. */
  readonly rest: string;
  /** Empty unless the route takes a body in memory. */
  readonly body: Buffer;
  /** Empty unless the route takes a streamed body. */
  readonly upload: Readable;
  /** A transfer reports the bytes of its response here. Those of its upload are counted for it. */
  readonly advance?: (bytes: number) => void;
  /** Absent on a route that needs no credentials. */
  readonly user?: UserInfo;
  /** Whether the caller is also authorized for this target, or to GET this path. */
  readonly isAllowed: (target: Target | string) => boolean;
}

export interface Route {
  readonly methods: readonly string[];
  /** Exact, or a prefix followed by `*`. */
  readonly path: string;
  readonly access: RouteAccess;
  /**
   * For clients that support only passwords: a bearer token is also accepted as a password, and a request without
   * credentials is challenged for them.
   */
  readonly basicAuth?: true;
  readonly body: RouteBody;
  /**
   * The deadline for the body and the response together; `none` for a response that continues until the client ends it.
   */
  readonly deadlineMs: number | 'none';
  /** It moves data of any size, so its deadline begins again for as long as it keeps a least pace. */
  readonly isTransfer?: true;
  /**
   * The response is sent at the client's pace, so the request gives up its seat when it begins. Streamed bodies do so
   * too.
   */
  readonly longRunning?: true;
  serve(call: RouteCall): Promise<void> | void;
}

/** Serves paths of its own on the API port. */
export interface PathExtension {
  readonly routes: readonly Route[];
  /** Paths below this prefix that no route has get a 404 `Status`, not the plain text of other unknown paths. */
  readonly root: string;
  /** Sees every request first, to add CORS headers. True: it was a preflight request and has been answered. */
  preflight(request: ApiRequest, response: ApiResponse): boolean;
  /** Sees every request for another protocol before it is authenticated. True: it has taken the connection. */
  upgrade?(pathname: string, socket: Duplex): boolean;
}

/** The routes of a path, whatever their methods. */
export const routesAt = (routes: readonly Route[], pathname: string): Route[] =>
  routes.filter(({ path }) => (path.endsWith('*') ? pathname.startsWith(path.slice(0, -1)) : pathname === path));

export const isStreamed = (body: RouteBody): body is Extract<RouteBody, { streamed: true }> =>
  body !== 'none' && 'streamed' in body;

/**
 * Runs a route's handler; rejects with a 504 when it is not done `deadlineMs` after `beganMs`, on the monotonic clock.
 */
export async function runRoute(
  route: Route,
  call: Omit<RouteCall, 'rest' | 'upload' | 'advance'>,
  beganMs: number,
  clock: Clock,
): Promise<void> {
  const { path, body, deadlineMs } = route;
  const { request, response, url } = call;
  const rest = path.endsWith('*') ? url.pathname.slice(path.length - 1) : '';
  const late = Promise.withResolvers<void>();
  let watch: ReturnType<typeof watchProgress> | undefined;
  const advance = (bytes: number) => watch?.advance(bytes);
  const upload = isStreamed(body) ? streamBody(request, body.maxBytes, advance) : Readable.from([]);
  const giveUp = () => {
    closeAfterResponse(response);
    late.reject(requestTimeout());
  };
  let cancel: () => void = () => undefined;
  if (deadlineMs !== 'none') {
    if (route.isTransfer) watch = watchProgress(clock, slowestPace(deadlineMs), giveUp);
    cancel = watch?.end ?? clock.timer(beganMs + deadlineMs - clock.monotonicMs(), giveUp);
  }
  try {
    await Promise.race([route.serve({ ...call, rest, upload, advance }), late.promise]);
  } finally {
    cancel();
    // A handler that is still reading fails instead of waiting for ever.
    request.unpipe(upload as Readable & NodeJS.WritableStream);
    upload.destroy();
    dropBody(request);
  }
}
