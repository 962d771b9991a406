/**
 * The messages between replicas: packed `[format, message]`, in the newest format that both sides support. A receiver
 * ignores unknown fields and message types, so anything that it must not miss is sent only in a newer format.
 */
import { commonVersion, isWithin, type VersionRange } from '../../base/version-range.js';
import { FIRST_FORMAT, FORMATS } from '../../api/formats.js';
import type { NARROWS_DIFFERENCES } from '../../api/previous-release.js';
import { pack, unpack, type Epoch, type LoggedReply, type Position } from '../log-entry.js';
import type { Revision, WriteReply } from '../object-store.js';
import type { SeenWrites } from '../seen-writes.js';
import type { Stamp } from '../stamp.js';
import type { RecordState } from '../digest-tree.js';
import type { PackedRecords } from '../pack.js';
import type { Component, PeerState, View } from './view.js';
import type { Collected } from './watermark.js';

export type Message =
  /** Reports which sequencer the sender follows; sent on contact, on change and periodically. */
  | { readonly t: 'state'; readonly state: PeerState }
  /**
   * Asks the receiver to follow the sender. `component` is the group that the candidate already leads, if any;
   * `removed` is the sequencer that the receiver reported following, if it was removed from the cluster; `succeeds` is
   * the term whose sequencer handed over to the candidate.
   */
  | {
      readonly t: 'prepare';
      readonly epoch: Epoch;
      readonly component: Component | null;
      readonly removed?: string;
      readonly succeeds?: Epoch;
    }
  | { readonly t: 'promise'; readonly epoch: Epoch; readonly head: Position; readonly completeFrom?: Epoch }
  | {
      readonly t: 'refuse';
      readonly epoch: Epoch;
      readonly promised: Epoch;
      readonly why: 'promised' | 'leader-alive' | 'larger';
      readonly state: PeerState;
    }
  /** Your log is fuller than mine: be the candidate. `handover`: I ended my term, and you have all of its log. */
  | { readonly t: 'stand'; readonly epoch: Epoch; readonly handover?: true }
  | { readonly t: 'view'; readonly view: View; readonly commit: Revision }
  /** `frame` continues `previous`; without it the message only asks whether the receiver is there yet. */
  | {
      readonly t: 'append';
      readonly epoch: Epoch;
      readonly previous: Position;
      readonly frame: Uint8Array | null;
      readonly commit: Revision;
    }
  /** The log is on the sender's disk up to this position. */
  | { readonly t: 'ack'; readonly epoch: Epoch; readonly position: Position }
  /** The sender cannot append: its log ends elsewhere, or it does not follow that epoch. `state` shows which. */
  | { readonly t: 'nack'; readonly epoch: Epoch; readonly promised: Epoch; readonly state: PeerState }
  | { readonly t: 'commit'; readonly epoch: Epoch; readonly revision: Revision }
  /** Asks whether the receiver still follows that epoch; see `read-lease.ts`. */
  | { readonly t: 'confirm'; readonly epoch: Epoch; readonly round: number }
  | { readonly t: 'confirmed'; readonly epoch: Epoch; readonly round: number }
  /** `full`: the answer with its body, whatever the log of the asker holds. */
  | { readonly t: 'write'; readonly id: string; readonly request: unknown; readonly full: boolean }
  /** With `bodyOf`, the body is what that revision wrote. Without `reply`, the receiver must ask another peer. */
  | {
      readonly t: 'reply';
      readonly id: string;
      readonly reply: WriteReply | null;
      readonly bodyOf: Revision | null;
      readonly revision: Revision;
    }
  | { readonly t: 'read'; readonly n: number }
  /** If `revision` is null, the receiver must ask another peer. */
  | { readonly t: 'read-at'; readonly n: number; readonly revision: Revision | null }
  | SyncMessage;

/** The messages that resynchronize a peer whose log has diverged from the sequencer's (see sync-server.ts). */
export type SyncMessage = SyncStep & {
  /** How many messages the sender has sent in this session, including this one; absent in `sync-start`. */
  readonly n?: number;
};

type SyncStep =
  | {
      readonly t: 'sync-start';
      readonly epoch: Epoch;
      readonly session: number;
      /** Ends of terms on the sender's line; see `divergence.ts`. */
      readonly ends: readonly Position[];
    }
  /** One digest per bucket. */
  | (Partial<typeof NARROWS_DIFFERENCES> & {
      readonly t: 'sync-digest';
      readonly session: number;
      readonly buckets: readonly string[];
      /** Ids of the answers that the sender has to hand over. */
      readonly answers?: readonly string[];
      /** The ends of terms in the sender's history, and those that were reported to it and that it also has. */
      readonly ends?: readonly Position[];
      /** The sender takes records packed, as they rest in memory. A witness does not. */
      readonly unpacks?: true;
      /** The term in which a majority last recorded the sender's history; absent if there is none. */
      readonly majority?: Epoch;
    })
  /** The digests of the leaves of each of these buckets; the receiver reports which of them differ. */
  | {
      readonly t: 'sync-narrow';
      readonly session: number;
      readonly buckets: readonly number[];
      readonly leaves: readonly Uint8Array[];
    }
  | { readonly t: 'sync-leaves'; readonly session: number; readonly leaves: readonly number[] }
  /** All records in these buckets and leaves. Each part is sent when the previous one was answered with an offer. */
  | {
      readonly t: 'sync-differ';
      readonly session: number;
      readonly buckets: readonly number[];
      readonly leaves: readonly number[];
      readonly entries: readonly RecordState[];
      /** What the receiver last wrote up to here is known, and needs no merge if it is among the entries. */
      readonly parted: Revision;
      /** The sender may have evicted the receiver's pods on a guess, so those are wanted however old they are. */
      readonly guessed?: true;
      readonly last: boolean;
      /** In the last part: which of the replies are wanted; absent means all. */
      readonly unknown?: readonly string[];
    }
  | {
      readonly t: 'sync-offer';
      readonly session: number;
      /** Records the sequencer lacks or has otherwise. */
      readonly records: readonly Uint8Array[];
      /** Keys the peer lacks or has otherwise. */
      readonly wants: readonly string[];
      readonly replies: readonly LoggedReply[];
      /** The names of the nodes in the partition that the peer comes from. */
      readonly homes: readonly string[];
      /** Until when the peer was in sync with some peer that is in sync with the sequencer. */
      readonly common?: Stamp;
      /** In the last offer: when the peer was last in sync with each other one. */
      readonly contacts?: Readonly<Record<string, Stamp>>;
      /** In the last offer: the writes that the peer's state includes. A witness's are left out. */
      readonly seen?: SeenWrites;
      /** In the last offer: the peer's watermark. A witness's is left out. */
      readonly collected?: Collected;
      /** The wanted keys of which the peer has no record, not even a tombstone. A witness's are left out. */
      readonly lacks?: readonly string[];
      /** This part of the differences has been offered completely, and the next one is requested. */
      readonly next?: true;
      readonly last: boolean;
    }
  | { readonly t: 'sync-more'; readonly session: number }
  | {
      readonly t: 'sync-install';
      readonly session: number;
      readonly records: readonly Uint8Array[];
      /** More of them, packed. */
      readonly packs?: readonly PackedRecords[];
      /** The change history of each record, and then of each packed one; a witness gets none. */
      readonly pasts?: readonly Uint8Array[];
      /** Keys that do not exist at `position`. */
      readonly absent: readonly string[];
      /** In the last piece: the writes that the state at `position` includes. A witness gets none. */
      readonly seen?: SeenWrites;
      readonly last: boolean;
      readonly position: Position;
    };

export const encodeMessage = (message: Message, format: number = FIRST_FORMAT): Uint8Array => pack([format, message]);

/** The newest format that this build and a peer's know; the first for one whose build is not known. */
export const formatFor = (theirs: VersionRange | undefined, own: VersionRange = FORMATS): number =>
  (theirs && commonVersion(own, theirs)) ?? FIRST_FORMAT;

/**
 * Returns undefined for a format that this build does not support, or for garbage: the caller drops and reports such a
 * message.
 */
export function decodeMessage(bytes: Uint8Array, known: VersionRange = FORMATS): Message | undefined {
  try {
    const decoded = unpack(bytes);
    if (!Array.isArray(decoded) || !isWithin(Number(decoded[0]), known)) return undefined;
    const message = decoded[1] as { t?: unknown } | null;
    return typeof message?.t === 'string' ? (message as Message) : undefined;
  } catch {
    // error-exempt: the decoder's errors have no code, and the caller logs the loss.
    return undefined;
  }
}
