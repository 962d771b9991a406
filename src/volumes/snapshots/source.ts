/** Where the content of a new volume comes from: `dataSource` of its claim, a snapshot or another claim. */
import type { Stored } from '../../api/object.js';
import { isNotFound } from '../../api/errors.js';
import { PERSISTENTVOLUMECLAIMS } from '../../api/resource.js';
import { boundVolumeOf, capacityOf, nodesOfVolume, requestOf, SKEIN_DRIVER } from '../../api/storage/claims.js';
import {
  isContentOf,
  VOLUMESNAPSHOTCONTENTS,
  VOLUMESNAPSHOTS,
  type VolumeSnapshot,
} from '../../api/storage/snapshots.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import type { Lister } from '../../client/informer.js';
import { PoolError } from '../pool/volume-pool.js';
import type { VolumeSource } from './user-snapshots.js';
import { nodesOfSnapshot } from './snapshotter.js';

const refuse = (text: string) => new PoolError('ERR_POOL', text);

/** Undefined for a volume that begins empty. Throws {@link PoolError} for a source that cannot be used, or not yet. */
export async function findSource(
  client: Client,
  claim: Stored<PersistentVolumeClaim>,
  volumes: Lister<PersistentVolume>,
): Promise<VolumeSource | undefined> {
  const source = claim.spec?.dataSourceRef ?? claim.spec?.dataSource;
  if (!source) return undefined;
  const { apiGroup = '', kind, name } = source;
  const namespace = claim.metadata.namespace;
  if ((claim.spec?.dataSourceRef?.namespace || namespace) !== namespace)
    throw refuse('a data source in another namespace is not supported');
  try {
    if (apiGroup === VOLUMESNAPSHOTS.group && kind === 'VolumeSnapshot') {
      return await fromSnapshot(client, claim, await client.get(VOLUMESNAPSHOTS, namespace, name));
    }
    if (apiGroup === '' && kind === 'PersistentVolumeClaim') {
      return fromClaim(claim, await client.get(PERSISTENTVOLUMECLAIMS, namespace, name), volumes);
    }
  } catch (error) {
    if (isNotFound(error)) throw refuse(`the source ${kind} ${namespace}/${name} was not found`);
    throw error;
  }
  throw refuse(`unsupported data source kind ${kind}: use a VolumeSnapshot or a PersistentVolumeClaim`);
}

async function fromSnapshot(client: Client, claim: PersistentVolumeClaim, snapshot: VolumeSnapshot) {
  const named = snapshot.status?.boundVolumeSnapshotContentName;
  if (!named || !snapshot.status?.readyToUse) throw refuse(`snapshot ${snapshot.metadata.name} is not ready`);
  const content = await client.get(VOLUMESNAPSHOTCONTENTS, '', named);
  if (!isContentOf(content, snapshot)) {
    throw refuse(`snapshot ${snapshot.metadata.name} is not bound to the VolumeSnapshotContent ${named}`);
  }
  if (content.spec.driver !== SKEIN_DRIVER) {
    throw refuse(`snapshot ${snapshot.metadata.name} was taken by ${content.spec.driver}, not by ${SKEIN_DRIVER}`);
  }
  checkSize(claim, Number(content.status?.restoreSize ?? 0), 'snapshot');
  return { snapshot: content.status?.snapshotHandle ?? named, homes: nodesOfSnapshot(content) };
}

function fromClaim(claim: PersistentVolumeClaim, other: PersistentVolumeClaim, volumes: Lister<PersistentVolume>) {
  const volume = boundVolumeOf(other, (name) => volumes.get('', name));
  if (!volume) throw refuse(`the source PVC ${other.metadata.name} is not bound yet`);
  if (volume.spec?.csi?.driver !== SKEIN_DRIVER) {
    throw refuse(`the volume of the source PVC ${other.metadata.name} was not made by ${SKEIN_DRIVER}`);
  }
  checkSize(claim, capacityOf(volume).value, 'PVC');
  return { volume: volume.spec.csi.volumeHandle, homes: nodesOfVolume(volume) };
}

function checkSize(claim: PersistentVolumeClaim, bytes: number, what: string): void {
  const wanted = requestOf(claim).value;
  if (wanted < bytes)
    throw refuse(`requested volume size ${wanted} is less than the size ${bytes} for the source ${what}`);
}
