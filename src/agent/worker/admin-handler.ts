/**
 * What `skein upgrade` and `skein peer promote` ask of a worker. A peer forwards it to the kubelet port with an administrator's
 * certificate; the right to `nodes/proxy` is not enough.
 */
import type { IncomingMessage } from 'node:http';
import type { Upgrades } from '../../admin/upgrades.js';
import { ApiError, badRequest, internalError, methodNotAllowed } from '../../api/errors.js';
import { ROLE_PATH } from '../../api/workers/protocol.js';
import type { ExtraHandler } from '../../node/kubelet/server/kubelet-server.js';
import { MASTERS_GROUP } from '../../security/authz/authorizer.js';
import { certificateUser } from '../../security/authz/kubelet-access.js';

const UPGRADE_PATH = '/skein/v1/upgrade';
const MAX_TOKEN_BYTES = 16 * 1024;

export interface WorkerAdminDeps {
  readonly upgrades: Pick<Upgrades, 'state' | 'take'>;
  readonly promote: (token: string) => Promise<void>;
}

async function tokenIn(request: IncomingMessage): Promise<string> {
  let text = '';
  for await (const chunk of request) {
    text += String(chunk);
    if (text.length > MAX_TOKEN_BYTES) throw badRequest('the token is too long');
  }
  return text;
}

export interface WorkerAdmin {
  readonly handler: ExtraHandler;
  /** Resolves when the requests under way are answered. Both kinds end the agent, which must wait for that. */
  answered(): Promise<unknown>;
}

export function createWorkerAdmin({ upgrades, promote }: WorkerAdminDeps): WorkerAdmin {
  const open = new Set<Promise<unknown>>();
  async function answer(request: IncomingMessage, { pathname, searchParams }: URL): Promise<object> {
    if (certificateUser(request)?.groups.includes(MASTERS_GROUP) !== true)
      throw new ApiError(403, 'Forbidden', "this path requires an administrator's certificate");
    if (request.method === 'GET' && pathname === UPGRADE_PATH) return upgrades.state();
    if (request.method !== 'POST') throw methodNotAllowed();
    if (pathname === UPGRADE_PATH) {
      const order = { hash: searchParams.get('sha256') ?? '', from: searchParams.get('from') ?? undefined };
      return upgrades.take(request, order);
    }
    await promote(await tokenIn(request));
    return { role: 'peer' };
  }
  const handler: ExtraHandler = (request, response) => {
    const url = new URL(request.url ?? '/', 'https://node');
    if (url.pathname !== UPGRADE_PATH && url.pathname !== ROLE_PATH) return false;
    const closed: Promise<unknown> = new Promise((resolve) => response.once('close', resolve)).then(() =>
      open.delete(closed),
    );
    open.add(closed);
    const send = (code: number, body: object) =>
      void response.writeHead(code, { 'Content-Type': 'application/json' }).end(JSON.stringify(body));
    answer(request, url).then(
      (body) => send(200, body),
      (error: unknown) => {
        const failure = error instanceof ApiError ? error : internalError(error);
        send(failure.code, failure.toStatus());
      },
    );
    return true;
  };
  return { handler, answered: () => Promise.all(open) };
}
