/**
 * Copies a container's log from the engine's file to one in CRI format, each line once, even across restarts of the
 * agent. A silent container costs nothing: its file is watched by the kernel. One that logs a lot is polled a few times
 * a second, and read no faster than its pace: what the engine removes before that is missing from the copy.
 */
import { existsSync, watch } from 'node:fs';
import type { Clock } from '../../base/clock.js';
import { CriFile, type RotationLimits } from './cri-file.js';
import { fromCri, parseLine, sortable, toCri, type LogLine } from '../runtime/cri-lines.js';
import { RotatedFile } from '../runtime/rotated-file.js';

/** How long lines gather before they are copied, in milliseconds. */
const GATHER_MS = 200;
/** How often a file that cannot be watched is read, in milliseconds. */
const POLL_MS = 1_000;
/** How far lines may be out of order, in milliseconds. */
const DISORDER_MS = 1_000;
/** The number of bytes at the end that are searched for the last line. */
const TAIL_BYTES = 64 * 1024;

export interface LogCopyOptions {
  /** What the engine writes. */
  readonly from: string;
  readonly to: string;
  readonly limits: RotationLimits;
  /** Is told of the bytes that were read, and returns the milliseconds to wait before more are read. */
  readonly charge?: (bytes: number) => number;
  /** Hears what has been written. */
  readonly onLines?: (lines: readonly LogLine[]) => void;
}

export class LogCopy {
  private readonly source: RotatedFile;
  private readonly target: CriFile;
  private ended = false;
  private readonly stopping = new AbortController();
  private wake: () => void = () => undefined;
  /** The last line that was copied in an earlier life, until it is found. */
  private last: LogLine | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly options: LogCopyOptions,
  ) {
    this.source = new RotatedFile(options.from);
    this.target = new CriFile(clock, options.to, options.limits);
  }

  /** Resolves when the container has ended and everything is copied, or after {@link stop}. */
  async run(): Promise<void> {
    try {
      this.last = (await this.target.tail(TAIL_BYTES))
        .split('\n')
        .map(fromCri)
        .findLast((line) => line !== undefined);
      await this.source.open('oldest');
      while (!this.stopped) {
        // Asked before reading: what was written until the end is read then.
        const { ended } = this;
        if (await this.copy()) await this.pause(GATHER_MS);
        else if (ended) return;
        else await this.change();
      }
    } finally {
      await this.source.close();
    }
  }

  /** The container writes no more. */
  end(): void {
    this.ended = true;
    this.wake();
  }

  /** What is not copied yet is copied by the next life. */
  stop(): void {
    this.stopping.abort();
    this.wake();
  }

  private pause(ms: number): Promise<void> {
    return this.clock.sleep(ms, this.stopping.signal).catch(() => undefined);
  }

  private get stopped(): boolean {
    return this.stopping.signal.aborted;
  }

  /** False when there was nothing new. */
  private async copy(): Promise<boolean> {
    let any = false;
    for (;;) {
      const lines = await this.source.read();
      if (lines.length === 0 || this.stopped) return any;
      any = true;
      if (this.wasCopied(lines)) continue;
      const fresh = lines.map(parseLine).filter((line) => line !== undefined && this.isNew(line)) as LogLine[];
      if (fresh.length > 0) {
        await this.target.append(fresh.map(toCri).join(''));
        this.options.onLines?.(fresh);
      }
      const waitMs = this.options.charge?.(lines.reduce((bytes, line) => bytes + line.length + 1, 0)) ?? 0;
      if (waitMs > 0) await this.pause(waitMs);
    }
  }

  /** Whether an earlier life has copied all of these lines. Only the last is parsed, so they need no pace. */
  private wasCopied(lines: readonly string[]): boolean {
    const newest = this.last && parseLine(lines.at(-1) ?? '');
    return newest !== undefined && Date.parse(newest.time) < Date.parse(this.last?.time ?? '') - DISORDER_MS;
  }

  /** An engine writes two streams side by side: their lines may be out of order by a little. */
  private isNew({ time, stream }: LogLine): boolean {
    const { last } = this;
    if (!last) return true;
    if (sortable(time) === sortable(last.time) && stream === last.stream) {
      this.last = undefined;
      return false;
    }
    if (Date.parse(time) <= Date.parse(last.time) + DISORDER_MS) return false;
    // The engine has removed it, with everything before.
    this.last = undefined;
    return true;
  }

  /** Waits until the engine's file changes. */
  private async change(): Promise<void> {
    let watcher: ReturnType<typeof watch> | undefined;
    const changed = new Promise<void>((resolve) => {
      this.wake = resolve;
      try {
        watcher = watch(this.source.path, () => resolve());
        watcher.on('error', () => resolve());
      } catch (error) {
        // The machine has no inotify watch or instance left.
        if ((error as NodeJS.ErrnoException).code !== 'ENOENT') return void this.clock.timer(POLL_MS, resolve);
        // The file has been rotated, and the runtime has not created the next one yet.
        if (existsSync(`${this.source.path}.1`)) return void this.clock.timer(GATHER_MS, resolve);
        // The file is gone, and so is anything that could write more.
        this.ended = true;
        resolve();
      }
    });
    // What came before the watch began.
    if (this.ended || this.stopped || (await this.copy())) this.wake();
    await changed;
    watcher?.close();
  }
}
