/**
 * What a document holds, as the shortest Automerge document, and back: without the engine. Deterministic.
 */
import { parseJson, stringifyJson } from '../../base/json.js';
import type { Stamp } from '../stamp.js';
import type { MapOperation } from './document-format.js';
import { readDocumentFile } from './document-reader.js';
import { writeDocument } from './document-writer.js';
import { contextOf, isBranch, keysOf, latestFirst, type Entry, type Fields, type FieldTree } from './field-tree.js';

/** The description of a document that its first change holds. */
export interface Base {
  /** Which writes had been seen when it was squashed. */
  readonly context: readonly Stamp[];
  /** Changes that made it. */
  readonly changes: number;
  /** Tells documents apart that have seen the same and hold something else. */
  readonly digest: string;
}

export interface ReadDocument extends FieldTree {
  /** Undefined for a document from before documents were squashed. */
  readonly base: Base | undefined;
}

/** The shortest document that holds the tree: one change for each write of which something is left. */
export function squashed({ fields, context }: FieldTree): Uint8Array {
  const written = new Map<Stamp, Numbered[]>();
  // Entries under one key do not supersede each other.
  const visit = (inner: Fields, parent: MapOperation | undefined) => {
    for (const [key, entries] of inner) {
      for (const entry of entries) {
        const { stamp: actor } = entry;
        const operation = { id: 0, actor, parent, key, text: isBranch(entry) ? undefined : entry.text };
        const operations = written.get(actor);
        if (operations) operations.push(operation);
        else written.set(actor, [operation]);
        if (isBranch(entry)) visit(entry.fields, operation);
      }
    }
  };
  visit(fields, undefined);
  const changes = [...written.keys()].toSorted().map((actor) => ({ actor, operations: written.get(actor) ?? [] }));
  let id = 0;
  for (const { operations } of changes) for (const operation of operations) operation.id = ++id;
  return writeDocument(changes, (digest) => {
    const base: Base = { context: [...context.values()], changes: changes.length, digest };
    return stringifyJson(base);
  });
}

type Numbered = { -readonly [name in keyof MapOperation]: MapOperation[name] };

/** Returns the first change's description, and which writes the document has seen. */
export function seenBy(message: string | undefined, actors: readonly Stamp[]): Pick<ReadDocument, 'base' | 'context'> {
  const base = message ? (parseJson(message) as Base) : undefined;
  return { base, context: contextOf([...(base?.context ?? []), ...actors]) };
}

/** Undefined when only the engine can read it. */
export function treeFrom(bytes: Uint8Array): ReadDocument | undefined {
  const file = readDocumentFile(bytes);
  if (!file) return undefined;
  const { base, context } = seenBy(file.message, file.actors);
  return { fields: fieldsMadeBy(file.operations, base === undefined), context, base };
}

/** With `settled`, only the newest operation under each key counts, which is what the engine shows. */
function fieldsMadeBy(operations: readonly MapOperation[], settled: boolean): Fields {
  const root = new Map<string, readonly Entry[]>();
  const maps = new Map([[undefined as MapOperation | undefined, root]]);
  for (const operation of operations) {
    const { actor: stamp, parent, key, text } = operation;
    const made = new Map<string, readonly Entry[]>();
    if (text === undefined) maps.set(operation, made);
    const entry: Entry = text === undefined ? { stamp, fields: made } : { stamp, text };
    const fields = maps.get(parent);
    fields?.set(key, settled ? [entry] : [...(fields.get(key) ?? []), entry]);
  }
  for (const fields of maps.values()) {
    for (const key of keysOf([fields])) {
      const entries = fields.get(key) as readonly Entry[];
      // Put in again, so that keys are in order.
      fields.delete(key);
      fields.set(key, latestFirst(entries));
    }
  }
  return root;
}
