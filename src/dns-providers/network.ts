/** How controllers reach DNS providers. Their code is loaded on first use. */
import type { Clock } from '../base/clock.js';
import type { Random } from '../base/random.js';
import type { DnsProvider } from './settings.js';
import type { DnsZone } from './zone.js';

export interface DnsNetwork {
  zone(provider: DnsProvider): Promise<DnsZone>;
  /** Whether every name server of the zone that answers has these TXT values. Rejects if none is found or answers. */
  isPublished(provider: DnsProvider, name: string, values: readonly string[]): Promise<boolean>;
}

export const dnsNetwork = (deps: { readonly clock: Clock; readonly random: Random }): DnsNetwork => ({
  async zone(provider) {
    const { access } = provider;
    return access.provider === 'rfc2136'
      ? (await import('./rfc2136.js')).rfc2136Zone(deps, provider, access)
      : (await import('./cloudflare.js')).cloudflareZone(deps.clock, provider, access);
  },
  isPublished: async (provider, name, values) =>
    (await import('./published.js')).isPublished(deps, provider, name, values),
});
