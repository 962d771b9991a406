/**
 * The JSON text of frozen objects that were written a moment ago: it is needed for the log, then for the answer, then
 * for the disk, and making it is the most expensive part of a small write. A pure cache: without it everything is the
 * same, but slower.
 */
import { stringifyJson } from '../base/json.js';

/**
 * How many texts are cached, roughly as many as are being written to disk at any moment; the oldest is evicted first.
 */
export const MAX_TEXTS = 2048;
/** Longer ones (characters) are not kept, so that all of them together stay small. */
const MAX_TEXT_CHARS = 16_384;

/** Half of them each: a Map that is used as a queue gets slow. */
let recent = new Map<object, string>();
let earlier = new Map<object, string>();
let kept = MAX_TEXTS;

/** Shrinks the cache, for a process that writes little and must save memory: the objects are kept with their texts. */
export function keepFewTexts(): void {
  kept = 32;
}

/** `text` is the JSON of `object`, which is frozen. */
export function rememberText(object: object, text: string): void {
  if (text.length > MAX_TEXT_CHARS) return;
  recent.set(object, text);
  if (recent.size < kept / 2) return;
  earlier = recent;
  recent = new Map();
}

export function forgetTexts(): void {
  [recent, earlier] = [new Map(), new Map()];
}

/** The JSON of an object. */
export const jsonTextOf = (object: object): string =>
  recent.get(object) ?? earlier.get(object) ?? stringifyJson(object);
