/**
 * Lets authorizers keep indexes of the store's objects without depending on the store: the code that composes them
 * feeds them the changes.
 */
import type { KubeObject } from '../../api/object.js';

export interface ObjectChange {
  readonly type: 'ADDED' | 'MODIFIED' | 'DELETED';
  readonly object: KubeObject;
}

export interface FollowedObjects {
  readonly group: string;
  readonly resource: string;
  /** The complete state; what was known before is void. */
  reset(objects: readonly KubeObject[]): void;
  /** Called for each later change, in order. */
  changed(change: ObjectChange): void;
}

/** Single objects of the present state. */
export interface ObjectLookup {
  get(key: {
    readonly group: string;
    readonly resource: string;
    readonly namespace: string;
    readonly name: string;
  }): KubeObject | undefined;
}
