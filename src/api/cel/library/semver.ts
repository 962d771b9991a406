/** `semver()`: versions by Semantic Versioning 2.0.0. */
import type { FunctionTable } from '../functions.js';
import { CelError, CelOpaque, type Value } from '../values.js';

/** Numeric identifiers of a pre-release are numbers: they come before the others, and compare by value. */
type Identifier = bigint | string;

class SemverValue extends CelOpaque {
  readonly typeName = 'kubernetes.Semver';
  constructor(
    readonly numbers: readonly bigint[],
    readonly preRelease: readonly Identifier[],
  ) {
    super();
  }
  equals(other: CelOpaque): boolean {
    return other instanceof SemverValue && order(this, other) === 0;
  }
}

function orderOfParts(left: readonly Identifier[], right: readonly Identifier[]): number {
  for (const [i, a] of left.entries()) {
    const b = right[i];
    if (b === undefined) return 1;
    if (typeof a !== typeof b) return typeof a === 'bigint' ? -1 : 1;
    if (a !== b) return a < b ? -1 : 1;
  }
  return left.length === right.length ? 0 : -1;
}

const order = (a: SemverValue, b: SemverValue): number =>
  orderOfParts(a.numbers, b.numbers) ||
  Number(a.preRelease.length === 0) - Number(b.preRelease.length === 0) ||
  orderOfParts(a.preRelease, b.preRelease);

/** The text before the first separator, and the dotted parts after it. */
function cut(text: string, separator: string): [string, string[]] {
  const at = text.indexOf(separator);
  return at < 0 ? [text, []] : [text.slice(0, at), text.slice(at + 1).split('.')];
}

const isNumber = (text: string) => /^(?:0|[1-9]\d{0,19})$/.test(text) && BigInt(text) < 2n ** 64n;
const isIdentifier = (text: string) => /^[\dA-Za-z-]+$/.test(text);
const isDigits = (text: string) => /^\d+$/.test(text);

/** Undefined for what is no version. */
export function semverValue(text: string): CelOpaque | undefined {
  const [release, build] = cut(text, '+');
  const [core, preRelease] = cut(release, '-');
  const numbers = core.split('.');
  const isValid =
    numbers.length === 3 &&
    [...numbers, ...preRelease.filter(isDigits)].every(isNumber) &&
    [...preRelease, ...build].every(isIdentifier);
  if (!isValid) return undefined;
  return new SemverValue(
    numbers.map(BigInt),
    preRelease.map((part) => (isDigits(part) ? BigInt(part) : part)),
  );
}

/** Removes a leading `v` and leading zeros, and adds a missing minor and patch number. */
function normalized(text: string): string {
  const bare = text.replace(/^v/, '');
  const core = /^[\d.]*/.exec(bare)?.[0] ?? '';
  const numbers = core.split('.').map((part) => part.replace(/^0+(?=\d)/, ''));
  // A short version has no pre-release or build.
  if (core === bare) while (numbers.length < 3) numbers.push('0');
  return numbers.join('.') + bare.slice(core.length);
}

const read = ([text, normalize]: readonly Value[]) =>
  semverValue(normalize === true ? normalized(text as string) : (text as string));

function parse(args: readonly Value[]): CelOpaque {
  const version = read(args);
  if (version === undefined) throw new CelError(`invalid semantic version: ${(args[0] as string).slice(0, 100)}`);
  return version;
}

const number = (index: number) => (args: readonly Value[]) =>
  BigInt.asIntN(64, (args[0] as SemverValue).numbers[index] ?? 0n);
const compared = ([a, b]: readonly Value[]) => order(a as SemverValue, b as SemverValue);

const V = 'kubernetes.Semver';
export const semverLibrary: FunctionTable = {
  [`semver(string): ${V}`]: parse,
  [`semver(string, bool): ${V}`]: parse,
  'isSemver(string): bool': (args) => read(args) !== undefined,
  'isSemver(string, bool): bool': (args) => read(args) !== undefined,
  [`${V}.major(): int`]: number(0),
  [`${V}.minor(): int`]: number(1),
  [`${V}.patch(): int`]: number(2),
  [`${V}.isGreaterThan(${V}): bool`]: (args) => compared(args) > 0,
  [`${V}.isLessThan(${V}): bool`]: (args) => compared(args) < 0,
  [`${V}.compareTo(${V}): int`]: (args) => BigInt(compared(args)),
};
