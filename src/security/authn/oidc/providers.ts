/** The issuers that the cluster's ConfigMap names at present. Loaded only in a cluster that has one. */
import { decodeJwt } from 'jose';
import {
  CONFIG_KEY,
  LOGIN_KEY,
  readAuthenticators,
  readLoginSettings,
} from '../../../api/authentication/configuration.js';
import type { JwtAuthenticator } from '../../../api/authentication/jwt-authenticator.js';
import {
  AUTHENTICATION_NAMESPACE,
  ISSUER_KEYS_NAME,
  type GrantedTokens,
  type LoginSettings,
} from '../../../api/authentication/login.js';
import { withProviderDefaults, type ConfiguredLogin } from '../../../api/authentication/provider-defaults.js';
import { ApiError } from '../../../api/errors.js';
import type { ConfigMap } from '../../../api/types/core-v1.js';
import { FieldErrors } from '../../../api/validation/field-errors.js';
import type { Clock } from '../../../base/clock.js';
import { errorText, type Logger } from '../../../base/log.js';
import type { UserInfo } from '../user.js';
import { userOf } from './claims.js';
import { Issuer, issuerId } from './issuer.js';
import { exchange } from './token-exchange.js';

export interface ProvidersDeps {
  readonly clock: Clock;
  readonly log: Logger;
  /** The ConfigMaps of kube-system: read from this peer's replica, written as the cluster itself. */
  readonly configMaps: {
    get(name: string): ConfigMap | undefined;
    /** Creates one without a `resourceVersion`, and updates one with it. */
    write(map: ConfigMap): Promise<unknown>;
  };
}

interface Provider {
  readonly id: string;
  readonly authenticator: JwtAuthenticator;
  readonly issuer: Issuer;
}

/** Anonymous clients start them. */
const MAX_EXCHANGES = 16;
const REFUSAL_LOG_MS = 1_000;

export class Providers {
  private data: Readonly<Record<string, string>> = {};
  private byUrl = new Map<string, Provider>();
  private login: ConfiguredLogin | undefined;
  private exchanges = 0;
  private refusalLoggedMs = -Infinity;

  constructor(private readonly deps: ProvidersDeps) {}

  /**
   * Admission refuses what is invalid, but a stored object, such as a restored one, may be so. Then the last valid
   * configuration stays.
   */
  configure({ data = {} }: ConfigMap): void {
    if (data[CONFIG_KEY] === this.data[CONFIG_KEY] && data[LOGIN_KEY] === this.data[LOGIN_KEY]) return;
    this.data = data;
    const errors = new FieldErrors();
    const authenticators = readAuthenticators(errors, data[CONFIG_KEY]);
    if (errors.list.length === 0) {
      this.byUrl = new Map(authenticators.map((one) => [one.issuer.url, this.providerFor(one)]));
      this.login = readLoginSettings(errors, data[LOGIN_KEY], authenticators);
    }
    const [first] = errors.list;
    if (first)
      this.deps.log.error('the authentication configuration is invalid', { field: first.field, error: first.message });
  }

  /** Undefined for a token that none of the issuers claims to have made. */
  async authenticate(token: string): Promise<UserInfo | undefined> {
    const provider = this.byUrl.get(claimedIssuer(token));
    if (provider === undefined) return undefined;
    const { authenticator, issuer } = provider;
    const claims = await issuer.verify(token, authenticator.issuer.audiences);
    try {
      return userOf(authenticator, claims);
    } catch (error) {
      this.noteRefusal(claims.sub, error);
      throw error;
    }
  }

  async loginSettings(): Promise<LoginSettings | undefined> {
    const { login } = this;
    const endpoints = login && (await this.byUrl.get(login.issuer)?.issuer.endpoints());
    return (
      login && { ...withProviderDefaults(login, endpoints?.facts), authorizationEndpoint: endpoints?.authorization }
    );
  }

  /** Returns undefined if there is no interactive sign-in. */
  async exchange(grant: unknown): Promise<GrantedTokens | undefined> {
    const { login } = this;
    const provider = login && this.byUrl.get(login.issuer);
    if (!login || !provider) return undefined;
    if (this.exchanges >= MAX_EXCHANGES) throw new ApiError(429, 'TooManyRequests', 'too many sign-ins at once');
    this.exchanges++;
    try {
      return await exchange(provider.issuer, login, grant);
    } finally {
      this.exchanges--;
    }
  }

  /** A 401 gives no reason, so it is logged: only for tokens that the issuer did sign, and not for every request. */
  private noteRefusal(subject: unknown, error: unknown): void {
    const nowMs = this.deps.clock.monotonicMs();
    if (nowMs - this.refusalLoggedMs < REFUSAL_LOG_MS) return;
    this.refusalLoggedMs = nowMs;
    this.deps.log.warn('an OIDC token is refused', { subject, error: errorText(error) });
  }

  /** A change of the mappings keeps what is known of the issuer. */
  private providerFor(authenticator: JwtAuthenticator): Provider {
    const id = issuerId(authenticator.issuer);
    const known = this.byUrl.get(authenticator.issuer.url);
    if (known?.id === id) return { ...known, authenticator };
    const storedKeys = {
      get: (of: string) => this.deps.configMaps.get(ISSUER_KEYS_NAME)?.data?.[of],
      put: (of: string, keys: string) => this.storeKeys(of, keys),
    };
    return { id, authenticator, issuer: new Issuer({ ...this.deps, storedKeys }, authenticator.issuer) };
  }

  /** Stores the keys, and drops those of removed issuers. After a conflict the next fetch writes again. */
  private async storeKeys(id: string, keys: string): Promise<void> {
    const stored = this.deps.configMaps.get(ISSUER_KEYS_NAME);
    if (stored?.data?.[id] === keys) return;
    const inUse = new Set(Array.from(this.byUrl.values(), (provider) => provider.id));
    const entries = Object.entries({ ...stored?.data, [id]: keys }).filter(([key]) => inUse.has(key));
    const metadata = stored?.metadata ?? { namespace: AUTHENTICATION_NAMESPACE, name: ISSUER_KEYS_NAME };
    await this.deps.configMaps.write({ metadata, data: Object.fromEntries(entries) });
  }
}

function claimedIssuer(token: string): string {
  try {
    return decodeJwt(token).iss ?? '';
  } catch {
    return '';
  }
}
