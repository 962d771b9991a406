/**
 * The one way to replace data: work out the room, stage the new data beside the old, swap, and put the old in
 * the trash. This is what nodes and their callers share of it. Pure.
 */
import { bytesText } from '../../base/bytes-text.js';
import type { DeepReadonly } from '../object.js';
import type { PersistentVolume } from '../types/core-v1.js';

const PREFIX = 'staged-';

/** The name of the new data until the swap. `owner` is the uid of the object that asks for the replacement. */
export const stagedName = (owner: string, index: number): string => `${PREFIX}${owner}-${index}`;
export const isStaged = (name: string): boolean => name.startsWith(PREFIX);

/** On a PersistentVolume: the uid of its claim, which is deleted so that another of its name can take its place. */
export const REPLACED = 'volumes.skein.dev/replaced';

export function isReplaced({ metadata, spec }: DeepReadonly<PersistentVolume>): boolean {
  const uid = spec?.claimRef?.uid;
  return Boolean(uid) && metadata.annotations?.[REPLACED] === uid;
}

/** What a node answers when it is asked whether new data fits beside the old. */
export interface StagingRoom {
  /** What may still be written. */
  readonly roomBytes: number;
  /** What may be written before the trash begins to erase data for room. */
  readonly safeBytes: number;
  /** What the old data takes, as far as deleting it frees that. */
  readonly oldBytes: number;
  /** What other deleted data takes in the trash. */
  readonly trashBytes: number;
  /** Whether the trash can keep the old data once the new is there. */
  readonly keepsOld: boolean;
}

/**
 * | fit | the new data |
 * |---|---|
 * | `both` | fits beside the old, which then stays in the trash |
 * | `briefly` | fits beside the old, which is erased for room soon after the swap |
 * | `instead` | fits only once the old is erased |
 * | `never` | does not fit |
 */
export type Fit = 'both' | 'briefly' | 'instead' | 'never';

export function fitOf(newBytes: number, { roomBytes, oldBytes, keepsOld }: StagingRoom): Fit {
  if (newBytes <= Math.max(roomBytes, 0)) return keepsOld ? 'both' : 'briefly';
  return newBytes <= roomBytes + oldBytes ? 'instead' : 'never';
}

/** The figures of a refusal. */
export function shortageText(node: string, newBytes: number, room: StagingRoom): string {
  const { safeBytes, roomBytes, oldBytes, trashBytes } = room;
  const free = bytesText(Math.max(0, oldBytes > 0 ? Math.min(safeBytes, roomBytes) : roomBytes));
  const trash = trashBytes > 0 ? `, and its trash holds ${bytesText(trashBytes)} (\`skein volume trash list\`)` : '';
  const old = oldBytes > 0 ? ` beside today's ${bytesText(oldBytes)}` : '';
  return `the new data needs ${bytesText(newBytes)}${old}, but node ${node} has room for ${free}${trash}`;
}
