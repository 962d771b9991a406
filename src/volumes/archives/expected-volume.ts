/** Which volumes may be loaded onto this machine: its own, and those of claims that wait here for a restore. */
import { isRestoredClaim } from '../../api/backups/restored-claims.js';
import { storageClassOf } from '../../api/quota/usage.js';
import { STORAGECLASSES } from '../../api/resource.js';
import {
  ANNOTATION,
  annotationOf,
  capacityOf,
  DIRECTORY,
  nodesOfVolume,
  requestOf,
  SKEIN_DRIVER,
} from '../../api/storage/claims.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import type { Lister } from '../../client/informer.js';

export interface ExpectedVolumeDeps {
  readonly client: Client;
  readonly node: string;
  readonly claims: Lister<PersistentVolumeClaim>;
  readonly volumes: Lister<PersistentVolume>;
}

export interface ExpectedVolume {
  readonly bytes: number;
  readonly isDirectory: boolean;
  readonly claim: { readonly namespace: string; readonly name: string };
}

const claimAt = ({ namespace = '', name = '' }: Partial<ExpectedVolume['claim']> = {}) => ({ namespace, name });

export async function expectedVolume(
  { client, node, claims, volumes }: ExpectedVolumeDeps,
  name: string,
): Promise<ExpectedVolume | undefined> {
  const volume = volumes.get('', name);
  if (volume) {
    if (volume.spec?.csi?.driver !== SKEIN_DRIVER || !nodesOfVolume(volume).includes(node)) return undefined;
    return {
      bytes: capacityOf(volume).value,
      isDirectory: volume.spec.csi.volumeAttributes?.[DIRECTORY] === 'true',
      claim: claimAt(volume.spec.claimRef),
    };
  }
  const claim = claims.list().find(({ metadata }) => `pvc-${metadata.uid}` === name);
  if (!claim || !isRestoredClaim(claim) || annotationOf(claim, ANNOTATION.selectedNode) !== node) return undefined;
  const { provisioner, parameters } = await client.get(STORAGECLASSES, '', storageClassOf(claim));
  if (provisioner !== SKEIN_DRIVER) return undefined;
  return {
    bytes: requestOf(claim).value,
    isDirectory: parameters?.[DIRECTORY] === 'true',
    claim: claimAt(claim.metadata),
  };
}
