/** Schemas of the parameters and results of node methods. They ignore unknown fields, which a newer release may add. */
import { isRecord } from '../../base/is-record.js';

export type Shape<T> = (value: unknown) => value is T;
export type Fields = Readonly<Record<string, Shape<unknown>>>;
type Of<S> = S extends Shape<infer T> ? T : never;
type OptionalKeys<F> = { [K in keyof F]: undefined extends Of<F[K]> ? K : never }[keyof F];
export type ValuesOf<F> = { readonly [K in Exclude<keyof F, OptionalKeys<F>>]: Of<F[K]> } & {
  readonly [K in OptionalKeys<F>]?: Of<F[K]>;
};

export const anything = (() => true) as unknown as Shape<unknown>;
export const text = (value: unknown): value is string => typeof value === 'string';
export const number = (value: unknown): value is number => typeof value === 'number';
export const flag = (value: unknown): value is boolean => typeof value === 'boolean';

export const matching =
  (pattern: RegExp) =>
  (value: unknown): value is string =>
    text(value) && pattern.test(value);

export const optional =
  <T>(shape: Shape<T>) =>
  (value: unknown): value is T | undefined =>
    value === undefined || shape(value);

export const listOf =
  <T>(shape: Shape<T>) =>
  (value: unknown): value is readonly T[] =>
    Array.isArray(value) && value.every(shape);

export const record =
  <F extends Fields>(fields: F) =>
  (value: unknown): value is ValuesOf<F> =>
    isRecord(value) && invalidField(fields, value) === undefined;

/** Returns the name of the first field that is missing or malformed. */
export const invalidField = (fields: Fields, values: Readonly<Record<string, unknown>>): string | undefined =>
  Object.entries(fields).find(([name, isValid]) => !isValid(values[name]))?.[0];
