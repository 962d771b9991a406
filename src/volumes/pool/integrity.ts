/** What a machine knows about the soundness of the data in its pool. */
import type { Cancel } from '../../base/clock.js';

/** The writable volume, or the newest snapshot of it on this machine, whether taken here or received. */
export type Part = 'volume' | 'snapshot';

export interface Integrity {
  /** When the last complete check of the volume, or of the whole pool, began. Undefined before the first one. */
  readonly verifiedAtMs: number | undefined;
  /**
   * The parts that had unreadable data then. A snapshot that is received as a difference inherits the damage, so only a
   * full transfer repairs it.
   */
  readonly damaged: readonly Part[];
}

export interface PoolIntegrity {
  /** Does not touch the disk. Damage outlasts a restart, and stays until a check finds it gone. */
  of(volume: string): Integrity;
  /** Reads all of the volume from the disk now, as after a repair. Rejects if it cannot tell. */
  verify(volume: string): Promise<Integrity>;
  /** Calls `listener` after each check. */
  onChange(listener: () => void): Cancel;
}
