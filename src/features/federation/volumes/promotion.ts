/**
 * What happens to claims when a namespace changes its home: copies become volumes, and the former home keeps what it
 * had.
 */
import { createHash } from 'node:crypto';
import type { Stored } from '../../../api/object.js';
import { isAlreadyExists } from '../../../api/errors.js';
import { storageClassOf } from '../../../api/quota/usage.js';
import { isReady } from '../../../api/readiness.js';
import { NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, STORAGECLASSES } from '../../../api/resource.js';
import { requestOf } from '../../../api/storage/claims.js';
import { VOLUMESNAPSHOTS } from '../../../api/storage/snapshots.js';
import type { PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import type { Clock } from '../../../base/clock.js';
import { withTimeout } from '../../../base/timeout.js';
import type { Client } from '../../../client/client.js';
import { readParameters, volumeFor } from '../../../volumes/local/provisioner.js';
import type { DataScope, Pending } from '../protection/data.js';
import { volumeOfClaim } from './holders.js';
import type { CopyNodes } from './node-protocol.js';
import { unlessAbsent, type Placement } from './records.js';
import { classProblem } from './standby-plan.js';

/**
 * Label of the VolumeSnapshots that a former home keeps; the value is the epoch in which the other cluster took over.
 */
export const UNSENT = 'federation.skein.dev/unsent';
/** The class that every cluster has. */
const SNAPSHOT_CLASS = 'skein';
const MAX_NAME_LENGTH = 253;
const CALL_TIMEOUT_MS = 10_000;

const hashOf = (...parts: readonly unknown[]) => createHash('sha256').update(JSON.stringify(parts)).digest('hex');

function unlessPresent(error: unknown): void {
  if (!isAlreadyExists(error)) throw error;
}

export interface Promotion {
  readonly scope: DataScope;
  /** The claim as it will be created. */
  readonly claim: PersistentVolumeClaim;
  readonly placement: Placement;
  readonly replaceable: readonly string[];
}

/**
 * Makes a PersistentVolume from the copy, reserved for the claim's name. A claim of that name that has another volume
 * is deleted first.
 */
export async function promoteCopy(
  { client, clock, nodes }: { readonly client: Client; readonly clock: Clock; readonly nodes: CopyNodes },
  { scope: { namespace }, claim, placement: { node }, replaceable }: Promotion,
): Promise<Pending> {
  const { name = '' } = claim.metadata;
  const holder = await client.get(NODES, '', node).catch(unlessAbsent);
  // The administrator has given up that machine's data.
  if (!holder) return undefined;
  if (!isReady(holder)) return `its copy is on node ${node}, which is not ready; delete that Node to go on without it`;
  const storageClass = await client.get(STORAGECLASSES, '', storageClassOf(claim)).catch(unlessAbsent);
  const problem = classProblem(claim, storageClass);
  if (problem !== undefined || !storageClass) return problem;

  const [copy] = await withTimeout(clock, CALL_TIMEOUT_MS, (late) =>
    nodes(node, late).list({ namespace, claim: name }),
  );
  if (!copy) return `node ${node} has lost its copy; delete that Node to go on without it`;
  const volume = `pvc-${hashOf(namespace, name, copy.id).slice(0, 32)}`;
  const present = await client.get(PERSISTENTVOLUMECLAIMS, namespace, name).catch(unlessAbsent);
  if (present && present.spec?.volumeName !== volume) {
    await removeClaim(client, present, replaceable);
    return 'its earlier claim is being deleted';
  }
  const made = volumeFor(claim, volume, storageClass, readParameters(storageClass), node);
  const claimRef = { apiVersion: 'v1', kind: 'PersistentVolumeClaim', namespace, name };
  // The object first: a node sweeps up empty volumes that have none.
  await client.create(PERSISTENTVOLUMES, { ...made, spec: { ...made.spec, claimRef } }).catch(unlessPresent);
  const target = { namespace, claim: name, volume, bytes: requestOf(claim).value };
  await withTimeout(clock, CALL_TIMEOUT_MS, (late) => nodes(node, late).restore(target));
  return undefined;
}

async function removeClaim(client: Client, claim: Stored<PersistentVolumeClaim>, replaceable: readonly string[]) {
  const { namespace, name, uid, deletionTimestamp } = claim.metadata;
  if (deletionTimestamp) return;
  const volume = (await volumeOfClaim(client, claim))?.metadata.name;
  // This volume's data was never copied to the other cluster.
  if (volume !== undefined && !replaceable.includes(volume))
    await client.patch(PERSISTENTVOLUMES, '', volume, 'merge', { spec: { persistentVolumeReclaimPolicy: 'Retain' } });
  await client.delete(PERSISTENTVOLUMECLAIMS, namespace, name, { preconditions: { uid } }).catch(unlessAbsent);
}

/** Keeps the claim's content as the VolumeSnapshot `CLAIM-unsent-EPOCH-HASH`. */
export async function keepUnsent(
  client: Client,
  claim: Stored<PersistentVolumeClaim>,
  epoch: number,
  protectionId: string,
): Promise<Pending> {
  const { namespace, name: claimName, uid } = claim.metadata;
  // Epochs begin again when a namespace is protected again.
  const suffix = `-unsent-${epoch}-${hashOf(uid, protectionId).slice(0, 5)}`;
  const name = claimName.slice(0, MAX_NAME_LENGTH - suffix.length).replace(/\.$/, '') + suffix;
  const snapshot =
    (await client.get(VOLUMESNAPSHOTS, namespace, name).catch(unlessAbsent)) ??
    (await client.create(VOLUMESNAPSHOTS, {
      apiVersion: `${VOLUMESNAPSHOTS.group}/${VOLUMESNAPSHOTS.version}`,
      kind: VOLUMESNAPSHOTS.kind,
      metadata: { namespace, name, labels: { [UNSENT]: String(epoch) } },
      spec: { source: { persistentVolumeClaimName: claimName }, volumeSnapshotClassName: SNAPSHOT_CLASS },
    }));
  if (snapshot.status?.readyToUse) return undefined;
  const why = snapshot.status?.error?.message;
  return `VolumeSnapshot ${name} is not ready${why === undefined ? '' : `: ${why}`}`;
}
