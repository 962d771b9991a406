/** How the objects of a resource are stored and merged: data, looked up by group and resource. */
import type { KubeObject } from '../api/object.js';
import type { DocumentEngine, DocumentLimits } from './crdt/document.js';
import type { Layout } from './crdt/shape.js';
import type { ObjectKey } from './object-store.js';

/**
 * What a component without a majority of the registered peers may do to an object.
 *
 * `replicate`: everything; a merge follows. `hold`: users may write it, but its pods are left as they are. `majority`:
 * nothing, but for reporting its status.
 */
export type Partition = 'replicate' | 'hold' | 'majority';

/** What a merge must not mix in the objects of a kind. Paths are written as `spec.volumeName`. */
export interface IdentityRule {
  /**
   * What becomes of two objects that were created under one name. `merged`: one object with the fields of both and the
   * earlier uid. `owner`: the same with the uid of the leading side, whose dependents thus keep their owner. `whole`:
   * one of the two.
   */
  readonly createdTwice: 'merged' | 'owner' | 'whole';
  /** If two objects that were created separately conflict in one of these, one survives whole. */
  readonly exclusive: readonly string[];
  /**
   * The same, but also for two versions of one object: fields that tie it to something else. A bound object is
   * preferred.
   */
  readonly bindings: readonly string[];
  /** The fields of this version that can no longer change. If a merge would change one, this version survives whole. */
  readonly frozen?: (value: KubeObject) => readonly string[];
  /** Deleting the object destroys data, so only a side that has seen the object can have deleted it. */
  readonly holdsData: boolean;
}

export interface KindPolicy {
  /**
   * `document`: desired state that people and controllers share merges field by field (Automerge).
   * `register`: made by one machine at a time; the later stamp wins each part whole.
   */
  readonly merge: 'document' | 'register';
  readonly layout: Layout;
  /** When documents are squashed; as every peer has it by default. */
  readonly documentLimits?: DocumentLimits;
  /** What writes and merges documents; `AUTOMERGE` by default. A simulation does once what all its peers do alike. */
  readonly documents?: DocumentEngine;
  /** False for kinds whose deletion need not be remembered (Events): no tombstone is kept. */
  readonly tombstones: boolean;
  /**
   * The node on which such an object lives, if it lives on one (a bound Pod, a Node). The part of the cluster that has
   * that node knows; what another part did to it (marking it unreachable, evicting it) was a guess, and yields in a
   * merge.
   */
  readonly homeOf?: (value: KubeObject) => string | undefined;
  /** Whether controllers delete this object when its node is unreachable. */
  readonly isEvictable?: (value: KubeObject) => boolean;
  /** The value without what a part that has not got that node sets by itself: not worth a report when it yields. */
  readonly withoutGuesses?: (value: KubeObject) => KubeObject;
  /**
   * A field of the spec that this field manager writes about a node that it cannot reach. Such a write loses a
   * conflict.
   */
  readonly guessed?: { readonly specField: string; readonly manager: string };
  /** Controllers recreate the object from what they observe, so its merge conflicts are counted but not reported. */
  readonly isDerived?: boolean;
  /** Absent for kinds whose identity does not matter. */
  readonly identity?: IdentityRule;
}

export interface KindPolicies {
  policyOf(group: string, resource: string): KindPolicy;
  /** `get` reads the state that contains the object. Without this method, all objects are `replicate`. */
  partitionOf?(key: ObjectKey, object: KubeObject, get: (key: ObjectKey) => KubeObject | undefined): Partition;
  /**
   * For a node that is not a peer, and so in no side's view: returns `reached` while the side whose state `get` reads
   * hears from it, and `lost` once that side has given it up. Returns undefined for other nodes.
   */
  contactWith?(node: string, get: (key: ObjectKey) => KubeObject | undefined): 'reached' | 'lost' | undefined;
}
