/** The option and the result of decoding an object, shared by built-in and custom kinds. */
import type { KubeObject } from '../object.js';

/** What to do about unknown and duplicate fields: the `fieldValidation` parameter. */
export type FieldValidation = 'Strict' | 'Warn' | 'Ignore';

export interface Decoded {
  readonly object: KubeObject;
  /** Texts for `Warning:` headers. */
  readonly warnings: string[];
}
