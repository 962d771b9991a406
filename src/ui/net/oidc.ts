/**
 * Sign-in with the cluster's identity provider: the authorization code flow with PKCE, and renewal by a refresh token.
 */
import {
  authorizationUrl,
  LOGIN_PATH,
  LOGIN_TOKEN_PATH,
  type Grant,
  type GrantedTokens,
  type LoginSettings,
} from '../../api/authentication/login.js';
import { claimsOf } from '../model/token.js';
import { ApiFailure, type Api, type Keep } from './api.js';

/** What the page must remember while the browser is at the provider. */
interface Pending {
  readonly state: string;
  readonly nonce: string;
  readonly verifier: string;
  /** Where the user wanted to go. */
  readonly hash: string;
}

const PENDING = 'skein.sign-in';

const base64url = (bytes: Uint8Array) =>
  btoa(String.fromCharCode(...bytes))
    .replaceAll('+', '-')
    .replaceAll('/', '_')
    .replaceAll('=', '');
const secret = () => base64url(crypto.getRandomValues(new Uint8Array(32)));
const redirectUri = () => `${location.origin}/ui/`;

/** Undefined in a cluster without OIDC sign-in. */
export async function loginSettings(api: Api): Promise<LoginSettings | undefined> {
  try {
    return await api.json<LoginSettings>(LOGIN_PATH);
  } catch (error) {
    if (error instanceof ApiFailure) return undefined;
    throw error;
  }
}

/** Leaves the page for the provider's. */
export async function beginSignIn(settings: LoginSettings, storage: Keep): Promise<void> {
  const endpoint = settings.authorizationEndpoint;
  if (endpoint === undefined) throw new Error(`This peer cannot reach the identity provider ${settings.issuer}.`);
  const pending: Pending = { state: secret(), nonce: secret(), verifier: secret(), hash: location.hash };
  const digest = await crypto.subtle.digest('SHA-256', new TextEncoder().encode(pending.verifier));
  storage.setItem(PENDING, JSON.stringify(pending));
  const challenge = base64url(new Uint8Array(digest));
  location.assign(authorizationUrl(endpoint, settings, { ...pending, redirectUri: redirectUri(), challenge }));
}

/** The tokens, when the browser has just come back from the provider. The code disappears from the address. */
export async function finishSignIn(api: Api, storage: Keep): Promise<GrantedTokens | undefined> {
  const query = new URLSearchParams(location.search);
  if (!query.has('state')) return undefined;
  const pending = JSON.parse(storage.getItem(PENDING) ?? 'null') as Pending | null;
  storage.removeItem(PENDING);
  history.replaceState(history.state, '', location.pathname);
  if (pending?.state !== query.get('state')) throw new Error('This sign-in was not started in this tab. Try again.');
  const code = query.get('code');
  if (code === null) {
    throw new Error(
      `The identity provider refused the sign-in: ${query.get('error_description') ?? query.get('error')}`,
    );
  }
  const body: Grant = { code, codeVerifier: pending.verifier, redirectUri: redirectUri() };
  const tokens = await api.json<GrantedTokens>(LOGIN_TOKEN_PATH, { method: 'POST', body });
  if (claimsOf(tokens.idToken)['nonce'] !== pending.nonce) throw new Error('The token is for another sign-in.');
  if (pending.hash !== '') location.replace(pending.hash);
  return tokens;
}
