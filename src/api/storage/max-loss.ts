/** How many seconds of writes an automatic failover of a replicated volume may lose (P27). Pure. */
import type { DeepReadonly } from '../object.js';
import type { PersistentVolume } from '../types/core-v1.js';

/** A parameter of the class, and an attribute of its volumes. */
export const MAX_LOSS = 'maxLossSeconds';
/** Overrides {@link MAX_LOSS} on a PersistentVolume, whose attributes cannot change. */
export const MAX_LOSS_ANNOTATION = 'volumes.skein.dev/max-loss-seconds';
export const MOST_LOSS_SECONDS = 7 * 86_400;
export const DEFAULT_SYNC_SECONDS = 5;

/** With less, no copy would be recent enough for long: a writer that is cut off goes on for some seconds. */
export const leastLossSeconds = (syncSeconds: number): number => syncSeconds + 25;

const defaultLossSeconds = (syncSeconds: number) => (syncSeconds > DEFAULT_SYNC_SECONDS ? syncSeconds + 60 : 60);

/** A value that is no whole number is ignored, and one that is out of range counts as the nearest allowed one. */
export function maxLossSecondsOf({ metadata, spec }: DeepReadonly<PersistentVolume>): number {
  const attributes = spec?.csi?.volumeAttributes ?? {};
  const syncSeconds = Number(attributes['syncSeconds']) || DEFAULT_SYNC_SECONDS;
  const asked = [metadata.annotations?.[MAX_LOSS_ANNOTATION], attributes[MAX_LOSS]].find((text) =>
    /^\d{1,15}$/.test(text ?? ''),
  );
  if (asked === undefined) return defaultLossSeconds(syncSeconds);
  return Math.max(leastLossSeconds(syncSeconds), Math.min(Number(asked), MOST_LOSS_SECONDS));
}
