/** What a migration is. Pure. */
import type { Logger } from '../base/log.js';
import type { KubeObject, Stored } from '../api/object.js';
import type { ResourceRef } from '../api/resource.js';
import type { Command } from '../platform/host/command.js';

/** Objects that a migration reads. */
export interface Source {
  readonly resource: ResourceRef;
  readonly namespace?: string;
  readonly labelSelector?: string;
}

/** Returns the objects of a resource that the migration's sources select. */
export type Objects = <T extends KubeObject>(resource: ResourceRef<T>) => readonly Stored<T>[];

/** One write. An update or a deletion names the version that was read, and fails if the object has changed since. */
export interface Change {
  readonly verb: 'create' | 'update' | 'delete';
  readonly resource: ResourceRef;
  readonly object: KubeObject;
}

/**
 * The changes are made in order, and then planned again until there are none. They stop at the first that fails, and a
 * kill may come after any of them, so `plan` must continue from every such state. After a restore it also sees
 * objects that later migrations have changed. It is pure.
 */
export interface ObjectPart {
  readonly reads: readonly Source[];
  plan(objects: Objects): readonly Change[];
  /** What only the user can bring up to date, each with the step to take. An upgrade is refused while there is any. */
  obstacles?(objects: Objects): readonly string[];
}

export interface Machine {
  readonly role: 'peer' | 'worker' | 'witness';
  readonly dataDir: string;
  readonly command: Command;
  readonly log: Logger;
}

/**
 * Runs on each machine before its agent starts, and again if it is killed or throws. It leaves a machine on which the
 * previous release still starts, because the upgrade may be rolled back.
 */
export type MachinePart = (machine: Machine) => Promise<void>;

export interface Parts {
  readonly objects?: ObjectPart;
  readonly machine?: MachinePart;
}

export interface Migration {
  readonly number: number;
  readonly name: string;
  /** The level whose objects it writes. Its object part waits until the cluster has that level. */
  readonly level: number;
  /** An agent that has nothing to migrate loads none of this code. */
  readonly load: () => Promise<Parts>;
}
