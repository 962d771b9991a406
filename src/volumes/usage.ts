/**
 * Says how full the volumes of this machine are: the kubelet's `kubelet_volume_stats_*`, and before one is full a
 * condition on its claim and an Event. A volume counts for as long as it is bound.
 */
import { rfc3339, type Cancel, type Clock } from '../base/clock.js';
import type { Service } from '../base/lifecycle.js';
import { errorText, type Logger } from '../base/log.js';
import type { Gauge, Metrics } from '../base/metrics.js';
import { keyOf, type Stored } from '../api/object.js';
import { PERSISTENTVOLUMECLAIMS } from '../api/resource.js';
import {
  boundVolumeOf,
  nodesOfVolume,
  SKEIN_DRIVER,
  DAMAGED,
  NEARLY_FULL,
  NESTED_SUBVOLUMES,
  NESTED_TEXT,
  POINTS_MISSING,
  READ_ONLY,
} from '../api/storage/claims.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../api/types/core-v1.js';
import type { Client } from '../client/client.js';
import type { EventRecorder } from '../client/event-recorder.js';
import type { Lister } from '../client/informer.js';
import type { PoolIntegrity } from './pool/integrity.js';
import type { VolumePool, VolumeUse } from './pool/volume-pool.js';

export interface VolumeUsageDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly pool: Pick<VolumePool, 'use' | 'checkQuotas'>;
  /** Whether this machine has the volume itself, not what it kept from before another took it. */
  readonly has: (volume: string) => Promise<boolean>;
  /** Whether the volume is read-only because this node has lost the right to write to it. */
  readonly isFenced?: (volume: string) => Promise<boolean>;
  /** Why the volume does not get its scheduled points. */
  readonly whyNoPoints?: (volume: string) => string | undefined;
  readonly integrity?: Pick<PoolIntegrity, 'of'>;
  readonly events: EventRecorder;
  readonly claims: Lister<Stored<PersistentVolumeClaim>>;
  readonly volumes: Lister<Stored<PersistentVolume>>;
  /** Returns the usage of third-party volumes; undefined if they are not on this node or the usage is unknown. */
  readonly otherUse?: (volume: Stored<PersistentVolume>) => Promise<VolumeUse | undefined>;
}

const REASONS: Readonly<Record<string, string>> = {
  [NEARLY_FULL]: 'VolumeNearlyFull',
  [READ_ONLY]: 'VolumeReadOnly',
  [DAMAGED]: 'VolumeDamaged',
  [NESTED_SUBVOLUMES]: 'NestedSubvolumes',
  [POINTS_MISSING]: 'VolumePointsMissing',
};
/** The shares of the size at which the condition is set and cleared. */
const FULL_FROM = 0.9;
const FULL_UNTIL = 0.85;
const LABELS = ['namespace', 'persistentvolumeclaim'];
const NEWS_MS = 5_000;
const INTERVAL_MS = 60_000;

export class VolumeUsage implements Service {
  readonly name = 'volumes/usage';
  private cancel: Cancel | undefined;
  private running: Promise<void> = Promise.resolve();
  private cancelNews: Cancel | undefined;
  private isQueued = false;
  private shown = new Map<string, { readonly labels: Readonly<Record<string, string>>; readonly use: VolumeUse }>();
  private readonly gauges: readonly { readonly gauge: Gauge; readonly of: (use: VolumeUse) => number | undefined }[];

  constructor(
    private readonly deps: VolumeUsageDeps,
    private readonly nodeName: string,
  ) {
    const gauge = (name: string, help: string, of: (use: VolumeUse) => number | undefined) => ({
      gauge: deps.metrics.gauge(`kubelet_volume_stats_${name}`, help, LABELS),
      of,
    });
    this.gauges = [
      gauge('capacity_bytes', 'Capacity in bytes of the volume', ({ capacityBytes }) => capacityBytes),
      gauge('available_bytes', 'Number of available bytes in the volume', ({ availableBytes }) => availableBytes),
      gauge('used_bytes', 'Number of used bytes in the volume', ({ usedBytes }) => usedBytes),
      gauge('inodes', 'Maximum number of inodes in the volume', ({ inodes }) => inodes?.total),
      gauge('inodes_free', 'Number of free inodes in the volume', ({ inodes }) => inodes?.free),
      gauge('inodes_used', 'Number of used inodes in the volume', ({ inodes }) => inodes && inodes.total - inodes.free),
      {
        gauge: deps.metrics.gauge('skein_volume_overhead_bytes', 'What the volume takes beyond its files', LABELS),
        of: ({ overheadBytes }) => overheadBytes,
      },
    ];
  }

  start(): Promise<void> {
    this.cancel = this.deps.clock.interval(INTERVAL_MS, () => this.lookSoon());
    return Promise.resolve();
  }

  /** Gathers news for a few seconds, so that one busy volume cannot keep all of them being measured. */
  noteNews(): void {
    this.cancelNews ??= this.deps.clock.timer(NEWS_MS, () => {
      this.cancelNews = undefined;
      this.lookSoon();
    });
  }

  lookSoon(): void {
    if (this.isQueued) return;
    this.isQueued = true;
    this.running = this.running.then(() => {
      this.isQueued = false;
      return this.look();
    });
  }

  async stop(): Promise<void> {
    this.cancel?.();
    this.cancelNews?.();
    await this.running;
  }

  /** What was seen last; undefined when the volume is not here. */
  of(namespace: string, claim: string): VolumeUse | undefined {
    return this.shown.get(`${namespace}/${claim}`)?.use;
  }

  /** Looks at all volumes once. */
  async look(): Promise<void> {
    await this.deps.pool.checkQuotas?.().catch((error: unknown) => {
      this.deps.log.warn('failed to check volume quotas', { error: errorText(error) });
    });
    const seen: typeof this.shown = new Map();
    for (const claim of this.deps.claims.list()) {
      const volume = boundVolumeOf(claim, (name) => this.deps.volumes.get('', name));
      if (!volume?.spec?.csi) continue;
      const { namespace, name } = claim.metadata;
      const labels = { namespace, persistentvolumeclaim: name };
      try {
        const use = await this.useOf(volume);
        if (!use) continue;
        seen.set(keyOf(claim), { labels, use });
        for (const { gauge, of } of this.gauges) {
          const value = of(use);
          if (value !== undefined) gauge.set(value, labels);
        }
        // For a block device, drivers report only the size.
        if (volume.spec.volumeMode !== 'Block') await this.judge(claim, volume.spec.csi.volumeHandle, use);
      } catch (error) {
        this.deps.log.warn('failed to measure volume usage', { claim: keyOf(claim), error: errorText(error) });
      }
    }
    for (const [key, { labels }] of this.shown) {
      if (!seen.has(key)) for (const { gauge } of this.gauges) gauge.remove(labels);
    }
    this.shown = seen;
  }

  private async useOf(volume: Stored<PersistentVolume>): Promise<VolumeUse | undefined> {
    const { driver, volumeHandle = '' } = volume.spec?.csi ?? {};
    if (driver !== SKEIN_DRIVER) return this.deps.otherUse?.(volume);
    // A copy of what another machine writes to is not what is used.
    if (!nodesOfVolume(volume).includes(this.nodeName) || !(await this.deps.has(volumeHandle))) return undefined;
    return this.deps.pool.use(volumeHandle, true);
  }

  private async judge(claim: PersistentVolumeClaim, volume: string, use: VolumeUse): Promise<void> {
    const present = claim.status?.conditions ?? [];
    const others = present.filter(({ type }) => !Object.hasOwn(REASONS, type));
    const was = (wanted: string) => present.find(({ type }) => type === wanted);
    const texts = {
      [NEARLY_FULL]: this.fullText(use, was(NEARLY_FULL) !== undefined),
      [READ_ONLY]: await this.frozenText(claim, use),
      [DAMAGED]: this.deps.integrity?.of(volume).damaged.includes('volume')
        ? `some data cannot be read: the kernel log of node ${this.nodeName} names the files`
        : undefined,
      [NESTED_SUBVOLUMES]: use.nestedSubvolumes ? NESTED_TEXT : undefined,
      [POINTS_MISSING]: this.deps.whyNoPoints?.(volume),
    };
    const entries = Object.entries(texts);
    if (entries.every(([type, text]) => (text === undefined) === (was(type) === undefined))) return;
    const lastTransitionTime = rfc3339(this.deps.clock.nowMs());
    const conditions = entries.flatMap(([type, message]) => {
      if (message === undefined) return [];
      return [was(type) ?? { type, status: 'True', reason: REASONS[type] ?? type, message, lastTransitionTime }];
    });
    const status = { ...claim.status, conditions: [...others, ...conditions] };
    await this.deps.client.updateStatus(PERSISTENTVOLUMECLAIMS, { ...claim, status });
    const object = { apiVersion: 'v1', kind: 'PersistentVolumeClaim', ...claim };
    for (const { type, reason, message } of conditions) {
      if (!was(type)) this.deps.events.event(object, 'Warning', reason ?? type, message ?? '');
    }
  }

  /** Undefined while there is room. */
  private fullText(use: VolumeUse, was: boolean): string | undefined {
    const { usedBytes, capacityBytes, availableBytes, isReserveShort } = use;
    const short = `the disk for volumes of node ${this.nodeName} has too little room left for overwrites`;
    const share = 1 - availableBytes / Math.max(capacityBytes, 1);
    if (share < (was ? FULL_UNTIL : FULL_FROM)) return isReserveShort ? short : undefined;
    const mib = (bytes: number) => `${Math.ceil(bytes / 2 ** 20)} MiB`;
    const text = `${mib(usedBytes)} of ${mib(capacityBytes)} are used, ${mib(availableBytes)} are left`;
    // What others of the machine have used is not this volume's fault, and more size would not help it.
    const isDisk = usedBytes < capacityBytes * FULL_UNTIL;
    return isDisk ? `${text}: the disk for volumes of node ${this.nodeName} is nearly full` : text;
  }

  private async frozenText({ spec }: PersistentVolumeClaim, { isReadOnly }: VolumeUse): Promise<string | undefined> {
    // The Event VolumeFenced has the cause then.
    return isReadOnly && !(await this.deps.isFenced?.(spec?.volumeName ?? ''))
      ? `the volume is read-only: check the kernel log for disk errors on node ${this.nodeName}`
      : undefined;
  }
}
