/** What the parts of a replica share. */
import type { Clock } from '../../base/clock.js';
import type { Logger } from '../../base/log.js';
import type { Metrics } from '../../base/metrics.js';
import type { Random } from '../../base/random.js';
import type { VersionRange } from '../../base/version-range.js';
import type { KindPolicies } from '../kind-policy.js';
import type { WriteExecutor } from '../object-store.js';
import type { StampClock } from '../stamp.js';
import { CONFLICT_LIMITS, type ConflictLimits, type MergeReport } from './conflict-log.js';
import type { Message } from './messages.js';
import type { ReplicaState } from './replica-state.js';
import type { ReplicaStorage } from './storage.js';
import type { AckPolicy } from './quorum.js';

/** What a replica needs of the network; made of a transport and a membership by the agent. */
export interface PeerNetwork {
  readonly self: string;
  /** False when the message certainly did not go out. Order is kept while a connection lasts. */
  send(to: string, message: Uint8Array): boolean;
  onMessage(handler: (from: string, message: Uint8Array) => void): () => void;
  /** Peers that are not dead, this one included, sorted. */
  alive(): readonly string[];
  /** Whether a dead peer's process is known to have ended, so that it is not in another partition. */
  isStopped?(peer: string): boolean;
  /** The node's name of a peer; undefined when it is not known. */
  nameOf(peer: string): string | undefined;
  /** The formats that a peer's build knows, this one's included; undefined while it is not connected. */
  formatsOf(peer: string): VersionRange | undefined;
  /** The minor version of Kubernetes that a peer's build has; undefined while it is not known. */
  kubernetesOf?(peer: string): number | undefined;
  /**
   * Whether a peer, or this one, is a witness: it votes and keeps what is ordered, and never orders itself. Nobody is
   * by default.
   */
  isWitness?(peer: string): boolean;
  /** Whether a peer would not run a control-plane role that it was given. */
  declinesRoles?(peer: string): boolean;
  /** The round-trip time to a peer in milliseconds; undefined while it is not known. */
  rttMs?(peer: string): number | undefined;
  /** How much later than usual an answer may come because that peer or this one is short of CPU, in milliseconds. */
  busyMs?(peer: string): number;
  onChange(listener: () => void): () => void;
}

export interface ReplicaOptions {
  /** How many peers must have a write on disk before it is acknowledged. */
  readonly ack: AckPolicy;
  /** Control-plane roles to assign besides `api`. */
  readonly roles: readonly string[];
  /** The number of frames in flight before group commit delays a write. */
  readonly framesInFlight: number;
  /** Frames sent to a peer ahead of its acknowledgements. */
  readonly window: number;
  /** The interval between timeout checks, in milliseconds. */
  readonly tickMs: number;
  /** The check interval while idle; shorter than any timeout that can begin then, so that none is noticed late. */
  readonly restMs: number;
  /** How long after peers came or went the replica does not count as idle, in milliseconds. */
  readonly calmMs: number;
  /** How often every peer reports which sequencer it follows, apart from changes, in milliseconds. */
  readonly stateMs: number;
  /** The delay before an unanswered append is followed by a probe, in milliseconds. */
  readonly probeMs: number;
  /** How long a candidate waits for responses, in milliseconds. */
  readonly gatherMs: number;
  /** The extra delay for each further peer in the order of succession, in milliseconds. */
  readonly successionMs: number;
  /** After a start, how long to wait for the peers of the last view, in milliseconds. */
  readonly bootGraceMs: number;
  /**
   * How long a peer waits to be admitted by the sequencer that it promised to follow, or that it hears of, in
   * milliseconds.
   */
  readonly inviteMs: number;
  /** How long another peer must be closer to a majority before the sequencer hands over to it, in milliseconds. */
  readonly handoverAfterMs: number;
  /** The least time between the first two handovers of one peer, in milliseconds; it doubles with each. */
  readonly handoverPauseMs: number;
  /** How long a group without a quorum holds requests before it goes on alone, in milliseconds. */
  readonly holdMs: number;
  /** A peer that expected its removal in an earlier run stops expecting it, and so may go on alone again. */
  readonly cancelsLeaving?: boolean;
  /** How long a request waits for a sequencer and its answer, in milliseconds. A hold adds `holdMs`. */
  readonly requestMs: number;
  /** How long requests still wait for a sequencer to appear once this peer is about to end, in milliseconds. */
  readonly windDownMs: number;
  /** The timeout after which an unanswered forwarded request is sent again, in milliseconds. */
  readonly resendMs: number;
  /** Size of one synchronisation message, in bytes. */
  readonly syncChunkBytes: number;
  /** Records handled in one go; heartbeats and requests are served in between. */
  readonly sliceRecords: number;
  /** The timeout after which a resynchronization without progress restarts, in milliseconds. */
  readonly syncIdleMs: number;
  /** Requests waiting for an answer at once; more are refused. */
  readonly pendingRequests: number;
  /** The limits on how many merge conflicts are kept for display. */
  readonly conflicts: ConflictLimits;
}

export const DEFAULT_REPLICA_OPTIONS: ReplicaOptions = {
  ack: 'majority',
  roles: ['scheduler', 'controllers'],
  framesInFlight: 2,
  window: 64,
  tickMs: 50,
  restMs: 250,
  calmMs: 3_000,
  stateMs: 1_000,
  probeMs: 300,
  gatherMs: 700,
  successionMs: 150,
  bootGraceMs: 1_500,
  inviteMs: 2_000,
  handoverAfterMs: 10_000,
  handoverPauseMs: 60_000,
  holdMs: 10_000,
  requestMs: 10_000,
  windDownMs: 2_000,
  resendMs: 1_000,
  syncChunkBytes: 1 << 20,
  sliceRecords: 500,
  syncIdleMs: 2_000,
  pendingRequests: 10_000,
  conflicts: CONFLICT_LIMITS,
};

export interface ReplicaContext {
  readonly self: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly options: ReplicaOptions;
  readonly state: ReplicaState;
  readonly storage: ReplicaStorage;
  readonly policies: KindPolicies;
  readonly stamps: StampClock;
  readonly executor: WriteExecutor;
  send(to: string, message: Message): boolean;
  alive(): readonly string[];
  nameOf(peer: string): string | undefined;
  formatsOf(peer: string): VersionRange | undefined;
  kubernetesOf?(peer: string): number | undefined;
  isWitness(peer: string): boolean;
  isStopped(peer: string): boolean;
  /** The disk is full or hangs, so this peer takes no part. */
  isDiskFull(): boolean;
  isDiskSlow?(): boolean;
  /** See `ReplicaDeps.isUrgent`. */
  isUrgent?(request: unknown): boolean;
  declinesRoles?(peer: string): boolean;
  rttMs?(peer: string): number | undefined;
  busyMs?(peer: string): number;
  /** What a merge overrode, once. */
  onMerge(report: MergeReport): void;
}
