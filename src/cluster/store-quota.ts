/**
 * The store quota (ADR 71): every full peer holds all objects, so the one with the least memory limits their size. This
 * module knows the quota and reports how much of it is used; `quota-guard.ts` enforces it.
 */
import type { PeerWarnings } from '../api/problems/peer.js';
import { bytesText } from '../base/bytes-text.js';
import type { Cancel } from '../base/clock.js';
import type { Service } from '../base/lifecycle.js';
import { shareOf } from '../base/memory-budget.js';
import type { ComponentBase } from '../client/component.js';
import type { MembershipView } from '../p2p/membership-view.js';
import type { Replica } from '../store/replication/replica.js';
import type { Sizes } from '../store/store-usage.js';
import { attributesOf } from './liveness.js';

const WARNING_SHARE = 0.8;
const CHECK_MS = 10_000;
const NAMED = 3;

/** What this peer announces that it can hold. */
export const ownQuotaBytes = (megabytes: number | undefined): number =>
  megabytes === undefined ? shareOf('objects') : megabytes * 2 ** 20;

const largest = (sizes: Sizes) =>
  [...sizes]
    .filter(([name]) => name !== '')
    .toSorted((a, b) => b[1] - a[1])
    .slice(0, NAMED)
    .map(([name, bytes]) => `${name} (${bytesText(bytes)})`)
    .join(', ');

export class StoreQuota implements Service {
  readonly name = 'store-quota';
  private smallest: { readonly bytes: number; readonly peer: string } | undefined;
  private report: { readonly rule: string; readonly atMs: number; readonly warnings: PeerWarnings } | undefined;
  private cancel: Cancel | undefined;

  constructor(
    private readonly base: Pick<ComponentBase, 'clock' | 'log' | 'metrics'>,
    private readonly membership: Pick<MembershipView, 'members' | 'onChange'>,
    private readonly store: () => Pick<Replica, 'usage' | 'registry' | 'tombstoneBytes'>,
  ) {
    membership.onChange(() => (this.smallest = undefined));
  }

  get bytes(): number {
    return this.limit.bytes;
  }

  /** The smallest peer's share for tombstones. */
  get tombstoneBytes(): number {
    return this.bytes * (shareOf('tombstones') / shareOf('objects'));
  }

  get usedBytes(): number {
    return this.store().usage.bytes + this.excessTombstoneBytes;
  }

  /** While a peer is away no tombstone is forgotten early, so only the quota keeps them from filling the memory. */
  private get excessTombstoneBytes(): number {
    return Math.max(0, this.store().tombstoneBytes - this.tombstoneBytes);
  }

  start(): Promise<void> {
    const gauge = this.base.metrics.gauge('skein_store_quota_bytes', 'The store quota: that of the smallest peer');
    const check = () => {
      // A peer may have been removed.
      this.smallest = undefined;
      gauge.set(this.bytes);
      if (this.rule !== this.report?.rule) this.warnings();
    };
    check();
    this.cancel = this.base.clock.interval(CHECK_MS, check);
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.cancel?.();
    return Promise.resolve();
  }

  /** Also logs a warning that is new. */
  warnings(): PeerWarnings {
    const { rule, report, limit } = this;
    const atMs = this.base.clock.monotonicMs();
    if (rule === undefined) {
      this.report = undefined;
      return {};
    }
    if (rule === report?.rule && atMs - report.atMs < CHECK_MS) return report.warnings;
    const { usage } = this.store();
    const excess = this.excessTombstoneBytes;
    const text =
      `objects take ${bytesText(usage.bytes)} of the store quota of ${bytesText(limit.bytes)}, set by ${limit.peer}. ` +
      `Largest namespaces: ${largest(usage.byNamespace)}. Largest kinds: ${largest(usage.byResource())}` +
      (excess > 0
        ? `. Tombstones take ${bytesText(excess)} more, and stay until absent peers return or are removed`
        : '');
    if (rule !== report?.rule) this.base.log.warn(text);
    this.report = { rule, atMs, warnings: { [rule]: [text] } };
    return this.report.warnings;
  }

  private get rule(): keyof PeerWarnings | undefined {
    const share = this.usedBytes / this.bytes;
    return share >= 1 ? 'StoreQuotaExceeded' : share >= WARNING_SHARE ? 'StoreQuotaLow' : undefined;
  }

  /** Witnesses announce no quota. A dead peer counts until it is removed, as it may return. */
  private get limit(): { readonly bytes: number; readonly peer: string } {
    if (this.smallest) return this.smallest;
    const registered = this.store().registry?.peers ?? [];
    let smallest = { bytes: Infinity, peer: '' };
    for (const member of this.membership.members()) {
      const bytes = attributesOf(member).storeQuotaBytes;
      if (member.liveness === 'dead' && !registered.some(({ id }) => id === member.id)) continue;
      if (typeof bytes === 'number' && bytes > 0 && bytes < smallest.bytes) smallest = { bytes, peer: member.name };
    }
    return (this.smallest = smallest);
  }
}
