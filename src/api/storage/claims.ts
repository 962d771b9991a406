/**
 * What claims, volumes and classes say about each other: upstream's annotations and the rules that several components
 * share. Pure.
 */
import type { DeepReadonly } from '../object.js';
import { parseQuantity, type Quantity } from '../quantity.js';
import { compileNodeTerm } from '../selectors/node.js';
import type { PersistentVolume, PersistentVolumeClaim, Pod, Volume } from '../types/core-v1.js';
import type { StorageClass } from '../types/storage-v1.js';
import { reportsOf } from './holder-reports.js';

export const ANNOTATION = {
  bindCompleted: 'pv.kubernetes.io/bind-completed',
  boundByController: 'pv.kubernetes.io/bound-by-controller',
  provisionedBy: 'pv.kubernetes.io/provisioned-by',
  selectedNode: 'volume.kubernetes.io/selected-node',
  provisioner: 'volume.kubernetes.io/storage-provisioner',
  betaProvisioner: 'volume.beta.kubernetes.io/storage-provisioner',
  betaClass: 'volume.beta.kubernetes.io/storage-class',
} as const;

/** The provisioner of the classes that every cluster has, and the CSI driver that their volumes name. */
export const SKEIN_DRIVER = 'volumes.skein.dev';

/**
 * Attribute of volumes of {@link SKEIN_DRIVER} that are plain directories by their class: no size, no copies, no
 * snapshots.
 */
export const DIRECTORY = 'directory';

/** Attribute of volumes of {@link SKEIN_DRIVER} that pods on other nodes mount over NFS. */
export const NFS = 'nfs';

export const isSharedOverNfs = ({ spec }: DeepReadonly<PersistentVolume>): boolean =>
  spec?.csi?.driver === SKEIN_DRIVER && spec.csi.volumeAttributes?.[NFS] === 'true';

/**
 * Whether the volume that this class makes for this claim is shared over NFS. One that only a single node may use is
 * not.
 */
export const willBeSharedOverNfs = (
  { spec }: DeepReadonly<PersistentVolumeClaim>,
  storageClass: DeepReadonly<StorageClass> | undefined,
): boolean =>
  storageClass?.provisioner === SKEIN_DRIVER &&
  storageClass.parameters?.[NFS] === 'true' &&
  (spec?.accessModes ?? []).some((mode) => mode === 'ReadWriteMany' || mode === 'ReadOnlyMany');

/** On a claim that was refused for its size: the bytes of the pool that refused it last. */
export const POOL_BYTES = 'volumes.skein.dev/pool-bytes';

/** Holds a PersistentVolume of {@link SKEIN_DRIVER} until its machine has dealt with the data. */
export const DATA_FINALIZER = 'volumes.skein.dev/data';

/** A claim's condition: its pods could continue from a current copy. */
export const COPIED = 'skein.dev/Copied';
/** The reason of {@link COPIED} when there are current copies, but only where the pods may not run. */
export const POD_CANNOT_FOLLOW = 'PodCannotFollow';
/** The reason of {@link COPIED} when copies advance, but too slowly for an automatic failover. */
export const COPY_TOO_SLOW = 'CopyTooSlow';
/** A claim's condition: what its last failover left behind, and where. */
export const FAILED_OVER = 'skein.dev/FailedOver';
/** A claim's condition: little of its volume is left. */
export const NEARLY_FULL = 'skein.dev/NearlyFull';
/** A claim's condition: the volume's file system refuses writes, as happens after a disk error. */
export const READ_ONLY = 'skein.dev/ReadOnly';
/** The condition of a claim whose volume has data that cannot be read. */
export const DAMAGED = 'skein.dev/Damaged';
/** The condition of a claim that does not get its scheduled points. */
export const POINTS_MISSING = 'skein.dev/PointsMissing';
/** The condition of a claim whose volume has btrfs subvolumes in it. */
export const NESTED_SUBVOLUMES = 'skein.dev/NestedSubvolumes';
export const NESTED_TEXT = 'the volume contains btrfs subvolumes, which copies, snapshots and backups leave out';

/** Whether copies of a claim's volume are late, but advance. Its writer withdraws this when they stall. */
export const isCopiedSlowly = (claim: DeepReadonly<PersistentVolumeClaim> | undefined): boolean =>
  claim?.status?.conditions?.some(({ reason }) => reason === COPY_TOO_SLOW) ?? false;

export const annotationOf = (
  { metadata }: DeepReadonly<PersistentVolume> | DeepReadonly<PersistentVolumeClaim>,
  name: string,
): string | undefined => metadata.annotations?.[name];

/** The Lease in kube-system that determines which node may write to a volume. */
export const writeLeaseName = (volume: string): string => `volume-${volume}`;

/** The class a volume belongs to: the annotation that came before the field wins. */
export const classOfVolume = (volume: DeepReadonly<PersistentVolume>): string =>
  annotationOf(volume, ANNOTATION.betaClass) ?? volume.spec?.storageClassName ?? '';

/** Whether volumes of the class are bound and made only when a pod that uses them has a node. */
export const waitsForConsumer = (storageClass: DeepReadonly<StorageClass> | undefined): boolean =>
  storageClass?.volumeBindingMode === 'WaitForFirstConsumer';

/** Whether `allowedTopologies` lets a node with these labels have volumes of the class. */
export function allowsNode(
  { allowedTopologies = [] }: DeepReadonly<StorageClass>,
  labels: Readonly<Record<string, string>> = {},
): boolean {
  const matches = allowedTopologies.some(({ matchLabelExpressions = [] }) =>
    matchLabelExpressions.every(({ key, values }) => values.includes(labels[key] ?? '')),
  );
  return matches || allowedTopologies.length === 0;
}

/** Whether the claim reports that it is bound. This is not proof: see {@link boundVolumeOf}. */
export const isFullyBound = (claim: DeepReadonly<PersistentVolumeClaim>): boolean =>
  Boolean(claim.spec?.volumeName) && annotationOf(claim, ANNOTATION.bindCompleted) !== undefined;

/** Whether the volume is bound, or meant, for this very claim. */
export function isReservedFor(
  { spec }: DeepReadonly<PersistentVolume>,
  { metadata }: DeepReadonly<PersistentVolumeClaim>,
): boolean {
  const { claimRef } = spec ?? {};
  if (!claimRef || claimRef.name !== metadata.name || claimRef.namespace !== metadata.namespace) return false;
  return !claimRef.uid || claimRef.uid === metadata.uid;
}

/**
 * The volume that a claim is bound to. Whoever writes a claim can copy another's `volumeName` and annotations, so only
 * the volume's `claimRef` proves a binding. Use this for every step from a claim to its data.
 */
export function boundVolumeOf<V extends DeepReadonly<PersistentVolume>>(
  claim: DeepReadonly<PersistentVolumeClaim>,
  volumeNamed: (name: string) => V | undefined,
): V | undefined {
  const volume = isFullyBound(claim) ? volumeNamed(claim.spec?.volumeName ?? '') : undefined;
  return volume && isReservedFor(volume, claim) ? volume : undefined;
}

/** The claim that a pod's volume refers to; undefined for other kinds of volumes. */
export function claimNameOf(pod: DeepReadonly<Pod>, volume: DeepReadonly<Volume>): string | undefined {
  if (volume.persistentVolumeClaim) return volume.persistentVolumeClaim.claimName;
  return volume.ephemeral ? `${pod.metadata.name ?? ''}-${volume.name}` : undefined;
}

export const claimNamesOf = (pod: DeepReadonly<Pod>): string[] =>
  (pod.spec?.volumes ?? []).flatMap((volume) => claimNameOf(pod, volume) ?? []);

/** Why a pod may not use a claim that was not made for its generic ephemeral volume; undefined when it may. */
export function foreignClaimText(
  pod: DeepReadonly<Pod>,
  volume: DeepReadonly<Volume>,
  claim: DeepReadonly<PersistentVolumeClaim>,
): string | undefined {
  if (!volume.ephemeral) return undefined;
  const owned = claim.metadata.ownerReferences?.some(({ uid, controller }) => controller && uid === pod.metadata.uid);
  if (owned) return undefined;
  const [of, by] = [claim.metadata, pod.metadata].map(({ namespace, name }) => `${namespace}/${name}`);
  return `PVC ${of} was not created for pod ${by} (pod is not owner)`;
}

/** Whether the volume can be reached from a node. */
export function fitsNode(
  volume: DeepReadonly<PersistentVolume>,
  node: { readonly name: string; readonly labels: Readonly<Record<string, string>> },
): boolean {
  if (isSharedOverNfs(volume)) return true;
  if (annotationOf(volume, COPIES) !== undefined) return nodesOfVolume(volume).includes(node.name);
  const required = volume.spec?.nodeAffinity?.required;
  if (!required) return true;
  return required.nodeSelectorTerms.some((term) =>
    compileNodeTerm(term as Parameters<typeof compileNodeTerm>[0])(node),
  );
}

/** On a volume with copies: the nodes that have one. Unlike node affinity, it can change. */
export const COPIES = 'volumes.skein.dev/copies';
/** The nodes among them that did not receive the last copy. A pod there might have to wait for it. */
export const BEHIND = 'volumes.skein.dev/behind';

/** The nodes, by host name, that a volume is tied to; none when it is not tied to any. */
export function nodesOfVolume(volume: DeepReadonly<PersistentVolume>): string[] {
  const copies = annotationOf(volume, COPIES);
  if (copies !== undefined) return copies.split(',').filter((name) => name !== '');
  const { spec } = volume;
  return (spec?.nodeAffinity?.required?.nodeSelectorTerms ?? []).flatMap(({ matchExpressions = [] }) =>
    matchExpressions.flatMap(({ key, values = [] }) => (key === 'kubernetes.io/hostname' ? values : [])),
  );
}

/** The nodes that received the last copy, or made it, and report no fault. */
export function soundHomesOf(volume: DeepReadonly<PersistentVolume>): string[] {
  const behind = annotationOf(volume, BEHIND)?.split(',') ?? [];
  const reports = reportsOf(volume);
  return nodesOfVolume(volume).filter((home) => !behind.includes(home) && !reports.get(home)?.fault);
}

/** The nodes that are sound, those that are up to date even if damaged, and those that have any data. */
function ranksOf(volume: DeepReadonly<PersistentVolume>): readonly [string[], string[], string[]] {
  const behind = annotationOf(volume, BEHIND)?.split(',') ?? [];
  const reports = reportsOf(volume);
  const having = nodesOfVolume(volume).filter((home) => (reports.get(home)?.fault ?? 'Damaged') === 'Damaged');
  return [soundHomesOf(volume), having.filter((home) => !behind.includes(home)), having];
}

/** The best nodes of which one is alive: sound, or else up to date but damaged, or else behind, or else any. */
export const usableCopies = (volume: DeepReadonly<PersistentVolume>, isAlive: (node: string) => boolean): string[] =>
  ranksOf(volume).find((homes) => homes.some(isAlive)) ?? nodesOfVolume(volume);

/**
 * The nodes for a pod that needs all of these volumes. If no live node is among the {@link usableCopies} of each, a
 * damaged copy will do: the sound one cannot help a pod that lacks its other volumes there.
 */
export function commonCopies(
  volumes: readonly DeepReadonly<PersistentVolume>[],
  isAlive: (node: string) => boolean,
): string[] {
  const inAll = (homesOf: (volume: DeepReadonly<PersistentVolume>) => string[]) => {
    const [first = [], ...others] = volumes.map((volume) => new Set(homesOf(volume)));
    return [...first].filter((home) => others.every((homes) => homes.has(home)));
  };
  const best = inAll((volume) => usableCopies(volume, isAlive));
  return best.some(isAlive) ? best : inAll((volume) => [...usableCopies(volume, isAlive), ...ranksOf(volume)[1]]);
}

const storageOf = (amounts: Readonly<Record<string, string | number | undefined>> | undefined): Quantity =>
  parseQuantity(amounts?.['storage'] ?? '0');

export const capacityOf = ({ spec }: DeepReadonly<PersistentVolume>): Quantity => storageOf(spec?.capacity);
export const requestOf = ({ spec }: DeepReadonly<PersistentVolumeClaim>): Quantity =>
  storageOf(spec?.resources?.requests);
export const grantedOf = ({ status }: DeepReadonly<PersistentVolumeClaim>): Quantity => storageOf(status?.capacity);
