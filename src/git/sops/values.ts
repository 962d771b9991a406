/** The content of a file of SOPS, in whichever format it is written. Comments are not kept. */

export class DecryptionError extends Error {
  readonly code = 'ERR_DECRYPTION';
}

export const tampered = (): DecryptionError => new DecryptionError('its MAC is wrong, so it was changed without sops');

/** The type of a scalar is that of SOPS: `str`, `int`, `float`, `bool` or `time`. */
export class Leaf {
  constructor(
    readonly type: string,
    readonly bytes: Buffer,
  ) {}

  static of(text: string, type = 'str'): Leaf {
    return new Leaf(type, Buffer.from(text));
  }

  get text(): string {
    return this.bytes.toString();
  }
}

export type Branch = Map<string, Value>;
export type Value = Leaf | Branch | Value[] | null;

export interface Encrypted {
  readonly documents: readonly Branch[];
  /** With the flat keys of the dotenv format, such as `age__list_0__map_enc`. */
  readonly metadata: ReadonlyMap<string, string>;
}

export interface Format {
  read(text: string): Encrypted;
  write(documents: readonly Branch[]): string;
}

export const textOf = (value: Value | undefined): string => (value instanceof Leaf ? value.text : '');
