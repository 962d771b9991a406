/** What builds that serve Kubernetes 1.32 cannot compile. */
import { hasPart, type Expr } from './syntax.js';

const FUNCTIONS = new Set(
  [
    'semver isSemver fieldSelector labelSelector first last unwrap unwrapOpt',
    'slice flatten distinct reverse range sort sortBy',
  ].flatMap((names) => names.split(' ')),
);

function isNewer(part: Expr): boolean {
  if (part.kind === 'call') return FUNCTIONS.has(part.name) || (part.name === 'sign' && part.target === undefined);
  if (part.kind === 'list') return part.items.some(({ optional }) => optional);
  return part.kind === 'map' && part.entries.some(({ optional }) => optional);
}

export const usesNewerCel = (expression: string): boolean => hasPart(expression, isNewer);
