/**
 * JSON Patch (RFC 6902) with the limits and answers of Kubernetes, which is laxer than the RFC and its libraries, and
 * whose clients rely on that (CSI's sidecars do): a member that an object lacks counts as null, so it can be replaced,
 * tested and copied; so does a value that is left out; a negative index counts from the end.
 */
import { parseJson, stringifyJson } from '../../base/json.js';
import { sameJson } from '../../base/same-json.js';
import { ApiError, badRequest } from '../errors.js';

/** Upstream's limit of operations in one patch. */
export const MAX_JSON_PATCH_OPERATIONS = 10_000;

/** Upstream's limit of what `copy` operations may add, in bytes of JSON: copies of copies grow without bound. */
export const MAX_JSON_PATCH_COPY_BYTES = 3 * 1024 * 1024;

/** Twice the depth of a request body: `managedFields` repeat an object's structure a few levels down. */
export const MAX_JSON_PATCH_DEPTH = 200;

/** List items that the operations of one patch may shift: each insertion or removal moves all that follow it. */
export const MAX_JSON_PATCH_SHIFTS = 100_000_000;

interface Operation {
  readonly op: 'add' | 'remove' | 'replace' | 'move' | 'copy' | 'test';
  readonly path: string;
  readonly from?: string;
  readonly value?: unknown;
}

const OPERATIONS = new Set(['add', 'remove', 'replace', 'move', 'copy', 'test']);
const WITH_FROM = new Set(['move', 'copy']);

/** The cause of the refusal when a `test` does not hold. */
export class FailedTest extends Error {}

/** What upstream answers when a patch cannot be applied, a failed `test` included. */
const rejected = (cause: unknown) =>
  new ApiError(422, 'Invalid', 'the server rejected our request due to an error in our request', {}, { cause });

/** A JSON Pointer (RFC 6901) that does not reach for a prototype. */
const isUsable = (pointer: string) =>
  (pointer === '' || pointer.startsWith('/')) && !/\/(?:__proto__|constructor)(?:\/|$)/.test(pointer);

function checked(patch: unknown): Operation[] {
  if (!Array.isArray(patch)) {
    throw badRequest('error decoding patch: json: cannot unmarshal object into Go value of type jsonpatch.Patch');
  }
  if (patch.length > MAX_JSON_PATCH_OPERATIONS) {
    throw new ApiError(
      413,
      'RequestEntityTooLarge',
      `The allowed maximum operations in a JSON patch is ${MAX_JSON_PATCH_OPERATIONS}, got ${patch.length}`,
    );
  }
  for (const entry of patch as unknown[]) {
    if (typeof entry !== 'object' || entry === null)
      throw badRequest('error decoding patch: an operation is not an object');
    const operation = entry as Record<string, unknown>;
    const op = typeof operation['op'] === 'string' ? operation['op'] : 'unknown';
    if (!OPERATIONS.has(op)) throw rejected(new Error(`Unexpected kind: ${op}`));
    if (typeof operation['path'] !== 'string') throw rejected(new Error('operation without a path'));
    if (WITH_FROM.has(op) && typeof operation['from'] !== 'string') throw rejected(new Error(`${op} without from`));
    for (const pointer of [operation['path'], operation['from']]) {
      if (typeof pointer === 'string' && !isUsable(pointer)) throw rejected(new Error(`pointer ${pointer}`));
    }
  }
  return patch as Operation[];
}

/**
 * Applies a JSON patch to a copy of `current`. All or nothing. Throws 400 (not a patch), 413 (too many operations) or
 * 422 (cannot be applied, a failed `test`).
 */
export function applyJsonPatch<T>(current: T, patch: unknown): T {
  const whole: { value: unknown } = { value: structuredClone(current) };
  let copied = 0;
  let shifted = 0;
  const shifting = (pointer: string, isGap = false) => {
    const place = placeOf(whole, pointer, isGap);
    if ('list' in place) shifted += place.list.length - place.index;
    if (shifted <= MAX_JSON_PATCH_SHIFTS) return place;
    throw new ApiError(413, 'RequestEntityTooLarge', `the patch shifts more than ${MAX_JSON_PATCH_SHIFTS} list items`);
  };
  for (const { op, path, from = '', value = null } of structuredClone(checked(patch))) {
    if (path === '' && op !== 'test' && (op !== 'replace' || !isContainer(value))) {
      throw rejected(new Error(`${op} leaves no object`));
    }
    if (op === 'add') insert(shifting(path, true), value);
    else if (op === 'remove') remove(shifting(path));
    else if (op === 'replace') assign(placeOf(whole, path), value);
    else if (op === 'test') {
      if (!sameJson(valueAt(placeOf(whole, path)), value))
        throw rejected(new FailedTest(`testing value ${path} failed`));
    } else if (op === 'move') {
      if (path.startsWith(`${from}/`)) throw rejected(new Error(`${from} is moved into itself`));
      const moved = remove(shifting(from));
      insert(shifting(path, true), moved);
    } else {
      const source = valueAt(placeOf(whole, from));
      requireShallow(source);
      const text = stringifyJson(source);
      copied += text.length;
      if (copied > MAX_JSON_PATCH_COPY_BYTES) {
        throw rejected(new Error(`copies of more than ${MAX_JSON_PATCH_COPY_BYTES} bytes`));
      }
      insert(shifting(path, true), parseJson(text));
    }
  }
  requireShallow(whole.value);
  return whole.value as T;
}

/**
 * Operations can nest an object far deeper than a body may be, until no peer could read it without overflowing its
 * stack.
 */
function requireShallow(value: unknown): void {
  let level = [value];
  for (let depth = 0; level.length > 0; depth++) {
    if (depth > MAX_JSON_PATCH_DEPTH)
      throw badRequest(`the patched object is nested deeper than ${MAX_JSON_PATCH_DEPTH} levels`);
    level = level.filter(isContainer).flatMap((container) => Object.values(container) as unknown[]);
  }
}

/** A member of an object, which may lack it, or an index of a list. */
type Place =
  | { readonly list: unknown[]; readonly index: number }
  | { readonly object: Record<string, unknown>; readonly key: string };

const isContainer = (value: unknown): value is object => typeof value === 'object' && value !== null;

/**
 * Follows only the document's own properties, never inherited ones. With `isGap`, a final index is an insert position.
 */
function placeOf(whole: { value: unknown }, pointer: string, isGap = false): Place {
  const tokens = pointer.split('/').slice(1);
  let place: Place = { object: whole, key: 'value' };
  for (const [i, token] of tokens.entries()) {
    const at = valueAt(place);
    if (!isContainer(at)) throw rejected(new Error(`nothing is at ${pointer}`));
    if (!Array.isArray(at)) {
      place = { object: at as Record<string, unknown>, key: token.replaceAll('~1', '/').replaceAll('~0', '~') };
      continue;
    }
    const inserts = isGap && i === tokens.length - 1;
    const places = at.length + Number(inserts);
    const requested = inserts && token === '-' ? -1 : /^-?\d+$/.test(token) ? Number(token) : places;
    if (requested >= places || requested < -places) throw rejected(new Error(`no such index in ${pointer}`));
    place = { list: at, index: requested < 0 ? places + requested : requested };
  }
  return place;
}

function valueAt(place: Place): unknown {
  if ('list' in place) return place.list[place.index];
  return Object.hasOwn(place.object, place.key) ? (place.object[place.key] ?? null) : null;
}

function assign(place: Place, value: unknown): void {
  if ('list' in place) place.list[place.index] = value;
  else place.object[place.key] = value;
}

function insert(place: Place, value: unknown): void {
  if ('list' in place) place.list.splice(place.index, 0, value);
  else assign(place, value);
}

/** Returns what was there. */
function remove(place: Place): unknown {
  if ('list' in place) return place.list.splice(place.index, 1)[0];
  if (!Object.hasOwn(place.object, place.key)) throw rejected(new Error(`there is no ${place.key} to remove`));
  const value = valueAt(place);
  Reflect.deleteProperty(place.object, place.key);
  return value;
}
