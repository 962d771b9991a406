/** Providers differ in how a client asks for a refresh token. This fills in what `login.yaml` leaves open. Pure. */
import type { LoginSettings } from './login.js';

export type ConfiguredLogin = Omit<LoginSettings, 'scopes'> & { readonly scopes?: readonly string[] | undefined };

/** Facts from the provider's discovery document. */
export interface ProviderFacts {
  readonly scopesSupported?: readonly unknown[] | undefined;
  /** Whether the document has the fields that Entra ID adds. */
  readonly isEntra?: boolean;
}

const BASIC_SCOPES = ['openid', 'email', 'profile'];
const OFFLINE = 'offline_access';
/** These two providers are recognized even while the peer cannot fetch the discovery document. */
const GOOGLE = 'https://accounts.google.com';
const ENTRA = 'https://login.microsoftonline.com/';

export function withProviderDefaults(login: ConfiguredLogin, facts: ProviderFacts = {}): LoginSettings {
  // Where users may not consent themselves, a forced prompt blocks them even after an administrator has consented.
  if (facts.isEntra === true || login.issuer.startsWith(ENTRA)) {
    const scopes = login.scopes ?? [...BASIC_SCOPES, OFFLINE];
    return { ...login, scopes, parameters: { prompt: '', ...login.parameters } };
  }
  if (login.scopes) return { ...login, scopes: login.scopes };
  const knowsOffline = facts.scopesSupported?.includes(OFFLINE) ?? login.issuer !== GOOGLE;
  if (knowsOffline) return { ...login, scopes: [...BASIC_SCOPES, OFFLINE] };
  // Google refuses the scope, and gives a refresh token for these parameters. Others ignore the first (RFC 6749,
  // section 3.1).
  const parameters = { access_type: 'offline', prompt: 'consent', ...login.parameters };
  return { ...login, scopes: BASIC_SCOPES, parameters };
}
