/**
 * Redeems the dashboard's grants at the provider: its page may talk to peers only, and many providers allow no
 * cross-origin request.
 */
import type { GrantedTokens } from '../../../api/authentication/login.js';
import type { ConfiguredLogin } from '../../../api/authentication/provider-defaults.js';
import { ApiError, badRequest, serviceUnavailable } from '../../../api/errors.js';
import { FetchError } from '../../../platform/net/https-fetch.js';
import { isRecord } from '../../../base/is-record.js';
import type { Issuer } from './issuer.js';

function parametersOf(grant: unknown): Record<string, string> {
  const { code, codeVerifier, redirectUri, refreshToken } = isRecord(grant) ? grant : {};
  if (typeof refreshToken === 'string') return { grant_type: 'refresh_token', refresh_token: refreshToken };
  if (typeof code !== 'string' || typeof codeVerifier !== 'string' || typeof redirectUri !== 'string') {
    throw badRequest('the body must have code, codeVerifier and redirectUri, or refreshToken');
  }
  return { grant_type: 'authorization_code', code, code_verifier: codeVerifier, redirect_uri: redirectUri };
}

/**
 * Rejects with a 400 for what is no grant, a 401 for one that the provider refuses, and a 503 when it does not answer.
 */
export async function exchange(issuer: Issuer, login: ConfiguredLogin, grant: unknown): Promise<GrantedTokens> {
  const body = new URLSearchParams({ ...parametersOf(grant), client_id: login.clientID });
  if (login.clientSecret) body.set('client_secret', login.clientSecret);
  const endpoint = (await issuer.endpoints())?.token;
  const unreachable = () => serviceUnavailable(`this peer cannot reach the identity provider ${login.issuer}`);
  if (endpoint === undefined) throw unreachable();
  const headers = { 'content-type': 'application/x-www-form-urlencoded', accept: 'application/json' };
  const response = await issuer.fetch(endpoint, { method: 'POST', headers, body }).catch((error: unknown) => {
    throw error instanceof FetchError ? unreachable() : error;
  });
  if (response.status >= 500) throw unreachable();
  const answer: unknown = await response.json().catch(() => undefined);
  const { id_token: idToken, refresh_token: refreshToken, error } = isRecord(answer) ? answer : {};
  if (typeof idToken === 'string') return { idToken, ...(typeof refreshToken === 'string' ? { refreshToken } : {}) };
  const why = typeof error === 'string' ? error.slice(0, 100) : 'no ID token';
  throw new ApiError(401, 'Unauthorized', `the identity provider refused the sign-in: ${why}`);
}
