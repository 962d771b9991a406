/** The table of skein's own routes on the API port. Each declares its authorization, body limit and deadline. */
import type { Readable } from 'node:stream';
import { CONFLICTS_PATH } from '../api/conflicts.js';
import { rfc3339 } from '../base/clock.js';
import { badRequest, notFoundPath } from '../api/errors.js';
import type { NetworkReport } from '../api/network-report.js';
import type { Target } from '../control/apiserver/http/access.js';
import { connectionOf } from '../control/apiserver/http/exchange.js';
import { sendBytes, sendJson } from '../control/apiserver/http/response.js';
import type { PathExtension, Route, RouteCall } from '../control/apiserver/http/routes.js';
import type { Sessions } from '../security/authn/sessions.js';
import { CA_PATH, JOIN_PATH, MAX_JOIN_BODY_BYTES, WITNESS_PATH } from '../security/ca/join-protocol.js';
import type { JoinAnswer } from '../security/ca/join-server.js';
import { sendBackup, type BackupDeps } from './backup-endpoint.js';
import { describeChaos, startChaos, type ChaosDeps } from './chaos.js';
import { answerConflicts, conflictsTarget, type ConflictsDeps } from './conflicts-endpoint.js';
import { DASHBOARD_PATH, type Dashboard } from './dashboard.js';
import { answerHistory, HISTORY_PREFIX, historyTarget, type HistoryDeps } from './history-endpoint.js';
import { linkRoutes, type LinkRoutesDeps } from './link-routes.js';
import { loginRoutes, type LoginDeps } from './login-routes.js';
import { LOGS_PATH, logsTarget, sendMergedLogs, type LogsDeps } from './logs-endpoint.js';
import { namespaceStart } from './namespace-start.js';
import type { PeerForwarder } from './peer-forwarding.js';
import type { RotationCoordinator } from '../rotation/coordinator.js';
import { MAX_ARCHIVE_BYTES, type Upgrades } from './upgrades.js';
import { registryRoutes, type RegistryHandlers } from '../registry/server/routes.js';
import { workerRoutes, type WorkerHandlers } from '../workers/peer/routes.js';

const ROOT = '/skein/v1/';
const [KIB, GIB] = [2 ** 10, 2 ** 30];
const [SECOND, MINUTE, HOUR] = [1000, 60_000, 3_600_000];
const MAX_TTL_SECONDS = 365 * 24 * 3600;

/** Whoever may ask who they are may have a token that says it. */
const WHO_AM_I: Target = {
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

/** Where the new machine reaches the cluster, or where this peer is to dial the new machine. */
interface TokenReach {
  readonly address: string | undefined;
  readonly dial: string | undefined;
}

/** What a token admits: any machine, unless told. */
interface TokenRole {
  readonly witness: boolean;
  readonly worker: boolean;
  /** Only this node, for a change of its role. */
  readonly node: string | undefined;
}

export interface AdminDeps {
  /** Of the CA that signs now. */
  caPem(): string;
  /** `localAddress`: at which of this machine's addresses the request arrived. */
  join(body: Uint8Array, witness: boolean, localAddress: string | undefined): Promise<JoinAnswer>;
  status(): unknown;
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
  readonly registry: () => Promise<RegistryHandlers>;
  readonly workers: () => Promise<WorkerHandlers>;
  /** Prepares this peer to come back as a worker, with that token, once it is removed. */
  demote(token: string): Promise<void>;
  readonly history: HistoryDeps;
  readonly conflicts: ConflictsDeps;
  readonly backup: BackupDeps;
  readonly logs: LogsDeps;
  /** What `skein chaos` may do to this peer. */
  readonly chaos: ChaosDeps;
  readonly upgrades: Upgrades;
  readonly rotation: Pick<RotationCoordinator, 'status' | 'order'>;
  readonly dashboard: Dashboard;
  /** Turns a certificate into a token for some hours. */
  readonly sessions: Pick<Sessions, 'issue'>;
  readonly oidc: LoginDeps;
  readonly links: LinkRoutesDeps;
}

export const createAdminApi = (deps: AdminDeps): PathExtension => ({
  root: ROOT,
  routes: [
    ...anonymousRoutes(deps),
    ...userRoutes(deps),
    ...clusterRoutes(deps),
    ...linkRoutes(deps.links),
    ...transferRoutes(deps),
    ...registryRoutes(deps.registry, WHO_AM_I),
    ...workerRoutes(deps.workers),
  ],
  preflight: (request, response) => deps.dashboard.allowPeerOrigin(request, response),
  upgrade: (pathname, socket) => deps.links.upgrade(pathname, socket),
});

/** A handler whose result is the JSON body of the response. */
const json =
  (answer: (call: RouteCall) => unknown, code = 200) =>
  async (call: RouteCall) =>
    sendJson(call.request, call.response, code, await answer(call));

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
      path: `${ROOT}sessions`,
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
  const route = (method: string, path: string, body: Route['body'], serve: Route['serve']): Route => ({
    methods: [method],
    path: ROOT + path,
    access: 'path',
    body,
    deadlineMs: MINUTE,
    serve,
  });
  const createToken = ({ body }: RouteCall) => deps.tokens.create(ttlOf(body), roleOf(body), reachOf(body));
  const revokeToken = async ({ rest }: RouteCall) => {
    if (!(await deps.tokens.revoke(rest))) throw notFoundPath();
    return { id: rest };
  };
  const listTokens = async () => ({ items: await deps.tokens.list() });
  const removePeer = ({ rest, url }: RouteCall) => deps.removePeer(rest, url.searchParams.get('force') === 'true');
  const demote = async ({ body }: RouteCall) => {
    await deps.demote(body.toString());
    return { role: 'worker' };
  };
  const status = () => deps.status();
  const network = ({ url }: RouteCall) => deps.network(url.searchParams.get('test') === 'true');
  const upgradeState = () => deps.upgrades.state();
  const rotationStatus = () => deps.rotation.status();
  const rotate = ({ body }: RouteCall) => deps.rotation.order(body);
  const chaosState = () => describeChaos(deps.chaos);
  const chaos = ({ body }: RouteCall) => startChaos(deps.chaos, body);
  return [
    route('GET', 'status', 'none', json(status)),
    route('GET', 'network', 'none', json(network)),
    route('GET', 'via/*', 'none', (call) => deps.forwarder.forward(call)),
    route('GET', 'tokens', 'none', json(listTokens)),
    route('POST', 'tokens', { maxBytes: 64 * KIB }, json(createToken, 201)),
    route('DELETE', 'tokens/*', 'none', json(revokeToken)),
    route('DELETE', 'peers/*', 'none', json(removePeer)),
    route('POST', 'role', { maxBytes: 16 * KIB }, json(demote)),
    route('GET', 'upgrade', 'none', json(upgradeState)),
    route('GET', 'rotation', 'none', json(rotationStatus)),
    route('POST', 'rotation', { maxBytes: 64 * KIB }, json(rotate, 202)),
    route('GET', 'chaos', 'none', json(chaosState)),
    route('POST', 'chaos', { maxBytes: 4 * KIB }, json(chaos, 202)),
  ];
}

/** Large uploads and downloads, also for cluster administrators. */
function transferRoutes(deps: AdminDeps): Route[] {
  const backup = (path: string, withKeys: boolean): Route => ({
    methods: ['POST'],
    path: ROOT + path,
    access: 'path',
    body: 'none',
    deadlineMs: 6 * HOUR,
    longRunning: true,
    serve: ({ response }) => sendBackup(deps.backup, response, withKeys),
  });
  return [
    backup('backup', false),
    backup('backup/keys', true),
    {
      methods: ['POST'],
      path: `${ROOT}images`,
      access: 'path',
      body: { maxBytes: 256 * GIB, streamed: true },
      deadlineMs: 6 * HOUR,
      serve: json(async ({ upload }) => ({ tags: await deps.importImage(upload) })),
    },
    {
      methods: ['POST'],
      path: `${ROOT}via/*`,
      access: 'path',
      body: { maxBytes: MAX_ARCHIVE_BYTES, streamed: true },
      deadlineMs: HOUR,
      serve: (call) => deps.forwarder.forward(call),
    },
    {
      methods: ['POST'],
      path: `${ROOT}upgrade`,
      access: 'path',
      body: { maxBytes: MAX_ARCHIVE_BYTES, streamed: true },
      deadlineMs: HOUR,
      serve: json(({ upload, url: { searchParams } }) =>
        deps.upgrades.take(upload, {
          hash: searchParams.get('sha256') ?? '',
          from: searchParams.get('from') ?? undefined,
        }),
      ),
    },
  ];
}

/** Of a body that {@link ttlOf} has accepted. */
function roleOf(body: Buffer): TokenRole {
  const { witness = false, worker = false, node, dial } = JSON.parse(body.toString()) as Record<string, unknown>;
  if (typeof witness !== 'boolean') throw badRequest('witness must be true or false');
  if (typeof worker !== 'boolean') throw badRequest('worker must be true or false');
  if (node !== undefined && (typeof node !== 'string' || node === '')) throw badRequest('node must be a name');
  if (worker && (witness || dial !== undefined)) throw badRequest('a worker token cannot have witness or dial');
  return { witness, worker, node };
}

/** Of a body that {@link ttlOf} has accepted. */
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
