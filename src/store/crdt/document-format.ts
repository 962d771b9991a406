/**
 * Automerge documents as bytes (automerge.org/automerge-binary-format-spec), as far as documents here need it: maps and
 * strings. [Written](document-writer.ts) and [read](document-reader.ts) without the engine, which takes many times as
 * long.
 */
import type { Stamp } from '../stamp.js';

/** What makes a map under a key or, with `text`, puts a value there. */
export interface MapOperation {
  /** Greater than those of all operations that its writer knew. */
  readonly id: number;
  readonly actor: Stamp;
  /** What made the map that holds the key; undefined: the root. */
  readonly parent: MapOperation | undefined;
  readonly key: string;
  readonly text: string | undefined;
}

/** The only change of its actor. */
export interface MapChange {
  readonly actor: Stamp;
  /** The operations' ids continue from those of the previous change. */
  readonly operations: readonly MapOperation[];
}

export interface DocumentFile {
  readonly actors: readonly Stamp[];
  /** The message of the first change. */
  readonly message: string | undefined;
  /**
   * All operations that were not replaced or removed. Parents precede their children, and those under one key are
   * ordered by id.
   */
  readonly operations: readonly MapOperation[];
}

export const MAGIC = Buffer.from([0x85, 0x6f, 0x4a, 0x83]);
export const CHECKSUM_BYTES = 4;
export const HASH_BYTES = 32;

export const CHUNK = { document: 0, change: 1 } as const;
export const ACTION = { makeMap: 0, set: 1 } as const;
export const VALUE = { null: 0, text: 6, bytes: 7 } as const;

/** Columns of operations and changes: a number and a type in one. */
export const OPERATION = {
  parentActor: 0x01,
  parentId: 0x02,
  key: 0x15,
  actor: 0x21,
  id: 0x23,
  isInsertion: 0x34,
  action: 0x42,
  valueKind: 0x56,
  value: 0x57,
  replaced: 0x70,
  replacedBy: 0x80,
} as const;
export const HISTORY = {
  actor: 0x01,
  sequence: 0x03,
  newestId: 0x13,
  time: 0x23,
  message: 0x35,
  dependencies: 0x40,
  dependency: 0x43,
  extra: 0x56,
} as const;

/** A bit in a column's number: its content is deflated. */
export const DEFLATED = 0x08;
