/**
 * Parses request bodies: JSON and YAML with duplicate keys found (JSON.parse hides them), and protobuf. Limits on size
 * and depth hold before anything walks the value. Every failure is a 400 (or a 413 past the size limit).
 */
import { jsonInteger, parseJson } from '../base/json.js';
import { decodeText } from '../base/text.js';
import { badRequest, tooLarge, unsupportedMediaType } from './errors.js';
import { decodeProtobufBody } from './protobuf/decode.js';
import { readYamlDocument } from './yaml-document.js';

export interface BodyLimits {
  /** Bytes; upstream's limit is 3 MiB. */
  readonly maxBytes: number;
  /** Nested objects and arrays. */
  readonly maxDepth: number;
}

export const DEFAULT_BODY_LIMITS: BodyLimits = Object.freeze({ maxBytes: 3 * 1024 * 1024, maxDepth: 100 });

export interface ParsedBody {
  readonly value: unknown;
  /** `duplicate field "spec.x"`: for `decodeObject`, which rejects or warns by `fieldValidation`. */
  readonly duplicates: readonly string[];
  /** The document, where it is JSON. */
  readonly json?: string;
}

function textOf(bytes: Uint8Array, limits: BodyLimits): string {
  if (bytes.byteLength > limits.maxBytes) throw tooLarge(limits.maxBytes);
  try {
    return decodeText(bytes);
  } catch (error) {
    throw badRequest(`the request body is not text: ${why(error)}`);
  }
}

const why = (error: unknown) => (error instanceof Error ? error.message : String(error));

/** Upstream reports no more than this many duplicates. */
const MAX_DUPLICATES = 100;

interface Frame {
  /** Undefined for arrays. */
  readonly keys: Set<string> | undefined;
  /** The key or index that is being read. */
  at: string | number;
}

/** The maximum number of repeated keys to examine; many of them can have the same path. */
const MAX_REPEATS = 1000;
/** Characters of a reported path. */
const MAX_PATH = 1024;

const pathOf = (frames: readonly Frame[]) => {
  let text = '';
  for (const { at } of frames) {
    text += typeof at === 'number' ? `[${at}]` : `${text === '' ? '' : '.'}${at.slice(0, MAX_PATH + 1)}`;
    if (text.length > MAX_PATH) return `${text.slice(0, MAX_PATH)}...`;
  }
  return text;
};

/** The index of the quote that ends the string starting at `start`. */
function stringEnd(text: string, start: number): number {
  let end = text.indexOf('"', start + 1);
  for (;;) {
    let backslashes = 0;
    while (text.charCodeAt(end - 1 - backslashes) === 0x5c) backslashes++;
    if (backslashes % 2 === 0) return end;
    end = text.indexOf('"', end + 1);
  }
}

type OnKey = (path: () => string, repeated: boolean) => void;

/** Walks the keys of **valid** JSON in their order; refuses what is too deep. */
function scanJson(text: string, maxDepth: number, onKey: OnKey): void {
  const frames: Frame[] = [];
  let frame: Frame | undefined;
  let wantKey = false;
  for (let i = 0; i < text.length; i++) {
    switch (text.charCodeAt(i)) {
      case 0x7b: // {
      case 0x5b: {
        const isObject = text.charCodeAt(i) === 0x7b;
        frame = { keys: isObject ? new Set() : undefined, at: isObject ? '' : 0 };
        if (frames.push(frame) > maxDepth)
          throw badRequest(`the request body is nested deeper than ${maxDepth} levels`);
        wantKey = isObject;
        break;
      }
      case 0x7d: // }
      case 0x5d:
        frames.pop();
        frame = frames.at(-1);
        wantKey = false;
        break;
      case 0x2c: // ,
        if (frame?.keys !== undefined) wantKey = true;
        else if (frame !== undefined) frame.at = Number(frame.at) + 1;
        break;
      case 0x22: {
        const start = i;
        i = stringEnd(text, start);
        if (!wantKey || frame?.keys === undefined) break;
        wantKey = false;
        const raw = text.slice(start + 1, i);
        const key = raw.includes('\\') ? (JSON.parse(text.slice(start, i + 1)) as string) : raw;
        frame.at = key;
        onKey(() => pathOf(frames), frame.keys.has(key));
        frame.keys.add(key);
        break;
      }
      default:
    }
  }
}

function duplicatesIn(json: string, maxDepth: number): string[] {
  const found = new Set<string>();
  let repeats = 0;
  scanJson(json, maxDepth, (path, repeated) => {
    if (repeated && ++repeats <= MAX_REPEATS && found.size < MAX_DUPLICATES) found.add(`duplicate field "${path()}"`);
  });
  return [...found];
}

const UNKNOWN_FIELD = /^unknown field "(.*)"$/s;

/**
 * What strict decoding finds, `unknown` being the decoder's part: in the order of a JSON document, as upstream's one
 * pass meets it. The keys of a YAML document are compared before anything is decoded.
 */
export function strictFindings({ duplicates, json }: ParsedBody, unknown: readonly string[]): readonly string[] {
  if (duplicates.length === 0 || unknown.length === 0) return [...duplicates, ...unknown];
  if (json === undefined) return [...duplicates, ...unknown];
  const fields = unknown.flatMap((text) => UNKNOWN_FIELD.exec(text)?.[1] ?? []);
  const found = new Set<string>();
  let repeats = 0;
  scanJson(json, Infinity, (pathOfKey, repeated) => {
    if (found.size >= MAX_DUPLICATES || (repeated && ++repeats > MAX_REPEATS)) return;
    const path = pathOfKey();
    if (fields.includes(path)) found.add(`unknown field "${path}"`);
    // The decoder skips what is below an unknown field.
    else if (repeated && !fields.some((field) => path.startsWith(field) && /[.[]/.test(path.charAt(field.length)))) {
      found.add(`duplicate field "${path}"`);
    }
  });
  return [...found, ...unknown.filter((text) => !found.has(text))].slice(0, MAX_DUPLICATES);
}

/** Parses a JSON body. */
export function parseJsonBody(body: Uint8Array | string, limits: BodyLimits = DEFAULT_BODY_LIMITS): ParsedBody {
  const text = typeof body === 'string' ? body : textOf(body, limits);
  if (text.length > limits.maxBytes) throw tooLarge(limits.maxBytes);
  let value: unknown;
  try {
    value = parseJson(text);
  } catch (error) {
    throw badRequest(`couldn't get version/kind; json parse error: ${why(error)}`);
  }
  return { value, duplicates: duplicatesIn(text, limits.maxDepth), json: text };
}

/** Parses a YAML body: its first document. */
export function parseYamlBody(body: Uint8Array | string, limits: BodyLimits = DEFAULT_BODY_LIMITS): ParsedBody {
  const text = typeof body === 'string' ? body : textOf(body, limits);
  if (text.length > limits.maxBytes) throw tooLarge(limits.maxBytes);
  // JSON is YAML too, is what kubectl sends as YAML, and is read many times faster as what it is.
  if (text.startsWith('{')) {
    try {
      return parseJsonBody(text, limits);
    } catch {
      // The text may be a YAML flow mapping.
    }
  }
  return readYamlDocument(text, limits, exactYamlNumber);
}

/** YAML 1.1 has a sign, underscores, and binary, octal and hexadecimal integers. */
function exactYamlNumber(value: number, source: string): number | bigint {
  if (Number.isSafeInteger(value)) return value;
  const digits = source.replace(/^[+-]|_/g, '');
  if (!/^(?:[1-9]\d*|0[0-7]+|0x[\da-fA-F]+|0b[01]+)$/.test(digits)) return value;
  const magnitude = BigInt(digits.replace(/^0(?=\d)/, '0o'));
  return jsonInteger(value < 0 ? -magnitude : magnitude);
}

/** `application/json; charset=utf-8` -> `application/json`. */
export const mediaTypeOf = (contentType: string | undefined): string =>
  (contentType ?? '').split(';', 1)[0]?.trim().toLowerCase() ?? '';

export const PROTOBUF_MEDIA_TYPE = 'application/vnd.kubernetes.protobuf';

/**
 * Parses the body of a write by its content type. An absent type is JSON, as upstream takes it. Throws 400, 413 or 415.
 * An empty body is undefined.
 */
export function parseBody(
  bytes: Uint8Array,
  contentType: string | undefined,
  limits: BodyLimits = DEFAULT_BODY_LIMITS,
): ParsedBody {
  if (bytes.byteLength > limits.maxBytes) throw tooLarge(limits.maxBytes);
  if (bytes.byteLength === 0) return { value: undefined, duplicates: [] };
  const mediaType = mediaTypeOf(contentType);
  switch (mediaType) {
    case '':
    case '*/*':
    case 'application/json':
      return parseJsonBody(bytes, limits);
    case 'application/yaml':
    case 'application/x-yaml':
    case 'text/yaml':
      return parseYamlBody(bytes, limits);
    case PROTOBUF_MEDIA_TYPE:
      return { value: decodeProtobufBody(bytes), duplicates: [] };
    default:
      throw unsupportedMediaType(
        `the body of the request was in an unknown format - accepted media types include: application/json, application/yaml, ${PROTOBUF_MEDIA_TYPE}`,
      );
  }
}
