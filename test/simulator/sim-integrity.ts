/** The checks of a simulated pool. As on a real one, damage is unknown until a scrub or a verification meets it. */
import type { Cancel, Clock } from '../../src/base/clock.js';
import type { Integrity, Part, PoolIntegrity } from '../../src/volumes/pool/integrity.js';

export class SimIntegrity implements PoolIntegrity {
  /** While this is set, checks fail with it. */
  failure: Error | undefined;
  private readonly known = new Map<string, Integrity>();
  private readonly listeners = new Set<() => void>();

  /** @param damageOf returns what is really damaged on the simulated disk. */
  constructor(
    private readonly clock: Pick<Clock, 'nowMs'>,
    private readonly damageOf: (volume: string) => readonly Part[],
  ) {}

  of(volume: string): Integrity {
    return this.known.get(volume) ?? { verifiedAtMs: undefined, damaged: [] };
  }

  verify(volume: string): Promise<Integrity> {
    if (this.failure) return Promise.reject(this.failure);
    this.scrub([volume]);
    return Promise.resolve(this.of(volume));
  }

  /** Does what the schedule does on a real machine. */
  scrub(volumes: Iterable<string>): void {
    if (this.failure) return;
    for (const volume of volumes)
      this.known.set(volume, { verifiedAtMs: this.clock.nowMs(), damaged: this.damageOf(volume) });
    for (const listener of this.listeners) listener();
  }

  onChange(listener: () => void): Cancel {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }
}
