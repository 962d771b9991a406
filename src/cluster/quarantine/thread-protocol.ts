/** The messages between the main thread, which is the watchdog, and the agent thread. */
import type { PeerContacts } from './peer-notifier.js';
import type { QuarantineRecord } from './record.js';
import type { ThreadFacts } from '../../platform/host/watchdog/judge.js';

export interface AgentThreadData<Config = unknown> {
  readonly config: Config;
  /** The memory of the work board. */
  readonly board: SharedArrayBuffer;
  /** Quarantine records that may not be in the store yet. */
  readonly unpublished: readonly QuarantineRecord[];
  /** How often this process has restarted the thread. */
  readonly restarts: number;
}

export type FromAgentThread =
  | { readonly type: 'loaded'; readonly facts: ThreadFacts; readonly threadPath: string | undefined }
  | { readonly type: 'contacts'; readonly contacts: PeerContacts }
  | { readonly type: 'progress' | 'ready' }
  /** The agent stopped cleanly; with an error if it could not start or continue, which a restart would not fix. */
  | { readonly type: 'ended'; readonly error: Error | undefined }
  /** The agent's state can no longer be trusted. */
  | { readonly type: 'crashed'; readonly reason: string };

/** The messages to the agent thread: stop in good order, and the same because the machine shuts down. */
export const STOP = 'stop';
export const SHUT_DOWN = 'shut-down';
