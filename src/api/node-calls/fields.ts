/**
 * What the schemas of JSON between programs share. They use `zod/mini`, because every agent loads them. Values are only
 * validated, never copied, so they keep the fields that a newer release has added.
 */
import * as z from 'zod/mini';
import type { DeepReadonly } from '../object.js';

export type Fields = Readonly<Record<string, z.ZodMiniType>>;
export type ValueOf<Schema> = DeepReadonly<z.infer<Schema>>;
type Inferred<F extends Fields> = z.infer<z.ZodMiniObject<F>>;
export type ValuesOf<F extends Fields> = { readonly [K in keyof Inferred<F>]: DeepReadonly<Inferred<F>[K]> };

// Each schema takes some kilobytes, so the most frequent ones exist once.
export const text = z.string();
export const number = z.number();
export const flag = z.boolean();
export const optionalText = z.optional(text);
export const optionalFlag = z.optional(flag);
export const texts = z.array(text);

export const matching = (pattern: RegExp) => text.check(z.regex(pattern, { abort: true }));

/** Returns the name of the first field that is missing or malformed. */
export const invalidField = (fields: Fields, values: Readonly<Record<string, unknown>>): string | undefined =>
  Object.entries(fields).find(([name, schema]) => !z.validate(schema, values[name]))?.[0];
