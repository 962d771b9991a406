/** RE2 patterns, linear in the length of the text whatever the pattern. */
import { createRequire } from 'node:module';
import type * as Re2 from 're2js';
import { RecentMap } from '../base/recent-map.js';

let loaded: typeof Re2 | undefined;

/** Compiled patterns that are kept; the same few come again and again. */
const compiled = new RecentMap<string, Re2.RE2JS>('patterns', 4000).expiring();
/** About what a compiled pattern takes. A few characters can compile to thousands of instructions. */
const BYTES = { pattern: 8192, instruction: 64 };

/** Throws for a pattern that is not RE2's. */
export function compilePattern(pattern: string): Re2.RE2JS {
  loaded ??= createRequire(import.meta.url)('re2js') as typeof Re2;
  const program = compiled.get(pattern) ?? loaded.RE2JS.compile(pattern);
  compiled.set(pattern, program, BYTES.pattern + BYTES.instruction * program.programSize());
  return program;
}

export const matchesPattern = (pattern: string, text: string) => compilePattern(pattern).matcher(text).find();
