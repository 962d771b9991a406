/** Functions of optional values; `?` in selections and the macros are the compiler's. */
import type { FunctionTable, Implementation } from '../functions.js';
import { CelError, CelList, CelOptional } from '../values.js';
import { isZeroValue, noOverload } from './standard.js';

const optional = (value: unknown): CelOptional => value as CelOptional;

const itemAt = (list: CelList, index: number) =>
  list.size === 0 ? CelOptional.NONE : new CelOptional(list.get(index));

const unwrap: Implementation = ([list], evaluation) => {
  evaluation.spend((list as CelList).size);
  const items = [...(list as CelList)];
  if (!items.every((item) => item instanceof CelOptional)) throw noOverload();
  return new CelList(items.filter(({ present }) => present).map(({ value }) => value));
};

export const optionalsLibrary: FunctionTable = {
  'list<T>.first(): optional<T>': ([list]) => itemAt(list as CelList, 0),
  'list<T>.last(): optional<T>': ([list]) => itemAt(list as CelList, (list as CelList).size - 1),
  'list<optional<T>>.unwrapOpt(): list<T>': unwrap,
  '@optional.unwrap(list<optional<T>>): list<T>': unwrap,
  '@optional.of(T): optional<T>': ([value]) => new CelOptional(value),
  '@optional.none(): optional<T>': () => CelOptional.NONE,
  '@optional.ofNonZeroValue(T): optional<T>': ([value]) =>
    isZeroValue(value) ? CelOptional.NONE : new CelOptional(value),
  'optional<T>.hasValue(): bool': ([value]) => optional(value).present,
  'optional<T>.value(): T': ([value]) => {
    if (!optional(value).present) throw new CelError('optional.none() dereference');
    return optional(value).value;
  },
  'optional<T>.or(optional<T>): optional<T>': ([value, other]) => (optional(value).present ? value : other),
  'optional<T>.orValue(T): T': ([value, other]) => (optional(value).present ? optional(value).value : other),
};
