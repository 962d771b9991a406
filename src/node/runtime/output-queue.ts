/**
 * Passes a program's output on, in order. While the program runs, a slow reader slows it down. After its exit, its
 * streams stay open for only two seconds, so the rest of the output is read ahead into memory.
 */
import type { TakeOutput } from './runtime.js';

/** More than the pipes and an engine's buffers hold. Only processes that a command left behind can write past it. */
const READ_AHEAD_BYTES = 4 * 1024 * 1024;
/** The memory of a queued chunk, apart from its data. */
const CHUNK_BYTES = 256;

export class OutputQueue {
  private bytes = 0;
  private limit = 0;
  private failure: { readonly error: unknown } | undefined;
  private last: Promise<void> = Promise.resolve();
  private readonly waiters: (() => void)[] = [];

  /** After an abort, output is discarded and nothing waits. */
  constructor(private readonly signal: AbortSignal) {}

  get isEmpty(): boolean {
    return this.bytes === 0;
  }

  /** Resolves when there is room for more. Rejects if a reader has failed. */
  put(take: TakeOutput, data: Uint8Array): Promise<void> {
    if (this.signal.aborted) return Promise.resolve();
    this.bytes += data.length + CHUNK_BYTES;
    this.last = this.last.then(() => this.deliver(take, data));
    return this.until(() => this.bytes <= this.limit);
  }

  setReadAhead(isOn: boolean): void {
    this.limit = isOn ? READ_AHEAD_BYTES : 0;
    this.wake();
  }

  /** Resolves when the readers have taken everything. */
  flush(): Promise<void> {
    return this.until(() => this.isEmpty);
  }

  private async deliver(take: TakeOutput, data: Uint8Array): Promise<void> {
    try {
      if (!this.failure && !this.signal.aborted) await take(data);
    } catch (error) {
      this.failure = { error };
    }
    this.bytes -= data.length + CHUNK_BYTES;
    this.wake();
  }

  private async until(holds: () => boolean): Promise<void> {
    const wake = () => this.wake();
    this.signal.addEventListener('abort', wake);
    while (!holds() && !this.signal.aborted) await new Promise<void>((resolve) => this.waiters.push(resolve));
    this.signal.removeEventListener('abort', wake);
    if (this.failure) throw this.failure.error;
  }

  private wake(): void {
    for (const resolve of this.waiters.splice(0)) resolve();
  }
}
