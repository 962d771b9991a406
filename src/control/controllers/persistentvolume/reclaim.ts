/** The steps that the binder and the protection controllers share on the way to reclaiming a volume. */
import { isNotFound } from '../../../api/errors.js';
import type { KubeObject, Stored } from '../../../api/object.js';
import { PERSISTENTVOLUMES } from '../../../api/resource.js';
import { CLAIM_DELETED, isGivenUpBy, WAITING_FOR_MAJORITY } from '../../../api/storage/reclaim.js';
import { CLAIM_DETAILS, detailsOf, type ClaimDetails } from '../../../api/storage/trash.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import type { Client } from '../../../client/client.js';
import type { ReconcileResult } from '../../../client/controller.js';
import type { EventRecorder } from '../../../client/event-recorder.js';
import type { Lister } from '../../../client/informer.js';
import type { Majority } from '../majority.js';

const MAJORITY_RETRY_MS = 5_000;
const WAITING_TEXT =
  'The volume is reclaimed once a majority of the registered peers has recorded the deletion. See "skein status".';

/** The volumes that deleting the claim gives up. A claim that is not bound yet may already have one. */
export function volumesOfClaim(
  volumes: Lister<Stored<PersistentVolume>>,
  claim: PersistentVolumeClaim,
): Stored<PersistentVolume>[] {
  const named = claim.spec?.volumeName;
  const candidates = named ? [volumes.get('', named) ?? []].flat() : volumes.list();
  return candidates.filter((volume) => isGivenUpBy(volume, claim));
}

/** What the trash needs to know of a claim that is about to go. */
export const detailsIn = (namespaces: Lister<KubeObject>, claim: Stored<PersistentVolumeClaim>): ClaimDetails =>
  detailsOf(claim, namespaces.get('', claim.metadata.namespace)?.metadata.uid);

export async function setClaimDeleted(
  client: Client,
  volume: Stored<PersistentVolume>,
  isDeleted: boolean,
  details?: ClaimDetails,
): Promise<void> {
  const uid = volume.spec?.claimRef?.uid;
  const annotations = isDeleted
    ? { [CLAIM_DELETED]: uid, ...(details && { [CLAIM_DETAILS]: JSON.stringify({ ...details, uid }) }) }
    : { [CLAIM_DELETED]: null, [CLAIM_DETAILS]: null };
  // Only removing the annotation depends on the rest of the volume's state.
  const version = isDeleted ? {} : { resourceVersion: volume.metadata.resourceVersion };
  try {
    const patch = { metadata: { annotations, ...version } };
    await client.patch(PERSISTENTVOLUMES, '', volume.metadata.name, 'merge', patch);
  } catch (error) {
    if (!isNotFound(error)) throw error;
  }
}

/**
 * Handles a failure to confirm a majority: reports it on the volume once this peer knows that it has none, and retries.
 */
export async function waitForMajority(
  { client, majority }: { readonly client: Client; readonly majority: Majority },
  events: EventRecorder,
  volume: PersistentVolume,
): Promise<ReconcileResult> {
  if (!majority.held()) {
    const object = { apiVersion: 'v1', kind: 'PersistentVolume', ...volume };
    if (volume.status?.phase !== 'Bound') events.event(object, 'Warning', WAITING_FOR_MAJORITY, WAITING_TEXT);
    else if (volume.status.reason !== WAITING_FOR_MAJORITY) {
      const status = { ...volume.status, reason: WAITING_FOR_MAJORITY, message: WAITING_TEXT };
      await client.updateStatus(PERSISTENTVOLUMES, { ...volume, status });
      events.event(object, 'Warning', WAITING_FOR_MAJORITY, WAITING_TEXT);
    }
  }
  return { requeueAfterMs: MAJORITY_RETRY_MS };
}
