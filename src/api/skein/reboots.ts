/** What the API shows of coordinated reboots (`skein reboot`). Pure. */
import type { Node } from '../types/core-v1.js';

export const REBOOTS_PATH = '/skein/v1/reboots';

/** The Node condition that reports a failed reboot. The node's next successful reboot or a cancellation removes it. */
export const REBOOT_FAILED = 'RebootFailed';
/** The Node condition that says what kept its last open window from rebooting it. */
export const REBOOT_BLOCKED = 'RebootBlocked';
/** The Node condition by which a machine with a reboot window reports that its operating system needs a reboot. */
export const REBOOT_REQUIRED = 'RebootRequired';
export const requiresReboot = ({ status }: Node): boolean =>
  status?.conditions?.some((one) => one.type === REBOOT_REQUIRED && one.status === 'True') === true;
/** The reason of {@link REBOOT_REQUIRED} while the window is open. */
export const WINDOW_OPEN = 'WindowOpen';

/**
 * The annotation on a Node whose turn it is. It is `true` if the round has cordoned the node, and `false` if the node
 * was cordoned before.
 */
export const REBOOT_CORDON = 'skein.dev/reboot-cordon';
/** The annotation on a drained Node that names the boot to end. A machine refuses to reboot without it. */
export const REBOOT_BOOT = 'skein.dev/reboot-boot';

export const DEFAULT_REBOOT_COMMAND = 'systemctl reboot';
export const DEFAULT_REBOOT_FILE = '/var/run/reboot-required';

export type RebootPhase = 'waiting' | 'draining' | 'rebooting' | 'settling';
export type RebootOutcome = 'done' | 'failed' | 'cancelled';

/** The body of a POST, which starts a round. */
export interface RebootRequest {
  /** Absent for all nodes. */
  readonly nodes?: readonly string[];
  readonly allowDowntime?: boolean;
  /** The answer describes the round, but nothing is started. */
  readonly dryRun?: boolean;
}

export interface RebootFailure {
  readonly node: string;
  readonly reason: 'CannotBeSpared' | 'DrainBlocked' | 'CommandFailed' | 'NotRebooted' | 'NotReturned' | 'PodsNotReady';
  /** The cause and the fix. */
  readonly message: string;
}

export interface RebootStatus {
  /** The round in progress, or else the last one. */
  readonly round?: {
    readonly id: string;
    /** RFC 3339. */
    readonly started: string;
    /** A reboot window has started it. */
    readonly automatic: boolean;
    /** Absent while the round is in progress. */
    readonly outcome?: RebootOutcome;
    readonly current?: { readonly node: string; readonly phase: RebootPhase };
    readonly waitingFor: readonly string[];
    readonly rebooted: readonly string[];
    /** The nodes whose turn has not come. */
    readonly pending: readonly string[];
  };
  readonly failures: readonly RebootFailure[];
  /** The machines whose operating system needs a reboot, while no round is in progress. */
  readonly required: readonly { readonly node: string; readonly waitingFor: readonly string[] }[];
  /** In the answer to a POST for all nodes: one sentence for each machine that is left out. */
  readonly skipped?: readonly string[];
  /** In the answer to a POST: one sentence for each downtime that it accepts. */
  readonly downtime?: readonly string[];
}
