/** A real OpenID provider on loopback, at which everybody is signed in as `alice` without being asked. */
import { createHash, generateKeyPairSync, type KeyObject } from 'node:crypto';
import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer, request } from 'node:https';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { SignJWT } from 'jose';
import Provider, { type Configuration } from 'oidc-provider';
import { systemClock } from '../../../src/base/clock.js';
import { systemRandom } from '../../../src/base/random.js';
import { ClusterCa } from '../../../src/security/ca/authority.js';

const ALICE = { sub: 'alice', email: 'alice@example.com', email_verified: true, groups: ['developers'] };
const DEVICE_GRANT = 'urn:ietf:params:oauth:grant-type:device_code';
const newKey = () => generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey;

export class IdentityProvider {
  url = '';
  /** While false, connections are dropped. */
  isUp = true;
  idTokenSeconds = 3600;
  /** Imitates Keycloak, which can require PKCE in the device flow, and Google, which answers with `verification_url`. */
  hasDeviceQuirks = false;
  keyFetches = 0;
  refreshes = 0;
  private key = newKey();
  private keyId = 0;
  private deviceChallenge: unknown;
  private serve: (request: IncomingMessage, response: ServerResponse) => Promise<unknown> = () => Promise.resolve();
  private close: () => void = () => undefined;

  private constructor(
    readonly caPem: string,
    private readonly redirectUris: readonly string[],
  ) {}

  static async start(redirectUris: readonly string[] = []): Promise<IdentityProvider> {
    const ca = await ClusterCa.create({ clock: systemClock, random: systemRandom }, 'identity-provider');
    const { keyPem, certPem } = await ca.issueServing({ nodeName: 'identity-provider', addresses: [] });
    const made = new IdentityProvider(ca.certPem, redirectUris);
    const server = createServer({ key: keyPem, cert: certPem }, (incoming, response) => {
      if (incoming.url === '/jwks' && made.isUp) made.keyFetches++;
      if (made.isUp) made.serve(incoming, response).catch((error: Error) => response.destroy(error));
      else response.destroy();
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    made.url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
    made.close = () => server.close().closeAllConnections();
    made.rotateKey();
    return made;
  }

  stop(): void {
    this.close();
  }

  /** The old key is withdrawn at once. */
  rotateKey(): void {
    this.key = newKey();
    this.keyId++;
    const provider = new Provider(this.url, this.configuration());
    provider.on(
      'grant.success',
      ({ oidc }) => (this.refreshes += Number(oidc.params?.['grant_type'] === 'refresh_token')),
    );
    provider.use(async (context, next) => {
      await next();
      if (context.path === '/device/auth') Object.assign(context.body as object, { interval: 1 });
      if (!this.hasDeviceQuirks) return;
      const sent = (context as { oidc?: { body?: Record<string, unknown> } }).oidc?.body ?? {};
      if (context.path === '/device/auth') {
        this.deviceChallenge = sent['code_challenge_method'] === 'S256' && sent['code_challenge'];
        const {
          verification_uri: _bare,
          verification_uri_complete: url,
          ...rest
        } = context.body as Record<string, unknown>;
        context.body = { ...rest, verification_url: url };
      }
      const proof = createHash('sha256').update(String(sent['code_verifier'])).digest('base64url');
      if (sent['grant_type'] === DEVICE_GRANT && proof !== this.deviceChallenge)
        Object.assign(context, { status: 400, body: { error: 'invalid_grant', error_description: 'PKCE failed' } });
    });
    const callback = provider.callback();
    this.serve = async (incoming, response) => {
      if (!incoming.url?.startsWith('/interaction/')) return callback(incoming, response);
      const { params } = await provider.interactionDetails(incoming, response);
      const grant = new provider.Grant({ accountId: ALICE.sub, clientId: 'skein' });
      grant.addOIDCScope(String(params['scope']));
      const result = { login: { accountId: ALICE.sub }, consent: { grantId: await grant.save() } };
      return provider.interactionFinished(incoming, response, result);
    };
  }

  /** An ID token with other claims than a sign-in would give. */
  token(claims: object = {}, key: KeyObject = this.key): Promise<string> {
    const exp = Math.floor(systemClock.nowMs() / 1000) + 3600;
    return new SignJWT({ ...ALICE, iss: this.url, aud: 'skein', exp, ...claims })
      .setProtectedHeader({ alg: 'ES256', kid: String(this.keyId) })
      .sign(key);
  }

  /** Does what a person with a browser would: follows redirects and submits forms, until neither comes. */
  async visit(address: string): Promise<void> {
    const cookies = new Map<string, string>();
    for (let url = new URL(address), form: URLSearchParams | undefined; ;) {
      if (url.protocol === 'http:') {
        await (await fetch(url)).text();
        return;
      }
      const headers = { cookie: [...cookies.values()].join('; '), 'content-type': 'application/x-www-form-urlencoded' };
      const sent = request(url, { method: form ? 'POST' : 'GET', headers, ca: this.caPem, agent: false });
      const [answer] = (await once(sent.end(form?.toString()), 'response')) as [IncomingMessage];
      const page = await text(answer);
      if ((answer.statusCode ?? 0) >= 400) throw new Error(`${url.href}: ${page}`);
      for (const line of answer.headers['set-cookie'] ?? [])
        cookies.set(line.split('=')[0] ?? '', line.split(';')[0] ?? '');
      const next = answer.headers.location ?? /<form [^>]*action="([^"]+)"/.exec(page)?.[1];
      if (next === undefined) return;
      const fields = Array.from(page.matchAll(/name="(\w+)" value="([^"]*)"\/>/g), ([, name = '', value = '']) => [
        name,
        value,
      ]);
      form = answer.headers.location ? undefined : new URLSearchParams(fields as [string, string][]);
      url = new URL(next, url);
    }
  }

  private configuration(): Configuration {
    const hour = 3600;
    return {
      clients: [
        {
          client_id: 'skein',
          application_type: 'native',
          token_endpoint_auth_method: 'none',
          id_token_signed_response_alg: 'ES256',
          grant_types: ['authorization_code', 'refresh_token', DEVICE_GRANT],
          redirect_uris: ['http://127.0.0.1/callback', ...this.redirectUris],
        },
      ],
      jwks: { keys: [{ ...this.key.export({ format: 'jwk' }), kid: String(this.keyId) }] },
      claims: { openid: ['sub'], email: ['email', 'email_verified'], profile: ['groups'] },
      conformIdTokenClaims: false,
      cookies: { keys: ['test'] },
      features: { devInteractions: { enabled: false }, deviceFlow: { enabled: true }, revocation: { enabled: true } },
      findAccount: () => ({ accountId: ALICE.sub, claims: () => ALICE }),
      // Its own page loads a font from the internet.
      renderError: (context, out) => void (context.body = out),
      ttl: {
        IdToken: () => this.idTokenSeconds,
        ...Object.fromEntries(
          ['AccessToken', 'DeviceCode', 'Grant', 'Interaction', 'RefreshToken', 'Session'].map((kind) => [kind, hour]),
        ),
      },
    };
  }
}
