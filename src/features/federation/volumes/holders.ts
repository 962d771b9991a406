/** Where a volume of this cluster is. */
import type { Stored } from '../../../api/object.js';
import { PERSISTENTVOLUMES } from '../../../api/resource.js';
import { boundVolumeOf, isReservedFor, nodesOfVolume } from '../../../api/storage/claims.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import type { Client } from '../../../client/client.js';
import { readOwner } from '../../../client/volume-owner.js';
import { lastHolderOf } from '../../../volumes/replicated/lease-plan.js';
import { unlessAbsent } from './records.js';

export async function volumeOfClaim(
  client: Client,
  claim: PersistentVolumeClaim | undefined,
): Promise<Stored<PersistentVolume> | undefined> {
  if (!claim?.spec?.volumeName) return undefined;
  const volume = await client.get(PERSISTENTVOLUMES, '', claim.spec.volumeName).catch(unlessAbsent);
  return boundVolumeOf(claim, () => volume);
}

/** The volume that an unbound claim is about to get. It has data if it was made from a copy. */
export async function reservedVolumeOf(
  client: Client,
  claim: PersistentVolumeClaim,
): Promise<Stored<PersistentVolume> | undefined> {
  const { items } = await client.list(PERSISTENTVOLUMES);
  return items.find((volume) => isReservedFor(volume, claim) && !volume.metadata.deletionTimestamp);
}

/** The node with the newest data, the term of the volume's write Lease, and the first volume of its group. */
export async function holderOf(
  client: Client,
  volume: Stored<PersistentVolume>,
): Promise<{ readonly node: string; readonly term: number; readonly group?: string }> {
  const { record: lease, volumes } = await readOwner(client, volume.metadata.name);
  const [group] = volumes.length > 1 ? volumes : [];
  return {
    node: lastHolderOf(lease) ?? nodesOfVolume(volume)[0] ?? '',
    term: lease?.spec?.leaseTransitions ?? 0,
    ...(group !== undefined && { group }),
  };
}
