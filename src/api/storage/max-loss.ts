/** How many seconds of writes an automatic failover of a replicated volume may lose: none, unless chosen. Pure. */
import type { DeepReadonly } from '../object.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../types/core-v1.js';
import { isReservedFor } from './claims.js';

/** A parameter of the class, and an attribute of its volumes. */
export const MAX_LOSS = 'maxLossSeconds';
/** Overrides {@link MAX_LOSS}, which cannot change. It counts on the claim, and before that on the PersistentVolume. */
export const MAX_LOSS_ANNOTATION = 'volumes.skein.dev/max-loss-seconds';
export const MOST_LOSS_SECONDS = 7 * 86_400;
export const DEFAULT_SYNC_SECONDS = 5;
/** The built-in class that accepts a loss. */
export const ASYNC_CLASS = 'skein-async';

type Volume = DeepReadonly<PersistentVolume>;

export interface ClaimSource {
  get(namespace: string, name: string): DeepReadonly<PersistentVolumeClaim> | undefined;
}

export function claimSourceOf(claims: readonly DeepReadonly<PersistentVolumeClaim>[]): ClaimSource {
  const byKey = new Map(claims.map((claim) => [`${claim.metadata.namespace}/${claim.metadata.name}`, claim]));
  return { get: (namespace, name) => byKey.get(`${namespace}/${name}`) };
}

/** With less, no copy would be recent enough for long: a writer that is cut off goes on for some seconds. */
export const leastLossSeconds = (syncSeconds: number): number => syncSeconds + 25;

const syncSecondsOf = ({ spec }: Volume) =>
  Number(spec?.csi?.volumeAttributes?.['syncSeconds']) || DEFAULT_SYNC_SECONDS;

/** No copy takes over from a machine that holds the volume, not even one that has every write. */
export const isManual = ({ spec }: Volume): boolean => spec?.csi?.volumeAttributes?.['failover'] === 'manual';

/** What the PersistentVolume, its claim and its class say about a setting, in the order in which they count. */
export function choicesOf(volume: Volume, claims: ClaimSource, annotation: string, attribute: string) {
  const { namespace = '', name = '' } = volume.spec?.claimRef ?? {};
  const claim = claims.get(namespace, name);
  return [
    volume.metadata.annotations?.[annotation],
    claim && isReservedFor(volume, claim) ? claim.metadata.annotations?.[annotation] : undefined,
    volume.spec?.csi?.volumeAttributes?.[attribute],
  ];
}

/** A value that is no whole number is ignored. One that is too small to be kept counts as 0. */
export function maxLossSecondsOf(volume: Volume, claims: ClaimSource): number {
  const texts = choicesOf(volume, claims, MAX_LOSS_ANNOTATION, MAX_LOSS);
  const asked = Number(texts.find((text) => /^\d{1,15}$/.test(text ?? '')) ?? 0);
  return isManual(volume) || asked < leastLossSeconds(syncSecondsOf(volume)) ? 0 : Math.min(asked, MOST_LOSS_SECONDS);
}

/** The age at which a copy counts as outdated. */
export function maxLagSecondsOf(volume: Volume, claims: ClaimSource): number {
  const syncSeconds = syncSecondsOf(volume);
  return maxLossSecondsOf(volume, claims) || (syncSeconds > DEFAULT_SYNC_SECONDS ? syncSeconds + 60 : 60);
}
