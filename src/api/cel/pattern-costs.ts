/**
 * Costs of regular expressions by their compiled size, for expressions that any user of a namespace may write.
 * Kubernetes counts a pattern's characters, but `a{1000}` takes as long to compile and to run as a thousand of them.
 */
import { FunctionRegistry, type Overload } from './functions.js';
import { kubernetesFunctions } from './library/index.js';
import { hasPart } from './syntax.js';

const PATTERN_FUNCTIONS = new Set(['matches', 'find', 'findAll']);
/** Counted repetitions, Unicode classes, and ranges that end beyond ASCII. */
const EXPENSIVE = /\{(?:\d+,)?(\d+),?\}|\\[pP]|-(?:\\x|\P{ASCII})/gu;
const UNICODE_CLASS = 100;
/** Case folding iterates over every character of a range. */
const WIDE_RANGE = 2_000;
const STEPS = { compile: 20, perCharacter: 0.25 };

/** An upper bound in instructions, without parsing: a repeated group counts as all that comes before it. */
export function patternSize(pattern: string): number {
  let size = 0;
  let counted = 0;
  for (const { 0: text, 1: count, index } of pattern.matchAll(EXPENSIVE)) {
    size += index - counted;
    counted = index;
    if (count === undefined) size += text.startsWith('-') ? WIDE_RANGE : UNICODE_CLASS;
    // After an empty `\Q\E`, a repetition applies to the group before that.
    else if (/[)E]/.test(pattern[index - 1] ?? '')) size *= Math.max(1, Number(count));
    else size += 2 * Number(count);
  }
  return size + pattern.length - counted;
}

/** What compiling it takes, in characters: literal patterns are compiled with it. */
export function expandedLength(expression: string): number {
  let length = expression.length;
  hasPart(expression, (part) => {
    const last = part.kind === 'call' && PATTERN_FUNCTIONS.has(part.name) ? part.args.at(-1) : undefined;
    if (last?.kind === 'literal' && typeof last.value === 'string') length += patternSize(last.value);
    return false;
  });
  return length;
}

const paying = (overload: Overload): Overload => ({
  ...overload,
  run(args, evaluation) {
    const [text, pattern] = args as [string, string];
    evaluation.spend(pattern.length);
    evaluation.spend(patternSize(pattern) * (STEPS.compile + text.length * STEPS.perCharacter));
    return overload.run(args, evaluation);
  },
});

/** Kubernetes' functions, of which those with a pattern pay for its size before they run. */
export class FunctionsWithPatternCosts extends FunctionRegistry {
  constructor() {
    super([]);
  }

  override find(name: string): readonly Overload[] | undefined {
    const overloads = kubernetesFunctions().find(name);
    return PATTERN_FUNCTIONS.has(name) ? overloads?.map(paying) : overloads;
  }
}
