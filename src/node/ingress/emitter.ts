/**
 * The only way to produce text for HAProxy: configuration, maps, certificate lists, runtime commands and the arguments
 * of Lua actions.
 *
 * Text is written as {@link conf} templates, which accept only {@link Fragment}s and integers. A string becomes a
 * fragment only through one of the functions here, which parse it and throw {@link InvalidValueError} when it does not
 * fit. Nothing relies on API validation.
 */
import { regexProblem } from '../../api/gateway/regex.js';
import { formatIp, parseIp } from '../../base/ipv4.js';
import { formatIp6, parseIp6 } from '../../base/ipv6.js';

export class InvalidValueError extends Error {
  readonly code = 'ERR_INVALID_VALUE';

  constructor(value: string | number, problem: string) {
    super(`${JSON.stringify(String(value).slice(0, 100))} ${problem}`);
  }
}

/** Only the type is exported, so no other module can make one from a string. */
class Fragment {
  readonly #text: string;

  constructor(text: string) {
    this.#text = text;
  }

  get text(): string {
    return this.#text;
  }
}
export type { Fragment };

export interface Line {
  readonly content: Fragment;
  /** The object that is left out if HAProxy rejects the line; none for skein's own lines. */
  readonly owner?: string | undefined;
}

/** HAProxy reads map lines and commands into 16 KiB buffers. */
const MAX_VALUE_BYTES = 8192;

/** Backslashes in the template stay as they are written. */
export function conf(template: TemplateStringsArray, ...values: readonly (Fragment | number)[]): Fragment {
  let text = template.raw[0] ?? '';
  for (const [i, value] of values.entries()) {
    if (typeof value === 'number' && !(Number.isSafeInteger(value) && value >= 0)) {
      throw new InvalidValueError(value, 'is not a non-negative integer');
    }
    text += (typeof value === 'number' ? String(value) : value.text) + (template.raw[i + 1] ?? '');
  }
  return new Fragment(text);
}

export const EMPTY = conf``;

export const joined = (parts: readonly Fragment[], separator: ' ' | '' | ';' | '\n' = ' '): Fragment =>
  new Fragment(parts.map(({ text }) => text).join(separator));

/** Splits a template of several lines. A line break at its start is dropped. */
export const lines = ({ text }: Fragment, owner?: string): Line[] =>
  text
    .replace(/^\n/, '')
    .split('\n')
    .map((one) => ({ content: new Fragment(one), owner }));

function checked(text: string, syntax: RegExp, what: string): Fragment {
  if (text.length > MAX_VALUE_BYTES || !syntax.test(text)) throw new InvalidValueError(text, `is not ${what}`);
  return new Fragment(text);
}

/** The name of a backend, a file or a keyword. */
export const identifier = (text: string) => checked(text, /^\w[\w.-]*$/, 'an identifier');

/** The name of a header, cookie or query parameter, where HAProxy does not allow quotes. */
export const fieldName = (text: string) => checked(text, /^[\w.-]+$/, 'a valid name');

/** Any header name of RFC 9110, quoted. */
export const headerName = (text: string) => quoted(checked(text, /^[\w!#$%&'*+.^`|~-]+$/, 'a header name').text);

/** The name may have a `*.` prefix. */
export const isHostname = (text: string): boolean =>
  text.length <= 253 &&
  text
    .replace(/^\*\./, '')
    .split('.')
    .every((label) => /^[a-z0-9-]+$/.test(label) && !label.startsWith('-') && !label.endsWith('-'));

export function hostname(text: string): Fragment {
  if (!isHostname(text)) throw new InvalidValueError(text, 'is not a host name');
  return new Fragment(text);
}

/** A key or value in a map. A `#` at its start would make the line a comment. */
export function mapWord(text: string): Fragment {
  return checked(oneLine(text), /^[^\s#]\S*$/, 'a single word');
}

export function port(value: number | string): Fragment {
  if (typeof value !== 'number' || !Number.isInteger(value) || value < 1 || value > 65_535) {
    throw new InvalidValueError(value, 'is not a port');
  }
  return conf`${value}`;
}

/** A number from 0 to 100, which may have a fraction. */
export function percentage(value: number): Fragment {
  if (!(value >= 0 && value <= 100)) throw new InvalidValueError(value, 'is not a percentage');
  return new Fragment(value.toFixed(4));
}

/** HAProxy's timers have 31 bits: about 24 days. */
export const duration = (ms: number): Fragment => conf`${Math.min(ms, 2 ** 31 - 1)}ms`;

/** The canonical form of an IP address, so that HAProxy cannot read it differently; undefined if it is none. */
export function canonicalIp(text: string): string | undefined {
  const v4 = parseIp(text);
  if (v4 !== undefined) return formatIp(v4) === text ? text : undefined;
  const v6 = text.length <= 45 ? parseIp6(text) : undefined;
  return v6 === undefined ? undefined : formatIp6(v6);
}

/** The same for an address with an optional prefix length. */
export function canonicalNetwork(text: string): string | undefined {
  const [, address = '', length] = /^([^/]+)(?:\/(\d{1,3}))?$/.exec(text) ?? [];
  const parsed = canonicalIp(address);
  if (parsed === undefined || length === undefined) return parsed;
  return Number(length) <= (parsed.includes(':') ? 128 : 32) ? `${parsed}/${Number(length)}` : undefined;
}

export function ip(text: string): Fragment {
  const parsed = canonicalIp(text);
  if (parsed === undefined) throw new InvalidValueError(text, 'is not an IP address');
  return new Fragment(parsed);
}

export const socketAddress = (address: string, number: number | string): Fragment =>
  address.includes(':') ? conf`[${ip(address)}]:${port(number)}` : conf`${ip(address)}:${port(number)}`;

export function network(text: string): Fragment {
  const parsed = canonicalNetwork(text);
  if (parsed === undefined) throw new InvalidValueError(text, 'is not an IP address or range');
  return new Fragment(parsed);
}

function oneLine(text: string): string {
  if (Buffer.byteLength(text) > MAX_VALUE_BYTES) throw new InvalidValueError(text, `exceeds ${MAX_VALUE_BYTES} bytes`);
  if (/\p{Cc}/u.test(text.replaceAll('\t', ''))) {
    throw new InvalidValueError(text, 'contains a line break or another control character');
  }
  return text;
}

/** Quotes any text as one argument. HAProxy would take an empty one for the end of the line. */
export function quoted(text: string): Fragment {
  if (text === '') throw new InvalidValueError(text, 'must not be empty');
  return new Fragment(`'${oneLine(text).replaceAll("'", `'\\''`)}'`);
}

/** The nginx variables that are supported. */
const VARIABLES: ReadonlyMap<string, string> = new Map([
  ['$host', '%[var(txn.host)]'],
  ['$http_host', '%[req.hdr(host)]'],
  ['$best_http_host', '%[req.hdr(host)]'],
  ['$request_uri', '%[pathq]'],
  ['$escaped_request_uri', '%[pathq,url_enc]'],
  ['$uri', '%[var(txn.path)]'],
  ['$request_method', '%[method]'],
  ['$scheme', '%[var(txn.scheme)]'],
  ['$pass_access_scheme', '%[var(txn.scheme)]'],
]);

const withoutFormats = (text: string) => text.replaceAll('%', '%%');
const withVariables = (text: string) => text.replaceAll(/\$[a-z_]+/g, (name) => VARIABLES.get(name) ?? name);
/** An unset variable, which is how a log-format argument expresses "empty". */
const EMPTY_FORMAT = '%[var(txn.empty)]';

/** A log-format argument that yields exactly this text. */
export const literal = (text: string): Fragment => quoted(withoutFormats(text) || EMPTY_FORMAT);

/** A log-format argument in which the supported nginx variables are expanded. */
export const format = (text: string): Fragment => quoted(withVariables(withoutFormats(text)) || EMPTY_FORMAT);

/** The replacement of `replace-path`, with nginx variables and the capture groups `$1` to `$9`. */
export const rewriteTarget = (text: string): Fragment =>
  quoted(withVariables(withoutFormats(text.replaceAll('\\', '\\\\'))).replaceAll(/\$(\d)/g, String.raw`\$1`));

/** The replacement of `replace-path`: exactly this text, then the first capture group. */
export const prefixReplacement = (text: string): Fragment =>
  quoted(`${withoutFormats(text.replaceAll('\\', '\\\\'))}\\1`);

export const escapeRegex = (text: string) => text.replaceAll(/[\\^$.|?*+()[\]{}]/g, String.raw`\$&`);

/** The backtracking steps that one match may take before PCRE aborts and reports no match. */
export const MAX_REGEX_STEPS = 10_000;

interface RegexContext {
  /** Trusted expression before the pattern. It is anchored at the start, so the step limit applies only once. */
  readonly before?: string;
  readonly after?: string;
  readonly ignoreCase?: boolean;
  readonly steps?: number;
}

/** A user's pattern, confined to a group and limited in steps; pass the result to {@link quoted} or {@link mapWord}. */
export function confinedRegex(pattern: string, context: RegexContext = {}): string {
  const { before = '', after = '', ignoreCase = false, steps = MAX_REGEX_STEPS } = context;
  const problem = regexProblem(pattern);
  if (problem !== undefined) throw new InvalidValueError(pattern, problem);
  return `(*LIMIT_MATCH=${steps})${ignoreCase ? '(?i)' : ''}^${before}(?:${pattern})${after}`;
}

/** PEM blocks without blank lines, which would end the payload of a runtime command. */
export function pem(text: string): Fragment {
  const rows = text.split(/\r?\n/).filter((row) => row !== '');
  if (!rows.every((row) => /^(?:[A-Za-z0-9+/=]+|-----(?:BEGIN|END) [A-Z ]+-----)$/.test(row))) {
    throw new InvalidValueError('the certificate', 'is not PEM');
  }
  return new Fragment(rows.join('\n'));
}

/** A line holds at most 64 words, so a long list becomes several `acl` lines of one name. */
export function acl(name: Fragment, criterion: Fragment, values: readonly Fragment[]): Fragment[] {
  const perLine = 50;
  return Array.from({ length: Math.ceil(values.length / perLine) }, (_, i) => {
    return conf`acl ${name} ${criterion} -- ${joined(values.slice(i * perLine, (i + 1) * perLine))}`;
  });
}
