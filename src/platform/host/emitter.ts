/**
 * Builds text for another program's parser. An emitter's template takes addresses, networks, numbers and its own
 * output, but no plain string: the compiler refuses code that would put an object's text into rules.
 */
import { quoted, type IpAddress, type IpNetwork } from '../../base/ip-address.js';

/** Text that is well-formed in one language. */
export type Emitted<Language extends string> = string & { readonly language: Language };

export interface Emitter<Language extends string> {
  (
    literals: TemplateStringsArray,
    ...values: readonly (Emitted<Language> | IpAddress | IpNetwork | number)[]
  ): Emitted<Language>;
  /** The name of a chain, set, device or protocol. Throws for anything but letters, digits and `_.-`. */
  identifier(text: string): Emitted<Language>;
  /** Free text in double quotes, cut to `maxLength`; characters that any parser might interpret become `_`. */
  string(text: string, maxLength: number): Emitted<Language>;
  list(items: readonly (Emitted<Language> | IpAddress | number)[], separator: ',' | ', '): Emitted<Language>;
}

function textOf(value: string | number): string {
  if (typeof value === 'number' && !(Number.isSafeInteger(value) && value >= 0)) {
    throw new RangeError(`${value} is not a whole number`);
  }
  return String(value);
}

export function createEmitter<Language extends string>(): Emitter<Language> {
  const emit = (literals: TemplateStringsArray, ...values: readonly (string | number)[]) =>
    values.reduce<string>(
      (text, value, i) => text + textOf(value) + literals[i + 1],
      literals[0] ?? '',
    ) as Emitted<Language>;
  return Object.assign(emit, {
    identifier(text: string) {
      if (!/^\w[\w.-]*$/.test(text)) throw new RangeError(`${quoted(text)} is not an identifier`);
      return text as Emitted<Language>;
    },
    string: (text: string, maxLength: number) =>
      `"${text.slice(0, maxLength).replace(/[^\w ./:;>-]/g, '_')}"` as Emitted<Language>,
    list: (items: readonly (string | number)[], separator: string) =>
      items.map(textOf).join(separator) as Emitted<Language>,
  });
}
