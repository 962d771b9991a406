/** JSON bytes of stored objects, shared by the gets and watches of a moment. */
import { withZeroValues } from '../../../api/schema/zero-values.js';
import { jsonTextOf } from '../../../store/object-text.js';
import { RecentEncodings } from './recent-encodings.js';

export type WatchEventType = 'ADDED' | 'MODIFIED' | 'DELETED';

const recent = new RecentEncodings('json_encodings');

const textOf = (object: object) => jsonTextOf(withZeroValues(object));

/** The object's JSON. */
export const encodeObject = (object: object): Buffer => recent.of('', object, () => Buffer.from(textOf(object)));

/** One line of a watch: `{"type":"ADDED","object":{…}}`. */
export const encodeWatchFrame = (type: string, object: object): Buffer =>
  recent.of(type, object, () => Buffer.from(`{"type":"${type}","object":${textOf(object)}}\n`));

/** Characters of a list that are made in one go. */
const PIECE_CHARS = 64 * 1024;

/**
 * A list document from its head (without `items`) and its items, piece by piece. What is made for a list is not
 * remembered: it would be as much as all of its objects, for as long as they live.
 */
export function* encodeList(head: object, items: Iterable<object>, field = 'items'): Generator<Buffer> {
  let text = `${JSON.stringify(head).slice(0, -1)},"${field}":[`;
  let separator = '';
  for (const item of items) {
    text += separator + textOf(item);
    separator = ',';
    if (text.length < PIECE_CHARS) continue;
    yield Buffer.from(text);
    text = '';
  }
  yield Buffer.from(`${text}]}`);
}
