/**
 * Variables in values: `$NAME`, `${NAME}`, `${NAME:-default}`, `${NAME:+other}`, `${NAME:?error}` and `$$` (Compose
 * Specification, "Interpolation").
 */
import { errorAt, type Place, type Warn } from '../problems.js';
import { MAX_DEPTH, type Budget } from './budget.js';
import { isEntries, isItems, mapEntries, type Tree } from './tree.js';

export type Lookup = (name: string) => string | undefined;

export interface Scope {
  readonly lookup: Lookup;
  readonly warn: Warn;
  readonly budget: Budget;
  /** What looks like a variable may be the rest of a password, so messages do not name it. */
  readonly isSecret?: boolean;
}

const UNSET_IN_SECRET =
  'a $ in this value begins a variable that is not set; put the value in single quotes to keep it';

const nameAt = (text: string, start: number): string => {
  const name = /[A-Za-z_]\w*/y;
  name.lastIndex = start;
  return name.exec(text)?.[0] ?? '';
};

/** Braces nest, whether or not they belong to a variable. -1 without one. */
function closingBrace(text: string, start: number): number {
  let open = 1;
  let last = -1;
  for (let i = start; i < text.length; i++) {
    if (text[i] === '{') open++;
    else if (text[i] === '}') {
      if (--open === 0) return i;
      last = i;
    }
  }
  return last;
}

function valueOf(name: string, at: Place, { lookup, warn, isSecret }: Scope): string {
  const value = lookup(name);
  if (value === undefined)
    warn(at, isSecret ? UNSET_IN_SECRET : `the variable ${name} is not set; it becomes an empty string`);
  return value ?? '';
}

/** Expands the text between the braces. */
function braced(body: string, at: Place, scope: Scope, depth: number): string {
  const name = nameAt(body, 0);
  if (name !== '' && name === body) return valueOf(name, at, scope);
  const operator = /^:?[-+?]/.exec(body.slice(name.length))?.[0];
  if (name === '' || operator === undefined)
    throw errorAt(at, 'a variable in braces is not valid; write $$ for a dollar sign');
  const value = scope.lookup(name);
  const isSet = value !== undefined && (value !== '' || !operator.startsWith(':'));
  const operand = () => interpolate(body.slice(name.length + operator.length), at, scope, depth + 1);
  if (operator.endsWith('+')) return isSet ? operand() : '';
  if (isSet) return value;
  if (operator.endsWith('-')) return operand();
  if (scope.isSecret) throw errorAt(at, UNSET_IN_SECRET);
  const why = operand();
  throw errorAt(at, `the required variable ${name} has no value${why && `: ${why}`}`);
}

export function interpolate(text: string, at: Place, scope: Scope, depth = 0): string {
  if (depth > MAX_DEPTH) throw errorAt(at, `variables are nested deeper than ${MAX_DEPTH} levels`);
  let result = '';
  let done = 0;
  for (let dollar = text.indexOf('$'); dollar >= 0; dollar = text.indexOf('$', done)) {
    result += text.slice(done, dollar);
    let value = '$';
    if (text[dollar + 1] === '{') {
      const end = closingBrace(text, dollar + 2);
      if (end < 0) throw errorAt(at, 'a variable has no closing brace; write $$ for a dollar sign');
      value = braced(text.slice(dollar + 2, end), at, scope, depth);
      done = end + 1;
    } else {
      const name = nameAt(text, dollar + 1);
      if (name !== '') value = valueOf(name, at, scope);
      done = dollar + 1 + (text[dollar + 1] === '$' ? 1 : name.length);
    }
    scope.budget.spend('characters', value.length, at);
    result += value;
  }
  return result + text.slice(done);
}

/** Values are interpolated, keys are not. */
export function interpolateTree(tree: Tree, scope: Scope): Tree {
  const { value } = tree;
  if (typeof value === 'string') return { ...tree, value: interpolate(value, tree.at, scope) };
  if (isItems(value)) return { ...tree, value: value.map((item) => interpolateTree(item, scope)) };
  return isEntries(value) ? mapEntries(tree, '', (item) => interpolateTree(item, scope)) : tree;
}
