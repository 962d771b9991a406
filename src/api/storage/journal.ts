/** Which replicated volumes have a journal, and the mark with which their Lease names a copy that is in sync. Pure. */
import type { DeepReadonly } from '../object.js';
import type { Lease } from '../types/coordination-v1.js';
import type { PersistentVolume } from '../types/core-v1.js';
import { IN_SYNC } from './lease-notes.js';
import { choicesOf, type ClaimSource } from './max-loss.js';

/** A parameter of the class, and an attribute of its volumes. */
export const JOURNAL = 'journal';
/** Overrides {@link JOURNAL}. It counts on the claim, and before that on the PersistentVolume. */
export const JOURNAL_ANNOTATION = 'volumes.skein.dev/journal';
/** A claim's condition: its copy has every acknowledged write. Only claims that ask for a journal have it. */
export const IN_SYNC_CONDITION = 'skein.dev/InSync';
/** The reason of {@link IN_SYNC_CONDITION} after a replay of the log has differed from the volume. */
export const REPLAY_DIFFERS = 'ReplayDiffers';

/** With `fast`, an fsync flushes a log on the writer's disk. With `safe`, it flushes btrfs. */
export const JOURNAL_VALUES = ['fast', 'safe', 'off'] as const;
export type JournalVariant = Exclude<(typeof JOURNAL_VALUES)[number], 'off'>;

export const isJournalValue = (text: string | undefined): text is (typeof JOURNAL_VALUES)[number] =>
  JOURNAL_VALUES.some((value) => value === text);

/** Undefined for a volume that asks for none. */
export function journalOf(volume: DeepReadonly<PersistentVolume>, claims: ClaimSource): JournalVariant | undefined {
  const chosen = choicesOf(volume, claims, JOURNAL_ANNOTATION, JOURNAL).find(isJournalValue);
  return chosen === 'off' || !Number(volume.spec?.csi?.volumeAttributes?.['copies']) ? undefined : chosen;
}

/** The log `log` on `node` has every acknowledged write that its snapshots from `since` on lack. */
export interface Mark {
  readonly node: string;
  readonly log: string;
  readonly since: string;
}

export const markText = ({ node, log, since }: Mark): string => `${node}/${log}/${since}`;

export function markOf(lease: DeepReadonly<Lease> | undefined): Mark | undefined {
  const [node, log, since] = lease?.metadata.annotations?.[IN_SYNC]?.split('/', 3) ?? [];
  return node && log && since ? { node, log, since } : undefined;
}

/** The node that takes over by itself if the writer is lost, with every acknowledged write. Empty if there is none. */
export const successorOf = (lease: DeepReadonly<Lease> | undefined): string => markOf(lease)?.node ?? '';
