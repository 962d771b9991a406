/** The claims of one pod as the scheduler has to treat them (upstream's `GetPodVolumeClaims`), and what a node has for them. Pure. */
import { parseQuantity } from '../../../api/quantity.js';
import { storageClassOf } from '../../../api/quota/usage.js';
import { labelMatcher } from '../../../api/selectors/label.js';
import { compileNodeTerm, type NodePredicate, type SelectableNode } from '../../../api/selectors/node.js';
import {
  ANNOTATION,
  annotationOf,
  claimNameOf,
  BEHIND,
  COPIES,
  foreignClaimText,
  homesOf,
  isFullyBound,
  isMeantFor,
  requestOf,
  waitsForConsumer,
} from '../../../api/storage/claims.js';
import { findMatchingVolume } from '../../../api/storage/match.js';
import type { PersistentVolume, PersistentVolumeClaim, Pod } from '../../../api/types/core-v1.js';
import type { StorageClass } from '../../../api/types/storage-v1.js';
import type { VolumeLister } from './volume-view.js';

export interface PodClaims {
  /** Volumes that are bound already. */
  readonly bound: readonly PersistentVolume[];
  /** Claims that wait for the pod to have a node. */
  readonly open: readonly PersistentVolumeClaim[];
}

/** Why the pod can go nowhere now, in upstream's words. */
export interface Barred {
  readonly barred: string;
}

export function readPodClaims(pod: Pod, view: VolumeLister): PodClaims | Barred | undefined {
  const { namespace = '' } = pod.metadata;
  const bound: PersistentVolume[] = [];
  const open: PersistentVolumeClaim[] = [];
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
      if (present.spec?.claimRef && !isMeantFor(present, claim)) {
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
export interface Offer {
  readonly matched: readonly { readonly claim: PersistentVolumeClaim; readonly volume: PersistentVolume }[];
  readonly toMake: readonly PersistentVolumeClaim[];
}

/**
 * Or what the node lacks for one of them.
 * @param isAlive whether a node that was selected for a claim may still make its volume.
 */
export function offerOf(
  open: readonly PersistentVolumeClaim[],
  node: SelectableNode,
  view: VolumeLister,
  isAlive: (node: string) => boolean,
): Offer | 'volume' | 'room' {
  const matched: { claim: PersistentVolumeClaim; volume: PersistentVolume }[] = [];
  const toMake: PersistentVolumeClaim[] = [];
  const taken = new Set(view.taken);
  const place = { name: node.name, labels: node.labels };
  for (const claim of open) {
    const selected = annotationOf(claim, ANNOTATION.selectedNode);
    if (selected !== undefined && selected !== node.name && isAlive(selected)) return 'volume';
    const volume =
      selected === undefined ? findMatchingVolume(claim, view.volumes.list(), { node: place, taken }) : undefined;
    if (volume) {
      taken.add(volume.metadata.name ?? '');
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

function canMake(storageClass: StorageClass, node: SelectableNode): boolean {
  if (storageClass.provisioner === 'kubernetes.io/no-provisioner') return false;
  const topologies = storageClass.allowedTopologies ?? [];
  const isAllowed = topologies.some(({ matchLabelExpressions = [] }) =>
    matchLabelExpressions.every(({ key, values }) => values.includes(node.labels[key] ?? '')),
  );
  return topologies.length === 0 || isAllowed;
}

/** As far as the driver tells what it has where (upstream's storage capacity tracking). */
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

/** The nodes that reach all of these volumes, as one predicate read once. */
export function reachOf(
  volumes: readonly PersistentVolume[],
  isAlive: (node: string) => boolean,
): NodePredicate | undefined {
  const rules = volumes.flatMap((volume) => {
    if (annotationOf(volume, COPIES) !== undefined) {
      const behind = annotationOf(volume, BEHIND)?.split(',') ?? [];
      const current = homesOf(volume).filter((home) => !behind.includes(home));
      const homes = new Set(current.some(isAlive) ? current : homesOf(volume));
      return [[(node: SelectableNode) => homes.has(node.name)]];
    }
    const terms = volume.spec?.nodeAffinity?.required?.nodeSelectorTerms.map(compileNodeTerm);
    return terms ? [terms] : [];
  });
  if (rules.length === 0) return undefined;
  return (node) => rules.every((terms) => terms.some((matches) => matches(node)));
}
