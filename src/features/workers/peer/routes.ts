/** The routes that workers use on the API port. Their code is loaded when the first one does. */
import { WORKER_CERTIFICATES_PATH, WORKER_FEED_PATH, WORKER_JOIN_PATH } from '../../../api/workers/protocol.js';
import { adminRoute, json } from '../../../control/apiserver/http/admin-routes.js';
import type { Route, RouteCall } from '../../../control/apiserver/http/routes.js';

export type WorkerHandlers = Readonly<Record<'join' | 'certificates' | 'feed', (call: RouteCall) => Promise<void>>>;

const KIB = 1024;

/** `demote` prepares this peer to come back as a worker, with that token, once it is removed. */
export function workerRoutes(
  handlers: () => Promise<WorkerHandlers>,
  demote: (token: string) => Promise<void>,
): Route[] {
  const route = (path: string, handler: keyof WorkerHandlers) => ({
    methods: ['POST'],
    path,
    deadlineMs: 30_000,
    serve: async (call: RouteCall) => (await handlers())[handler](call),
  });
  const changeRole = async ({ body }: RouteCall) => {
    await demote(body.toString());
    return { role: 'worker' };
  };
  return [
    adminRoute('POST', 'role', { maxBytes: 16 * KIB }, json(changeRole)),
    // Guarded by the token in its body.
    { ...route(WORKER_JOIN_PATH, 'join'), access: 'anonymous', body: { maxBytes: 64 * KIB } },
    { ...route(WORKER_CERTIFICATES_PATH, 'certificates'), access: 'path', body: { maxBytes: KIB } },
    {
      ...route(WORKER_FEED_PATH, 'feed'),
      access: 'path',
      body: { maxBytes: Infinity, streamed: true },
      deadlineMs: 'none',
    },
  ];
}
