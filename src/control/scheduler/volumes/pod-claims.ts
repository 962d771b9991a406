/**
 * The claims of one pod as the scheduler has to treat them (upstream's `GetPodVolumeClaims`), and what a node has for
 * them. Pure.
 */
import type { Stored } from '../../../api/object.js';
import { parseQuantity } from '../../../api/quantity.js';
import { storageClassOf } from '../../../api/quota/usage.js';
import { labelMatcher } from '../../../api/selectors/label.js';
import { compileNodeTerm, type NodePredicate, type SelectableNode } from '../../../api/selectors/node.js';
import {
  allowsNode,
  ANNOTATION,
  annotationOf,
  claimNameOf,
  commonCopies,
  COPIES,
  foreignClaimText,
  isFullyBound,
  isReservedFor,
  requestOf,
  SKEIN_DRIVER,
  isSharedOverNfs,
  usableCopies,
  waitsForConsumer,
  willBeSharedOverNfs,
} from '../../../api/storage/claims.js';
import { findMatchingVolume } from '../../../api/storage/match.js';
import { trashIdOf } from '../../../api/storage/trash.js';
import type { PersistentVolume, PersistentVolumeClaim, Pod } from '../../../api/types/core-v1.js';
import type { StorageClass } from '../../../api/types/storage-v1.js';
import type { VolumeLister } from './volume-view.js';

export interface PodClaims {
  /** Volumes that are bound already. */
  readonly bound: readonly Stored<PersistentVolume>[];
  /** Claims that wait for the pod to have a node. */
  readonly open: readonly Stored<PersistentVolumeClaim>[];
}

/** Why the pod can go nowhere now, in upstream's words. */
export interface Unschedulable {
  readonly barred: string;
}

export function readPodClaims(pod: Stored<Pod>, view: VolumeLister): PodClaims | Unschedulable | undefined {
  const { namespace } = pod.metadata;
  const bound: Stored<PersistentVolume>[] = [];
  const open: Stored<PersistentVolumeClaim>[] = [];
  for (const volume of pod.spec?.volumes ?? []) {
    const name = claimNameOf(pod, volume);
    if (name === undefined) continue;
    const claim = view.claims.get(namespace, name);
    if (!claim) {
      const waiting = volume.ephemeral ? 'waiting for ephemeral volume controller to create the ' : '';
      return { barred: `${waiting}persistentvolumeclaim "${name}"${waiting ? '' : ' not found'}` };
    }
    const foreign = foreignClaimText(pod, volume, claim);
    if (foreign) return { barred: foreign };
    if (claim.status?.phase === 'Lost') {
      const lost = `persistentvolumeclaim "${name}" bound to non-existent persistentvolume "${claim.spec?.volumeName}"`;
      return { barred: lost };
    }
    if (claim.metadata.deletionTimestamp) return { barred: `persistentvolumeclaim "${name}" is being deleted` };
    if (isFullyBound(claim)) {
      const present = view.volumes.get('', claim.spec?.volumeName ?? '');
      if (!present) return { barred: `persistentvolume "${claim.spec?.volumeName}" not found` };
      if (present.spec?.claimRef && !isReservedFor(present, claim)) {
        return { barred: `persistentvolume "${present.metadata.name}" is bound to another claim` };
      }
      bound.push(present);
    } else if (waitsForConsumer(view.classes.get('', storageClassOf(claim))) && !claim.spec?.volumeName) {
      open.push(claim);
    } else return { barred: 'pod has unbound immediate PersistentVolumeClaims' };
  }
  return bound.length + open.length === 0 ? undefined : { bound, open };
}

/** What a node has for the open claims: volumes that are there, and claims for which some are to be made. */
export interface VolumeOffer {
  readonly matched: readonly {
    readonly claim: Stored<PersistentVolumeClaim>;
    readonly volume: Stored<PersistentVolume>;
  }[];
  readonly toMake: readonly Stored<PersistentVolumeClaim>[];
}

/**
 * Or what the node lacks for one of them.
 * @param mayProvision whether a node that was selected for a claim may still make its volume.
 */
export function offerOf(
  open: readonly Stored<PersistentVolumeClaim>[],
  node: SelectableNode,
  view: VolumeLister,
  mayProvision: (node: string) => boolean,
): VolumeOffer | 'volume' | 'room' {
  const matched: { claim: Stored<PersistentVolumeClaim>; volume: Stored<PersistentVolume> }[] = [];
  const toMake: Stored<PersistentVolumeClaim>[] = [];
  const taken = new Set(view.taken);
  const place = { name: node.name, labels: node.labels };
  for (const claim of open) {
    const selected = annotationOf(claim, ANNOTATION.selectedNode);
    const isElsewhere = selected !== undefined && selected !== node.name;
    // Only the selected node has the data of a claim that is restored from the trash.
    if (isElsewhere && (mayProvision(selected) || trashIdOf(claim) !== undefined)) return 'volume';
    const volume =
      selected === undefined ? findMatchingVolume(claim, view.volumes.list(), { node: place, taken }) : undefined;
    if (volume) {
      taken.add(volume.metadata.name);
      matched.push({ claim, volume });
      continue;
    }
    const storageClass = view.classes.get('', storageClassOf(claim));
    if (!storageClass || !canMake(storageClass, node)) return 'volume';
    if (!hasCapacity(claim, storageClass, view, node)) return 'room';
    toMake.push(claim);
  }
  return { matched, toMake };
}

const canMake = (storageClass: StorageClass, node: SelectableNode): boolean =>
  storageClass.provisioner !== 'kubernetes.io/no-provisioner' && allowsNode(storageClass, node.labels);

/** Checks capacity as far as the driver reports it (upstream's storage capacity tracking). */
function hasCapacity(
  claim: PersistentVolumeClaim,
  { metadata, provisioner }: StorageClass,
  view: VolumeLister,
  node: SelectableNode,
): boolean {
  if (!view.capacities || view.csiDrivers?.get('', provisioner)?.spec.storageCapacity !== true) return true;
  const wanted = requestOf(claim);
  return view.capacities.list().some(({ storageClassName, capacity, maximumVolumeSize, nodeTopology }) => {
    const most = maximumVolumeSize ?? capacity;
    if (storageClassName !== metadata.name || most === undefined || !nodeTopology) return false;
    return parseQuantity(most).compare(wanted) >= 0 && labelMatcher(nodeTopology).matches(node.labels);
  });
}

const hasCopies = (volume: PersistentVolume) => annotationOf(volume, COPIES) !== undefined;

/** The nodes that reach all of these volumes, as one predicate read once. */
export function reachOf(
  volumes: readonly PersistentVolume[],
  isAlive: (node: string) => boolean,
): NodePredicate | undefined {
  const unshared = volumes.filter((volume) => !isSharedOverNfs(volume));
  const rules = unshared.flatMap((volume) => {
    const terms = volume.spec?.nodeAffinity?.required?.nodeSelectorTerms;
    return terms && !hasCopies(volume) ? [terms.map(compileNodeTerm)] : [];
  });
  if (unshared.some(hasCopies)) {
    const homes = new Set(commonCopies(unshared.filter(hasCopies), isAlive));
    rules.push([(node) => homes.has(node.name)]);
  }
  if (rules.length === 0) return undefined;
  return (node) => rules.every((terms) => terms.some((matches) => matches(node)));
}

/**
 * The nodes where other pods have the pod's volumes; undefined when it is free to choose. A replicated volume is
 * reachable from several nodes but writable on one, so a pod anywhere else would wait for ever. The same holds for a
 * volume that is still to be made.
 * @param usersOf the nodes of the pods that use a claim and are not terminating: a drain moves the volume.
 */
export function besideUsers(
  { bound, open }: PodClaims,
  view: VolumeLister,
  usersOf: (claim: string) => readonly string[],
  isAlive: (node: string) => boolean,
): ReadonlySet<string> | undefined {
  const ofReplicated = bound
    .filter((volume) => hasCopies(volume) && !isSharedOverNfs(volume))
    .map((volume) => {
      const copies = usableCopies(volume, isAlive);
      return usersOf(volume.spec?.claimRef?.name ?? '').filter((node) => copies.includes(node));
    });
  const ofUnmade = open
    .filter((claim) => view.classes.get('', storageClassOf(claim))?.provisioner === SKEIN_DRIVER)
    .map((claim) => usersOf(claim.metadata.name));
  const [first, ...others] = [...ofReplicated, ...ofUnmade]
    .map((nodes) => nodes.filter(isAlive))
    .filter((nodes) => nodes.length > 0);
  return first && new Set(first.filter((node) => others.every((nodes) => nodes.includes(node))));
}

/**
 * A claim whose volume is being made for another pod, and will then be usable on every node: this pod need not join
 * that one.
 */
export const awaitedClaim = (
  { open }: PodClaims,
  view: VolumeLister,
  isInUse: (claim: string) => boolean,
): PersistentVolumeClaim | undefined =>
  open.find(
    (claim) => willBeSharedOverNfs(claim, view.classes.get('', storageClassOf(claim))) && isInUse(claim.metadata.name),
  );
