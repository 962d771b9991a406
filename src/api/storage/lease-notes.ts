/** What the holder of a volume's write Lease tells others in its annotations, and how it is read. Pure. */
import { rfc3339 } from '../../base/rfc3339.js';
import type { DeepReadonly } from '../object.js';
import type { Lease } from '../types/coordination-v1.js';

/** The other volumes of the volume's group. */
export const GROUP = 'volumes.skein.dev/group';
/**
 * `<renewTime> <volume> <term>`: the Lease of that volume is the record of the group, which was formed in that term.
 * Earlier releases keep annotations as they are, so it counts only beside that `renewTime`.
 */
export const RECORD = 'volumes.skein.dev/record';
/** The holder took this volume in a failover while its group had no record, and these others must follow it. */
export const FOLLOWERS = 'volumes.skein.dev/followers';
/** `NODE=TIME` for each copy: it has all that was written before then. */
export const COPIED_AT = 'volumes.skein.dev/copied-at';
/** Nothing was written to the volume after the times in {@link COPIED_AT}, when its holder last looked. */
export const UNCHANGED = 'volumes.skein.dev/unchanged';
/** A sentence on what the failover that began this tenure left behind. */
export const LEFT_BEHIND = 'volumes.skein.dev/left-behind';
/** Set by the user to name the node whose data is no longer waited for. */
export const GIVE_UP = 'volumes.skein.dev/give-up';

/** An empty value removes a note. */
export type LeaseNotes = Partial<
  Record<
    typeof GROUP | typeof FOLLOWERS | typeof COPIED_AT | typeof UNCHANGED | typeof LEFT_BEHIND | typeof GIVE_UP,
    string
  >
>;

export const MAX_GROUP = 32;

type Noted = DeepReadonly<Lease> | undefined;

const listOf = (lease: Noted, note: string): string[] =>
  lease?.metadata.annotations?.[note]?.split(',', MAX_GROUP).filter((one) => one !== '') ?? [];

export const groupOf = (lease: Noted): string[] => listOf(lease, GROUP);
export const followersOf = (lease: Noted): string[] => listOf(lease, FOLLOWERS);

/** `<volume> <term>` of {@link RECORD}, which is the same in all Leases of a group. */
export function markOf(lease: Noted): string | undefined {
  const [time = '', volume, term] = lease?.metadata.annotations?.[RECORD]?.split(' ', 3) ?? [];
  const renewTime = lease?.spec?.renewTime ?? '';
  return term && (time === renewTime || Date.parse(time) === Date.parse(renewTime)) ? `${volume} ${term}` : undefined;
}

export const markedVolumeOf = (lease: Noted): string | undefined => markOf(lease)?.split(' ')[0];

/** Both Leases must agree, so that nobody gains a say over a volume by naming it. */
export const isMemberOf = (volume: string, own: Noted, record: Noted): boolean =>
  markOf(own) !== undefined && markOf(own) === markOf(record) && groupOf(record).includes(volume);

/** The volume whose Lease says who owns this one: the first of its group, or itself. */
export function recordNameOf(volume: string, leaseOf: (volume: string) => Noted): string {
  const first = markedVolumeOf(leaseOf(volume));
  return first !== undefined && first !== volume && isMemberOf(volume, leaseOf(volume), leaseOf(first))
    ? first
    : volume;
}

/** By node, in milliseconds by the writer's clock. */
export function copiedAtOf(lease: Noted): ReadonlyMap<string, number> {
  const entries = listOf(lease, COPIED_AT).map((entry) => entry.split('=', 2));
  const times = entries.map(([node = '', time = '']) => [node, Date.parse(time)] as const);
  return new Map(times.filter(([, ms]) => !Number.isNaN(ms)));
}

export const isUnchanged = (lease: Noted): boolean => lease?.metadata.annotations?.[UNCHANGED] === 'true';

export const copiedAtText = (times: Iterable<readonly [string, number]>): string =>
  [...times].map(([node, ms]) => `${node}=${rfc3339(ms)}`).join();

/** Names the writes that a copy of that instant lacks. */
export function writesSince(writer: string, copiedAtMs: number | undefined, wasIdle = false): string {
  const writes = `what node ${writer} wrote after ${copiedAtMs === undefined ? 'the last copy' : rfc3339(copiedAtMs)}`;
  return wasIdle ? `${writes} (nothing, except perhaps in its last seconds)` : writes;
}
