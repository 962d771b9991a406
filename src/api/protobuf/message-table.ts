/** Messages of other programs' interfaces, defined by tables: no files are read, and unlisted fields are ignored. */
import type protobuf from 'protobufjs';
import { protobufLibrary } from './library.js';

/**
 * `[number, type]`; types are those of protocol buffers, names of other messages, and with a star lists. `map` and
 * `map:TYPE`: by strings.
 */
export type MessageFields = Readonly<Record<string, readonly [number, string]>>;

export class MessageTable<Name extends string> {
  private types: ReadonlyMap<string, protobuf.Type> | undefined;

  constructor(private readonly messages: Readonly<Record<Name, MessageFields>>) {}

  encode(name: Name, content: object): Buffer {
    const type = this.typeOf(name);
    return Buffer.from(type.encode(type.fromObject(content)).finish());
  }

  /** Decodes a message, with defaults for absent fields and 64-bit integers as numbers. */
  decode<T>(name: Name, bytes: Uint8Array): T {
    const type = this.typeOf(name);
    return type.toObject(type.decode(bytes), { longs: Number, defaults: true, arrays: true, objects: true }) as T;
  }

  /** Made when the first message is needed. */
  private typeOf(name: Name): protobuf.Type {
    this.types ??= makeTypes(this.messages);
    return this.types.get(name) as protobuf.Type;
  }
}

function makeTypes(messages: Readonly<Record<string, MessageFields>>): ReadonlyMap<string, protobuf.Type> {
  const { Field, MapField, Root, Type } = protobufLibrary();
  const root = new Root();
  const made = Object.entries(messages).map(([message, fields]) => {
    const type = new Type(message);
    for (const [field, [number, kind]] of Object.entries(fields)) {
      const [, value] = /^map(?::(.+))?$/.exec(kind) ?? [];
      if (kind.startsWith('map')) type.add(new MapField(field, number, 'string', value ?? 'string'));
      else if (kind.endsWith('*')) type.add(new Field(field, number, kind.slice(0, -1), 'repeated'));
      else type.add(new Field(field, number, kind));
    }
    root.add(type);
    return [message, type] as const;
  });
  root.resolveAll();
  return new Map(made);
}
