/**
 * A point on a disk. Its name says all that is known about it, so it needs no record that a crash could separate from
 * it. Pure.
 */
import { POINT_CAUSES, type PointCause } from '../../api/storage/points.js';
import type { PersistentVolume } from '../../api/types/core-v1.js';
import { numberText, parseNumber, type SnapshotNumber } from '../replicated/snapshot-number.js';
import { POINT } from '../replicated/snapshots.js';

export interface Point {
  readonly volume: string;
  readonly atMs: number;
  readonly cause: PointCause;
  readonly version: string;
  /** Tells its claim from a later one that is bound to the same volume. */
  readonly owner: string;
  /** The volume's snapshots on this disk descend from the point, from this number on. */
  readonly within: SnapshotNumber;
}

/** Leaves room for the rest of a point's name in the name of a file. */
export const MAX_VOLUME_LENGTH = 140;

export const ownerOf = ({ spec }: PersistentVolume): string =>
  (spec?.claimRef?.uid ?? '').replaceAll(/[^a-z0-9]/g, '').slice(-12);

export const nameOf = ({ atMs, cause, version, owner, within, volume }: Point): string =>
  POINT + [atMs, cause, version, owner, numberText(within), volume].join('-');

export function parsePoint(name: string): Point | undefined {
  const [time = '', word, version = '', owner = '', position, ...rest] = name.slice(POINT.length).split('-');
  const cause = POINT_CAUSES.find((one) => one === word);
  const within = parseNumber(position);
  if (!cause || !within || !/^\d{1,15}$/.test(time) || rest.length === 0) return undefined;
  const point = { volume: rest.join('-'), atMs: Number(time), cause, version, owner, within };
  return nameOf(point) === name ? point : undefined;
}

/** The name of the data that the rewind of this time has replaced, on its way to the trash and in it. */
export const replacedName = (volume: string, atMs: number): string => `${volume}.before-${atMs}`;

export function parseReplaced(name: string): { readonly volume: string; readonly atMs: number } | undefined {
  const [volume = '', time = '', more] = name.split('.before-');
  return more === undefined && /^\d{1,15}$/.test(time) ? { volume, atMs: Number(time) } : undefined;
}
