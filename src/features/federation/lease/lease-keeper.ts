/**
 * One cluster's dealings with the two registers of an exclusive namespace: the third site's, and the one in the
 * standby.
 *
 * The home may run while either accepts its renewals, so losing the third site alone stops nothing. The standby must
 * take both. Each cluster therefore renews at the other's register while it is the home, and watches its own while it
 * is the standby.
 */
import type { Clock } from '../../../base/clock.js';
import { errorText } from '../../../base/log.js';
import { SITE_FENCE_MS } from '../../../api/federation/fencing.js';
import type { Operation, Outcome, Register } from './register.js';
import { watchSuspension } from './suspension.js';

export type Site = 'third' | 'peer' | 'own';

export interface Watched {
  readonly register: Register | undefined;
  /** How long this version has been known here. */
  readonly idleMs: number;
  /** The last call to the site failed. */
  readonly isFailing: boolean;
}

interface Renewal {
  readonly epoch: number;
  readonly sentMs: number;
  readonly wasSuspended: () => boolean;
}

export class LeaseKeeper {
  private readonly seen = new Map<Site, { readonly register: Register | undefined; readonly sinceMs: number }>();
  private readonly failures = new Map<Site, string>();
  private readonly renewed = new Map<Site, Renewal>();

  constructor(
    private readonly clock: Clock,
    private readonly call: (site: Site, operation: Operation) => Promise<Outcome>,
  ) {}

  /** Resolves with whether the site accepted it. Never rejects: see `failureAt`. */
  async apply(site: Site, operation: Operation): Promise<boolean> {
    const sentMs = this.clock.monotonicMs();
    const wasSuspended = watchSuspension(this.clock);
    try {
      const { accepted, register } = await this.call(site, operation);
      this.failures.delete(site);
      const known = this.seen.get(site);
      if (!known || known.register?.version !== register?.version) {
        this.seen.set(site, { register, sinceMs: this.clock.monotonicMs() });
      }
      if (accepted && operation.type === 'renew')
        this.renewed.set(site, { epoch: operation.epoch, sentMs, wasSuspended });
      return accepted;
    } catch (error) {
      this.failures.set(site, errorText(error));
      return false;
    }
  }

  watched(site: Site): Watched | undefined {
    const seen = this.seen.get(site);
    return (
      seen && {
        register: seen.register,
        idleMs: this.clock.monotonicMs() - seen.sinceMs,
        isFailing: this.failures.has(site),
      }
    );
  }

  failureAt(site: Site): string | undefined {
    return this.failures.get(site);
  }

  /** How long the renewals of this epoch at these sites still let pods run. */
  leftMs(epoch: number, sites: readonly Site[] = ['third', 'peer']): number {
    const sent = sites
      .map((site) => this.renewed.get(site))
      .map((one) => (one?.epoch === epoch && !one.wasSuspended() ? one.sentMs : -Infinity));
    return Math.max(0, Math.max(...sent) + SITE_FENCE_MS - this.clock.monotonicMs());
  }
}
