/**
 * What controllers know about the majority of the registered peers. A minority may create and replace, but never
 * destroy: it takes the nodes that it cannot reach for dead, and a merge undoes that guess but cannot undo what
 * followed from it.
 */
import type { Service } from '../../base/lifecycle.js';
import { listening } from './listening.js';

/** How soon a step that waits for a majority is considered again. */
export const MAJORITY_RETRY_MS = 5_000;

export interface Majority {
  /**
   * Whether this partition has a majority, as far as this peer knows. It stays true for some seconds after a partition
   * begins, so use it to plan, and {@link confirm} before an irreversible step.
   */
  held(): boolean;
  /**
   * Asks the sequencer. True means that a majority has on disk every write that this peer had seen when it asked, so no
   * merge undoes them. Concurrent calls share a round trip. Never rejects: an unknown outcome is false.
   */
  confirm(): Promise<boolean>;
  /** Whether the node is a registered peer outside this partition. Known sooner than its Node object shows it. */
  lacks(node: string): boolean;
  /** Whether the node is a registered peer inside this partition. After a merge, known sooner than its liveness. */
  includes(node: string): boolean;
  /** Calls the listener when {@link held} changes. Returns the function that unsubscribes. */
  onChange(listener: () => void): () => void;
}

/** The service, with `wake` called whenever the majority returns while it runs. */
export const wokenByMajority = (service: Service, majority: Majority, wake: () => void): Service =>
  listening(service, () =>
    majority.onChange(() => {
      if (majority.held()) wake();
    }),
  );
