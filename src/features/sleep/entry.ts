/** What the sleeper knows of one pod. */
import type { IpAddress } from '../../base/ip-address.js';
import type { SyncedPod } from '../../node/kubelet/pod-sleep.js';
import { isDormant } from '../../node/kubelet/sleep-record.js';
import type { Packet } from './holder.js';

export interface Entry {
  /** The kubelet keeps this up to date. */
  readonly synced: SyncedPod;
  phase: 'awake' | 'drowsy' | 'asleep' | 'wanted' | 'waking';
  addresses: readonly IpAddress[];
  count: number | undefined;
  activeAtMs: number;
  /** Open streams of exec, attach and port-forward. */
  sessions: number;
  held: Packet[];
  /** The memory that it is expected to need when it wakes. */
  neededBytes: number;
  /** The most that it has held while it last started. */
  peakBytes: number;
  /** When it last became awake. */
  awakeAtMs: number;
  wish?: Wish | undefined;
  /** Resolves when the wake that is wanted or under way is over. */
  woken?: PromiseWithResolvers<void> | undefined;
  releasing?: Promise<void>;
  /** Counts the wakes, so that one that was given up can tell. */
  wakes: number;
}

/** Why a pod is `wanted`. */
interface Wish {
  readonly cause: string;
  readonly sinceMs: number;
  /** When it was last asked for. */
  askedAtMs: number;
  /** The pod must wake also if no client waits any more. */
  isRequired: boolean;
}

export const hasClients = ({ held, sessions }: Entry): boolean => held.length + sessions > 0;
export const isAskedFor = (entry: Entry): boolean => entry.wish?.isRequired === true || hasClients(entry);

export const newEntry = (synced: SyncedPod, nowMs: number): Entry => ({
  synced,
  phase: isDormant(synced.sleep) ? 'asleep' : 'awake',
  addresses: [],
  count: undefined,
  activeAtMs: nowMs,
  sessions: 0,
  held: [],
  neededBytes: synced.sleep?.memoryBytes ?? 0,
  peakBytes: 0,
  awakeAtMs: nowMs,
  wakes: 0,
});
