/**
 * What VolumeAttributesClasses mean to claims. The CSI driver's own sidecars apply them, by CreateVolume and
 * ControllerModifyVolume.
 */
import type { DeepReadonly } from '../object.js';
import type { PersistentVolumeClaim } from '../types/core-v1.js';
import { SKEIN_DRIVER } from './claims.js';

export const ATTRIBUTES_CLASS_FINALIZER = 'kubernetes.io/vac-protection';

export const NO_ATTRIBUTES_TEXT = `volumes of ${SKEIN_DRIVER} have no attributes to set: leave out volumeAttributesClassName`;

/** The class that a claim asks for, the one that its volume has, and the one that the volume is being changed to. */
export const attributesClassesOf = ({ spec, status }: DeepReadonly<PersistentVolumeClaim>): string[] =>
  [
    spec?.volumeAttributesClassName,
    status?.currentVolumeAttributesClassName,
    status?.modifyVolumeStatus?.targetVolumeAttributesClassName,
  ].flatMap((name) => name || []);
