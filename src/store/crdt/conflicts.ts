/**
 * A lasting description of what a merge overrode: the field, the winning value and the losing ones, with who wrote each
 * of them, when, and on which side. Pure.
 */
import { parseJson, stringifyJson } from '../../base/json.js';
import type { FieldSet } from '../../api/apply/field-set.js';
import type { KubeObject } from '../../api/object.js';
import type { ManagedFieldsEntry } from '../../api/types/meta-v1.js';
import { fieldChanges, pathText, stepText } from '../object-change.js';
import { desiredOf, type ObjectRecord } from '../record.js';
import { NO_STAMP, stampMs, type Stamp } from '../stamp.js';
import type { FieldConflict, FieldValue, Side } from './field-tree.js';
import { fromShape, unescaped, type Layout } from './shape.js';

export type { Side };
export type OneSide = Exclude<Side, 'both'>;

export const otherSide = (side: OneSide): OneSide => (side === 'ours' ? 'theirs' : 'ours');

export interface ConflictValue {
  /** Absent where the field, or the object, was removed. */
  readonly value?: unknown;
  /** Wall-clock time of the write in milliseconds; absent where a removal left none. */
  readonly atMs?: number;
  /** The field manager; absent where no owner is known. */
  readonly by?: string;
  /** `both`: written before the split. */
  readonly side: Side;
}

export interface Conflict {
  /** `spec.containers[name=app].image`; empty for the object as a whole. */
  readonly path: string;
  readonly kept: ConflictValue;
  readonly dropped: readonly ConflictValue[];
}

/** The two versions that a merge is given, and until when they were identical (`NO_STAMP` if unknown). */
export interface Sides {
  readonly ours: ObjectRecord;
  readonly theirs: ObjectRecord;
  readonly since: Stamp;
}

const sideOf = ({ ours, theirs }: Sides, side: Side): KubeObject | undefined =>
  side === 'theirs' ? theirs.value : ours.value;

/** A conflict of a kind that merges field by field. */
export function conflictOfField(conflict: FieldConflict, root: Layout, sides: Sides): Conflict {
  const { text, steps, layout } = locate(conflict.path, root);
  const shown = ({ shaped, stamp, side }: FieldValue): ConflictValue => ({
    ...(shaped === undefined ? {} : { value: fromShape(shaped, layout) }),
    ...(stamp === undefined || stamp === NO_STAMP ? {} : { atMs: stampMs(stamp) }),
    ...(shaped === undefined ? {} : ownerOf(sideOf(sides, side), steps)),
    side,
  });
  return { path: text, kept: shown(conflict.kept), dropped: conflict.dropped.map(shown) };
}

/** Follows a path through the layout: as text, as elements of an owner's field set, and what is laid out there. */
function locate(path: readonly string[], root: Layout) {
  let layout = root;
  let text = '';
  const steps: string[] = [];
  for (const part of path) {
    if (layout.kind === 'list') {
      const values = parseJson(part) as unknown[];
      const keys = layout.keys.map((key, i) => [key, values[i]] as const).filter(([, value]) => value !== null);
      const sorted = keys.toSorted(([a], [b]) => (a < b ? -1 : 1));
      text += `[${keys.map(([key, value]) => `${key}=${String(value)}`).join(',')}]`;
      steps.push(`k:${stringifyJson(Object.fromEntries(sorted))}`);
      layout = layout.item;
    } else {
      const key = unescaped(part);
      text += stepText(key, text === '');
      steps.push(`f:${key}`);
      layout = layout.kind === 'map' ? (layout.fields.get(key) ?? layout.other) : { kind: 'leaf' };
    }
  }
  return { text, steps, layout };
}

/** The manager that last wrote what it owns there. */
function ownerOf(object: KubeObject | undefined, steps: readonly string[]): { readonly by?: string } {
  const owners = (object?.metadata.managedFields ?? []).filter(({ fieldsV1 }) => owns(fieldsV1 as FieldSet, steps));
  const manager = newestOf(owners)?.manager;
  return manager === undefined ? {} : { by: manager };
}

const newestOf = (entries: readonly ManagedFieldsEntry[]) =>
  entries.toSorted((a, b) => ((a.time ?? '') < (b.time ?? '') ? 1 : -1))[0];

function owns(set: FieldSet | undefined, steps: readonly string[]): boolean {
  let node = set;
  for (const step of steps) {
    if (node === undefined) return false;
    // A leaf is owned with all that is in it.
    if (node !== set && Object.keys(node).length === 0) return true;
    node = node[step];
  }
  return node !== undefined;
}

const newestStamp = ({ parts }: ObjectRecord): Stamp =>
  [parts.metadata, parts.spec, parts.status].reduce((a, b) => (a > b ? a : b));

function whole(record: ObjectRecord, side: OneSide): ConflictValue {
  if (!record.value) return { atMs: stampMs(record.version), side };
  return { value: record.value, atMs: stampMs(newestStamp(record)), ...ownerOf(record.value, []), side };
}

/** Describes the conflict when one side's whole object wins over the other's, because one of them deleted it. */
export function conflictOfObjects(sides: Sides, kept: 'ours' | 'theirs'): Conflict {
  const lost = otherSide(kept);
  return { path: '', kept: whole(sides[kept], kept), dropped: [whole(sides[lost], lost)] };
}

/** Describes an object that was left out of a merge. No write won over it, so the kept value has no time. */
export const conflictOfOmission = (theirs: ObjectRecord, ours: ObjectRecord | undefined): Conflict => ({
  path: '',
  kept: { ...(ours?.value && { value: ours.value }), side: 'ours' },
  dropped: [whole(theirs, 'theirs')],
});

type Part = 'metadata' | 'spec' | 'status';

function partOf(record: ObjectRecord, part: Part): unknown {
  if (!record.value) return {};
  if (part === 'status') return { status: record.value.status };
  const { metadata, ...rest } = desiredOf(record.value);
  return part === 'metadata' ? { metadata } : rest;
}

/**
 * One side's changes to an object that lives on a node of the other side always lose, whenever they were written,
 * because they were guesses. What users or programs wrote there is still reported.
 */
export function conflictsAtHome(
  sides: Sides,
  home: OneSide,
  withoutGuesses: (value: KubeObject) => KubeObject = (value) => value,
): Conflict[] {
  const { ours, theirs, since } = sides;
  const away = sides[otherSide(home)];
  if (!away.value) return away.version > sides[home].version ? [conflictOfObjects(sides, home)] : [];
  const cleared = (record: ObjectRecord) => ({ ...record, value: record.value && withoutGuesses(record.value) });
  return conflictsOfParts({ ours: cleared(ours), theirs: cleared(theirs), since }, ['metadata', 'spec'], home);
}

/**
 * For parts that are one value each, of which the later wins (or that of the side `kept`, if given): returns what
 * differs in the loser, if it was written since the two diverged. A field that only the winner changed counts too,
 * because the earlier value is not recorded.
 */
export function conflictsOfParts(sides: Sides, parts: readonly Part[], kept?: 'ours' | 'theirs'): Conflict[] {
  const { ours, theirs, since } = sides;
  const isAfter = (stamp: Stamp) => ours.birth !== theirs.birth || (since !== NO_STAMP && stamp > since);
  return parts.flatMap((part) => {
    const [mine, other] = [ours.parts[part], theirs.parts[part]];
    const stands = kept ?? (mine >= other ? 'ours' : 'theirs');
    const isOverridden =
      mine !== other && (kept ? isAfter(stands === 'ours' ? other : mine) : isAfter(mine) && isAfter(other));
    if (!isOverridden) return [];
    return conflictsOfPart(sides, part, stands);
  });
}

function conflictsOfPart(sides: Sides, part: Part, stands: OneSide): Conflict[] {
  const yields = otherSide(stands);
  return fieldChanges(partOf(sides[yields], part), partOf(sides[stands], part)).map((change): Conflict => {
    const steps = change.path.flatMap((step) => (typeof step === 'string' ? [`f:${step}`] : []));
    const shown = (side: OneSide, value: unknown): ConflictValue => ({
      ...(value === undefined ? {} : { value, ...ownerOf(sides[side].value, steps) }),
      atMs: stampMs(sides[side].parts[part]),
      side,
    });
    return { path: pathText(change.path), kept: shown(stands, change.new), dropped: [shown(yields, change.old)] };
  });
}

/** When one side's record survives whole, returns every field in which the other differs, its spec first. */
export function conflictsOfLoser(sides: Sides, kept: OneSide): Conflict[] {
  if (!sides.ours.value || !sides.theirs.value) return [conflictOfObjects(sides, kept)];
  const system = (['uid', 'deletionTimestamp'] as const).flatMap((field): Conflict[] => {
    const shown = (side: OneSide): ConflictValue => {
      const { value, birth, parts } = sides[side];
      const text = value?.metadata[field];
      const atMs = stampMs(field === 'uid' ? birth : parts.metadata);
      return { ...(text === undefined ? {} : { value: text }), atMs, side };
    };
    const [stands, yields] = [shown(kept), shown(otherSide(kept))];
    return stands.value === yields.value ? [] : [{ path: `metadata.${field}`, kept: stands, dropped: [yields] }];
  });
  return [...conflictsOfPart(sides, 'spec', kept), ...system, ...conflictsOfPart(sides, 'metadata', kept)];
}
