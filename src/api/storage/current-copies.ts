/**
 * Which machines have the current data of one of skein's volumes, according to the API. Status, alerts, reboots,
 * removals, backups and repairs all ask this. Pure.
 */
import type { DeepReadonly } from '../object.js';
import type { Lease } from '../types/coordination-v1.js';
import type { PersistentVolume } from '../types/core-v1.js';
import { annotationOf, COPIES, nodesOfVolume, SKEIN_DRIVER, soundHomesOf, writeLeaseName } from './claims.js';
import { reportsOf, type HolderReport } from './holder-reports.js';
import { copiedAtOf, isUnchanged } from './lease-notes.js';
import { isBeingReclaimed } from './reclaim.js';
import { recordNameOf } from './volume-groups.js';

/** On the write Lease of a volume that was released: the node that held it. */
export const LAST_HOLDER = 'volumes.skein.dev/last-holder';

/** The node that has the newest data. */
export const lastHolderOf = (lease: DeepReadonly<Lease> | undefined): string | undefined =>
  lease?.spec?.holderIdentity || lease?.metadata.annotations?.[LAST_HOLDER];

/** The Lease that owns a volume, out of those in kube-system by name. */
export function ownerLeaseOf<L extends DeepReadonly<Lease>>(
  volume: string,
  leases: Pick<ReadonlyMap<string, L>, 'get'>,
): L | undefined {
  const leaseOf = (one: string) => leases.get(writeLeaseName(one));
  return leaseOf(recordNameOf(volume, leaseOf));
}

export interface CopyState {
  /** The node that writes to the volume, or did last. */
  readonly writer: string;
  /** False for a volume whose class asks for no copies. */
  readonly isReplicated: boolean;
  /**
   * The writer holds the Lease, so even a current copy may lack the last seconds. Otherwise current copies have
   * everything.
   */
  readonly isHeld: boolean;
  /** The other ready nodes at which the last copy arrived, and which report no fault. */
  readonly current: readonly string[];
  /** The other nodes with a copy: they missed the last one, report a fault, or are not ready. */
  readonly outdated: readonly string[];
  /** False if the writer reports a fault, or has yet to fetch the last snapshot. */
  readonly isWriterSound: boolean;
  readonly reports: ReadonlyMap<string, HolderReport>;
  /** By node, the instant that its copy has. Empty after a handover. */
  readonly copiedAtMs: ReadonlyMap<string, number>;
  /** Nothing was written since those instants, so a current copy is as good as new whatever its age. */
  readonly isIdle: boolean;
}

/**
 * Undefined for the volumes of other drivers, and for those that are being reclaimed.
 * @param lease see {@link ownerLeaseOf}.
 */
export function copyStateOf(
  volume: DeepReadonly<PersistentVolume>,
  lease: DeepReadonly<Lease> | undefined,
  isReady: (node: string) => boolean,
): CopyState | undefined {
  if (volume.spec?.csi?.driver !== SKEIN_DRIVER || isBeingReclaimed(volume)) return undefined;
  const homes = nodesOfVolume(volume);
  const writer = lastHolderOf(lease) ?? homes[0] ?? '';
  const sound = soundHomesOf(volume);
  const others = homes.filter((home) => home !== writer);
  const current = others.filter((home) => isReady(home) && sound.includes(home));
  return {
    writer,
    isReplicated: annotationOf(volume, COPIES) !== undefined,
    isHeld: Boolean(lease?.spec?.holderIdentity),
    current,
    isWriterSound: sound.includes(writer) || !homes.includes(writer),
    reports: reportsOf(volume),
    copiedAtMs: copiedAtOf(lease),
    isIdle: isUnchanged(lease),
    outdated: others.filter((home) => !current.includes(home)),
  };
}
