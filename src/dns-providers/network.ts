/** How controllers reach DNS providers. Their code is loaded on first use. */
import type { Clock } from '../base/clock.js';
import type { Random } from '../base/random.js';
import type { CloudflareState } from './cloudflare.js';
import type { DnsProvider } from './settings.js';
import type { DnsZone } from './zone.js';

export interface DnsNetwork {
  /** Returns a zone for one round of work. It may answer from data that it read a few seconds ago. */
  zone(provider: DnsProvider): Promise<DnsZone>;
  /** Whether every name server of the zone that answers has these TXT values. Rejects if none is found or answers. */
  isPublished(provider: DnsProvider, name: string, values: readonly string[]): Promise<boolean>;
}

export function dnsNetwork(deps: { readonly clock: Clock; readonly random: Random }): DnsNetwork {
  /** The states are keyed by the provider's Secret, so a changed Secret gets a new state. */
  const states = new WeakMap<object, CloudflareState>();
  return {
    async zone(provider) {
      const { access, secret } = provider;
      if (access.provider === 'rfc2136') return (await import('./rfc2136.js')).rfc2136Zone(deps, provider, access);
      const state = states.get(secret) ?? {};
      states.set(secret, state);
      return (await import('./cloudflare.js')).cloudflareZone(deps.clock, provider, access, state);
    },
    isPublished: async (provider, name, values) =>
      (await import('./published.js')).isPublished(deps, provider, name, values),
  };
}
