/**
 * Reads text as people save it: UTF-8, or UTF-16 with its byte-order mark (Windows' editors, PowerShell's `>`), with
 * the line ends of Unix, Windows or old Macs. Whatever takes a file or a body from a user reads it here.
 */
import { readFileSync } from 'node:fs';

/** The input is not text in one of these encodings. The message gives the location and the remedy. */
export class TextEncodingError extends Error {
  readonly code = 'ERR_TEXT_ENCODING';
}

const strict = (encoding: string) => new TextDecoder(encoding, { fatal: true });
const UTF_8 = strict('utf-8');
/** By the first byte of their marks, which never occurs in UTF-8. */
const UTF_16 = new Map([
  [0xff, strict('utf-16le')],
  [0xfe, strict('utf-16be')],
]);

function faultOf(bytes: Uint8Array, encoding: string): string {
  if (encoding !== 'utf-8') return `it is not valid ${encoding.toUpperCase()}`;
  const [valid = ''] = Buffer.from(bytes).toString().split('\ufffd', 1);
  const byte = bytes[Buffer.byteLength(valid)]?.toString(16);
  return `line ${valid.split('\n').length} has the byte 0x${byte}, which is not valid UTF-8`;
}

/** The text, without its mark; every line ends in `\n`. Throws a {@link TextEncodingError}. */
export function decodeText(bytes: Uint8Array): string {
  const decoder = UTF_16.get(bytes[0] ?? 0) ?? UTF_8;
  let text: string;
  try {
    text = decoder.decode(bytes);
  } catch (cause) {
    throw new TextEncodingError(`${faultOf(bytes, decoder.encoding)}: save the text as UTF-8`, { cause });
  }
  if (text[0] === '\0' || text[1] === '\0')
    throw new TextEncodingError('it has zero bytes, as UTF-32 and UTF-16 without a mark do: save the text as UTF-8');
  return text.includes('\r') ? text.replaceAll(/\r\n?/g, '\n') : text;
}

/** Reads a file's text. Throws a {@link TextEncodingError}, or the file system's error. */
export const readTextFile = (path: string): string => decodeText(readFileSync(path));
