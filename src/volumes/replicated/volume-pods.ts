/** The pods of this node that use a volume: where else they could run, and sending them there. */
import { isConflict, isForbidden, isNotFound } from '../../api/errors.js';
import { controllerOf, type KubeObject, type Stored } from '../../api/object.js';
import { canMove, followsTo } from '../../api/placement/move.js';
import { mayRunOn } from '../../api/placement/node-rules.js';
import { commonNeedsOf, lackingOn } from '../../api/placement/node-size.js';
import { JOBS, PODS, REPLICASETS, STATEFULSETS, type ResourceRef } from '../../api/resource.js';
import { annotationOf, claimNamesOf, COPIES, isSharedOverNfs } from '../../api/storage/claims.js';
import type { Node, PersistentVolume, Pod, PodTemplateSpec } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import type { Lister } from '../../client/informer.js';

export interface VolumePodsDeps {
  readonly client: Client;
  readonly nodes: Lister<Node>;
  readonly volumes: Lister<PersistentVolume>;
  /** The pods of this node. */
  readonly pods: Lister<Stored<Pod>>;
}

/** Each volume asks each pod of its namespace twice a second. */
const claimNames = new WeakMap<Pod, readonly string[]>();
function claimsOf(pod: Pod): readonly string[] {
  const names = claimNames.get(pod) ?? claimNamesOf(pod);
  claimNames.set(pod, names);
  return names;
}

const uses = (pod: Pod, { spec, status }: PersistentVolume) =>
  status?.phase !== 'Released' &&
  spec?.claimRef?.namespace === pod.metadata.namespace &&
  claimsOf(pod).includes(spec?.claimRef?.name ?? '');

type Owner = KubeObject & { readonly spec?: { readonly template?: PodTemplateSpec } };
const OWNERS: readonly ResourceRef<Owner>[] = [STATEFULSETS, REPLICASETS, JOBS];

/** A cordon and the taints of a node's conditions pass, so no copy moves because of them. */
function atItsBest(node: Node): Node {
  const taints = node.spec?.taints?.filter(({ key }) => !key.startsWith('node.kubernetes.io/')) ?? [];
  return { ...node, spec: { taints } };
}

export class VolumePods {
  private readonly rules = new WeakMap<Pod, (node: Node) => boolean>();

  constructor(private readonly deps: VolumePodsDeps) {}

  /** The pods of a volume that is shared over NFS do not care where it is, so it has none. */
  of(volume: PersistentVolume): Stored<Pod>[] {
    if (isSharedOverNfs(volume)) return [];
    return this.deps.pods
      .list(volume.spec?.claimRef?.namespace)
      .filter((pod) => uses(pod, volume) && pod.status?.phase !== 'Succeeded' && pod.status?.phase !== 'Failed');
  }

  /** Whether all of them could run on the node. */
  suit(volume: PersistentVolume, node: Node): boolean {
    return this.obstacle(volume, node) === undefined;
  }

  /** Why they could never run on the node, if it had a copy of the volume. */
  obstacle(volume: PersistentVolume, node: Node): string | undefined {
    const { name } = node.metadata;
    if (!this.allow(volume, node)) return `node ${name} does not match its selectors or tolerations`;
    const pods = this.of(volume);
    const lacking = lackingOn(node, commonNeedsOf(pods));
    if (lacking.length > 0) return `node ${name} has too little ${lacking.slice(0, 3).join(', ')} for its requests`;
    const staying = pods
      .flatMap((pod) => this.otherVolumesOf(pod))
      .find((one) => annotationOf(one, COPIES) === undefined && !followsTo(one, node));
    return staying && `node ${name} cannot get its claim ${staying.spec?.claimRef?.name}`;
  }

  private otherVolumesOf(pod: Pod): readonly PersistentVolume[] {
    return claimsOf(pod).length > 1 ? this.deps.volumes.list().filter((one) => uses(pod, one)) : [];
  }

  private allow(volume: PersistentVolume, node: Node): boolean {
    return this.of(volume).every((pod) => {
      const rule = this.rules.get(pod) ?? mayRunOn(pod);
      this.rules.set(pod, rule);
      return rule(atItsBest(node));
    });
  }

  /** Whether they ask for this node by name: they would refuse its twin. */
  arePinnedTo(volume: PersistentVolume, node: Node): boolean {
    const labels = { ...node.metadata.labels, 'kubernetes.io/hostname': '' };
    return !this.allow(volume, { ...node, metadata: { name: '', labels } });
  }

  /** Whether there are some, and each would continue on another node with all its volumes. */
  canMove(volume: PersistentVolume): boolean {
    const { nodes, volumes } = this.deps;
    const pods = this.of(volume);
    const volumesOf = (pod: Pod) => volumes.list().filter((one) => uses(pod, one));
    return pods.length > 0 && pods.every((pod) => canMove(pod, { nodes: nodes.list(), volumes: volumesOf(pod) }).ok);
  }

  /** Whether a controller would put one back here, because its template has a `nodeName`. A worker cannot tell. */
  async wouldReturn(volume: PersistentVolume): Promise<boolean> {
    for (const pod of this.of(volume)) {
      const { kind, name = '' } = controllerOf(pod) ?? {};
      const resource = OWNERS.find((one) => one.kind === kind);
      if (!resource) continue;
      const owner = await this.deps.client.get(resource, pod.metadata.namespace, name).catch((error: unknown) => {
        if (!isNotFound(error) && !isForbidden(error)) throw error;
      });
      if (owner?.spec?.template?.spec?.nodeName === pod.spec?.nodeName) return true;
    }
    return false;
  }

  /**
   * Deletes those that a controller recreates.
   * @param isForced their processes were killed, but cannot exit.
   */
  async evict(volume: PersistentVolume, isForced: boolean): Promise<void> {
    for (const pod of this.of(volume)) {
      const { namespace, name, uid, deletionTimestamp } = pod.metadata;
      if (!controllerOf(pod) || (deletionTimestamp && !isForced)) continue;
      const options = { preconditions: { uid }, ...(isForced ? { gracePeriodSeconds: 0 } : {}) };
      await this.deps.client.delete(PODS, namespace, name, options).catch((error: unknown) => {
        if (!isNotFound(error) && !isConflict(error)) throw error;
      });
    }
  }
}
