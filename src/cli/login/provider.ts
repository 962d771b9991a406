/**
 * The identity provider as the command line uses it: the code flow with PKCE, the device flow (RFC 8628), refresh and
 * revocation.
 */
import * as oauth from 'oauth4webapi';
import { authorizationUrl, type GrantedTokens, type LoginSettings } from '../../api/authentication/login.js';
import { httpsFetch, isHttpsUrl, type HttpsFetch } from '../../platform/net/https-fetch.js';
import { isRecord } from '../../base/is-record.js';
import { openInBrowser } from '../browser.js';
import type { CliContext } from '../context.js';
import { CliError, systemText } from '../failure.js';
import { printable } from '../printers/printable.js';
import { listenOnLoopback } from './loopback.js';

export type Flow = 'auto' | 'browser' | 'device';

const LIMITS = { timeoutMs: 15_000, maxBytes: 1024 * 1024 };
/** RFC 8628, sections 3.2 and 3.5. */
const POLL_SECONDS = 5;

const isRefusal = (error: unknown) =>
  error instanceof oauth.ResponseBodyError || error instanceof oauth.AuthorizationResponseError;

/** Converts an error from this module to one for the user. */
export function loginFailure(error: unknown): unknown {
  if (!isRefusal(error)) return error;
  const why = [error.error, error.error_description].filter(Boolean).join(': ');
  return new CliError(`the identity provider refused the sign-in: ${printable(why)}`, 1, { cause: error });
}

export class Provider {
  private readonly client: oauth.Client;
  private readonly authentication: oauth.ClientAuth;

  private constructor(
    private readonly context: CliContext,
    private readonly settings: LoginSettings,
    private readonly server: oauth.AuthorizationServer,
    private readonly options: { readonly [oauth.customFetch]: HttpsFetch },
  ) {
    this.client = { client_id: settings.clientID };
    this.authentication = settings.clientSecret ? oauth.ClientSecretPost(settings.clientSecret) : oauth.None();
  }

  static async discover(context: CliContext, settings: LoginSettings): Promise<Provider> {
    const options = {
      [oauth.customFetch]: httpsFetch(context.clock, { ...LIMITS, ca: settings.certificateAuthority }),
    };
    try {
      const issuer = new URL(settings.issuer);
      const server = await oauth.processDiscoveryResponse(issuer, await oauth.discoveryRequest(issuer, options));
      return new Provider(context, settings, server, options);
    } catch (cause) {
      throw new CliError(printable(`cannot reach the identity provider ${settings.issuer}: ${systemText(cause)}`), 1, {
        cause,
      });
    }
  }

  /** Without a terminal, sign-in needs a browser that opens automatically, because no user would read a printed URL. */
  async signIn(flow: Flow, hasTerminal: boolean): Promise<GrantedTokens> {
    const tokens = flow === 'device' ? undefined : await this.byCode(flow, hasTerminal);
    if (tokens) return tokens;
    if (!hasTerminal)
      throw new CliError('you are not signed in, and there is no terminal to ask in: run `skein login`');
    return this.byDevice();
  }

  /** Undefined when the session has ended, or the provider renews no ID tokens. */
  async refresh(refreshToken: string): Promise<GrantedTokens | undefined> {
    const { server, client } = this;
    try {
      const response = await oauth.refreshTokenGrantRequest(
        server,
        client,
        this.authentication,
        refreshToken,
        this.options,
      );
      const answer = await oauth.processRefreshTokenResponse(server, client, response);
      return answer.id_token
        ? { idToken: answer.id_token, refreshToken: answer.refresh_token ?? refreshToken }
        : undefined;
    } catch (error) {
      if (isRefusal(error)) return undefined;
      throw error;
    }
  }

  async revoke(refreshToken: string): Promise<void> {
    const { server, client, authentication, options } = this;
    if (server.revocation_endpoint === undefined) return;
    await oauth.processRevocationResponse(
      await oauth.revocationRequest(server, client, authentication, refreshToken, options),
    );
  }

  /** Undefined when no browser opened and there is a better way than printing the address. */
  private async byCode(flow: Flow, hasTerminal: boolean): Promise<GrantedTokens | undefined> {
    const { context, settings, server, client } = this;
    const endpoint = server.authorization_endpoint;
    if (!isHttpsUrl(endpoint)) throw new CliError('the identity provider has no https authorization endpoint');
    const [verifier, state, nonce] = [
      oauth.generateRandomCodeVerifier(),
      oauth.generateRandomState(),
      oauth.generateRandomNonce(),
    ];
    const challenge = await oauth.calculatePKCECodeChallenge(verifier);
    const loopback = await listenOnLoopback(context.clock, settings.redirectPort ?? 0, state);
    try {
      const { redirectUri } = loopback;
      const address = authorizationUrl(endpoint, settings, { redirectUri, state, nonce, challenge });
      if (await openInBrowser(address, context)) context.stderr.write('Sign in with your browser.\n');
      else if (!hasTerminal || (flow === 'auto' && server.device_authorization_endpoint)) return undefined;
      else context.stderr.write(`Open this address in a browser on this machine:\n  ${address}\n`);
      const code = oauth.validateAuthResponse(server, client, await loopback.answer(), state);
      const response = await oauth.authorizationCodeGrantRequest(
        server,
        client,
        this.authentication,
        code,
        redirectUri,
        verifier,
        this.options,
      );
      return tokensOf(await oauth.processAuthorizationCodeResponse(server, client, response, { expectedNonce: nonce }));
    } finally {
      loopback.close();
    }
  }

  private async byDevice(): Promise<GrantedTokens> {
    const { context, settings, server, client, authentication, options } = this;
    if (!server.device_authorization_endpoint) {
      throw new CliError('the identity provider has no device flow: use --flow browser');
    }
    const scope = settings.scopes.join(' ');
    // RFC 8628 has no PKCE, but Keycloak requires it here too of a client that must use PKCE.
    const verifier = oauth.generateRandomCodeVerifier();
    const challenge = {
      code_challenge: await oauth.calculatePKCECodeChallenge(verifier),
      code_challenge_method: 'S256',
    };
    const hasPkce = server.code_challenge_methods_supported?.includes('S256') === true;
    const parameters = { scope, ...(hasPkce ? challenge : {}) };
    const asked = await oauth.deviceAuthorizationRequest(server, client, authentication, parameters, options);
    const device = await oauth.processDeviceAuthorizationResponse(server, client, await withVerificationUri(asked));
    const address = printable(device.verification_uri_complete ?? device.verification_uri);
    context.stderr.write(
      `Open this address on any device, and confirm the code ${printable(device.user_code)}:\n  ${address}\n`,
    );
    const endMs = context.clock.monotonicMs() + device.expires_in * 1000;
    let seconds = Math.max(1, device.interval ?? POLL_SECONDS);
    while (context.clock.monotonicMs() < endMs) {
      await context.clock.sleep(seconds * 1000);
      try {
        const response = await oauth.deviceCodeGrantRequest(server, client, authentication, device.device_code, {
          ...options,
          additionalParameters: hasPkce ? { code_verifier: verifier } : {},
        });
        return tokensOf(await oauth.processDeviceCodeResponse(server, client, response));
      } catch (error) {
        if (isRefusal(error) && error.error === 'slow_down') seconds += POLL_SECONDS;
        else if (!isRefusal(error) || error.error !== 'authorization_pending') throw error;
      }
    }
    throw new CliError('the code has expired');
  }
}

/** Google calls it `verification_url`. */
async function withVerificationUri(response: Response): Promise<Response> {
  const body: unknown = await response
    .clone()
    .json()
    .catch(() => undefined);
  if (!response.ok || !isRecord(body)) return response;
  return Response.json({ verification_uri: body['verification_url'], ...body }, { status: response.status });
}

function tokensOf({ id_token: idToken, refresh_token: refreshToken }: oauth.TokenEndpointResponse): GrantedTokens {
  if (idToken === undefined) throw new CliError('the identity provider gave no ID token');
  return { idToken, refreshToken };
}
