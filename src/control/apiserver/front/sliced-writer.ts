/**
 * Writes a streamed response in slices, one after the other. Node.js keeps a buffer of the size of a TLS connection's
 * largest write until the connection closes, and the feeds of a thousand workers each begin with megabytes.
 */

export const SLICE_BYTES = 64 * 1024;

interface Target {
  write(bytes: Uint8Array, callback: () => void): unknown;
}

export class SlicedWriter {
  private readonly waiting: { bytes: Uint8Array; readonly done: () => void }[] = [];
  private underWay = 0;
  private limitBytes = SLICE_BYTES;
  private onEmpty: (() => void) | undefined;

  constructor(private readonly target: Target) {}

  /** `done` is called when the target has taken the last of these bytes. */
  write(bytes: Uint8Array, done: () => void): void {
    this.waiting.push({ bytes, done });
    this.pump();
  }

  /** Calls back when the target has been given everything; at once if it has. */
  afterAll(callback: () => void): void {
    this.onEmpty = callback;
    this.pump();
  }

  /** Gives the target everything at once from now on, so that others can write to it in between. */
  stopSlicing(): void {
    this.limitBytes = Infinity;
    this.pump();
  }

  private pump(): void {
    for (let next = this.waiting[0]; next; next = this.waiting[0]) {
      const { bytes, done } = next;
      const length = Math.min(bytes.length, this.limitBytes);
      if (this.underWay + length > this.limitBytes) return;
      if (length < bytes.length) next.bytes = bytes.subarray(length);
      else this.waiting.shift();
      this.underWay += length;
      this.target.write(bytes.subarray(0, length), () => {
        this.underWay -= length;
        if (length === bytes.length) done();
        this.pump();
      });
    }
    const { onEmpty } = this;
    this.onEmpty = undefined;
    onEmpty?.();
  }
}
