/**
 * Snapshots of a pod's volumes at one instant, held while a backup reads one after the other. Each has an alias that is
 * saved in place of its volume. An alias that is gone is refused, so no later state passes for that instant.
 */
import type { Cancel, Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import { safeSuffix, type Random } from '../../base/random.js';
import { isSharedOverNfs } from '../../api/storage/claims.js';
import { MAX_GROUP } from '../../api/storage/lease-notes.js';
import type { PersistentVolume } from '../../api/types/core-v1.js';
import type { Lister } from '../../client/informer.js';
import type { MachinePool } from '../pool/machine-pool.js';
import type { PoolReplicaDisk } from '../replicated/replica-disk.js';
import { CLONE } from '../replicated/snapshots.js';
import { ONLY } from '../replicated/transfer.js';

export interface HeldInstantsDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly random: Random;
  readonly pool: Pick<MachinePool, 'find' | 'mount' | 'extents'>;
  readonly volumes: Lister<PersistentVolume>;
  readonly disk: Pick<PoolReplicaDisk, 'snapshots'>;
  readonly has: (volume: string) => Promise<boolean>;
}

interface Instant {
  readonly aliases: readonly string[];
  cancel?: Cancel;
}

/** An instant that nobody reads for this long is dropped. restic retries a target for less. */
export const UNREAD_MS = 30 * 60_000;

export class HeldInstants {
  /** By the aliases that have not been read. */
  private readonly held = new Map<string, Instant>();

  constructor(private readonly deps: HeldInstantsDeps) {}

  /** Leaves out the volumes that cannot have an instant in common with the others. */
  async hold(volumes: readonly string[]): Promise<{ volume: string; alias: string }[]> {
    const { disk, log, random } = this.deps;
    const parts = [];
    for (const volume of new Set(volumes.slice(0, MAX_GROUP).sort()))
      if (await this.canHold(volume)) parts.push({ volume, alias: `${CLONE}held-${safeSuffix(random, 16)}` });
    if (parts.length < 2) return [];
    const snapshots = await disk.snapshots();
    const set = parts.map(({ volume, alias }) => ({ volume, as: alias, number: ONLY }));
    // A container that starts meanwhile voids the attempt.
    await snapshots.takeTogether(set).catch((error: unknown) => {
      log.info('taking the snapshots for a backup again', { error: errorText(error) });
      return snapshots.takeTogether(set);
    });
    const instant = { aliases: parts.map(({ alias }) => alias) };
    for (const alias of instant.aliases) this.held.set(alias, instant);
    this.expireLater(instant);
    return parts;
  }

  /** Provides the snapshot once. False if there is no such alias. */
  async read(alias: string, use: (path: string) => Promise<void>): Promise<boolean> {
    const instant = this.held.get(alias);
    if (!instant) return false;
    this.held.delete(alias);
    instant.cancel?.();
    try {
      await use(await (await this.deps.disk.snapshots()).pathOf(alias, ONLY));
      return true;
    } finally {
      this.expireLater(instant);
      await this.drop(alias);
    }
  }

  private async canHold(volume: string): Promise<boolean> {
    const { has, pool, volumes } = this.deps;
    const [object, path] = [volumes.get('', volume), await pool.find(volume)];
    if ((object && isSharedOverNfs(object)) || !path?.startsWith(pool.mount)) return false;
    // One with nested subvolumes is saved under its own name, which warns that the archive is incomplete.
    return (await has(volume)) && (await pool.extents.quotas(path)).nested.length === 0;
  }

  private expireLater(instant: Instant): void {
    instant.cancel?.();
    if (!instant.aliases.some((alias) => this.held.has(alias))) return;
    instant.cancel = this.deps.clock.timer(UNREAD_MS, () => {
      for (const alias of instant.aliases) if (this.held.delete(alias)) void this.drop(alias);
    });
  }

  private async drop(alias: string): Promise<void> {
    try {
      await (await this.deps.disk.snapshots()).forget(alias);
    } catch (error) {
      this.deps.log.warn('failed to delete the snapshot for a backup', { alias, error: errorText(error) });
    }
  }
}
