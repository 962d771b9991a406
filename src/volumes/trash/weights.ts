/** Remembers how much room the entries of the trash take, because a pool can be short of space for months. */
import type { Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Entry } from './purge-plan.js';
import type { TrashDisk, Weight } from './trash-disk.js';

export interface WeightsDeps {
  readonly disk: Pick<TrashDisk, 'weigh'>;
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly log: Logger;
}

/** Shared bytes become an entry's own when the others let go of them. */
const SHARED_MS = 60_000;

export class Weights {
  private readonly known = new Map<string, { readonly weight: Weight | undefined; readonly untilMs: number }>();

  constructor(private readonly deps: WeightsDeps) {}

  /** By id, without the entries that cannot be measured. */
  async of(entries: readonly Entry[]): Promise<Map<string, Weight>> {
    const { disk, clock, log } = this.deps;
    const weights = new Map<string, Weight>();
    for (const { area, id } of entries) {
      let one = this.known.get(id);
      if (!one || clock.monotonicMs() >= one.untilMs) {
        const weight = await disk.weigh(area, id).catch((error: unknown) => {
          log.warn('failed to measure an entry of the trash', { id, error: errorText(error) });
          return undefined;
        });
        one = { weight, untilMs: weight?.sharedBytes === 0 ? Infinity : clock.monotonicMs() + SHARED_MS };
        this.known.set(id, one);
      }
      if (one.weight) weights.set(id, one.weight);
    }
    return weights;
  }

  /** An entry has left the trash. */
  forget(gone: string): void {
    for (const [id, { weight }] of this.known) if (id === gone || weight?.sharedBytes) this.known.delete(id);
  }
}
