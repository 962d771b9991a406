/**
 * How volumes of CSI drivers are attached to nodes: names and rules that the controller, the scheduler and the node
 * share. Pure.
 */
import { createHash } from 'node:crypto';
import type { DeepReadonly } from '../object.js';
import type { PersistentVolume } from '../types/core-v1.js';
import type { CSIDriver } from '../types/storage-v1.js';
import { annotationOf, COPIES, SKEIN_DRIVER } from './claims.js';

/** Whether an attachment has a name of ours; others' are theirs to keep. */
export const isAttachmentName = (name: string): boolean => /^csi-[0-9a-f]{64}$/.test(name);

/** Upstream's name for the attachment of a volume to a node, which its tools compute as well. */
export const attachmentName = (handle: string, driver: string, node: string): string =>
  `csi-${createHash('sha256').update(`${handle}${driver}${node}`).digest('hex')}`;

/** Upstream's name for a volume in `volumesInUse` of a Node's status. */
export const inUseName = (driver: string, handle: string): string => `kubernetes.io/csi/${driver}^${handle}`;

/**
 * Whether a volume has to be attached before a node can use it. This is the default for a driver that does not specify
 * it.
 */
export const needsAttachment = (
  volume: DeepReadonly<PersistentVolume>,
  driver: DeepReadonly<CSIDriver> | undefined,
): boolean => {
  const name = volume.spec?.csi?.driver;
  return name !== undefined && name !== SKEIN_DRIVER && driver?.spec.attachRequired !== false;
};

/** Whether only one node at a time may use the volume. */
export const isForOneNode = ({ spec }: DeepReadonly<PersistentVolume>): boolean =>
  (spec?.accessModes ?? []).length > 0 &&
  (spec?.accessModes ?? []).every((mode) => mode === 'ReadWriteOnce' || mode === 'ReadWriteOncePod');

/**
 * Whether a Lease determines which node may write to the volume, so that an old writer stops before a new one starts.
 */
export const hasWriteLease = (volume: DeepReadonly<PersistentVolume>): boolean => {
  const driver = volume.spec?.csi?.driver;
  if (driver === SKEIN_DRIVER) return annotationOf(volume, COPIES) !== undefined;
  return driver !== undefined && isForOneNode(volume);
};
