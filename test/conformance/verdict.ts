/** What the outcome of a row means for the run. */
import type { Outcome } from './run.js';

export type Verdict =
  | { readonly kind: 'pass' }
  | { readonly kind: 'skip'; readonly why: string }
  | { readonly kind: 'fail'; readonly error: Error };

/** @param knownFailure the row's reason in known-failures.txt, if it is listed. */
export function verdictOf(outcome: Outcome, knownFailure: string | undefined): Verdict {
  if (outcome.kind === 'not run') return { kind: 'skip', why: outcome.why };
  if (outcome.kind === 'failed') {
    return knownFailure === undefined ? { kind: 'fail', error: outcome.error } : { kind: 'skip', why: 'known failure' };
  }
  if (knownFailure === undefined) return { kind: 'pass' };
  return { kind: 'fail', error: new Error(`the row passes: remove it from known-failures.txt (${knownFailure})`) };
}
