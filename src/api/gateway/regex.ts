/**
 * The regular expressions that Ingresses and routes may use. HAProxy evaluates them with PCRE inside a larger
 * expression, so an accepted pattern must be self-contained (it cannot close the group around it or set options) and
 * must not hide work from PCRE's match limit. Patterns are only scanned here, never executed. Pure.
 */

const MAX_LENGTH = 1024;
const MAX_REPEAT = 1000;
/** Backreferences, subroutine calls, `\Q…\E` and `\c` are missing on purpose. */
const ESCAPED_LETTERS = 'dDwWsSbBAzZtnrfx';
const GROUP_START = /\((?:\?(?::|<?[=!]|<[A-Za-z_]\w{0,31}>)|(?![?*]))/y;
const QUANTIFIER = /[*+?]|\{(\d{1,9})(?:,(\d{0,9}))?\}/y;
const POSIX_CLASS = /\[:[a-z]{1,6}:\]/y;

function matchAt(expression: RegExp, text: string, at: number): RegExpExecArray | null {
  expression.lastIndex = at;
  return expression.exec(text);
}

interface Group {
  readonly lookaround: boolean;
  /** Whether the pattern contains a lookaround with a repetition. */
  costly: boolean;
  readonly repetitionsBefore: number;
}

/** Why the pattern cannot be used; undefined when it can. */
export function regexProblem(pattern: string): string | undefined {
  if (pattern.length > MAX_LENGTH) return `is longer than ${MAX_LENGTH} characters`;
  return unsupportedSyntax(pattern) ?? (compiles(pattern) ? undefined : 'is not a valid regular expression');
}

function unsupportedSyntax(pattern: string): string | undefined {
  const costlyLookaround = 'repeats inside a lookaround that is itself repeated or follows a repetition';
  const open: Group[] = [];
  let repetitions = 0;
  for (let at = 0; at < pattern.length;) {
    const character = pattern[at];
    const quantifier = matchAt(QUANTIFIER, pattern, at);
    if (quantifier) {
      if (Math.max(Number(quantifier[1] ?? 0), Number(quantifier[2] ?? 0)) > MAX_REPEAT) {
        return `has a repetition count above ${MAX_REPEAT}`;
      }
      if (character !== '?') repetitions++;
      at += quantifier[0].length;
    } else if (character === '(') {
      const start = matchAt(GROUP_START, pattern, at)?.[0];
      if (start === undefined) return 'uses inline options or a kind of group that is not supported';
      open.push({ lookaround: /[=!]$/.test(start), costly: false, repetitionsBefore: repetitions });
      at += start.length;
    } else if (character === ')') {
      const group = open.pop();
      if (!group) return 'has unbalanced parentheses';
      at++;
      const scans = group.lookaround && repetitions > group.repetitionsBefore;
      if (scans && group.repetitionsBefore > 0) return costlyLookaround;
      if (!scans && !group.costly) continue;
      if (pattern[at] !== '?' && matchAt(QUANTIFIER, pattern, at)) return costlyLookaround;
      const outer = open.at(-1);
      if (outer) outer.costly = true;
    } else {
      const next = character === '[' ? endOfClass(pattern, at) : endOfCharacter(pattern, at);
      if (next === undefined) return 'uses a backreference, an escape or a character class that is not supported';
      at = next;
    }
  }
  return open.length > 0 ? 'has unbalanced parentheses' : undefined;
}

function endOfCharacter(pattern: string, at: number): number | undefined {
  if (pattern[at] !== '\\') return at + 1;
  const escaped = pattern[at + 1];
  if (escaped === undefined || (/[A-Za-z0-9]/.test(escaped) && !ESCAPED_LETTERS.includes(escaped))) return undefined;
  return at + 2;
}

/** PCRE and JavaScript disagree on where `[]…]` and `[[.…]` end, so both are refused. */
function endOfClass(pattern: string, start: number): number | undefined {
  let at: number | undefined = start + (pattern[start + 1] === '^' ? 2 : 1);
  if (pattern[at] === ']') return undefined;
  while (at !== undefined && at < pattern.length) {
    if (pattern[at] === ']') return at + 1;
    const posix = matchAt(POSIX_CLASS, pattern, at);
    if (posix) at += posix[0].length;
    else if (/^\[[:.=]/.test(pattern.slice(at, at + 2))) return undefined;
    else at = endOfCharacter(pattern, at);
  }
  return undefined;
}

function compiles(pattern: string): boolean {
  try {
    // regex-exempt: only the syntax is checked; the pattern is never run here.
    return new RegExp(pattern) instanceof RegExp;
  } catch {
    return false;
  }
}

/**
 * Text that every matching path starts with, in lower case. `/api(/|$)(.*)` gives `/api/`, as the prefix path `/api`
 * would.
 */
export function literalPrefix(pattern: string): string {
  if (hasTopLevelAlternative(pattern)) return '/';
  const rest = pattern.replace(/^\^/, '');
  const literal = /^[\w/~%@,:=-]*/.exec(rest)?.[0] ?? '';
  const after = rest.slice(literal.length);
  if (/^(?:\((?:\?:)?\/\|\$\)(?![*?{])|\$$)/.test(after)) return `${literal}/`.toLowerCase();
  return (/^[*?{]/.test(after) ? literal.slice(0, -1) : literal).toLowerCase() || '/';
}

function hasTopLevelAlternative(pattern: string): boolean {
  let depth = 0;
  for (let at: number | undefined = 0; at !== undefined && at < pattern.length;) {
    const character: string | undefined = pattern[at];
    if (character === '|' && depth === 0) return true;
    if (character === '(') depth++;
    if (character === ')') depth--;
    at = character === '[' ? endOfClass(pattern, at) : endOfCharacter(pattern, at);
  }
  return false;
}
