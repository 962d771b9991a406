/** Writes documents: what the engine writes for the same changes, but for how it is compressed. */
import { hash } from 'node:crypto';
import { deflateRawSync } from 'node:zlib';
import type { Stamp } from '../stamp.js';
import { ByteWriter, writeDeltas, writeNumbers, writeTexts } from './columns.js';
import {
  ACTION,
  CHECKSUM_BYTES,
  CHUNK,
  DEFLATED,
  HISTORY,
  MAGIC,
  OPERATION,
  VALUE,
  type MapChange,
  type MapOperation,
} from './document-format.js';

/**
 * Columns are deflated from this many bytes on: mostly that of the values, which pays where the record is written to
 * logs and disks. What a large compressor prepares would be most of the work for so little.
 */
const WORTH_DEFLATING = 1024;
const DEFLATION = { level: 1, windowBits: 12, memLevel: 5 };

/** The columns of a table, in order of their numbers. Those without content are left out. */
class TableWriter {
  private readonly contents = new ByteWriter();
  private readonly sizes: [column: number, size: number][] = [];
  private begin = 0;

  constructor(private readonly deflates: boolean) {}

  clear(): void {
    this.contents.clear();
    this.sizes.length = 0;
    this.begin = 0;
  }

  numbers(column: number, values: readonly (number | undefined)[]): void {
    writeNumbers(values, this.contents);
    this.end(column);
  }

  deltas(column: number, values: readonly number[]): void {
    writeDeltas(values, this.contents);
    this.end(column);
  }

  texts(column: number, values: readonly (string | undefined)[]): void {
    writeTexts(values, this.contents);
    this.end(column);
  }

  /** What changes and documents say alike of operations. */
  actions(operations: readonly MapOperation[]): void {
    // None is an insertion into a list: one run.
    this.contents.unsigned(operations.length);
    this.end(OPERATION.isInsertion);
    const actions = operations.map(({ text }) => (text === undefined ? ACTION.makeMap : ACTION.set));
    this.numbers(OPERATION.action, actions);
    this.numbers(OPERATION.valueKind, operations.map(valueKindOf));
    for (const { text } of operations) if (text !== undefined) this.contents.text(text);
    this.end(OPERATION.value);
  }

  get digest(): string {
    return hash('sha256', this.contents.written, 'base64');
  }

  writeTo(out: ByteWriter, part: 'sizes' | 'contents'): void {
    if (part === 'contents') {
      out.raw(this.contents.written);
      return;
    }
    out.unsigned(this.sizes.length);
    for (const [column, size] of this.sizes) {
      out.unsigned(column);
      out.unsigned(size);
    }
  }

  private end(column: number): void {
    const { contents, begin } = this;
    const size = contents.length - begin;
    if (size === 0) return;
    if (this.deflates && size >= WORTH_DEFLATING) {
      const deflated = deflateRawSync(contents.written.subarray(begin), DEFLATION);
      contents.cut(begin);
      contents.raw(deflated);
    }
    const isDeflated = this.deflates && size >= WORTH_DEFLATING;
    this.sizes.push([isDeflated ? column | DEFLATED : column, contents.length - begin]);
    this.begin = contents.length;
  }
}

const valueKindOf = ({ text }: MapOperation): number =>
  text === undefined ? VALUE.null : Buffer.byteLength(text) * 16 + VALUE.text;

const content = new ByteWriter();
const sealed = new ByteWriter();

function writeActor(actor: Stamp): void {
  content.unsigned(actor.length / 2);
  content.hex(actor);
}

/** Puts `content` into a chunk, which is then in `sealed`, and returns the chunk's hash in hexadecimal. */
function seal(kind: number): string {
  sealed.clear();
  sealed.byte(kind);
  sealed.unsigned(content.length);
  sealed.raw(content.written);
  return hash('sha256', sealed.written, 'hex');
}

const changed = new TableWriter(false);

/** The hash that names a change. */
function hashOf({ actor, operations }: MapChange, message: string, before: string | undefined): string {
  const parents = operations.map(({ parent }) => parent);
  const others = new Set(parents.map((parent) => parent?.actor ?? actor));
  others.delete(actor);
  const actors = [actor, ...[...others].toSorted()];
  changed.clear();
  changed.numbers(
    OPERATION.parentActor,
    parents.map((parent) => parent && actors.indexOf(parent.actor)),
  );
  changed.numbers(
    OPERATION.parentId,
    parents.map((parent) => parent?.id),
  );
  changed.texts(
    OPERATION.key,
    operations.map(({ key }) => key),
  );
  changed.actions(operations);
  changed.numbers(
    OPERATION.replaced,
    operations.map(() => 0),
  );
  content.clear();
  content.unsigned(before === undefined ? 0 : 1);
  content.hex(before ?? '');
  writeActor(actor);
  // The first change of its actor, at no particular time.
  content.unsigned(1);
  content.unsigned(operations[0]?.id ?? 1);
  content.signed(0);
  content.unsigned(Buffer.byteLength(message));
  content.text(message);
  content.unsigned(actors.length - 1);
  for (const other of actors.slice(1)) writeActor(other);
  changed.writeTo(content, 'sizes');
  changed.writeTo(content, 'contents');
  return seal(CHUNK.change);
}

/** Halves of characters that UTF-16 puts elsewhere than UTF-8. */
const BEYOND = /[\ud800-\udfff]/;

/** Compares keys as bytes, as the engine does. */
function compareKeys(a: string, b: string): number {
  if (a === b) return 0;
  if (BEYOND.test(a) || BEYOND.test(b)) return Buffer.compare(Buffer.from(a), Buffer.from(b));
  return a < b ? -1 : 1;
}

const inFileOrder = (a: MapOperation, b: MapOperation): number =>
  (a.parent?.id ?? 0) - (b.parent?.id ?? 0) || compareKeys(a.key, b.key) || a.id - b.id;

const history = new TableWriter(true);
const state = new TableWriter(true);

function writeHistory(changes: readonly MapChange[], message: string): void {
  const numbers = changes.map((_, i) => i);
  history.clear();
  history.numbers(HISTORY.actor, numbers);
  history.deltas(
    HISTORY.sequence,
    changes.map(() => 1),
  );
  history.deltas(
    HISTORY.newestId,
    changes.map(({ operations }) => operations.at(-1)?.id ?? 0),
  );
  history.deltas(
    HISTORY.time,
    changes.map(() => 0),
  );
  history.texts(
    HISTORY.message,
    numbers.map((i) => (i === 0 ? message : undefined)),
  );
  // Each change depends on the previous one.
  history.numbers(
    HISTORY.dependencies,
    numbers.map((i) => Math.min(i, 1)),
  );
  history.deltas(HISTORY.dependency, numbers.slice(0, -1));
  history.numbers(
    HISTORY.extra,
    changes.map(() => VALUE.bytes),
  );
}

function writeState(changes: readonly MapChange[]): void {
  const indexes = new Map(changes.map(({ actor }, i) => [actor, i]));
  const operations = changes.flatMap((change) => change.operations).toSorted(inFileOrder);
  state.clear();
  state.numbers(
    OPERATION.parentActor,
    operations.map(({ parent }) => parent && indexes.get(parent.actor)),
  );
  state.numbers(
    OPERATION.parentId,
    operations.map(({ parent }) => parent?.id),
  );
  state.texts(
    OPERATION.key,
    operations.map(({ key }) => key),
  );
  state.numbers(
    OPERATION.actor,
    operations.map(({ actor }) => indexes.get(actor)),
  );
  state.deltas(
    OPERATION.id,
    operations.map(({ id }) => id),
  );
  state.actions(operations);
  state.numbers(
    OPERATION.replacedBy,
    operations.map(() => 0),
  );
}

/**
 * A document made by these changes, one after the other, in order of their actors. The first one's message may name a
 * digest of what the document holds.
 */
export function writeDocument(changes: readonly MapChange[], messageWith: (digest: string) => string): Uint8Array {
  writeState(changes);
  const message = messageWith(state.digest);
  writeHistory(changes, message);
  let newest: string | undefined;
  for (const change of changes) newest = hashOf(change, newest === undefined ? message : '', newest);
  content.clear();
  content.unsigned(changes.length);
  for (const { actor } of changes) writeActor(actor);
  content.unsigned(1);
  content.hex(newest ?? '');
  for (const part of ['sizes', 'contents'] as const) for (const table of [history, state]) table.writeTo(content, part);
  content.unsigned(changes.length - 1);
  const checksum = Buffer.from(seal(CHUNK.document).slice(0, CHECKSUM_BYTES * 2), 'hex');
  const out = new Uint8Array(MAGIC.length + CHECKSUM_BYTES + sealed.length);
  out.set(MAGIC);
  out.set(checksum, MAGIC.length);
  out.set(sealed.written, MAGIC.length + CHECKSUM_BYTES);
  return out;
}
