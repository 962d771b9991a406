/** Builds what a driver is sent about a volume and the pod that uses it. Pure. */
import { createHash } from 'node:crypto';
import type { Stored } from '../../api/object.js';
import { isForOneNode } from '../../api/storage/attachments.js';
import type {
  CSIPersistentVolumeSource,
  CSIVolumeSource,
  PersistentVolume,
  Pod,
  Volume,
} from '../../api/types/core-v1.js';
import type { CSIDriver } from '../../api/types/storage-v1.js';
import type { CsiDriver } from './driver-registry.js';

/** A volume as a driver sees it: of a PersistentVolume, or the pod's own. */
export interface CsiVolume {
  readonly driver: string;
  readonly handle: string;
  /** Name of the PersistentVolume, or of the pod's volume. */
  readonly name: string;
  readonly fsType: string;
  readonly readOnly: boolean;
  /** A device instead of a file system. */
  readonly isBlock: boolean;
  readonly attributes: Readonly<Record<string, string>>;
  readonly mountOptions: readonly string[];
  readonly accessModes: readonly string[];
  readonly secrets: {
    readonly stage?: SecretRef | undefined;
    readonly publish?: SecretRef | undefined;
    readonly expand?: SecretRef | undefined;
  };
  /** Undefined for a pod's own. */
  readonly persistent: PersistentVolume | undefined;
}

export interface SecretRef {
  readonly namespace: string;
  readonly name: string;
}

export function persistentVolume(volume: Stored<PersistentVolume>): CsiVolume {
  const { metadata, spec } = volume;
  const csi = spec?.csi as CSIPersistentVolumeSource;
  const secret = (ref: { name?: string; namespace?: string } | undefined): SecretRef | undefined =>
    ref?.name ? { name: ref.name, namespace: ref.namespace ?? '' } : undefined;
  return {
    driver: csi.driver,
    handle: csi.volumeHandle,
    name: metadata.name,
    fsType: csi.fsType ?? '',
    readOnly: csi.readOnly ?? false,
    isBlock: spec?.volumeMode === 'Block',
    attributes: csi.volumeAttributes ?? {},
    mountOptions: spec?.mountOptions ?? [],
    accessModes: spec?.accessModes ?? [],
    secrets: {
      stage: secret(csi.nodeStageSecretRef),
      publish: secret(csi.nodePublishSecretRef),
      expand: secret(csi.nodeExpandSecretRef),
    },
    persistent: volume,
  };
}

/** A volume that lives as long as its pod. */
export function inlineVolume(pod: Stored<Pod>, { name, csi }: Volume & { csi: CSIVolumeSource }): CsiVolume {
  const { uid, namespace } = pod.metadata;
  const secret = csi.nodePublishSecretRef?.name;
  return {
    driver: csi.driver,
    handle: `csi-${createHash('sha256').update(`${uid}${name}`).digest('hex')}`,
    name,
    fsType: csi.fsType ?? '',
    readOnly: csi.readOnly ?? false,
    isBlock: false,
    attributes: csi.volumeAttributes ?? {},
    mountOptions: [],
    accessModes: ['ReadWriteOnce'],
    secrets: secret ? { publish: { name: secret, namespace } } : {},
    persistent: undefined,
  };
}

const SINGLE_NODE_WRITER = 1;
const MODES: Readonly<Record<string, number>> = { ReadOnlyMany: 3, ReadWriteMany: 5 };
const FINE_MODES: Readonly<Record<string, number>> = { ...MODES, ReadWriteOnce: 7, ReadWriteOncePod: 6 };

export function capabilityOf(
  { accessModes, fsType, mountOptions, isBlock }: CsiVolume,
  can: CsiDriver['can'],
  group?: number,
) {
  const modes = can.multiWriter ? FINE_MODES : MODES;
  const mount = {
    fsType,
    mountFlags: mountOptions,
    ...(can.group && group !== undefined ? { volumeMountGroup: String(group) } : {}),
  };
  return {
    ...(isBlock ? { block: {} } : { mount }),
    accessMode: { mode: modes[accessModes[0] ?? ''] ?? SINGLE_NODE_WRITER },
  };
}

/** Facts about the pod, for drivers that ask for them. */
export function podContext(pod: Stored<Pod>, volume: CsiVolume, driver: CSIDriver | undefined): Record<string, string> {
  if (!driver?.spec.podInfoOnMount) return {};
  const { name, namespace, uid } = pod.metadata;
  return {
    'csi.storage.k8s.io/pod.name': name,
    'csi.storage.k8s.io/pod.namespace': namespace,
    'csi.storage.k8s.io/pod.uid': uid,
    'csi.storage.k8s.io/serviceAccount.name': pod.spec?.serviceAccountName ?? '',
    'csi.storage.k8s.io/ephemeral': String(volume.persistent === undefined),
  };
}

/** Whether the node gives the files to the pod's `fsGroup` itself (upstream's rules for `fsGroupPolicy`). */
export function ownsFiles(
  { accessModes, fsType, isBlock }: CsiVolume,
  can: CsiDriver['can'],
  driver?: CSIDriver,
): boolean {
  const policy = driver?.spec.fsGroupPolicy ?? 'ReadWriteOnceWithFSType';
  if (isBlock || can.group || policy === 'None') return false;
  if (policy === 'File') return true;
  return fsType !== '' && accessModes.some((mode) => mode === 'ReadWriteOnce' || mode === 'ReadWriteOncePod');
}

/** Whether only one machine at a time may use the volume, whatever the driver would allow. */
export const isExclusive = ({ persistent }: CsiVolume): boolean => persistent !== undefined && isForOneNode(persistent);
