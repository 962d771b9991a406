/**
 * The desired state of a shared kind as an Automerge document. Documents live as bytes; each call loads, works, saves
 * and frees, so WASM memory stays small (it degrades past 64 MB). The engine is used through its low-level handle: the
 * public view copies whole documents into JavaScript and back.
 *
 * Every document starts from one deterministic first change that creates the parents, and every write is one change
 * whose actor id is the write's stamp. So replaying the same writes gives the same bytes on every peer, two unrelated
 * creations of one object merge field by field, and each conflicting value tells when it was written: the later stamp
 * is shown.
 *
 * Past {@link DocumentLimits} a document is squashed: started over with what it shows (and what that overrode without
 * having seen it), one change for each write of which something is left. Its first change tells which writes it had
 * seen, and that is what a merge with any other document of the object needs; see field-tree.ts. A merge joins fields,
 * which comes to what the engine would make of all the history, and does without it: only appending writes needs the
 * engine.
 */
import { createRequire } from 'node:module';
import type * as Automerge from '@automerge/automerge';
import type { Stamp } from '../stamp.js';
import { NO_STAMP } from '../stamp.js';
import {
  conflictsOf,
  contextOf,
  includes,
  joinTrees,
  latestFirst,
  shownBy,
  written,
  type Context,
  type Entry,
  type FieldConflict,
  type Fields,
  type FieldTree,
  type ShapedMap,
} from './field-tree.js';
import { ORDER, sameShape, type Shaped } from './shape.js';
import { seenBy, squashed, treeFrom, type Base, type ReadDocument } from './squashed-document.js';

/** The engine takes some 12 MB of memory, and most peers never need it: loaded with the first document. */
let loaded: typeof Automerge | undefined;
const engine = (): typeof Automerge =>
  (loaded ??= createRequire(import.meta.url)('@automerge/automerge') as typeof Automerge);

type Handle = ReturnType<typeof Automerge.getBackend>;

export interface DocumentLimits {
  /** Changes appended to a document before it is squashed. */
  readonly changes: number;
  /** A document is squashed too when it has this many bytes more than twice the text of what it shows. */
  readonly bytes: number;
}

export const DOCUMENT_LIMITS: DocumentLimits = { changes: 32, bytes: 32 * 1024 };

const ROOT = '_root';

/**
 * Created by the first change of every document, so that two sides do not create them separately. Dropped when empty.
 */
const PARENTS: Fields = new Map(
  Object.entries({ metadata: ['annotations', 'labels'], spec: [], data: [] }).map(([name, inner]) => [
    name,
    [{ stamp: NO_STAMP, fields: new Map(inner.map((key) => [key, [{ stamp: NO_STAMP, fields: new Map() }]])) }],
  ]),
);

const NOTHING: FieldTree = { fields: PARENTS, context: new Map() };

/** Holds nothing; every handle starts as a copy of it. */
let nothing: Handle | undefined;
let emptyDocument: Uint8Array | undefined;

/** Calls `use` with a handle that writes as `actor`, and frees it. */
function withHandle<R>(bytes: Uint8Array | undefined, actor: Stamp, use: (handle: Handle) => R): R {
  nothing ??= engine().getBackend(engine().init());
  const handle = nothing.clone(actor);
  try {
    if (bytes) handle.loadIncremental(bytes);
    return use(handle);
  } finally {
    handle.free();
  }
}

/** The document before anything was written. */
function blank(): Uint8Array {
  emptyDocument ??= squashed(NOTHING);
  return emptyDocument;
}

function read(handle: Handle): ReadDocument {
  const metas = handle.getChangesMeta([]);
  const first = metas.find(({ deps }) => deps.length === 0);
  const actors = metas.map(({ actor }) => actor as Stamp);
  const { base, context } = seenBy(first?.message ?? undefined, actors);
  return { fields: readFields(handle, ROOT, base === undefined), context, base };
}

/** `settled`: what the engine shows is all that counts. */
function readFields(handle: Handle, map: string, settled: boolean): Fields {
  const keys = handle.keys(map).toSorted((a, b) => (a < b ? -1 : 1));
  return new Map(
    keys.map((key) => {
      const all = handle.getAll(map, key);
      const entries = (settled ? all.slice(-1) : all).map((found): Entry => {
        // `['map', id]` or `['str', text, operation]`; ids and operations are `counter@actor`, and our actors are
        // stamps.
        const [type, value, operation = value] = found as [string, string, string?];
        const stamp = operation.slice(operation.indexOf('@') + 1) as Stamp;
        return type === 'map' ? { stamp, fields: readFields(handle, value, settled) } : { stamp, text: value };
      });
      return [key, latestFirst(entries)];
    }),
  );
}

/** One write: what the desired state became, and when. */
export interface DocumentWrite {
  readonly stamp: Stamp;
  readonly shaped: Shaped;
}

/** Appends the writes to a document (`undefined`: a new one) and returns its bytes. Deterministic. */
export function appendWrites(
  bytes: Uint8Array | undefined,
  writes: readonly DocumentWrite[],
  limits = DOCUMENT_LIMITS,
): Uint8Array {
  return withHandle(bytes ?? blank(), NO_STAMP, (loaded) => {
    const before = read(loaded);
    if (!before.base) return appendWrites(squashed(before), writes, limits);
    let present = shownBy([before.fields]);
    let handle = loaded;
    for (const { stamp, shaped } of writes) {
      const wanted = withParents(shaped as ShapedMap);
      const next = handle.clone(stamp);
      if (handle !== loaded) handle.free();
      handle = next;
      assign(handle, [ROOT], present, wanted);
      handle.commit(undefined, 0);
      present = wanted;
    }
    const saved = saveWithin(handle, present, before.base, limits);
    if (handle !== loaded) handle.free();
    return saved;
  });
}

function saveWithin(handle: Handle, shown: ShapedMap, base: Base, limits: DocumentLimits): Uint8Array {
  if (handle.stats().numChanges > base.changes + limits.changes) return squashed(read(handle));
  const saved = handle.save();
  return saved.length > limits.bytes && saved.length > limits.bytes + 2 * JSON.stringify(shown).length
    ? squashed(read(handle))
    : saved;
}

/** A parent of the first change is emptied instead of removed: a removed one could not be shared any more. */
function withParents(wanted: ShapedMap): ShapedMap {
  const { metadata = {}, spec = {}, data = {}, ...rest } = wanted;
  return {
    ...rest,
    metadata: typeof metadata === 'string' ? metadata : { labels: {}, annotations: {}, ...metadata },
    spec,
    data,
  };
}

/**
 * Turns `present`, which the maps show together, into `wanted` with the fewest operations. There are several maps if
 * both sides of a partition created one: the latest gets what is new.
 */
function assign(handle: Handle, maps: readonly string[], present: ShapedMap, wanted: ShapedMap): void {
  const [latest, ...others] = maps as [string, ...string[]];
  const removeFrom = (from: readonly string[], key: string) => {
    for (const map of from) if (handle.getAll(map, key).length > 0) handle.delete(map, key);
  };
  for (const key of Object.keys(present)) if (!Object.hasOwn(wanted, key)) removeFrom(maps, key);
  for (const [key, value] of Object.entries(wanted)) {
    const before = Object.hasOwn(present, key) ? present[key] : undefined;
    if (typeof value === 'string') {
      if (before === value) continue;
      handle.put(latest, key, value, 'str');
      removeFrom(others, key);
    } else if (typeof before === 'object') {
      if (!sameShape(before, value)) assign(handle, mapsUnder(handle, maps, key), before, value);
    } else {
      removeFrom(others, key);
      assign(handle, [handle.putObject(latest, key, {})], {}, value);
    }
  }
}

/** The ids of the maps under a key, the latest first. */
function mapsUnder(handle: Handle, maps: readonly string[], key: string): string[] {
  const found = maps.flatMap((map) => handle.getAll(map, key)).filter(([type]) => type === 'map');
  const ids = found.map(([, id]) => ({ id: id as string, stamp: (id as string).split('@')[1] as Stamp }));
  return latestFirst(ids).map(({ id }) => id);
}

/** The desired state a document shows. Empty parents are left out. */
export const readDocument = (bytes: Uint8Array): Shaped => withoutParents(shownBy([treeOf(bytes).fields]));

/** The shortest document that holds and has seen the same; a function of that alone. */
export const squashDocument = (bytes: Uint8Array): Uint8Array => squashed(treeOf(bytes));

/** Returns everything that a document holds. */
export const treeOf = (bytes: Uint8Array): FieldTree => treeFrom(bytes) ?? withHandle(bytes, NO_STAMP, read);

function withoutParents({ metadata, spec, data, ...rest }: ShapedMap): ShapedMap {
  const { labels, annotations, ...others } = metadata as ShapedMap;
  return {
    ...rest,
    metadata: { ...others, ...unlessEmpty('labels', labels), ...unlessEmpty('annotations', annotations) },
    ...unlessEmpty('spec', spec),
    ...unlessEmpty('data', data),
  };
}

const unlessEmpty = (name: string, value: Shaped | undefined): ShapedMap =>
  value === undefined || (typeof value === 'object' && Object.keys(value).length === 0) ? {} : { [name]: value };

/**
 * What a peer has of one object: the document's bytes (undefined: nothing was appended yet), and what is to be
 * appended.
 */
export interface DocumentSide {
  readonly bytes: Uint8Array | undefined;
  readonly pending: readonly DocumentWrite[];
}

/** Which side has seen all that the other wrote. */
export type Whole = 'ours' | 'theirs' | 'both';

function wholeOf(ours: Context, theirs: Context): Whole | undefined {
  if (!includes(ours, theirs)) return includes(theirs, ours) ? 'theirs' : undefined;
  return includes(theirs, ours) ? 'both' : 'ours';
}

/** The parts of a side, besides its bytes, that show which writes it has seen. */
export interface SeenSide extends Pick<DocumentSide, 'bytes'> {
  readonly pending: readonly Pick<DocumentWrite, 'stamp'>[];
}

const goOnFromSame = ({ bytes: ours }: SeenSide, { bytes: theirs }: SeenSide): boolean =>
  ours === theirs || (ours !== undefined && theirs !== undefined && Buffer.compare(ours, theirs) === 0);

/**
 * Returns which side has seen all writes, if that can be determined without the engine: when both continue from the
 * same bytes.
 */
export function knownWhole(ours: SeenSide, theirs: SeenSide): Whole | undefined {
  if (!goOnFromSame(ours, theirs)) return undefined;
  const newest = ({ pending }: SeenSide) => contextOf(pending.map(({ stamp }) => stamp));
  return wholeOf(newest(ours), newest(theirs));
}

/**
 * Either one side's document has seen all of the other's writes, or there is a new document, with the desired state
 * that it shows.
 */
export type MergedDocument =
  | { readonly whole: Whole }
  | {
      readonly whole?: undefined;
      readonly bytes: Uint8Array;
      readonly shaped: Shaped;
      readonly conflicts: readonly FieldConflict[];
    };

/** Merges two documents of one object. The result does not depend on the order in which several are merged. */
export function mergeDocuments(ours: DocumentSide, theirs: DocumentSide): MergedDocument {
  const [mine, others] = treesOf(ours, theirs);
  const whole = wholeOf(mine.context, others.context);
  if (whole) return { whole };
  const joined = joinTrees(mine, others);
  // The order of a list is the list's affair.
  const conflicts = conflictsOf(joined.fields, mine, others).filter(({ path }) => path.at(-1) !== ORDER);
  return { bytes: squashed(joined), shaped: withoutParents(shownBy([joined.fields])), conflicts };
}

/** A tree with what it shows, which the next write is compared with. */
interface ShownTree {
  readonly tree: FieldTree;
  readonly shown: ShapedMap;
}

/** What the document will hold once all is appended. */
export const treeWith = (side: DocumentSide): FieldTree => shownWith(side).tree;

function shownWith({ bytes, pending }: DocumentSide): ShownTree {
  const tree = bytes ? treeOf(bytes) : NOTHING;
  return shownAfter({ tree, shown: shownBy([tree.fields]) }, pending);
}

function shownAfter(before: ShownTree, writes: readonly DocumentWrite[]): ShownTree {
  let { tree, shown } = before;
  for (const { stamp, shaped } of writes) {
    const wanted = withParents(shaped as ShapedMap);
    tree = written(tree, shown, stamp, wanted);
    shown = wanted;
  }
  return { tree, shown };
}

/**
 * Returns the trees of two sides, which usually share their first writes: that part is built once, and is one object in
 * both.
 */
function treesOf(ours: DocumentSide, theirs: DocumentSide): [FieldTree, FieldTree] {
  if (!goOnFromSame(ours, theirs)) return [treeWith(ours), treeWith(theirs)];
  const parted = ours.pending.findIndex(({ stamp }, i) => theirs.pending[i]?.stamp !== stamp);
  const common = parted < 0 ? ours.pending.length : parted;
  const before = shownWith({ bytes: ours.bytes, pending: ours.pending.slice(0, common) });
  const after = ({ pending }: DocumentSide) => shownAfter(before, pending.slice(common)).tree;
  return [after(ours), after(theirs)];
}

/** The functions that read and write documents. They are pure, so one's result may substitute for another's. */
export interface DocumentEngine {
  readonly append: typeof appendWrites;
  readonly merge: typeof mergeDocuments;
}

export const AUTOMERGE: DocumentEngine = { append: appendWrites, merge: mergeDocuments };

export type { FieldConflict };
