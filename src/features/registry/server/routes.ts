/**
 * The routes of the OCI distribution API. Each is authorized as a request for the images of the repository's namespace.
 */
import { IMAGES } from '../../../api/registry/names.js';
import { parseRegistryPath, REGISTRY_ROOT } from '../../../api/registry/paths.js';
import type { Target } from '../../../control/apiserver/http/access.js';
import { WHO_AM_I } from '../../../control/apiserver/http/admin-routes.js';
import type { Route, RouteCall } from '../../../control/apiserver/http/routes.js';

/** Followed by a namespace. */
export const IMAGE_LIST_PREFIX = '/skein/v1/registry/';
const MAX_BLOB_BYTES = 64 * 2 ** 30;
const HOUR_MS = 3_600_000;

export interface RegistryHandlers {
  serve(call: RouteCall): Promise<void>;
  list(call: RouteCall): Promise<void>;
}

const target = (verb: Target['verb'], namespace: string): Target => ({
  verb,
  path: { ...IMAGES, namespace, name: '', subresource: '', rest: '' },
});

/**
 * Clients try `/v2/` to check their credentials, so every user may; other paths without a repository only get an error.
 */
export function registryRoutes(handlers: () => Promise<RegistryHandlers>): Route[] {
  const route = (methods: string[], verb: Target['verb'], body: Route['body']): Route => ({
    methods,
    path: `${REGISTRY_ROOT}*`,
    access: ({ pathname }) => {
      const { repository, endpoint } = parseRegistryPath(pathname) ?? {};
      if (!repository) return WHO_AM_I;
      const needed = endpoint === 'uploads' ? 'create' : endpoint === 'tags' ? 'list' : verb;
      return target(needed, repository.namespace);
    },
    basicAuth: true,
    body,
    deadlineMs: 6 * HOUR_MS,
    isTransfer: true,
    longRunning: true,
    serve: async (call) => (await handlers()).serve(call),
  });
  return [
    route(['GET', 'HEAD'], 'get', 'none'),
    route(['POST', 'PUT', 'PATCH'], 'create', { maxBytes: MAX_BLOB_BYTES, streamed: true }),
    route(['DELETE'], 'delete', 'none'),
    {
      methods: ['GET'],
      path: `${IMAGE_LIST_PREFIX}*`,
      access: ({ pathname }) => target('list', pathname.slice(IMAGE_LIST_PREFIX.length)),
      body: 'none',
      deadlineMs: 60_000,
      serve: async (call) => (await handlers()).list(call),
    },
  ];
}
