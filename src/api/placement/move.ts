/** Whether a pod that is deleted would continue on another node, with its data. Pure. */
import { isUpstreamKubelet } from '../skein/node-kinds.js';
import { controllerOf } from '../object.js';
import { isReady } from '../readiness.js';
import { fitsNode, isSharedOverNfs, SKEIN_DRIVER, soundHomesOf } from '../storage/claims.js';
import type { Node, PersistentVolume, Pod, PodTemplateSpec } from '../types/core-v1.js';
import { mountsNfs } from '../workers/nodes.js';
import { mayEverRunOn, selectable } from './node-rules.js';

export interface Surroundings {
  /** May include the pod's own node. */
  readonly nodes: readonly Node[];
  /** The volumes of the pod's claims. */
  readonly volumes: readonly PersistentVolume[];
  /** The template of the pod's controller, if the caller can read it. */
  readonly template?: PodTemplateSpec | undefined;
}

/**
 * | reason | |
 * |---|---|
 * | `NoController` | nothing would replace the pod on another node |
 * | `NoNode` | no other ready, uncordoned node may run it and is large enough |
 * | `NoData` | some may, but none of them has all of its volumes |
 */
export type Mobility =
  { readonly ok: true } | { readonly ok: false; readonly reason: 'NoController' | 'NoNode' | 'NoData' };

/** Whether the pod has a controller that is not tied to the pod's node. */
export function isReplaceable(pod: Pod): boolean {
  const kind = controllerOf(pod)?.kind;
  return kind !== undefined && kind !== 'DaemonSet' && kind !== 'Node';
}

/** Whether a pod that moves to the node finds the volume's current data there. */
export function followsTo(volume: PersistentVolume, node: Node): boolean {
  const { name, labels } = selectable(node);
  if (volume.spec?.csi?.driver !== SKEIN_DRIVER) {
    // A `hostPath` volume may name no node, and the scheduler then takes any. Its data stays behind all the same.
    const staysBehind = volume.spec?.hostPath !== undefined && !volume.spec.nodeAffinity?.required;
    return !staysBehind && fitsNode(volume, { name, labels });
  }
  if (isUpstreamKubelet(labels)) return false;
  if (isSharedOverNfs(volume)) return mountsNfs(node);
  return soundHomesOf(volume).includes(name);
}

export function canMove(pod: Pod, { nodes, volumes, template }: Surroundings): Mobility {
  if (!isReplaceable(pod)) return { ok: false, reason: 'NoController' };
  if (template?.spec?.nodeName) return { ok: false, reason: 'NoNode' };
  const mayRun = mayEverRunOn(pod);
  // A pod can name one claim any number of times.
  const distinct = [...new Set(volumes)];
  let reason: 'NoNode' | 'NoData' = 'NoNode';
  for (const node of nodes) {
    if (node.metadata.name === pod.spec?.nodeName || node.spec?.unschedulable || !isReady(node) || !mayRun(node))
      continue;
    if (distinct.every((volume) => followsTo(volume, node))) return { ok: true };
    reason = 'NoData';
  }
  return { ok: false, reason };
}
