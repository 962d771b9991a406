/**
 * Reads text as people save it: UTF-8 with or without a byte-order mark, UTF-16 and UTF-32 (Windows' editors,
 * PowerShell's `>`), with the line ends of Unix, Windows or old Macs. Whatever takes a file or a body from a user reads
 * it here.
 *
 * An encoding is recognized where the bytes tell it, never guessed: other bytes are refused, with their line.
 */
import { readFileSync } from 'node:fs';

/** The input is not text in a detectable encoding. The message gives the location and the remedy. */
export class TextEncodingError extends Error {
  readonly code = 'ERR_TEXT_ENCODING';
}

type Encoding = 'utf-8' | 'utf-16le' | 'utf-16be' | 'utf-32le' | 'utf-32be';

/** The longer marks first: that of UTF-32LE begins with that of UTF-16LE. */
const MARKS: readonly (readonly [encoding: Encoding, mark: readonly number[]])[] = [
  ['utf-32le', [0xff, 0xfe, 0, 0]],
  ['utf-32be', [0, 0, 0xfe, 0xff]],
  ['utf-8', [0xef, 0xbb, 0xbf]],
  ['utf-16le', [0xff, 0xfe]],
  ['utf-16be', [0xfe, 0xff]],
];

/**
 * Without a byte order mark, the first character shows the encoding: it is ASCII in YAML, JSON and PEM (YAML 1.2, 5.2).
 */
const ZEROS: Readonly<Record<string, Encoding>> = {
  '1000': 'utf-32le',
  '0001': 'utf-32be',
  '1010': 'utf-16le',
  '0101': 'utf-16be',
};

const isAscii = (byte = 0) => byte > 0 && byte < 0x80;

function encodingOf(bytes: Uint8Array): readonly [Encoding, markLength: number] {
  // Every mark, and every pattern, has one of its first two bytes outside of ASCII's characters.
  if (isAscii(bytes[0]) && isAscii(bytes[1])) return ['utf-8', 0];
  const marked = MARKS.find(([, mark]) => mark.every((byte, i) => bytes[i] === byte));
  if (marked) return [marked[0], marked[1].length];
  const pattern = [...bytes.subarray(0, 4)].map((byte) => (byte === 0 ? '0' : '1')).join('');
  return [ZEROS[pattern] ?? 'utf-8', 0];
}

function utf32(bytes: Uint8Array, littleEndian: boolean): string {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const parts: string[] = [];
  for (let at = 0; at < bytes.byteLength; at += 4) parts.push(String.fromCodePoint(view.getUint32(at, littleEndian)));
  return parts.join('');
}

const decoders = {
  'utf-8': new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }),
  'utf-16le': new TextDecoder('utf-16le', { fatal: true, ignoreBOM: true }),
  'utf-16be': new TextDecoder('utf-16be', { fatal: true, ignoreBOM: true }),
};

function decoded(bytes: Uint8Array, encoding: Encoding): string {
  if (encoding === 'utf-32le' || encoding === 'utf-32be') return utf32(bytes, encoding === 'utf-32le');
  return decoders[encoding].decode(bytes);
}

/** The first line of what should be UTF-8 and is not; lines count from 1. */
function misfit(bytes: Uint8Array): { line: number; byte: string } | undefined {
  let line = 1;
  for (let start = 0; start < bytes.length; line++) {
    const end = bytes.indexOf(0x0a, start);
    const part = bytes.subarray(start, end === -1 ? bytes.length : end);
    try {
      decoders['utf-8'].decode(part);
    } catch {
      const text = Buffer.from(part).toString('utf8');
      const wrong = part[Buffer.byteLength(text.slice(0, text.indexOf('\ufffd')))] ?? 0;
      return { line, byte: `0x${wrong.toString(16).padStart(2, '0')}` };
    }
    start = end === -1 ? bytes.length : end + 1;
  }
  return undefined;
}

/** The text, without its mark; every line ends in `\n`. Throws a {@link TextEncodingError}. */
export function decodeText(bytes: Uint8Array): string {
  const [encoding, markLength] = encodingOf(bytes);
  let text: string;
  try {
    text = decoded(bytes.subarray(markLength), encoding);
  } catch (cause) {
    const place = encoding === 'utf-8' ? misfit(bytes.subarray(markLength)) : undefined;
    const why = place
      ? `line ${place.line} has the byte ${place.byte}, which is not valid UTF-8`
      : `it is not valid ${encoding.toUpperCase()}`;
    throw new TextEncodingError(`${why}: save the text as UTF-8`, { cause });
  }
  return text.includes('\r') ? text.replaceAll(/\r\n?/g, '\n') : text;
}

/** Reads a file's text. Throws a {@link TextEncodingError}, or the file system's error. */
export const readTextFile = (path: string): string => decodeText(readFileSync(path));
