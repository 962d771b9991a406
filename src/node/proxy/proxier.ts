import type { Owner, ProxyState } from './model.js';

/** Makes a {@link ProxyState} true on this machine. Calls never overlap. */
export interface Proxier {
  /** False when others have removed its rules. Absent where they cannot. */
  isIntact?(): Promise<boolean>;
  /** `full`: trust nothing of what was done before. A rejection is retried with `full`. */
  sync(state: ProxyState, full: boolean): Promise<void>;
  /** The objects that the last sync left out because this machine refused their rules, with the reason. */
  readonly rejected?: ReadonlyMap<Owner, string>;
  /** Ends what needs this process. What works without it (kernel rules) stays. */
  stop(): Promise<void>;
  /** Removes everything that was made. */
  cleanup(): Promise<void>;
}
