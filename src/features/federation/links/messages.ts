/** Messages on a byte stream: four bytes of length, then a JSON object. Readers ignore fields that they do not know. */
import type { Duplex } from 'node:stream';
import { isRecord } from '../../../base/is-record.js';
import { parseJson, stringifyJson } from '../../../base/json.js';
import { ApiError, badRequest, tooLarge, type StatusReason } from '../../../api/errors.js';
import { MAX_MESSAGE_BYTES } from './link.js';

export type Message = Readonly<Record<string, unknown>>;

/** Throws a 413 for a message over the limit. */
export function encodeMessage(message: object, maxBytes = MAX_MESSAGE_BYTES): Buffer {
  const text = stringifyJson(message);
  const length = Buffer.byteLength(text);
  if (length > maxBytes) throw tooLarge(maxBytes);
  const bytes = Buffer.allocUnsafe(4 + length);
  bytes.writeUInt32BE(length);
  bytes.write(text, 4);
  return bytes;
}

/**
 * Leaves what follows in the stream. Rejects with an `ApiError` for a bad message, and with another error when the
 * stream ends.
 */
export async function readMessage(
  stream: Duplex,
  maxBytes = MAX_MESSAGE_BYTES,
  reserve?: (bytes: number) => void,
): Promise<Message> {
  const length = (await readBytes(stream, 4)).readUInt32BE();
  if (length > maxBytes) throw tooLarge(maxBytes);
  reserve?.(length);
  const text = length === 0 ? '' : (await readBytes(stream, length)).toString();
  let message: unknown;
  try {
    message = parseJson(text);
  } catch (cause) {
    throw badRequest('a message of the link is not JSON', cause);
  }
  if (!isRecord(message)) throw badRequest('a message of the link is not an object');
  return message;
}

function readBytes(stream: Duplex, length: number): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const settle = (bytes?: Buffer) => {
      stream.off('readable', read).off('end', ended).off('close', ended);
      // Node.js leaves paused mode in the tick after the last `readable` listener was removed.
      if (bytes?.length === length) process.nextTick(resolve, bytes);
      else reject(stream.errored ?? new Error('the connection was closed'));
    };
    const ended = () => settle();
    const read = () => {
      const bytes = stream.read(length) as Buffer | null;
      if (bytes) settle(bytes);
    };
    if (stream.destroyed || stream.readableEnded) return ended();
    stream.on('readable', read).on('end', ended).on('close', ended);
    read();
  });
}

/** Only an `ApiError` is meant for the other cluster. */
export function failureMessage(error: unknown): Message {
  const { code, reason, message } =
    error instanceof ApiError ? error : new ApiError(500, 'InternalError', 'internal error in the linked cluster');
  return { error: { code, reason, message } };
}

/** Text from the other cluster, safe for logs and terminals. */
export const plainText = (value: unknown, maxLength: number): string =>
  typeof value === 'string' ? value.slice(0, maxLength).replace(/[^ -~]/g, '?') : '';

/** Throws the failure that a reply carries. */
export function checkReply(reply: Message): Message {
  const { error } = reply;
  if (error === undefined) return reply;
  const { code, reason, message } = isRecord(error) ? error : ({} as Message);
  const isFailure = typeof code === 'number' && Number.isInteger(code) && code >= 400 && code < 600;
  throw new ApiError(isFailure ? code : 500, plainText(reason, 64) as StatusReason, plainText(message, 2048));
}
