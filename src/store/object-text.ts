/**
 * The JSON text of frozen objects that were written a moment ago: it is needed for the log, then for the answer, then
 * for the disk, and making it is the most expensive part of a small write. A pure cache: without it everything is the
 * same, but slower.
 */
import { RecentMap } from '../base/recent-map.js';
import { stringifyJson } from '../base/json.js';

/**
 * How many texts are cached, roughly as many as are being written to disk at any moment; the oldest is evicted first.
 */
const MAX_TEXTS = 2048;
/** Longer ones (characters) are not kept, so that a few of them do not displace all others. */
const MAX_TEXT_CHARS = 65_536;

const texts = new RecentMap<object, string>('object_texts', MAX_TEXTS).expiring();

/** Shrinks the cache, for a process that writes little and must save memory: the objects are kept with their texts. */
export function keepFewTexts(): void {
  texts.maxEntries = 32;
}

/** `text` is the JSON of `object`, which is frozen. */
export function rememberText(object: object, text: string): void {
  if (text.length <= MAX_TEXT_CHARS) texts.set(object, text, text.length);
}

/** The JSON of an object. */
export const jsonTextOf = (object: object): string => texts.get(object) ?? stringifyJson(object);
