/** Kubernetes' protobuf of objects, as `encoding.ts` does JSON. */
import { shareOf } from '../../../base/memory-budget.js';
import { ApiError } from '../../../api/errors.js';
import { delimited, encodeMessage, ENVELOPE_TAIL, envelopeHead, eventHead } from '../../../api/protobuf/encode.js';
import { RecentEncodings } from './recent-encodings.js';

interface Typed {
  readonly apiVersion?: string;
  readonly kind?: string;
}

const recent = new RecentEncodings('protobuf_encodings');

/** The message without an envelope. Throws upstream's 406 for a kind that has none. */
const messageOf = (object: object): Buffer => recent.of('', object, () => newMessageOf(object));

function newMessageOf(object: object): Buffer {
  const { apiVersion = '', kind = '' } = object as Typed;
  const bytes = encodeMessage(apiVersion, kind, object);
  if (!bytes) {
    const why = 'does not implement the protobuf marshalling interface and cannot be encoded to a protobuf message';
    throw new ApiError(406, 'NotAcceptable', `object ${kind} ${why}`);
  }
  return bytes;
}

/** An object in its envelope. */
export function encodeObject(object: object): Buffer {
  const { apiVersion = '', kind = '' } = object as Typed;
  const message = messageOf(object);
  return Buffer.concat([envelopeHead(apiVersion, kind, message.length), message, ENVELOPE_TAIL]);
}

/** Bytes of a list that are sent in one go. */
const PIECE_BYTES = 64 * 1024;
const PAUSE = Buffer.alloc(0);

/**
 * Encodes a list piece by piece from its head (without `items`) and its items' messages: every list is its metadata,
 * then its items. It begins with its length, so all messages are encoded first. Those beyond a list's share of memory
 * are encoded again when they are sent. Empty pieces meanwhile let the caller pause.
 */
export function* encodeList(head: Typed, items: Iterable<object>): Generator<Buffer> {
  const first = newMessageOf(head);
  const parts: (Buffer | (() => Buffer))[] = [first];
  let size = first.length;
  let pausedAt = 0;
  for (const item of items) {
    const message = recent.known('', item) ?? newMessageOf(item);
    const tag = delimited(2, message.length);
    size += tag.length + message.length;
    parts.push(tag, size <= shareOf('each_list') ? message : () => newMessageOf(item));
    if (size - pausedAt < PIECE_BYTES) continue;
    pausedAt = size;
    yield PAUSE;
  }
  let piece = [envelopeHead(head.apiVersion ?? '', head.kind ?? '', size)];
  let bytes = 0;
  for (const next of [...parts, ENVELOPE_TAIL]) {
    const part = typeof next === 'function' ? next() : next;
    piece.push(part);
    bytes += part.length;
    if (bytes < PIECE_BYTES) continue;
    yield Buffer.concat(piece);
    piece = [];
    bytes = 0;
  }
  if (piece.length > 0) yield Buffer.concat(piece);
}

/** An event of a watch: its length in four bytes, then a `WatchEvent` that carries the enveloped object. */
export const encodeWatchFrame = (type: string, object: object): Buffer =>
  recent.of(type, object, () => {
    const envelope = encodeObject(object);
    const head = eventHead(type, envelope.length);
    const length = Buffer.alloc(4);
    length.writeUInt32BE(head.length + envelope.length);
    return Buffer.concat([length, head, envelope]);
  });
