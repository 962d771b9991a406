/**
 * What a claim that waits for its data needs next. The scheduler chooses its node as for any new claim, and that node
 * makes the PersistentVolume once the data has arrived; so no pod starts before. Pure.
 */
import type { Stored } from '../../../api/object.js';
import type { RestoredClaim } from '../../../api/backups/resources.js';
import { isUpstreamKubelet, KUBELET_LABEL } from '../../../api/skein/node-kinds.js';
import { isReady } from '../../../api/readiness.js';
import { allowsNode, ANNOTATION, annotationOf, claimNamesOf, isFullyBound } from '../../../api/storage/claims.js';
import type { StatefulSet } from '../../../api/types/apps-v1.js';
import type { Node, PersistentVolumeClaim, Pod } from '../../../api/types/core-v1.js';
import type { StorageClass } from '../../../api/types/storage-v1.js';
import { compareText } from '../../../base/text-order.js';
import { isPodActive } from '../../../control/controllers/pod-state.js';

export type RestoreStep =
  | { readonly type: 'done' }
  | { readonly type: 'wait'; readonly why: string }
  /** Without a node, the scheduler chooses again. */
  | { readonly type: 'select'; readonly node: string | undefined }
  | { readonly type: 'load'; readonly node: string };

export interface ClaimSurroundings {
  readonly claim: PersistentVolumeClaim | undefined;
  readonly storageClass: StorageClass | undefined;
  readonly nodes: readonly Stored<Node>[];
  /** The pods in the claim's namespace. */
  readonly pods: readonly Pod[];
  readonly sets: readonly StatefulSet[];
  /** The nodes that had the volumes of this restore, each once. */
  readonly formerNodes: readonly string[];
  /** Controllers have had the time to make their pods. */
  readonly isSettled: boolean;
}

export const holdsVolumes = (node: Node): boolean => isReady(node) && !isUpstreamKubelet(node.metadata.labels);

export function planRestoredClaim(wanted: RestoredClaim, around: ClaimSurroundings): RestoreStep {
  const { claim, storageClass, nodes, pods, sets } = around;
  if (claim?.metadata.uid !== wanted.uid || claim.metadata.deletionTimestamp || isFullyBound(claim))
    return { type: 'done' };
  if (!storageClass) return { type: 'wait', why: 'its storage class does not exist' };
  const selected = annotationOf(claim, ANNOTATION.selectedNode);
  if (selected !== undefined) {
    const isUsable = nodes.some((node) => node.metadata.name === selected && holdsVolumes(node));
    return isUsable ? { type: 'load', node: selected } : { type: 'select', node: undefined };
  }
  const hasUser =
    pods.some((pod) => isPodActive(pod) && claimNamesOf(pod).includes(wanted.name)) ||
    sets.some((set) => willUse(set, wanted.name));
  if (hasUser || !around.isSettled) return { type: 'wait', why: 'it waits for its pod to be scheduled' };
  const node = nodeFor(wanted, storageClass, around);
  return node === undefined ? { type: 'wait', why: 'no node can take it' } : { type: 'select', node };
}

/** A StatefulSet makes its pods one after the other. */
function willUse({ metadata, spec }: StatefulSet, claim: string): boolean {
  const at = claim.lastIndexOf('-');
  const index = Number(claim.slice(at + 1)) - (spec?.ordinals?.start ?? 0);
  const isOwn = spec?.volumeClaimTemplates?.some(
    (one) => `${one.metadata?.name}-${metadata.name}` === claim.slice(0, at),
  );
  return isOwn === true && index >= 0 && index < (spec?.replicas ?? 1);
}

/** Volumes that were on one node stay together. A worker gets only what it had. */
function nodeFor(
  { node: former }: RestoredClaim,
  storageClass: StorageClass,
  { nodes, formerNodes }: ClaimSurroundings,
) {
  const usable = nodes.filter(
    (node) => holdsVolumes(node) && !node.spec?.unschedulable && allowsNode(storageClass, node.metadata.labels),
  );
  if (usable.some(({ metadata }) => metadata.name === former)) return former;
  const peers = usable.filter(({ metadata }) => metadata.labels?.[KUBELET_LABEL] === undefined);
  const names = peers.map(({ metadata }) => metadata.name).sort(compareText);
  return names[formerNodes.indexOf(former) % names.length];
}
