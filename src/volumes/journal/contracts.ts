/** What the agent, the daemon of a volume and the receiver of a machine say to each other. */
import type { JournalVariant } from '../../api/storage/journal.js';

/** Where a receiver takes a log. */
export interface Endpoint {
  readonly host: string;
  readonly port: number;
  /** The pre-shared key, in hexadecimal. */
  readonly key: string;
}

/** All volumes of a group send a log of one name to one node. */
export interface Pairing {
  readonly log: string;
  readonly node: string;
  readonly members: readonly string[];
  readonly variant: JournalVariant;
}

export interface SessionStatus extends Pairing {
  /** The number of the first cut. Every fsync since has waited for the copy. */
  readonly since?: string | undefined;
  /** The newest snapshot that the copy is known to have. */
  readonly arrived?: string | undefined;
  /** Why the log does not advance. */
  readonly trouble?: string | undefined;
  /** It never advances again, and every fsync waits until the daemon is told to detach. */
  readonly isHalted: boolean;
  /** So much was written since the last cut that another is due. */
  readonly isLong: boolean;
}

export interface DaemonStatus {
  readonly pid: number;
  /** The `st_dev` of its subvolume. */
  readonly device: number;
  readonly session?: SessionStatus | undefined;
}

export interface DaemonOptions {
  readonly subvolume: string;
  /** The volume's own directory: see {@link FILES}. */
  readonly directory: string;
  /** The mount's source, by which the guard knows its users. */
  readonly source: string;
  readonly bootId: string;
}

/** The files in a daemon's directory. */
export const FILES = {
  mount: 'mount',
  /** The writer's own copy of the log. */
  log: 'log',
  /** `LOG BOOT`: fsyncs have skipped btrfs, which has their writes only in the memory of that boot. */
  unsynced: 'unsynced',
} as const;

/** A request that names another log than the daemon's changes nothing. */
export interface DaemonMethods {
  /** Names the agent's process: see `daemon/waits.ts`. */
  meet(request: { pid: number }): void;
  /** The log begins with the next cut. `source` is this machine's address. */
  attach(request: Pairing & Endpoint & { source: string }): Promise<void>;
  /** Changes wait from now on, until `cut` or `resume`, or until the agent leaves or takes too long. */
  hold(request: { log: string | undefined }): void;
  /** Logs that this snapshot was taken during the hold, and ends that. Throws if the hold has ended before. */
  cut(request: { number: string; uuid: string }): Promise<void>;
  resume(request: object): void;
  /** Both disks have this snapshot, so the log before its cut may go. */
  arrived(request: { log: string; number: string }): Promise<void>;
  halt(request: { log: string }): void;
  /** Goes on alone. The Lease must not be able to name the log any more. */
  detach(request: { log: string }): Promise<void>;
  /** Writes everything to btrfs, and exits. */
  stop(request: object): Promise<void>;
}

export interface ReceiverStatus {
  readonly pid: number;
  /** The directories of the logs that can still grow. */
  readonly open: readonly string[];
}

export interface ReceiverMethods {
  /** Takes the log at `host`, only from `source`, and writes it into the empty `directory`. */
  open(request: { directory: string; log: string; host: string; source: string }): Promise<Endpoint>;
  /** Resolves when the log cannot grow any more. */
  seal(request: { directory: string }): Promise<void>;
}
