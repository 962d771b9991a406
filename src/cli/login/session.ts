/** Getting an ID token for a cluster: from the cache, by refreshing, or by asking the user, in this order. */
import { LOGIN_PATH, type LoginSettings } from '../../api/authentication/login.js';
import { isNotFound } from '../../api/errors.js';
import { HttpConnection, type HttpCall, type HttpConnectionOptions } from '../../client/http-connection.js';
import type { CliContext } from '../context.js';
import { CliError } from '../failure.js';
import type { Flow } from './provider.js';
import type { Session, TokenCache } from './token-cache.js';

export type Cluster = Pick<HttpConnectionOptions, 'server' | 'ca' | 'serverName'>;

/** A token that ends sooner is renewed: it has a request to last through. */
const MARGIN_MS = 30_000;

/** 0 for what is no JWT. The API server is the one that verifies. */
export function expiryMsOf(idToken: string): number {
  try {
    const { exp } = JSON.parse(Buffer.from(idToken.split('.')[1] ?? '', 'base64url').toString()) as { exp?: unknown };
    return typeof exp === 'number' ? exp * 1000 : 0;
  } catch {
    return 0;
  }
}

export async function askCluster<T>(context: CliContext, options: HttpConnectionOptions, call: HttpCall): Promise<T> {
  const connection = new HttpConnection(context, options);
  try {
    return await connection.json<T>(call);
  } finally {
    connection.close();
  }
}

/** Asks the user. Stores nothing. */
export async function signIn(
  context: CliContext,
  cluster: Cluster,
  flow: Flow,
  hasTerminal: boolean,
): Promise<Session> {
  const settings = await askCluster<LoginSettings>(context, cluster, { path: LOGIN_PATH }).catch((cause: unknown) => {
    throw isNotFound(cause) ? new CliError(`OIDC sign-in is not configured at ${cluster.server}`, 1, { cause }) : cause;
  });
  const { Provider, loginFailure } = await import('./provider.js');
  try {
    return { ...(await (await Provider.discover(context, settings)).signIn(flow, hasTerminal)), settings };
  } catch (error) {
    throw loginFailure(error);
  }
}

/** The cached session, refreshed if need be; undefined when the user has to sign in. */
export async function resume(context: CliContext, cache: TokenCache): Promise<Session | undefined> {
  const lasts = ({ idToken }: Session) => expiryMsOf(idToken) - context.clock.nowMs() > MARGIN_MS;
  const cached = await cache.read();
  if (cached === undefined || lasts(cached)) return cached;
  return cache.locked(async () => {
    // Whoever held the lock may have refreshed it.
    const session = await cache.read();
    if (session === undefined || session.idToken !== cached.idToken) return session;
    if (session.refreshToken === undefined) return undefined;
    const { Provider } = await import('./provider.js');
    const tokens = await (await Provider.discover(context, session.settings)).refresh(session.refreshToken);
    if (tokens === undefined) return undefined;
    const renewed = { ...session, ...tokens };
    await cache.write(renewed);
    return renewed;
  });
}
