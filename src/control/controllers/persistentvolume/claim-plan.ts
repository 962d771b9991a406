/**
 * What is to be done about one claim (upstream's `syncClaim`). Pure.
 *
 * | claim | next |
 * |---|---|
 * | bound once, its volume is there and its own | `bind`: puts right whatever is missing on either side |
 * | bound once, the volume is gone or another's | `lost` |
 * | names a volume | `bind` when that is free and has what is asked for, else `wait` |
 * | names none, one that is free suits | `bind` |
 * | names none and no class, and there is a default one | `classify` |
 * | its class waits for a consumer, and that has no node | `wait` |
 * | … and that has one already (bound by hand, or before claims were looked at) | `select` |
 * | has a class | `provision`, by whoever that names |
 */
import type { Stored } from '../../../api/object.js';
import { namesStorageClass, storageClassOf } from '../../../api/quota/usage.js';
import { NO_ATTRIBUTES_TEXT } from '../../../api/storage/attributes-classes.js';
import {
  annotationOf,
  ANNOTATION,
  capacityOf,
  classOfVolume,
  isFullyBound,
  isReservedFor,
  requestOf,
  SKEIN_DRIVER,
  waitsForConsumer,
} from '../../../api/storage/claims.js';
import { findMatchingVolume } from '../../../api/storage/match.js';
import type { PersistentVolume, PersistentVolumeClaim, Pod } from '../../../api/types/core-v1.js';
import type { StorageClass } from '../../../api/types/storage-v1.js';
import type { EventType } from '../../../client/event-recorder.js';
import { missingClassText } from './classes.js';

export interface ClaimEvent {
  readonly type: EventType;
  readonly reason: string;
  readonly message: string;
}

export type ClaimStep =
  | { readonly type: 'bind'; readonly volume: Stored<PersistentVolume> }
  | { readonly type: 'lost'; readonly said: ClaimEvent }
  | { readonly type: 'wait'; readonly said?: ClaimEvent }
  | { readonly type: 'classify'; readonly className: string }
  | { readonly type: 'select'; readonly node: string }
  | { readonly type: 'provision'; readonly provisioner: string; readonly said: ClaimEvent };

export interface ClaimView {
  volumes(): readonly Stored<PersistentVolume>[];
  volume(name: string): Stored<PersistentVolume> | undefined;
  storageClass(name: string): StorageClass | undefined;
  /** Name of the newest default class. */
  defaultClass(): string | undefined;
  /** A pod that uses the claim, one with a node before others. */
  consumer(): Stored<Pod> | undefined;
  /** A node for a volume of the class that has no consumer; undefined when there is none. */
  anyNode(storageClass: StorageClass): string | undefined;
}

const warning = (reason: string, message: string): ClaimEvent => ({ type: 'Warning', reason, message });
const normal = (reason: string, message: string): ClaimEvent => ({ type: 'Normal', reason, message });

export function planClaim(claim: PersistentVolumeClaim, view: ClaimView): ClaimStep {
  const named = claim.spec?.volumeName ?? '';
  if (annotationOf(claim, ANNOTATION.bindCompleted) !== undefined) return planBound(claim, named, view);
  return named ? planNamed(claim, named, view) : planUnbound(claim, view);
}

function planBound(claim: PersistentVolumeClaim, named: string, view: ClaimView): ClaimStep {
  if (!isFullyBound(claim)) {
    const text = 'Bound claim has lost reference to PersistentVolume. Data on the volume is lost!';
    return { type: 'lost', said: warning('ClaimLost', text) };
  }
  const volume = view.volume(named);
  if (!volume) {
    const text = 'Bound claim has lost its PersistentVolume. Data on the volume is lost!';
    return { type: 'lost', said: warning('ClaimLost', text) };
  }
  if (!volume.spec?.claimRef || isReservedFor(volume, claim)) return { type: 'bind', volume };
  const text = 'Two claims are bound to the same volume, this one is bound incorrectly';
  return { type: 'lost', said: warning('ClaimMisbound', text) };
}

function planNamed(claim: PersistentVolumeClaim, named: string, view: ClaimView): ClaimStep {
  const volume = view.volume(named);
  if (!volume) return { type: 'wait' };
  if (isReservedFor(volume, claim)) return { type: 'bind', volume };
  if (volume.spec?.claimRef) {
    const text = `volume "${named}" already bound to a different claim.`;
    return { type: 'wait', said: warning('FailedBinding', text) };
  }
  const mismatch = mismatchOf(volume, claim);
  if (mismatch === undefined) return { type: 'bind', volume };
  return { type: 'wait', said: warning('VolumeMismatch', `Cannot bind to requested volume "${named}": ${mismatch}`) };
}

/** Why a volume that a claim names does not do. */
export function mismatchOf(volume: PersistentVolume, claim: PersistentVolumeClaim): string | undefined {
  if (capacityOf(volume).compare(requestOf(claim)) < 0) return 'requested PV is too small';
  if (classOfVolume(volume) !== storageClassOf(claim)) return 'storageClassName does not match';
  if ((volume.spec?.volumeAttributesClassName ?? '') !== (claim.spec?.volumeAttributesClassName ?? '')) {
    return 'volumeAttributesClassName does not match';
  }
  if ((volume.spec?.volumeMode ?? 'Filesystem') !== (claim.spec?.volumeMode ?? 'Filesystem')) {
    return 'incompatible volumeMode';
  }
  const modes: readonly string[] = volume.spec?.accessModes ?? [];
  return claim.spec?.accessModes?.every((mode) => modes.includes(mode)) ? undefined : 'incompatible accessMode';
}

function planUnbound(claim: PersistentVolumeClaim, view: ClaimView): ClaimStep {
  const className = storageClassOf(claim);
  const storageClass = className === '' ? undefined : view.storageClass(className);
  const delayed = waitsForConsumer(storageClass);
  const volume = findMatchingVolume(claim, view.volumes(), { delayed });
  if (volume) return { type: 'bind', volume };
  if (!namesStorageClass(claim)) {
    const found = view.defaultClass();
    if (found !== undefined) return { type: 'classify', className: found };
  }
  if (className === '') {
    const text = 'no persistent volumes available for this claim and no storage class is set';
    return { type: 'wait', said: normal('FailedBinding', text) };
  }
  if (!storageClass) {
    return { type: 'wait', said: warning('ProvisioningFailed', missingClassText(className)) };
  }
  if (storageClass.provisioner === SKEIN_DRIVER && claim.spec?.volumeAttributesClassName) {
    return { type: 'wait', said: warning('ProvisioningFailed', NO_ATTRIBUTES_TEXT) };
  }
  const selected = annotationOf(claim, ANNOTATION.selectedNode);
  if (delayed && selected === undefined) return waitForConsumer(view.consumer());
  const { provisioner } = storageClass;
  if (provisioner.startsWith('kubernetes.io/')) {
    return { type: 'wait', said: warning('ProvisioningFailed', `no volume plugin matched name: ${provisioner}`) };
  }
  if (provisioner === SKEIN_DRIVER && selected === undefined) {
    const node = view.anyNode(storageClass);
    if (node !== undefined) return { type: 'select', node };
    if (!storageClass.allowedTopologies?.length) return { type: 'wait' };
    const text = `no ready node matches the allowedTopologies of StorageClass "${className}"`;
    return { type: 'wait', said: warning('ProvisioningFailed', text) };
  }
  const text =
    `Waiting for a volume to be created either by the external provisioner '${provisioner}' or manually by the system ` +
    'administrator. If volume creation is delayed, please verify that the provisioner is running and correctly registered.';
  return { type: 'provision', provisioner, said: normal('ExternalProvisioning', text) };
}

function waitForConsumer(consumer: Stored<Pod> | undefined): ClaimStep {
  if (!consumer) {
    const text = 'waiting for first consumer to be created before binding';
    return { type: 'wait', said: normal('WaitForFirstConsumer', text) };
  }
  if (consumer.spec?.nodeName) return { type: 'select', node: consumer.spec.nodeName };
  const text = `waiting for pod ${consumer.metadata.name} to be scheduled`;
  return { type: 'wait', said: normal('WaitForPodScheduled', text) };
}
