/**
 * The columns of Automerge's binary format (automerge.org/automerge-binary-format-spec): values of one kind one after
 * the other, runs of equal ones as one. Numbers are LEB128.
 */

/** Grows as it is written to. */
export class ByteWriter {
  private bytes: Buffer;
  private end = 0;

  constructor(room = 16 * 1024) {
    this.bytes = Buffer.allocUnsafeSlow(room);
  }

  get length(): number {
    return this.end;
  }

  clear(): void {
    this.end = 0;
  }

  byte(value: number): void {
    this.makeRoom(1);
    this.bytes[this.end++] = value;
  }

  unsigned(value: number): void {
    let rest = value;
    for (; rest > 0x7f; rest = Math.floor(rest / 128)) this.byte((rest % 128) | 0x80);
    this.byte(rest);
  }

  signed(value: number): void {
    let rest = value;
    while (rest > 63 || rest < -64) {
      const low = ((rest % 128) + 128) % 128;
      this.byte(low | 0x80);
      rest = (rest - low) / 128;
    }
    this.byte(rest & 0x7f);
  }

  raw(value: Uint8Array): void {
    this.makeRoom(value.length);
    this.bytes.set(value, this.end);
    this.end += value.length;
  }

  text(value: string): void {
    this.makeRoom(value.length * 3);
    this.end += this.bytes.write(value, this.end, 'utf8');
  }

  hex(value: string): void {
    this.makeRoom(value.length / 2);
    this.end += this.bytes.write(value, this.end, 'hex');
  }

  /** Truncates the output to this many bytes. */
  cut(length: number): void {
    this.end = length;
  }

  /** Valid until more is written. */
  get written(): Buffer {
    return this.bytes.subarray(0, this.end);
  }

  private makeRoom(more: number): void {
    if (this.end + more <= this.bytes.length) return;
    const bytes = Buffer.allocUnsafeSlow((this.end + more) * 2);
    this.bytes.copy(bytes, 0, 0, this.end);
    this.bytes = bytes;
  }
}

/** Reads what {@link ByteWriter} writes. Throws past the end. */
export class ByteSource {
  private at = 0;

  constructor(private readonly bytes: Buffer) {}

  /** Bytes that were not read yet. */
  get left(): number {
    return this.bytes.length - this.at;
  }

  byte(): number {
    const value = this.bytes[this.at++];
    if (value === undefined) throw new RangeError('the document ends too early');
    return value;
  }

  unsigned(): number {
    let value = 0;
    for (let scale = 1; ; scale *= 128) {
      const byte = this.byte();
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) return value;
    }
  }

  signed(): number {
    let value = 0;
    for (let scale = 1; ; scale *= 128) {
      const byte = this.byte();
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) return byte & 0x40 ? value - scale * 128 : value;
    }
  }

  raw(length: number): Buffer {
    const from = this.at;
    this.at += length;
    if (this.at > this.bytes.length) throw new RangeError('the document ends too early');
    return this.bytes.subarray(from, this.at);
  }
}

type Column<T> = readonly (T | undefined)[];

/** Nothing at all for a column without values. */
function writeRuns<T>(values: Column<T>, out: ByteWriter, write: (value: T) => void): void {
  const { length } = values;
  if (values.every((value) => value === undefined)) return;
  for (let from = 0, to; from < length; from = to) {
    const value = values[from];
    to = from + 1;
    while (to < length && values[to] === value) to += 1;
    if (value === undefined) {
      out.byte(0);
      out.unsigned(to - from);
    } else if (to - from > 1) {
      out.signed(to - from);
      write(value);
    } else {
      // Take as many values as possible without including a run.
      while (to < length && values[to] !== undefined && values[to] !== values[to + 1]) to += 1;
      out.signed(from - to);
      for (let at = from; at < to; at++) write(values[at] as T);
    }
  }
}

export const writeNumbers = (values: Column<number>, out: ByteWriter): void =>
  writeRuns(values, out, (value) => out.unsigned(value));

/** Each as what it is more than the one before. */
export function writeDeltas(values: readonly number[], out: ByteWriter): void {
  const deltas = values.map((value, i) => value - (values[i - 1] ?? 0));
  writeRuns(deltas, out, (delta) => out.signed(delta));
}

export const writeTexts = (values: Column<string>, out: ByteWriter): void =>
  writeRuns(values, out, (value) => {
    out.unsigned(Buffer.byteLength(value));
    out.text(value);
  });

/** Returns one value after the other; undefined also past the end. */
type Reader<T> = () => T | undefined;

function readerOf<T>(column: Buffer | undefined, read: (source: ByteSource) => T): Reader<T> {
  const source = new ByteSource(column ?? Buffer.alloc(0));
  /** How many more times `value` repeats, and how many more values are to be read. */
  let again = 0;
  let more = 0;
  let value: T | undefined;
  return () => {
    if (again > 0) {
      again -= 1;
      return value;
    }
    if (more === 0) {
      value = undefined;
      if (source.left === 0) return undefined;
      const length = source.signed();
      again = (length === 0 ? source.unsigned() : Math.max(length, 1)) - 1;
      if (length === 0) return undefined;
      more = Math.max(-length, 1);
    }
    more -= 1;
    value = read(source);
    return value;
  };
}

export const numbersIn = (column: Buffer | undefined): Reader<number> =>
  readerOf(column, (source) => source.unsigned());

export const textsIn = (column: Buffer | undefined): Reader<string> =>
  readerOf(column, (source) => source.raw(source.unsigned()).toString('utf8'));

export function deltasIn(column: Buffer | undefined): Reader<number> {
  const deltas = readerOf(column, (source) => source.signed());
  let value = 0;
  return () => {
    const delta = deltas();
    if (delta === undefined) return undefined;
    value += delta;
    return value;
  };
}
