/** Adds one mount to a service's pod. */
import type { Volume, VolumeMount } from '../../api/types/core-v1.js';
import type { Draft } from './draft.js';
import { objectName, shortHash } from './names.js';

export type Source = Omit<Volume, 'name'>;
export type Placement = Omit<VolumeMount, 'name'>;

const MAX_MOUNTS = 100;

export const outlivesPod = ({ persistentVolumeClaim, hostPath, nfs }: Source): boolean =>
  (persistentVolumeClaim ?? hostPath ?? nfs) !== undefined;

/** The part of `path` below `directory`; undefined unless it lies inside. */
export function pathBelow(directory: string, path: string): string | undefined {
  const prefix = directory === '/' ? '/' : `${directory}/`;
  return path !== directory && path.startsWith(prefix) ? path.slice(prefix.length) : undefined;
}

export const isMounted = ({ container }: Draft, path: string): boolean =>
  container.volumeMounts?.some(({ mountPath }) => mountPath === path) ?? false;

/** Returns the volume's name, which does not depend on the order of the mounts. */
export function attach(draft: Draft, source: Source, placement: Placement): string {
  const [volumes, mounts] = [(draft.pod.volumes ??= []), (draft.container.volumeMounts ??= [])];
  if (mounts.length >= MAX_MOUNTS) throw draft.service.error(`it has more than ${MAX_MOUNTS} mounts`);
  const claim = source.persistentVolumeClaim?.claimName;
  // Services in one pod may mount different things at the same path.
  const place = draft.host ? [draft.key, placement.mountPath] : placement.mountPath;
  const name =
    claim === undefined ? `${objectName(placement.mountPath)}-${shortHash(place).slice(0, 4)}` : objectName(claim);
  if (!volumes.some((one) => one.name === name)) volumes.push({ name, ...source });
  mounts.push({ name, ...placement });
  if (outlivesPod(source) && !placement.readOnly) draft.isExclusive = true;
  return name;
}
