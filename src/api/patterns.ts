/** RE2 patterns, linear in the length of the text whatever the pattern. */
import { createRequire } from 'node:module';
import type * as Re2 from 're2js';

let loaded: typeof Re2 | undefined;

/** Compiled patterns that are kept; the same few come again and again. */
const KEPT = 2000;
/** The total instruction count of all that are kept: a few characters can compile to thousands. */
const KEPT_INSTRUCTIONS = 1_000_000;
const compiled = new Map<string, Re2.RE2JS>();
let instructions = 0;

/** Throws for a pattern that is not RE2's. */
export function compilePattern(pattern: string): Re2.RE2JS {
  let known = compiled.get(pattern);
  if (known === undefined) {
    loaded ??= createRequire(import.meta.url)('re2js') as typeof Re2;
    known = loaded.RE2JS.compile(pattern);
    instructions += known.programSize();
    for (const [oldest, program] of compiled) {
      if (compiled.size < KEPT && instructions <= KEPT_INSTRUCTIONS) break;
      compiled.delete(oldest);
      instructions -= program.programSize();
    }
    compiled.set(pattern, known);
  }
  return known;
}

export const matchesPattern = (pattern: string, text: string) => compilePattern(pattern).matcher(text).find();
