/**
 * Reads a log that `log-writer.ts` has written. A power failure may have torn its end, which loses nothing that was
 * acknowledged. A gap is damage instead if a later frame says that the log had been flushed beyond it.
 */
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { compareNumbers, numberText, parseNumber, type SnapshotNumber } from '../../replicated/snapshot-number.js';
import { COMMAND, commandOf, FIELD, fieldOf } from './commands.js';
import { ALIGNMENT, bodyOf, flushedOf, frameAt, HEADER_BYTES, positionOf, seedOf } from './frames.js';
import { MAX_LOG_BYTES } from './log-writer.js';

export class DamagedLog extends Error {
  readonly code = 'ERR_LOG_DAMAGED';
}

/** Whether a replay has failed because of its log. After any other failure, as of a full pool, it may yet succeed. */
export const isUnusable = (error: unknown): boolean =>
  error instanceof DamagedLog ||
  (error instanceof Error &&
    /^(btrfs receive ended with \d|the copy is refused)/.test(error.message) &&
    !/No space left|Input\/output error|Read-only file system|Cannot allocate memory/.test(error.message));

/** A snapshot. Its number can recur after a failure, and its UUID cannot. */
export interface Base {
  readonly number: SnapshotNumber;
  readonly uuid: Uint8Array;
}

export interface Span {
  readonly from: number;
  readonly to: number;
}

export interface Outline {
  readonly cuts: readonly (Base & { readonly position: number })[];
  /** The stretches of frames without a gap, in order. */
  readonly spans: readonly Span[];
  /** The most that any frame says was flushed. */
  readonly flushed: number;
}

interface Segment {
  readonly path: string;
  readonly start: number;
}

export class LogReader {
  private readonly seed: number;
  private segments: Promise<Segment[]> | undefined;

  constructor(
    private readonly directory: string,
    log: string,
  ) {
    this.seed = seedOf(log);
  }

  async outline(): Promise<Outline> {
    const cuts: (Base & { position: number })[] = [];
    const spans: { from: number; to: number }[] = [];
    let flushed = 0;
    for await (const frame of this.frames()) {
      const [position, body, last] = [positionOf(frame), bodyOf(frame), spans.at(-1)];
      if (last?.to === position) last.to += frame.length;
      else spans.push({ from: position, to: position + frame.length });
      flushed = Math.max(flushed, flushedOf(frame));
      if (body.length === 0 || commandOf(body) !== COMMAND.cut) continue;
      const number = parseNumber(fieldOf(body, FIELD.data).toString());
      if (number) cuts.push({ position, number, uuid: Uint8Array.from(fieldOf(body, FIELD.uuid)) });
    }
    return { cuts, spans, flushed };
  }

  /** The commands of each frame in a span of the outline. */
  async *bodies({ from, to }: Span): AsyncGenerator<Buffer> {
    let next = from;
    for await (const frame of this.frames()) {
      if (next === to) break;
      if (positionOf(frame) !== next) continue;
      next += frame.length;
      yield bodyOf(frame);
    }
    if (next !== to) throw new DamagedLog(`it can no longer be read at position ${next}`);
  }

  /** All sound frames in the order of their positions. */
  private async *frames(): AsyncGenerator<Buffer> {
    for (const { path, start } of await (this.segments ??= this.findSegments())) {
      const bytes = await readFile(path);
      for (let at = 0; at < bytes.length;) {
        const frame = frameAt(this.seed, bytes, at, start + at);
        if (frame) yield frame;
        at += frame?.length ?? ALIGNMENT;
      }
    }
  }

  private async findSegments(): Promise<Segment[]> {
    const segments: Segment[] = [];
    for (const name of await readdir(this.directory)) {
      const path = join(this.directory, name);
      const start = await this.startOf(path);
      if (start !== undefined) segments.push({ path, start });
    }
    return segments.sort((a, b) => a.start - b.start);
  }

  /** The position of a segment's first byte, according to its first sound frame. */
  private async startOf(path: string): Promise<number | undefined> {
    const bytes = await readFile(path);
    // File data can look like headers, so the search has a limit on what it checks.
    for (let at = 0, tries = 0; at + HEADER_BYTES <= bytes.length && tries < 1_000; at += ALIGNMENT) {
      const position = positionOf(bytes, at);
      const isLikely = position >= at && position % ALIGNMENT === 0 && position < 2 ** 53;
      const flushed = isLikely ? flushedOf(bytes.subarray(at)) : Infinity;
      if (flushed > position || position - flushed > MAX_LOG_BYTES) continue;
      if (frameAt(this.seed, bytes, at, position)) return position - at;
      tries++;
    }
    return undefined;
  }
}

export const cutOf = ({ cuts }: Outline, { uuid }: Base) => cuts.find((cut) => Buffer.compare(cut.uuid, uuid) === 0);

/**
 * What the log adds to a snapshot, which may be nothing: a snapshot can arrive before its cut does, and then no later
 * write was acknowledged. Throws {@link DamagedLog} if the two may lack an acknowledged write. Pure.
 */
export function spanAfter(outline: Outline, base: Base): Span | undefined {
  const { cuts, spans, flushed } = outline;
  const cut = cutOf(outline, base);
  // A cut is known to be missing only at the end if the log is whole from the one before it on.
  const start = cut ?? cuts.at(-1);
  const span = start && spans.find(({ from, to }) => from <= start.position && start.position < to);
  if (!span || (!cut && compareNumbers(start.number, base.number) > 0))
    throw new DamagedLog(`it does not continue snapshot ${numberText(base.number)}`);
  if (span.to < flushed) throw new DamagedLog(`it cannot be read from position ${span.to} on`);
  return cut && { from: cut.position, to: span.to };
}
