/** Reads what log-writer.c wrote, as the kubelet wants it. */
import { watch, type FSWatcher } from 'node:fs';
import type { Clock } from '../../../base/clock.js';
import { fromCri, type LogLine } from '../cri-lines.js';
import { RotatedFile } from '../rotated-file.js';
import type { LogChunk, LogOptions } from '../runtime.js';

/** The poll interval of a followed log when no change was noticed, in milliseconds. */
const LOOK_MS = 1_000;
/** Bytes that are held to find the last lines of a log; a larger tail is read twice instead. */
const TAIL_BUFFER_BYTES = 4 * 1024 * 1024;
/** What a parsed piece of a line takes beside its text. */
const PART_BYTES = 200;

/** Wakes up when something is written to a folder. */
class Changes {
  private wake: (() => void) | undefined;
  private seen = true;
  private readonly watcher: FSWatcher | undefined;

  constructor(
    private readonly clock: Clock,
    folder: string,
  ) {
    try {
      this.watcher = watch(folder, () => this.tell());
      this.watcher.on('error', () => this.tell());
    } catch {
      // The path is gone, but what is open can still be read.
    }
  }

  /** Resolves at the next change since the last call, or after a second. */
  async next(signal: AbortSignal): Promise<void> {
    if (this.seen || signal.aborted) {
      this.seen = false;
      return;
    }
    await new Promise<void>((resolve) => {
      const cancel = this.clock.timer(LOOK_MS, resolve);
      this.wake = () => {
        cancel();
        resolve();
      };
      signal.addEventListener('abort', this.wake, { once: true });
    });
    // A log may be followed for days.
    if (this.wake) signal.removeEventListener('abort', this.wake);
    this.seen = false;
  }

  close(): void {
    this.watcher?.close();
    this.tell();
  }

  private tell(): void {
    this.seen = true;
    this.wake?.();
  }
}

const chunkOf = ({ stream, text, partial, time }: LogLine, begins: boolean, timestamps: boolean): LogChunk => ({
  stream: stream === 'stderr' ? 'stderr' : 'stdout',
  data: Buffer.from(`${timestamps && begins ? `${time} ` : ''}${text}${partial ? '' : '\n'}`),
});

/** Pieces of lines that belong together, as lines count. */
function linesOf(parts: readonly LogLine[]): LogLine[][] {
  const open = new Map<string, LogLine[]>();
  const lines: LogLine[][] = [];
  for (const part of parts) {
    const begun = open.get(part.stream);
    if (begun) begun.push(part);
    else lines.push([part]);
    if (!part.partial) open.delete(part.stream);
    else if (!begun) open.set(part.stream, lines.at(-1) ?? []);
  }
  return lines;
}

const parse = (lines: readonly string[]): LogLine[] => lines.flatMap((line) => fromCri(line) ?? []);

export async function* readLog(
  clock: Clock,
  folder: string,
  runs: () => boolean | Promise<boolean>,
  options: LogOptions,
): AsyncGenerator<LogChunk> {
  const { follow, signal, sinceMs = 0, tailLines, timestamps } = options;
  const file = new RotatedFile(`${folder}/log`);
  const changes = follow ? new Changes(clock, folder) : undefined;
  const partial = new Set<string>();
  const give = function* (parts: readonly LogLine[]): Generator<LogChunk> {
    for (const part of parts) {
      yield chunkOf(part, !partial.has(part.stream), timestamps);
      if (part.partial) partial.add(part.stream);
      else partial.delete(part.stream);
    }
  };
  try {
    const present = () => presentParts(file, sinceMs, signal);
    for await (const parts of tailLines === undefined ? present() : tailOf(present, tailLines)) yield* give(parts);
    while (changes && !signal.aborted) {
      // Asked before reading: what was written until the end is then read.
      const goesOn = await runs();
      const parts = parse(await file.read());
      yield* give(parts);
      if (parts.length > 0) continue;
      if (!goesOn) return;
      await changes.next(signal);
    }
  } finally {
    changes?.close();
    await file.close();
  }
}

/** What the log has now, from its oldest file on. */
async function* presentParts(file: RotatedFile, sinceMs: number, signal: AbortSignal): AsyncGenerator<LogLine[]> {
  await file.open('oldest');
  for (let parts = parse(await file.read()); parts.length > 0 && !signal.aborted; parts = parse(await file.read())) {
    yield parts.filter(({ time }) => sinceMs === 0 || Date.parse(time) >= sinceMs);
  }
}

/** Gives each piece the number of its line, from 0. */
class LineNumbers {
  count = 0;
  private readonly open = new Map<string, number>();

  of({ stream, partial }: LogLine): number {
    const number = this.open.get(stream) ?? this.count++;
    if (partial) this.open.set(stream, number);
    else this.open.delete(stream);
    return number;
  }
}

const sizeOf = (parts: readonly LogLine[]) => parts.reduce((sum, { text }) => sum + text.length + PART_BYTES, 0);

/** The last `count` lines, in bounded memory. A tail that is read twice is shorter if the log is rotated in between. */
async function* tailOf(read: () => AsyncIterable<LogLine[]>, count: number): AsyncGenerator<LogLine[]> {
  const counted = new LineNumbers();
  let kept: LogLine[] | undefined = [];
  let size = 0;
  for await (const parts of read()) {
    for (const part of parts) counted.of(part);
    if (!kept) continue;
    kept.push(...parts);
    size += sizeOf(parts);
    if (size <= TAIL_BUFFER_BYTES) continue;
    kept = lastLines(kept, count);
    size = sizeOf(kept);
    if (size > TAIL_BUFFER_BYTES / 2) kept = undefined;
  }
  if (kept) {
    yield lastLines(kept, count);
    return;
  }
  const numbers = new LineNumbers();
  for await (const parts of read()) yield parts.filter((part) => numbers.of(part) >= counted.count - count);
}

const lastLines = (parts: readonly LogLine[], count: number): LogLine[] =>
  count === 0 ? [] : linesOf(parts).slice(-count).flat();

/**
 * What is written from now on, until the signal aborts or the container ends. Nothing written after `onOpen` is missed.
 */
export async function* followOutput(
  clock: Clock,
  folder: string,
  runs: () => boolean | Promise<boolean>,
  signal: AbortSignal,
  onOpen: () => void,
): AsyncGenerator<LogChunk> {
  const file = new RotatedFile(`${folder}/log`);
  const changes = new Changes(clock, folder);
  try {
    await file.open('end');
    onOpen();
    while (!signal.aborted) {
      const goesOn = await runs();
      const parts = parse(await file.read());
      for (const part of parts) yield chunkOf(part, false, false);
      if (parts.length > 0) continue;
      if (!goesOn) return;
      await changes.next(signal);
    }
  } finally {
    changes.close();
    await file.close();
  }
}
