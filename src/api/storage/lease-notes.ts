/** What the holder of a volume's write Lease tells others in its annotations, and how it is read. Pure. */
import { rfc3339 } from '../../base/rfc3339.js';
import type { DeepReadonly } from '../object.js';
import type { Lease } from '../types/coordination-v1.js';

/** The boot of the machine that wrote this version. Absent, as in an old backup: any boot of the holder may go on. */
export const INSTANCE = 'volumes.skein.dev/instance';
/** The holder does not renew the Lease by writes (see `liveness.ts`). */
export const QUIET = 'volumes.skein.dev/quiet';
/**
 * While the Lease is held, the oldest snapshot from which another machine may take over. Anything newer goes to the
 * trash when one does.
 */
export const LEAST_SNAPSHOT = 'volumes.skein.dev/least-snapshot';
/**
 * `VOLUME=LINEAGE` for each other volume of the group, separated by spaces. The last term of each lineage has the head
 * of the record's own.
 */
export const MEMBERS = 'volumes.skein.dev/members';
/** On the Lease of a member: the volume that has its group's record. */
export const RECORD = 'volumes.skein.dev/record';
/** `NODE=TIME` for each copy: it has all that was written before then. */
export const COPIED_AT = 'volumes.skein.dev/copied-at';
/** Nothing was written to the volume after the times in {@link COPIED_AT}, when its holder last looked. */
export const UNCHANGED = 'volumes.skein.dev/unchanged';
/** The holder's agent has stopped in order, and froze the writers before this snapshot. The next agent removes it. */
export const STOPPED_AT = 'volumes.skein.dev/stopped-at';
/** `NODE/LOG/SNAPSHOT`: that node's copy has every acknowledged write. A write that does not repeat it removes it. */
export const IN_SYNC = 'volumes.skein.dev/in-sync';
/** `TERM/ID`: a copy that was in sync has taken over from this term, with every write that it acknowledged. */
export const REPLAYED = 'volumes.skein.dev/replayed';
/** A sentence on what the failover that began this tenure left behind. */
export const LEFT_BEHIND = 'volumes.skein.dev/left-behind';
/** Set by the user to name the node whose data is no longer waited for. */
export const GIVE_UP = 'volumes.skein.dev/give-up';
/**
 * `<renewTime> <nodes>`: a user lets the copy on one of these nodes take over, whatever it lacks. It counts only beside
 * that `renewTime`, so it ends when the writer is back, and never applies to a later loss.
 */
export const LOSS_ACCEPTED = 'volumes.skein.dev/loss-accepted';
/** The holder does not stop when it cannot renew, so no other node may take the volume. */
export const UNFENCED = 'volumes.skein.dev/unfenced';
/**
 * There were writes that the final snapshot lacks. The value is `rolled-back` if the last holder's disk has lost
 * them, and `true` if its pool has failed.
 */
export const INCOMPLETE = 'volumes.skein.dev/incomplete';
/**
 * The volumes that went on without this one, whose data their holder had lost. Its copies are from another instant
 * than they are, so none takes over until a user has accepted that, which removes the note.
 */
export const TORN_FROM = 'volumes.skein.dev/torn-from';

/** An empty value removes a note. */
export type LeaseNotes = Partial<
  Record<
    | typeof REPLAYED
    | typeof COPIED_AT
    | typeof UNCHANGED
    | typeof LEFT_BEHIND
    | typeof GIVE_UP
    | typeof STOPPED_AT
    | typeof TORN_FROM,
    string
  >
>;

export const MAX_GROUP = 32;

type Noted = DeepReadonly<Lease> | undefined;

const listOf = (lease: Noted, note: string): string[] =>
  lease?.metadata.annotations?.[note]?.split(',', MAX_GROUP).filter((one) => one !== '') ?? [];

export const isTorn = (lease: Noted): boolean => listOf(lease, TORN_FROM).length > 0;

/** By node, in milliseconds by the writer's clock. */
export function copiedAtOf(lease: Noted): ReadonlyMap<string, number> {
  const entries = listOf(lease, COPIED_AT).map((entry) => entry.split('=', 2));
  const times = entries.map(([node = '', time = '']) => [node, Date.parse(time)] as const);
  return new Map(times.filter(([, ms]) => !Number.isNaN(ms)));
}

export const isUnchanged = (lease: Noted): boolean => lease?.metadata.annotations?.[UNCHANGED] === 'true';

/** The nodes of {@link LOSS_ACCEPTED}. */
export function acceptedCopiesOf(lease: Noted): string[] {
  const [time = '', nodes = ''] = lease?.metadata.annotations?.[LOSS_ACCEPTED]?.split(' ', 2) ?? [];
  return Date.parse(time) === Date.parse(lease?.spec?.renewTime ?? '') ? nodes.split(',').filter(Boolean) : [];
}

/** Whether its last holder may have acknowledged writes after its last snapshot. */
export function mayLackWrites(lease: Noted): boolean {
  const notes = lease?.metadata.annotations ?? {};
  return (Boolean(lease?.spec?.holderIdentity) || notes[INCOMPLETE] !== undefined) && notes[STOPPED_AT] === undefined;
}

export const copiedAtText = (times: Iterable<readonly [string, number]>): string =>
  [...times].map(([node, ms]) => `${node}=${rfc3339(ms)}`).join();

/** Names the writes that a copy of that instant lacks. */
export function writesSince(writer: string, copiedAtMs: number | undefined, wasIdle = false): string {
  const writes = `what node ${writer} wrote after ${copiedAtMs === undefined ? 'the last copy' : rfc3339(copiedAtMs)}`;
  return wasIdle ? `${writes} (nothing, except perhaps in its last seconds)` : writes;
}
