/**
 * Which volume a claim gets (upstream's `FindMatchingVolume` and `findByClaim`): the one that is meant for it; else, of
 * those that are free and have all it asks for, first those that can do least besides, and of these the smallest.
 */
import { compareText } from '../../base/text-order.js';
import { storageClassOf } from '../quota/usage.js';
import { labelMatcher } from '../selectors/label.js';
import type { LabelMap } from '../selectors/node.js';
import type { Stored } from '../object.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../types/core-v1.js';
import { capacityOf, classOfVolume, fitsNode, isReservedFor, requestOf } from './claims.js';

export interface MatchOptions {
  /** Restricts the match to volumes that this node can reach; the scheduler sets it. */
  readonly node?: { readonly name: string; readonly labels: LabelMap };
  /** The claim waits for its first consumer: without a node, only a volume that is meant for it will do. */
  readonly delayed?: boolean;
  /** Names of volumes that other claims of the same pod get. */
  readonly taken?: ReadonlySet<string>;
}

const modeOf = (mode: string | undefined) => mode ?? 'Filesystem';

const hasModes = ({ spec }: PersistentVolume, wanted: readonly string[]) =>
  wanted.every((mode) => (spec?.accessModes as readonly string[] | undefined)?.includes(mode));

export function findMatchingVolume(
  claim: PersistentVolumeClaim,
  volumes: readonly Stored<PersistentVolume>[],
  { node, delayed = false, taken }: MatchOptions = {},
): Stored<PersistentVolume> | undefined {
  const wantedClass = storageClassOf(claim);
  const wantedModes = claim.spec?.accessModes ?? [];
  const size = requestOf(claim);
  const selector = claim.spec?.selector && labelMatcher(claim.spec.selector);
  let best: Stored<PersistentVolume> | undefined;
  for (const volume of volumes) {
    const { metadata, spec, status } = volume;
    if (taken?.has(metadata.name) || metadata.deletionTimestamp) continue;
    if (!hasModes(volume, wantedModes) || modeOf(spec?.volumeMode) !== modeOf(claim.spec?.volumeMode)) continue;
    if (capacityOf(volume).compare(size) < 0) continue;
    const reachable = node === undefined || fitsNode(volume, node);
    if (isReservedFor(volume, claim)) return reachable ? volume : undefined;
    if (spec?.claimRef || !reachable || (delayed && !node)) continue;
    if (status?.phase !== undefined && status.phase !== 'Available') continue;
    if (classOfVolume(volume) !== wantedClass) continue;
    if ((spec?.volumeAttributesClassName ?? '') !== (claim.spec?.volumeAttributesClassName ?? '')) continue;
    if (selector && !selector.matches(metadata.labels ?? {})) continue;
    if (!best || order(volume, best) < 0) best = volume;
  }
  return best;
}

function order(a: PersistentVolume, b: PersistentVolume): number {
  const modes = (a.spec?.accessModes?.length ?? 0) - (b.spec?.accessModes?.length ?? 0);
  return modes || capacityOf(a).compare(capacityOf(b)) || compareText(a.metadata.name, b.metadata.name);
}
