/** Where OIDC sign-in is configured, and what a peer reports about it to `skein login` and the dashboard. */

export const AUTHENTICATION_NAMESPACE = 'kube-system';
/** The ConfigMap that administrators write. */
export const AUTHENTICATION_NAME = 'skein-authentication';
/** The ConfigMap in which peers keep the issuers' public keys. */
export const ISSUER_KEYS_NAME = 'skein-authentication-keys';

/** GET returns {@link LoginSettings}, or 404 if there is no interactive sign-in. */
export const LOGIN_PATH = '/skein/v1/login';
/** POST of a {@link Grant} answers {@link GrantedTokens}. */
export const LOGIN_TOKEN_PATH = `${LOGIN_PATH}/token`;

/** Public: anybody who reaches the API can read it. */
export interface LoginSettings {
  readonly issuer: string;
  readonly certificateAuthority?: string | undefined;
  readonly clientID: string;
  readonly clientSecret?: string | undefined;
  readonly scopes: readonly string[];
  /** More parameters of the authorization request. */
  readonly parameters: Readonly<Record<string, string>>;
  /** The port of the loopback redirect; any free one unless given. */
  readonly redirectPort?: number | undefined;
  /** Absent while the peer cannot reach the issuer. */
  readonly authorizationEndpoint?: string | undefined;
}

export type Grant =
  | { readonly code: string; readonly codeVerifier: string; readonly redirectUri: string }
  | { readonly refreshToken: string };

export interface GrantedTokens {
  readonly idToken: string;
  readonly refreshToken?: string | undefined;
}

export interface AuthorizationRequest {
  readonly redirectUri: string;
  readonly state: string;
  readonly nonce: string;
  /** The SHA-256 of the code verifier (RFC 7636). */
  readonly challenge: string;
}

/** Where the browser is sent to sign in, by the authorization code flow with PKCE. */
export function authorizationUrl(endpoint: string, settings: LoginSettings, request: AuthorizationRequest): string {
  const url = new URL(endpoint);
  const parameters = {
    // OpenID Connect Core 1.0, section 11.
    prompt: settings.scopes.includes('offline_access') ? 'consent' : '',
    ...settings.parameters,
    response_type: 'code',
    client_id: settings.clientID,
    scope: settings.scopes.join(' '),
    redirect_uri: request.redirectUri,
    state: request.state,
    nonce: request.nonce,
    code_challenge: request.challenge,
    code_challenge_method: 'S256',
  };
  for (const [name, value] of Object.entries(parameters)) if (value !== '') url.searchParams.set(name, value);
  return url.href;
}
