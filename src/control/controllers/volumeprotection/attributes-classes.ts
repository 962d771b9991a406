/**
 * Keeps a deleted VolumeAttributesClass while a volume or a claim refers to it. It is released only after consistent
 * lists of both.
 */
import { PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, VOLUMEATTRIBUTESCLASSES } from '../../../api/resource.js';
import { ATTRIBUTES_CLASS_FINALIZER, attributesClassesOf } from '../../../api/storage/attributes-classes.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import { Controller } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { isDue, isLeaving, setProtected } from './controller.js';

export function attributesClassProtectionController(deps: SharedDeps): Controller {
  const { client, informers } = deps;
  const classes = informers.of(VOLUMEATTRIBUTESCLASSES);
  const claims = informers.of(PERSISTENTVOLUMECLAIMS);
  const volumes = informers.of(PERSISTENTVOLUMES);
  const controller = new Controller(deps, { name: 'vacprotection', waitFor: [classes, claims, volumes], reconcile });
  const wake = (name = '') => {
    const found = classes.get('', name);
    if (found && isDue(found, ATTRIBUTES_CLASS_FINALIZER)) controller.queue.add(name);
  };
  const wakeByClaim = (claim?: PersistentVolumeClaim) => {
    for (const name of claim ? attributesClassesOf(claim) : []) wake(name);
  };
  const wakeByVolume = (volume?: PersistentVolume) => wake(volume?.spec?.volumeAttributesClassName);
  classes.addHandler({ onUpsert: ({ metadata }) => wake(metadata.name) });
  claims.addHandler({ onUpsert: (_claim, before) => wakeByClaim(before), onDelete: wakeByClaim });
  volumes.addHandler({ onUpsert: (_volume, before) => wakeByVolume(before), onDelete: wakeByVolume });

  async function isUsed(name: string): Promise<boolean> {
    const byClaim = (claim: PersistentVolumeClaim) => attributesClassesOf(claim).includes(name);
    const byVolume = ({ spec }: PersistentVolume) => spec?.volumeAttributesClassName === name;
    return (
      claims.list().some(byClaim) ||
      volumes.list().some(byVolume) ||
      (await client.list(PERSISTENTVOLUMECLAIMS)).items.some(byClaim) ||
      (await client.list(PERSISTENTVOLUMES)).items.some(byVolume)
    );
  }

  async function reconcile(name: string): Promise<void> {
    const found = classes.get('', name);
    if (!found || !isDue(found, ATTRIBUTES_CLASS_FINALIZER) || (isLeaving(found) && (await isUsed(name)))) return;
    await setProtected(deps, VOLUMEATTRIBUTESCLASSES, found, ATTRIBUTES_CLASS_FINALIZER, !isLeaving(found));
  }
  return controller;
}
