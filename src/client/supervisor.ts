/**
 * How a component says which object it is working on. If that work spins or allocates without bound, the agent knows
 * which object to quarantine, and the component skips it from then on (docs/operate/quarantine.md).
 *
 * `Controller` and `Informer` do this for their users. Anything else that works on one object at a time asks
 * {@link Supervisor.isQuarantined} and wraps the work in {@link Supervisor.run} or {@link Supervisor.runSync}.
 */
import type { KubeObject } from '../api/object.js';
import type { ResourceRef } from '../api/resource.js';

/** The object that a piece of work is about. */
export interface Subject {
  readonly resource: ResourceRef;
  readonly object: KubeObject;
}

export interface WorkItem {
  /** The component that does the work, named the same on every peer: `deployment`, `scheduler`, `kubelet`. */
  readonly component: string;
  /** The key in the component's queue. */
  readonly key: string;
  /** Undefined for work that is not about one object. Such work can only be paused for a while. */
  readonly subject: Subject | undefined;
  /**
   * Set for work whose result is withdrawn or goes stale while it is skipped, such as a node's rules and routes.
   * Another peer's suspicion is not enough to skip it.
   */
  readonly ignoresSuspicion?: boolean;
}

export interface Supervisor {
  /**
   * Prefixes the component name of informers, so that a quarantine in the scheduler's handlers does not affect the
   * proxy's.
   */
  readonly scope: string;
  /** Whether the item must be skipped now. Ask again after {@link QUARANTINE_RECHECK_MS}. */
  isQuarantined(item: WorkItem): boolean;
  /** Runs the work, and attributes it to the item across `await`s until the promise settles. */
  run<T>(item: WorkItem, work: () => Promise<T>): Promise<T>;
  runSync<T>(item: WorkItem, work: () => T): T;
}

/** How often a skipped item is checked again, in milliseconds. */
export const QUARANTINE_RECHECK_MS = 5_000;

/** The supervisor for the command line, the simulator and tests: it monitors nothing and skips nothing. */
export const unsupervised: Supervisor = {
  scope: '',
  isQuarantined: () => false,
  run: (_item, work) => work(),
  runSync: (_item, work) => work(),
};
