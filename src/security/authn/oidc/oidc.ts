/**
 * The API server's side of OIDC sign-in. Every call reads the configuration from this peer's replica, so a change
 * applies from the next request. Without a configuration it costs one lookup and loads nothing.
 */
import { AUTHENTICATION_NAME, type GrantedTokens, type LoginSettings } from '../../../api/authentication/login.js';
import type { TokenAnswer, TokenAuthenticator } from '../authenticator.js';
import type { Providers, ProvidersDeps } from './providers.js';

export class Oidc implements TokenAuthenticator {
  private providers: Promise<Providers> | undefined;

  /** @param apiAudiences A TokenReview for other audiences accepts no OIDC token, as upstream. */
  constructor(
    private readonly deps: ProvidersDeps,
    private readonly apiAudiences: readonly string[],
  ) {}

  async authenticate(token: string, wanted: readonly string[] = this.apiAudiences): Promise<TokenAnswer | undefined> {
    const audiences = wanted.filter((audience) => this.apiAudiences.includes(audience));
    const user = audiences.length === 0 ? undefined : await (await this.current())?.authenticate(token);
    return user && { user, audiences };
  }

  async loginSettings(): Promise<LoginSettings | undefined> {
    return (await this.current())?.loginSettings();
  }

  async exchange(grant: unknown): Promise<GrantedTokens | undefined> {
    return (await this.current())?.exchange(grant);
  }

  private async current(): Promise<Providers | undefined> {
    const map = this.deps.configMaps.get(AUTHENTICATION_NAME);
    if (map === undefined) return (this.providers = undefined);
    this.providers ??= import('./providers.js').then((loaded) => new loaded.Providers(this.deps));
    const providers = await this.providers;
    providers.configure(map);
    return providers;
  }
}
