/**
 * Gives a placed pod its volumes before it is bound to its node: free ones are bound to its claims, for the others the
 * node is written on the claim, so that whoever provisions them makes them there. Then it waits until all are bound
 * (upstream's Reserve and PreBind).
 *
 * What was reserved is free again when it fails; a provisioner refuses a node by taking the annotation away.
 *
 * The wait also ends when the node is given up, so that another can be selected. If the first node provisions after
 * all, both create a PersistentVolume of the same name, so only one exists: the pod follows it, and the other node
 * removes its empty volume. A node that is only cut off may provision on its own side, which leaves the merge with two
 * volumes for one claim (ADR 49). A minority therefore goes on waiting.
 */
import type { Clock } from '../../../base/clock.js';
import type { Stored } from '../../../api/object.js';
import { isConflict } from '../../../api/errors.js';
import { PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../../../api/resource.js';
import type { SelectableNode } from '../../../api/selectors/node.js';
import { ANNOTATION, annotationOf, fitsNode, isFullyBound, isReservedFor } from '../../../api/storage/claims.js';
import type { PersistentVolumeClaim, Pod } from '../../../api/types/core-v1.js';
import type { Client } from '../../../client/client.js';
import { untilAll } from '../binding-wait.js';
import { offerOf, readPodClaims, type VolumeOffer } from './pod-claims.js';
import type { VolumeView } from './volume-view.js';

/** A scheduler that has lost its role gets a conflict for every write, without any wait in between. */
const SELECT_TRIES = 5;
/** The interval at which a waiting pod's node is checked, in milliseconds. */
const NODE_CHECK_MS = 1_000;

export interface NodeStanding {
  /** Whether a claim for which the node is selected must keep it. */
  readonly mayProvision: (node: string) => boolean;
  /** Whether a majority has given the node up. That takes longer than a restart of its agent. */
  readonly isGivenUp: (node: string) => boolean;
}

/** A pod's volumes on the way. */
export interface Reservation {
  /** Resolves when all are bound. Throws when they will not be on this node; the pod is to be placed again. */
  bind(signal: AbortSignal): Promise<void>;
}

export class VolumeBinder {
  constructor(
    private readonly deps: { readonly client: Client; readonly clock: Clock },
    private readonly view: VolumeView,
    private readonly nodes: NodeStanding,
    /** How long volumes may take to be bound, in milliseconds. */
    private readonly timeoutMs: number,
  ) {}

  /**
   * What the pod still needs on the node; undefined when everything is bound. Synchronous: no other pod gets the same
   * volumes.
   */
  reserve(pod: Stored<Pod>, node: SelectableNode): Reservation | undefined {
    const claims = readPodClaims(pod, this.view);
    if (!claims || 'barred' in claims || claims.open.length === 0) return undefined;
    const offer = offerOf(claims.open, node, this.view, this.nodes.mayProvision);
    if (typeof offer === 'string') return { bind: () => Promise.reject(new Error('the volumes of the pod are taken')) };
    const names = offer.matched.map(({ volume }) => volume.metadata.name);
    for (const name of names) this.view.taken.add(name);
    return {
      bind: async (signal) => {
        try {
          const selected = await this.write(offer, node.name);
          await this.settled(claims.open, node, selected, signal);
        } finally {
          for (const name of names) this.view.taken.delete(name);
        }
      },
    };
  }

  /** Resolves with the revisions, by uid, in which claims have their node. */
  private async write({ matched, toMake }: VolumeOffer, node: string): Promise<Map<string, bigint>> {
    const { client } = this.deps;
    for (const { claim, volume } of matched) {
      if (isReservedFor(volume, claim) && volume.spec?.claimRef?.uid) continue;
      const { namespace, name, uid, resourceVersion } = claim.metadata;
      const chosen = volume.spec?.claimRef === undefined ? { [ANNOTATION.boundByController]: 'yes' } : {};
      await client.update(PERSISTENTVOLUMES, {
        ...volume,
        metadata: { ...volume.metadata, annotations: { ...volume.metadata.annotations, ...chosen } },
        spec: {
          ...volume.spec,
          claimRef: { apiVersion: 'v1', kind: 'PersistentVolumeClaim', namespace, name, uid, resourceVersion },
        },
      });
    }
    const selected = new Map<string, bigint>();
    for (const claim of toMake) {
      const { uid, resourceVersion } = (await this.select(claim, node)).metadata;
      selected.set(uid, BigInt(resourceVersion));
    }
    return selected;
  }

  private async select(claim: Stored<PersistentVolumeClaim>, node: string): Promise<Stored<PersistentVolumeClaim>> {
    const { client } = this.deps;
    const { namespace, name, uid } = claim.metadata;
    let current = claim;
    for (let tries = 1; annotationOf(current, ANNOTATION.selectedNode) !== node; tries++) {
      const annotations = { ...current.metadata.annotations, [ANNOTATION.selectedNode]: node };
      const next = { ...current, metadata: { ...current.metadata, annotations } };
      try {
        return await client.update(PERSISTENTVOLUMECLAIMS, next);
      } catch (error) {
        if (!isConflict(error) || tries === SELECT_TRIES) throw error;
        current = await client.get(PERSISTENTVOLUMECLAIMS, namespace, name);
        if (current.metadata.uid !== uid || isFullyBound(current)) return current;
      }
    }
    return current;
  }

  private settled(
    open: readonly Stored<PersistentVolumeClaim>[],
    node: SelectableNode,
    selected: ReadonlyMap<string, bigint>,
    signal: AbortSignal,
  ): Promise<void> {
    const timeoutMessage = 'binding volumes: context deadline exceeded';
    const { clock } = this.deps;
    const onChange = (listener: () => void) => {
      const ends = [this.view.onChange(listener), clock.interval(NODE_CHECK_MS, listener)];
      return () => ends.forEach((end) => end());
    };
    const wait = { clock, view: { onChange }, signal, timeoutMs: this.timeoutMs, timeoutMessage };
    return untilAll(wait, 'bound', () => open.map((claim) => this.stateOf(claim, node, selected)));
  }

  /** @param selected since when claims have their node: later they can have lost it. */
  private stateOf(
    claim: Stored<PersistentVolumeClaim>,
    node: SelectableNode,
    selected: ReadonlyMap<string, bigint>,
  ): 'open' | 'bound' | Error {
    const { namespace, name, uid } = claim.metadata;
    const current = this.view.claims.get(namespace, name);
    if (current?.metadata.uid !== uid) return new Error(`binding volumes: persistentvolumeclaim "${name}" not found`);
    if (isFullyBound(current)) {
      const volume = this.view.volumes.get('', current.spec?.volumeName ?? '');
      if (!volume) return 'open';
      if (fitsNode(volume, { name: node.name, labels: node.labels })) return 'bound';
      return new Error(`binding volumes: pv "${volume.metadata.name}" node affinity doesn't match node "${node.name}"`);
    }
    const since = selected.get(uid);
    const isShown = since !== undefined && BigInt(current.metadata.resourceVersion) >= since;
    if (isShown && annotationOf(current, ANNOTATION.selectedNode) !== node.name) {
      return new Error(`binding volumes: provisioning failed for PVC "${name}"`);
    }
    return this.nodes.isGivenUp(node.name) ? new Error(`binding volumes: node "${node.name}" is lost`) : 'open';
  }
}
