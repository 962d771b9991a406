/**
 * One OpenID provider as a peer knows it: its endpoints and its public keys. Both are fetched when they are needed and
 * stale, or when no key fits a token. While the provider cannot be reached, the keys that any peer fetched last stay
 * valid, however old.
 */
import { createHash } from 'node:crypto';
import { createLocalJWKSet, errors, jwtVerify, type JSONWebKeySet, type JWTPayload } from 'jose';
import type { IssuerSpec } from '../../../api/authentication/jwt-authenticator.js';
import type { ProviderFacts } from '../../../api/authentication/provider-defaults.js';
import type { Clock } from '../../../base/clock.js';
import { FetchError, httpsFetch, isHttpsUrl, type HttpsFetch } from '../../../platform/net/https-fetch.js';
import { isRecord } from '../../../base/is-record.js';
import { errorText, type Logger } from '../../../base/log.js';
import { refusal } from './claims.js';

export const ISSUER_LIMITS = Object.freeze({
  /** How long a key that the provider has withdrawn may still be accepted. */
  maxAgeMs: 10 * 60_000,
  /** Anybody can send a token that fits no key. */
  retryMs: 10_000,
  timeoutMs: 5_000,
  maxBytes: 256 * 1024,
});

/** Asymmetric only: the keys are public. */
const ALGORITHMS = ['RS', 'PS', 'ES'].flatMap((family) => ['256', '384', '512'].map((bits) => family + bits));
/** How far the provider's clock may be ahead. */
const LEEWAY_SECONDS = 60;

export interface IssuerDeps {
  readonly clock: Clock;
  readonly log: Logger;
  /** Key sets as JSON, shared by all peers. */
  readonly storedKeys: {
    get(id: string): string | undefined;
    put(id: string, keys: string): Promise<void>;
  };
}

export interface Endpoints {
  readonly authorization: string | undefined;
  readonly token: string | undefined;
  readonly facts: ProviderFacts;
}

/** Keys count only for the address and the trust that they were fetched with. */
export const issuerId = ({ url, discoveryURL = '', certificateAuthority = '' }: IssuerSpec): string =>
  createHash('sha256')
    .update(JSON.stringify([url, discoveryURL, certificateAuthority]))
    .digest('hex');

const fitsNoKey = (error: unknown) =>
  error instanceof errors.JWKSNoMatchingKey || error instanceof errors.JWSSignatureVerificationFailed;

export class Issuer {
  readonly fetch: HttpsFetch;
  private readonly id: string;
  private fetched: { readonly endpoints: Endpoints; readonly keys: string; isStored: boolean } | undefined;
  private attempt: { readonly atMs: number; readonly failure?: string } | undefined;
  private fetching: Promise<void> | undefined;
  private parsed: { readonly text: string; readonly keys: ReturnType<typeof createLocalJWKSet> } | undefined;

  constructor(
    private readonly deps: IssuerDeps,
    private readonly spec: IssuerSpec,
  ) {
    this.id = issuerId(spec);
    this.fetch = httpsFetch(deps.clock, { ...ISSUER_LIMITS, ca: spec.certificateAuthority });
  }

  /** Undefined while this peer has not reached the provider. */
  async endpoints(): Promise<Endpoints | undefined> {
    await this.refresh(this.fetched ? ISSUER_LIMITS.maxAgeMs : ISSUER_LIMITS.retryMs);
    return this.fetched?.endpoints;
  }

  /** The claims of a token that this issuer made for one of the audiences. Rejects with a `TokenRefusal`. */
  async verify(token: string, audiences: readonly string[]): Promise<JWTPayload> {
    // Requests do not wait for a provider that is known to be away.
    if (this.attempt?.failure !== undefined && this.keysText() !== undefined) void this.refresh(ISSUER_LIMITS.retryMs);
    else
      await this.refresh(
        this.keysText() === undefined && this.attempt ? ISSUER_LIMITS.retryMs : ISSUER_LIMITS.maxAgeMs,
      );
    try {
      return await this.check(token, audiences).catch(async (error: unknown) => {
        if (!fitsNoKey(error)) throw error;
        await this.refresh(ISSUER_LIMITS.retryMs);
        return this.check(token, audiences);
      });
    } catch (error) {
      // Keys are the provider's input too, and a bad one fails in any way.
      throw refusal(`verify token: ${errorText(error)}`, error);
    }
  }

  /** Another peer may have seen newer keys than this one could. */
  private keysText(): string | undefined {
    const { fetched, attempt } = this;
    if (fetched && (attempt?.failure === undefined || !fetched.isStored)) return fetched.keys;
    return this.deps.storedKeys.get(this.id) ?? fetched?.keys;
  }

  private async check(token: string, audiences: readonly string[]): Promise<JWTPayload> {
    const text = this.keysText();
    if (text === undefined) throw new FetchError(`the issuer's keys are not known: ${this.attempt?.failure ?? ''}`);
    if (this.parsed?.text !== text) this.parsed = { text, keys: createLocalJWKSet(JSON.parse(text) as JSONWebKeySet) };
    const nowMs = this.deps.clock.nowMs();
    const options = {
      algorithms: ALGORITHMS,
      issuer: this.spec.url,
      audience: [...audiences],
      requiredClaims: ['exp'],
      currentDate: new Date(nowMs),
      clockTolerance: LEEWAY_SECONDS,
    };
    const { payload } = await jwtVerify(token, this.parsed.keys, options).catch(async (error: unknown) => {
      if (!(error instanceof errors.JWKSMultipleMatchingKeys)) throw error;
      // The token names no key.
      for await (const key of error) {
        const verified = await jwtVerify(token, key, options).catch((cause: unknown) => {
          if (!fitsNoKey(cause)) throw cause;
        });
        if (verified) return verified;
      }
      throw new errors.JWSSignatureVerificationFailed();
    });
    if ((payload.exp ?? 0) * 1000 <= nowMs) throw new errors.JWTExpired('token is expired', payload);
    return payload;
  }

  /** Fetches unless the last attempt is younger. One fetch at a time; never rejects. */
  private async refresh(olderThanMs: number): Promise<void> {
    const { clock, log } = this.deps;
    if (this.attempt && clock.monotonicMs() - this.attempt.atMs < olderThanMs) return;
    this.fetching ??= this.download()
      .then(
        () => void (this.attempt = { atMs: clock.monotonicMs() }),
        (error: unknown) => {
          const failure = errorText(error);
          if (failure !== this.attempt?.failure)
            log.warn('cannot fetch OIDC keys', { issuer: this.spec.url, error: failure });
          this.attempt = { atMs: clock.monotonicMs(), failure };
        },
      )
      .finally(() => (this.fetching = undefined));
    await this.fetching;
  }

  private async download(): Promise<void> {
    const { url, discoveryURL } = this.spec;
    const about = await this.document(discoveryURL || `${url.replace(/\/$/, '')}/.well-known/openid-configuration`);
    if (about['issuer'] !== url) throw new FetchError('the discovery document names another issuer');
    const endpoint = (name: string) => (isHttpsUrl(about[name]) ? about[name] : undefined);
    const keysUrl = endpoint('jwks_uri');
    if (keysUrl === undefined) throw new FetchError('the discovery document has no https jwks_uri');
    const { keys } = await this.document(keysUrl);
    if (!Array.isArray(keys) || !keys.every(isRecord)) throw new FetchError(`${keysUrl} is no JSON Web Key Set`);
    const scopes = about['scopes_supported'];
    const facts = { scopesSupported: Array.isArray(scopes) ? scopes : undefined, isEntra: 'msgraph_host' in about };
    const fetched = {
      endpoints: { authorization: endpoint('authorization_endpoint'), token: endpoint('token_endpoint'), facts },
      // Certificate chains are large and not used.
      keys: JSON.stringify({ keys: keys.map(({ x5c: _chain, ...key }) => key) }),
      isStored: false,
    };
    this.fetched = fetched;
    // Authentication does not wait for a write.
    this.deps.storedKeys.put(this.id, fetched.keys).then(
      () => (fetched.isStored = true),
      (error: unknown) => this.deps.log.warn('cannot store OIDC keys', { issuer: url, error: errorText(error) }),
    );
  }

  private async document(url: string): Promise<Record<string, unknown>> {
    const response = await this.fetch(url, { headers: { accept: 'application/json' } });
    const body: unknown = response.ok ? await response.json().catch(() => undefined) : undefined;
    if (!isRecord(body)) throw new FetchError(`GET ${url}: status ${response.status} without a JSON object`);
    return body;
  }
}
