/** The table of skein's own routes on the API port. Each declares its authorization, body limit and deadline. */
import type { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { PROBLEMS_PATH, type Problem } from '../api/problems/problem.js';
import { CONFLICTS_PATH } from '../api/skein/conflicts.js';
import { rfc3339 } from '../base/clock.js';
import { badRequest, notFoundPath } from '../api/errors.js';
import type { NetworkReport } from '../api/skein/network-report.js';
import type { Target } from '../control/apiserver/http/access.js';
import { adminRoute, ADMIN_ROOT, json, WHO_AM_I } from '../control/apiserver/http/admin-routes.js';
import { connectionOf } from '../control/apiserver/http/exchange.js';
import { sendBytes } from '../control/apiserver/http/response.js';
import type { PathExtension, Route, RouteCall } from '../control/apiserver/http/routes.js';
import { HASH_HEADER } from '../installation/program.js';
import type { Sessions } from '../security/authn/sessions.js';
import { CA_PATH, JOIN_PATH, MAX_JOIN_BODY_BYTES, WITNESS_PATH } from '../security/ca/join-protocol.js';
import { bodyOf } from '../control/apiserver/http/exchange.js';
import type { JoinAnswer } from '../security/ca/join-server.js';
import { describeChaos, startChaos, type ChaosDeps } from './chaos.js';
import { answerConflicts, conflictsTarget, type ConflictsDeps } from './conflicts-endpoint.js';
import { DASHBOARD_PATH, type Dashboard } from './dashboard.js';
import { DELETED_NAMESPACES_PATH } from '../api/backups/deleted-namespace.js';
import { answerDeletedNamespace } from './deleted-namespace.js';
import { answerHistory, HISTORY_PREFIX, historyTarget, type HistoryDeps } from './history-endpoint.js';
import { loginRoutes, type LoginDeps } from './login-routes.js';
import { LOGS_PATH, logsTarget, sendMergedLogs, type LogsDeps } from './logs-endpoint.js';
import { namespaceStart } from './namespace-start.js';
import type { PeerForwarder } from './peer-forwarding.js';
import { answerProblems } from './problems-endpoint.js';
import { MAX_ARCHIVE_BYTES, type Upgrades } from './upgrades.js';

const KIB = 2 ** 10;
const GIB = 2 ** 30;
const SECOND = 1000;
const MINUTE = 60_000;
const HOUR = 3_600_000;
const MAX_TTL_SECONDS = 365 * 24 * 3600;

/** Where the new machine reaches the cluster, or where this peer is to dial the new machine. */
interface TokenReach {
  readonly address: string | undefined;
  readonly dial: string | undefined;
}

/** What a token admits: any machine, by default. */
interface TokenRole {
  readonly witness: boolean;
  readonly worker: boolean;
  /** The only node that the token admits, for a change of its role. */
  readonly node: string | undefined;
}

export interface AdminDeps {
  /** The certificate of the CA that signs now. */
  caPem(): string;
  /** `localAddress`: at which of this machine's addresses the request arrived. */
  join(body: Uint8Array, witness: boolean, localAddress: string | undefined): Promise<JoinAnswer>;
  status(): unknown;
  problems(): readonly Problem[];
  /** Every node's paths; with `test`, after each has tried them. */
  network(test: boolean): Promise<NetworkReport>;
  readonly forwarder: Pick<PeerForwarder, 'forward'>;
  readonly tokens: {
    create(
      ttlSeconds: number,
      role: TokenRole,
      reach: TokenReach,
    ): Promise<{ readonly token: string; readonly id: string; readonly expires: string }>;
    list(): Promise<readonly { readonly id: string; readonly expires: string }[]>;
    revoke(id: string): Promise<boolean>;
  };
  /** Removes a peer from the cluster; throws an `ApiError`. */
  removePeer(name: string, force: boolean): Promise<unknown>;
  /** Loads an image archive and returns the tags it brought. */
  importImage(archive: Readable): Promise<readonly string[]>;
  readonly history: HistoryDeps;
  readonly conflicts: ConflictsDeps;
  readonly logs: LogsDeps;
  /** What `skein chaos` may do to this peer. */
  readonly chaos: ChaosDeps;
  readonly upgrades: Upgrades;
  readonly dashboard: Dashboard;
  /** Turns a certificate into a token for some hours. */
  readonly sessions: Pick<Sessions, 'issue'>;
  readonly oidc: LoginDeps;
}

export const createAdminApi = (
  deps: AdminDeps,
  features: Pick<PathExtension, 'routes' | 'upgrade'> = { routes: [] },
): PathExtension => ({
  ...features,
  root: ADMIN_ROOT,
  routes: [
    ...anonymousRoutes(deps),
    ...userRoutes(deps),
    ...clusterRoutes(deps),
    ...transferRoutes(deps),
    ...features.routes,
  ],
  preflight: (request, response) => deps.dashboard.allowPeerOrigin(request, response),
});

/** Joining is guarded by the token in its body. */
function anonymousRoutes(deps: AdminDeps): Route[] {
  const join = (path: string): Route => ({
    methods: ['POST'],
    path,
    access: 'anonymous',
    body: { maxBytes: MAX_JOIN_BODY_BYTES },
    deadlineMs: 30 * SECOND,
    async serve({ request, response, body }) {
      const answer = await deps.join(body, path === WITNESS_PATH, connectionOf(request).localAddress);
      await sendBytes(request, response, answer.status, Buffer.from(answer.body));
    },
  });
  return [
    join(JOIN_PATH),
    join(WITNESS_PATH),
    ...loginRoutes(deps.oidc),
    {
      methods: ['GET'],
      path: CA_PATH,
      access: 'anonymous',
      body: 'none',
      deadlineMs: MINUTE,
      serve: ({ request, response }) =>
        sendBytes(request, response, 200, Buffer.from(deps.caPem()), { contentType: 'application/x-pem-file' }),
    },
    {
      methods: ['GET', 'HEAD'],
      path: '/ui',
      access: 'anonymous',
      body: 'none',
      deadlineMs: MINUTE,
      serve: ({ response }) => void response.writeHead(308, { Location: DASHBOARD_PATH }).end(''),
    },
    {
      methods: ['GET', 'HEAD'],
      path: `${DASHBOARD_PATH}*`,
      access: 'anonymous',
      body: 'none',
      deadlineMs: MINUTE,
      serve: ({ request, response, rest }) => deps.dashboard.answer(request, response, rest),
    },
  ];
}

/** Authorized like the objects that they are about. */
function userRoutes(deps: AdminDeps): Route[] {
  /** Where the caller's view of the past begins: see {@link namespaceStart}. */
  const startFor = ({ isAllowed }: RouteCall, target: Target | undefined) =>
    target && namespaceStart(deps.history, target, isAllowed);
  const conflicts = json(async (call) =>
    answerConflicts(deps.conflicts, call.url, await startFor(call, conflictsTarget(call.url))),
  );
  return [
    {
      methods: ['GET'],
      path: `${HISTORY_PREFIX}*`,
      access: historyTarget,
      body: 'none',
      deadlineMs: MINUTE,
      serve: json(async (call) => answerHistory(deps.history, call.url, await startFor(call, historyTarget(call.url)))),
    },
    {
      methods: ['GET'],
      path: PROBLEMS_PATH,
      access: () => WHO_AM_I,
      body: 'none',
      deadlineMs: MINUTE,
      serve: json((call) => answerProblems(deps.problems(), call)),
    },
    {
      methods: ['GET'],
      path: `${DELETED_NAMESPACES_PATH}*`,
      access: 'path',
      body: 'none',
      deadlineMs: MINUTE,
      serve: json(({ url }) =>
        answerDeletedNamespace(deps.history, url.pathname.slice(DELETED_NAMESPACES_PATH.length)),
      ),
    },
    { methods: ['GET'], path: CONFLICTS_PATH, access: 'path', body: 'none', deadlineMs: MINUTE, serve: conflicts },
    {
      methods: ['GET'],
      path: `${CONFLICTS_PATH}/*`,
      access: conflictsTarget,
      body: 'none',
      deadlineMs: MINUTE,
      serve: conflicts,
    },
    {
      methods: ['GET'],
      path: LOGS_PATH,
      access: logsTarget,
      body: 'none',
      deadlineMs: 'none',
      longRunning: true,
      serve: async (call) =>
        sendMergedLogs(deps.logs, call.url, call.response, await startFor(call, logsTarget(call.url))),
    },
    {
      methods: ['POST'],
      path: `${ADMIN_ROOT}sessions`,
      access: () => WHO_AM_I,
      body: 'none',
      deadlineMs: MINUTE,
      serve: json(async ({ request }) => {
        const { certificate } = connectionOf(request);
        if (!certificate) throw badRequest('a session requires a client certificate, and this connection has none');
        const { token, expiresMs } = await deps.sessions.issue(certificate);
        return { token, expires: rfc3339(expiresMs) };
      }, 201),
    },
  ];
}

/** By default only cluster administrators are authorized for these paths. */
function clusterRoutes(deps: AdminDeps): Route[] {
  const createToken = ({ body }: RouteCall) => deps.tokens.create(ttlOf(body), roleOf(body), reachOf(body));
  const revokeToken = async ({ rest }: RouteCall) => {
    if (!(await deps.tokens.revoke(rest))) throw notFoundPath();
    return { id: rest };
  };
  const listTokens = async () => ({ items: await deps.tokens.list() });
  const removePeer = ({ rest, url }: RouteCall) => deps.removePeer(rest, url.searchParams.get('force') === 'true');
  const status = () => deps.status();
  const network = ({ url }: RouteCall) => deps.network(url.searchParams.get('test') === 'true');
  const upgradeState = () => deps.upgrades.state();
  const chaosState = () => describeChaos(deps.chaos);
  const chaos = ({ body }: RouteCall) => startChaos(deps.chaos, body);
  return [
    adminRoute('GET', 'status', 'none', json(status)),
    adminRoute('GET', 'network', 'none', json(network)),
    adminRoute('GET', 'via/*', 'none', (call) => deps.forwarder.forward(call)),
    adminRoute('GET', 'tokens', 'none', json(listTokens)),
    adminRoute('POST', 'tokens', { maxBytes: 64 * KIB }, json(createToken, 201)),
    adminRoute('DELETE', 'tokens/*', 'none', json(revokeToken)),
    adminRoute('DELETE', 'peers/*', 'none', json(removePeer)),
    adminRoute('GET', 'upgrade', 'none', json(upgradeState)),
    adminRoute('GET', 'chaos', 'none', json(chaosState)),
    adminRoute('POST', 'chaos', { maxBytes: 4 * KIB }, json(chaos, 202)),
  ];
}

/** Large uploads and downloads, also for cluster administrators. */
function transferRoutes(deps: AdminDeps): Route[] {
  return [
    {
      methods: ['POST'],
      path: `${ADMIN_ROOT}images`,
      access: 'path',
      body: { maxBytes: 256 * GIB, streamed: true },
      deadlineMs: 6 * HOUR,
      isTransfer: true,
      serve: json(async ({ upload }) => ({ tags: await deps.importImage(upload) })),
    },
    {
      methods: ['POST'],
      path: `${ADMIN_ROOT}via/*`,
      access: 'path',
      body: { maxBytes: MAX_ARCHIVE_BYTES, streamed: true },
      deadlineMs: HOUR,
      isTransfer: true,
      serve: (call) => deps.forwarder.forward(call),
    },
    {
      methods: ['GET'],
      path: `${ADMIN_ROOT}release/*`,
      access: 'path',
      body: 'none',
      deadlineMs: HOUR,
      isTransfer: true,
      async serve({ rest, response, advance }) {
        const { content, sha256 = '' } = await deps.upgrades.programOf(rest);
        response.writeHead(200, { 'Content-Type': 'application/gzip', [HASH_HEADER]: sha256 });
        await pipeline(
          content,
          async function* (parts: AsyncIterable<Buffer>) {
            for await (const part of parts) {
              advance?.(part.length);
              yield part;
            }
          },
          bodyOf(response),
        );
      },
    },
    {
      methods: ['POST'],
      path: `${ADMIN_ROOT}upgrade`,
      access: 'path',
      body: { maxBytes: MAX_ARCHIVE_BYTES, streamed: true },
      deadlineMs: HOUR,
      isTransfer: true,
      serve: json(({ upload, url: { searchParams } }) =>
        deps.upgrades.take(upload, {
          hash: searchParams.get('sha256') ?? '',
          from: searchParams.get('from') ?? undefined,
        }),
      ),
    },
  ];
}

/** Reads the role out of a body that {@link ttlOf} has accepted. */
function roleOf(body: Buffer): TokenRole {
  const { witness = false, worker = false, node, dial } = JSON.parse(body.toString()) as Record<string, unknown>;
  if (typeof witness !== 'boolean') throw badRequest('witness must be true or false');
  if (typeof worker !== 'boolean') throw badRequest('worker must be true or false');
  if (node !== undefined && (typeof node !== 'string' || node === '')) throw badRequest('node must be a name');
  if (worker && (witness || dial !== undefined)) throw badRequest('a worker token cannot have witness or dial');
  return { witness, worker, node };
}

/** Reads the reach out of a body that {@link ttlOf} has accepted. */
function reachOf(body: Buffer): TokenReach {
  const { address, dial } = JSON.parse(body.toString()) as { address?: unknown; dial?: unknown };
  if (address !== undefined && typeof address !== 'string') throw badRequest('address must be a string');
  if (dial !== undefined && typeof dial !== 'string') throw badRequest('dial must be a string');
  if (address !== undefined && dial !== undefined) throw badRequest('give address or dial, not both');
  return { address, dial };
}

function ttlOf(body: Buffer): number {
  let ttl: unknown;
  try {
    ttl = (JSON.parse(body.toString()) as { ttlSeconds?: unknown }).ttlSeconds;
  } catch {
    throw badRequest('the body must be JSON with ttlSeconds');
  }
  if (typeof ttl !== 'number' || !Number.isFinite(ttl) || ttl <= 0 || ttl > MAX_TTL_SECONDS) {
    throw badRequest(`ttlSeconds must be between 1 and ${MAX_TTL_SECONDS}`);
  }
  return ttl;
}
